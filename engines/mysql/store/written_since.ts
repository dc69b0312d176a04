/**
 * Finds the entries of the `mysql` store that were written since a position. As in a watch, a position consists of the
 * last revision of each writer.
 *
 * @module
 */

import { MAX_CODE_POINT } from "../../../os/store/kv.ts";
import {
  momentOfPosition,
  type RecentWrites,
  type RecentWritesQuery,
  writePositionOf,
} from "../../../os/store/driver.ts";
import { literal } from "../client/literal.ts";
import type { Query } from "../client/connection.ts";
import { entryOf, IS_ALIVE_SQL, KEY_COLUMN, readOrigin, readWriterRevisions, type Row } from "./table.ts";

/**
 * How soon the caller should query again, in ms. A position never expires, but a query scans the writes to all keys
 * since that position.
 */
const REQUERY_INTERVAL = 60_000;

/** Implements `WithWrittenSince` for the `mysql` store. */
export async function writtenSince(
  query: Query,
  table: string,
  { prefix, since, limit }: RecentWritesQuery,
): Promise<RecentWrites> {
  const databaseIdentity = `mysql ${await readOrigin(query, table, true)}`;
  const currentPosition = writePositionOf(
    databaseIdentity,
    JSON.stringify([...await readWriterRevisions(query, table)]),
  );
  const savedRevisionsJson = momentOfPosition(since, databaseIdentity);
  if (savedRevisionsJson === undefined) {
    return { entries: undefined, position: currentPosition, askAgainIn: REQUERY_INTERVAL };
  }
  const seenRevisions = (JSON.parse(savedRevisionsJson) as [writer: number, revision: number][]).map((pair) =>
    pair.map(Number)
  );
  const rangeConditions = [
    `writer NOT IN (${[-1, ...seenRevisions.map(([writer]) => writer)].join()})`,
    ...seenRevisions.map(([writer, revision]) => `writer = ${writer} AND revision > ${revision}`),
  ];
  const rows = await query<Row[]>(
    `SELECT ${KEY_COLUMN}, value, revision FROM ${table} FORCE INDEX (changes) WHERE (${
      rangeConditions.join(" OR ")
    })
    AND ${KEY_COLUMN} >= ${literal(prefix)} AND ${KEY_COLUMN} < ${
      literal(prefix + MAX_CODE_POINT)
    } AND ${IS_ALIVE_SQL} LIMIT ${limit + 1}`,
  );
  return {
    entries: rows.length > limit ? undefined : rows.map(entryOf),
    position: currentPosition,
    askAgainIn: REQUERY_INTERVAL,
  };
}
