/**
 * Limits the size in bytes of the pages of rows that are read from SQLite. A page of small values still takes only one
 * statement.
 *
 * @module
 */

import type { KvEntry } from "../../../os/store/kv.ts";
import { LIST_PAGE_ENTRIES, PAGE_BYTES, valueBytesOf } from "../../../os/store/search.ts";

/**
 * An SQL expression that yields a small value itself, or the size of a large value. SQLite knows the size without
 * reading the value.
 */
const VALUE_OR_SIZE = `CASE WHEN length(value) <= ${
  PAGE_BYTES / LIST_PAGE_ENTRIES
} THEN value ELSE length(value) END`;

/** Runs a query for up to `limit` rows, and selects the given SQL expression as their `value`. */
export type SelectPage = (value: string, limit: number) => readonly object[];

/** Returns up to `limit` rows. A shorter page means that there are no more rows, unless its values reach `bytes`. */
export function readPage<T extends KvEntry>(
  select: SelectPage,
  limit: number,
  bytes: number = PAGE_BYTES,
): T[] {
  for (;;) {
    const measuredRows = select(VALUE_OR_SIZE, limit) as readonly { readonly value: Uint8Array | number }[];
    if (measuredRows.every(({ value }) => typeof value !== "number")) return measuredRows as T[];
    let totalBytes = 0;
    const lastIndex = measuredRows.findIndex(({ value }) =>
      (totalBytes += typeof value === "number" ? value : value.length) >= bytes
    );
    const rows = select("value", lastIndex < 0 ? limit : lastIndex + 1) as T[];
    // Read again if another process has made the values smaller since they were measured, because the short page would
    // look like the last page.
    if (lastIndex < 0 || valueBytesOf(rows) >= bytes) return rows;
  }
}
