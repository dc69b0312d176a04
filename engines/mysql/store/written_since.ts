/**
 * Finds the entries of the store `mysql` that were written since a position. As for a watch, a position has the last
 * revision of each writer.
 *
 * @module
 */

import { LAST } from "../../../os/store/kv.ts";
import { momentOf, positionOf, type Writes, type WritesQuery } from "../../../os/store/written_since.ts";
import { literal } from "../../../runtime/engine_support/mysql_literal.ts";
import type { Query } from "../client/connection.ts";
import { ALIVE, entryOf, KEY, positionsIn, readOrigin, type Row } from "./table.ts";

/** The server forgets no write, but walks over those of all keys. */
const ASK_AGAIN = 60_000;

/** As `WithWrittenSince`. */
export async function writtenSince(
  query: Query,
  table: string,
  { prefix, since, limit }: WritesQuery,
): Promise<Writes> {
  const origin = `mysql ${await readOrigin(query, table, true)}`;
  const position = positionOf(origin, JSON.stringify([...await positionsIn(query, table)]));
  const moment = momentOf(since, origin);
  if (moment === undefined) return { entries: undefined, position, askAgainIn: ASK_AGAIN };
  const seen = (JSON.parse(moment) as [writer: number, revision: number][]).map((pair) => pair.map(Number));
  const ranges = [
    `writer NOT IN (${[-1, ...seen.map(([writer]) => writer)].join()})`,
    ...seen.map(([writer, revision]) => `writer = ${writer} AND revision > ${revision}`),
  ];
  const rows = await query<Row[]>(
    `SELECT ${KEY}, value, revision FROM ${table} FORCE INDEX (changes) WHERE (${ranges.join(" OR ")})
    AND ${KEY} >= ${literal(prefix)} AND ${KEY} < ${literal(prefix + LAST)} AND ${ALIVE} LIMIT ${limit + 1}`,
  );
  return { entries: rows.length > limit ? undefined : rows.map(entryOf), position, askAgainIn: ASK_AGAIN };
}
