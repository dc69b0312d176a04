/**
 * Limits the pages of SQLite in bytes. A page of small values still takes only one statement.
 *
 * @module
 */

import type { KvEntry } from "../../kv.ts";
import { bytesIn, PAGE, PAGE_BYTES } from "../../ranges.ts";

/** A small value, or the size of a large one, which SQLite knows without reading the value. */
const VALUE_OR_SIZE = `CASE WHEN length(value) <= ${PAGE_BYTES / PAGE} THEN value ELSE length(value) END`;

/** Returns the first rows of a statement, with an expression in place of their `value`. */
export type SelectPage = (value: string, limit: number) => readonly object[];

/** Returns up to `limit` rows. Fewer mean that there are no more, unless their values reach `bytes`. */
export function readPage<T extends KvEntry>(
  select: SelectPage,
  limit: number,
  bytes: number = PAGE_BYTES,
): T[] {
  for (;;) {
    const measured = select(VALUE_OR_SIZE, limit) as readonly { readonly value: Uint8Array | number }[];
    if (measured.every(({ value }) => typeof value !== "number")) return measured as T[];
    let total = 0;
    const last = measured.findIndex(({ value }) =>
      (total += typeof value === "number" ? value : value.length) >= bytes
    );
    const rows = select("value", last < 0 ? limit : last + 1) as T[];
    // If another process has made the values smaller since they were measured, the page would look like the last.
    if (last < 0 || bytesIn(rows) >= bytes) return rows;
  }
}
