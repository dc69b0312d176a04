/**
 * Reads the entries of the store `mysql` in pages that are bounded in bytes.
 *
 * @module
 */

import type { KvEntry, KvListOptions } from "../../../os/store/kv.ts";
import { bytesIn, inPages, PAGE_BYTES } from "../../../os/store/ranges.ts";
import { literal } from "../../../runtime/engine_support/mysql_literal.ts";
import { ALIVE, COLUMNS, entryOf, KEY, REMAINING, type Row } from "./table.ts";

/** Returns some columns of the first rows of a query. */
export type Select = <Result>(columns: string, limit: number) => Promise<Result[]>;

/** An entry with the time that it has left, in ms. */
export interface ExpiringEntry extends KvEntry {
  /** `undefined`: it does not expire. */
  readonly ttl: number | undefined;
}

/**
 * Returns the first `limit` rows of a query, or fewer whose values have at least `bytes` bytes.
 *
 * A running sum would make the server copy all values into a temporary table. So the first request gets only the sizes of
 * large values, and a second request reads as many rows as fit.
 */
export async function readPage(select: Select, limit: number, bytes: number): Promise<Row[]> {
  const small = `IF(LENGTH(value) <= ${Math.floor(bytes / Math.max(1, limit))}, value, NULL)`;
  const first = await select<Row & { readonly size: number }>(
    `${KEY}, ${small} AS value, LENGTH(value) AS size, revision, ${REMAINING}`,
    limit,
  );
  if (first.every(({ value }) => value !== null)) return first;
  let total = 0;
  const last = first.findIndex(({ size }) => (total += size) >= bytes);
  // If values have shrunk meanwhile, a short page would look like the last.
  for (let count = last === -1 ? limit : last + 1;; count = Math.min(limit, 2 * count)) {
    const rows = await select<Row>(COLUMNS, count);
    if (rows.length < count || count === limit || bytesIn(rows) >= bytes) return rows;
  }
}

/** Yields the entries of a table that meet a condition, in the order of their keys. */
export function readEntries(
  query: <Result>(sql: string) => Promise<Result>,
  { table, where, ...range }: KvListOptions & Readonly<Record<"table" | "where", string>>,
): AsyncGenerator<ExpiringEntry, void> {
  return inPages(range, async (after, size) => {
    const select: Select = (columns, limit) =>
      query(`SELECT ${columns} FROM ${table} FORCE INDEX (PRIMARY)
        WHERE ${KEY} > ${literal(after)} AND ${where} AND ${ALIVE} ORDER BY ${KEY} LIMIT ${limit}`);
    const rows = await readPage(select, size, PAGE_BYTES);
    return rows.map((row) => ({
      ...entryOf(row),
      ttl: row.remaining === null ? undefined : row.remaining / 1_000,
    }));
  });
}
