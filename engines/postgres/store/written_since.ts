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
import { IS_ALIVE_SQL, IS_CHANGED_SQL, POSITION_SQL, STORE_FORMAT_VERSION } from "./sql.ts";
import { entryOf, type Row } from "./watch.ts";
import { type ChangePosition, SERVER_ORIGIN_SQL } from "./watch_sql.ts";

/**
 * How soon the caller should query again, in ms. A position never expires, but a query scans the writes to all keys
 * since that position.
 */
const REQUERY_INTERVAL = 60_000;

/** Implements `Kv.writtenSince`. */
export async function writtenSince(
  session: PostgresSession,
  { prefix, since, limit }: RecentWritesQuery,
): Promise<RecentWrites> {
  const [currentPosition] = await session.prepared<ChangePosition>(
    `SELECT head.version, ${SERVER_ORIGIN_SQL} AS origin, ${POSITION_SQL} AS position FROM muon_kv_head head`,
    [],
  );
  const databaseIdentity = `postgres ${STORE_FORMAT_VERSION} ${currentPosition!.origin}`;
  const savedPosition = currentPosition!.version === STORE_FORMAT_VERSION
    ? momentOfPosition(since, databaseIdentity)
    : undefined;
  // Do not prepare this statement: its best plan depends on whether there are fewer keys or fewer changes since the
  // position. Without `ORDER BY`, the planner would expect to reach the limit early, and scan all keys.
  const rows = savedPosition === undefined ? undefined : await session.query<Row>(
    `SELECT key, value, revision FROM muon_kv kv WHERE key >= $2 AND key < $3 AND ${IS_ALIVE_SQL} AND ${IS_CHANGED_SQL}
    ORDER BY revision LIMIT ${limit + 1}`,
    [savedPosition, prefix, prefix + MAX_CODE_POINT],
  );
  return {
    entries: rows === undefined || rows.length > limit ? undefined : rows.map(entryOf),
    position: writePositionOf(databaseIdentity, currentPosition!.position),
    askAgainIn: REQUERY_INTERVAL,
  };
}
