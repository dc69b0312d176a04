/**
 * Finds the entries of the `postgres` store that were written since a position.
 *
 * @module
 */

import { MAX_CODE_POINT } from "../../../os/store/kv.ts";
import {
  momentOfPosition,
  type RecentWrites,
  type RecentWritesQuery,
  writePositionOf,
} from "../../../os/store/written_since.ts";
import type { PostgresSession } from "../client/postgres.ts";
import { IS_ALIVE_SQL, SQL_BY_FORMAT } from "./sql.ts";
import { entryOf, type Row } from "./watch.ts";
import { type ChangePosition, SERVER_ORIGIN_SQL } from "./watch_sql.ts";

/**
 * How soon the caller should query again, in ms. A position never expires, but a query scans the writes to all keys
 * since that position.
 */
const REQUERY_INTERVAL = 60_000;

/** Implements `WithWrittenSince` for a store whose format has this `version`. */
export async function writtenSince(
  session: PostgresSession,
  version: number,
  { prefix, since, limit }: RecentWritesQuery,
): Promise<RecentWrites> {
  const { position, changed } = SQL_BY_FORMAT[version]!;
  const [currentPosition] = await session.prepared<ChangePosition>(
    `SELECT head.version, ${SERVER_ORIGIN_SQL} AS origin, ${position} AS position FROM muon_kv_head head`,
    [],
  );
  const databaseIdentity = `postgres ${version} ${currentPosition!.origin}`;
  const savedPosition = currentPosition!.version === version
    ? momentOfPosition(since, databaseIdentity)
    : undefined;
  // Do not prepare this statement: its best plan depends on whether there are fewer keys or fewer changes since the
  // position. Without `ORDER BY`, the planner would expect to reach the limit early, and scan all keys.
  const rows = savedPosition === undefined ? undefined : await session.query<Row>(
    `SELECT key, value, revision FROM muon_kv kv WHERE key >= $2 AND key < $3 AND ${IS_ALIVE_SQL} AND ${changed}
    ORDER BY revision LIMIT ${limit + 1}`,
    [savedPosition, prefix, prefix + MAX_CODE_POINT],
  );
  return {
    entries: rows === undefined || rows.length > limit ? undefined : rows.map(entryOf),
    position: writePositionOf(databaseIdentity, currentPosition!.position),
    askAgainIn: REQUERY_INTERVAL,
  };
}
