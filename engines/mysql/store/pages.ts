/**
 * Reads the entries of the `mysql` store in pages whose size in bytes is limited.
 *
 * @module
 */

import type { KvEntry, KvListOptions } from "../../../os/store/kv.ts";
import { PAGE_BYTES, readInPages, valueBytesOf } from "../../../os/store/search.ts";
import { literal } from "../client/literal.ts";
import { entryOf, IS_ALIVE_SQL, KEY_COLUMN, REMAINING_TTL_SQL, type Row, ROW_COLUMNS } from "./table.ts";

/** Runs a fixed query, and returns the given columns of its first `limit` rows. */
export type SelectRows = <Result>(columns: string, limit: number) => Promise<Result[]>;

/** An entry with its remaining time to live. */
export interface ExpiringEntry extends KvEntry {
  /** The remaining time to live, in ms, or `undefined` if the entry does not expire. */
  readonly ttl: number | undefined;
}

/**
 * Returns the first `limit` rows of a query. Returns fewer rows if their values already add up to at least `bytes`
 * bytes.
 *
 * The first request returns small values, but only the sizes of large values. If there are large values, a second
 * request reads as many rows as fit. A running sum in SQL would make the server copy all values into a temporary table.
 */
export async function readPage(select: SelectRows, limit: number, bytes: number): Promise<Row[]> {
  const smallValueSql = `IF(LENGTH(value) <= ${Math.floor(bytes / Math.max(1, limit))}, value, NULL)`;
  const probedRows = await select<Row & { readonly size: number }>(
    `${KEY_COLUMN}, ${smallValueSql} AS value, LENGTH(value) AS size, revision, ${REMAINING_TTL_SQL}`,
    limit,
  );
  if (probedRows.every(({ value }) => value !== null)) return probedRows;
  let totalBytes = 0;
  const lastIndex = probedRows.findIndex(({ size }) => (totalBytes += size) >= bytes);
  // Read more rows if the values have shrunk since the first request. Otherwise, the caller would mistake the short
  // page for the last page.
  for (let rowCount = lastIndex === -1 ? limit : lastIndex + 1;; rowCount = Math.min(limit, 2 * rowCount)) {
    const rows = await select<Row>(ROW_COLUMNS, rowCount);
    if (rows.length < rowCount || rowCount === limit || valueBytesOf(rows) >= bytes) return rows;
  }
}

/** Yields the entries of a table that meet a condition, in the order of their keys. */
export function readEntries(
  query: <Result>(sql: string) => Promise<Result>,
  { table, where, ...range }: KvListOptions & Readonly<Record<"table" | "where", string>>,
): AsyncGenerator<ExpiringEntry, void> {
  return readInPages(range, async (after, size) => {
    const selectRows: SelectRows = (columns, limit) =>
      query(`SELECT ${columns} FROM ${table} FORCE INDEX (PRIMARY)
        WHERE ${KEY_COLUMN} > ${
        literal(after)
      } AND ${where} AND ${IS_ALIVE_SQL} ORDER BY ${KEY_COLUMN} LIMIT ${limit}`);
    const rows = await readPage(selectRows, size, PAGE_BYTES);
    return rows.map((row) => ({
      ...entryOf(row),
      ttl: row.remaining === null ? undefined : row.remaining / 1_000,
    }));
  });
}
