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
} from "../../../os/store/driver.ts";
import type { PostgresSession } from "../client/postgres.ts";
import { IS_ALIVE_SQL, IS_CHANGED_SQL, POSITION_SQL, STORE_FORMAT_VERSION } from "./sql.ts";
import { entryOf, type Row } from "./watch.ts";
import type { ChangePosition } from "./watch_sql.ts";

/**
 * How soon the caller should query again, in ms. A position never expires, but a query scans the writes to all keys
 * since that position.
 */
const REQUERY_INTERVAL = 60_000;

/** A time in PostgreSQL's style `ISO`: the seconds, their fraction, and the hours and minutes of the time zone. */
const ISO_TIME = /^(\S+ [\d:]{8})(\.\d+)?([+-]\d\d)(:\d\d)?$/;

/** What changes with a restart, a failover or a restore, each of which may have lost writes. */
interface ServerStart {
  /** When the server has started, in the time zone of the session. */
  readonly started: string;
  /** The id of the table `muon_kv_head`. */
  readonly oid: string;
}

/** Implements `Kv.writtenSince`. */
export async function writtenSince(
  session: PostgresSession,
  { prefix, since, limit }: RecentWritesQuery,
): Promise<RecentWrites> {
  const [current] = await session.prepared<Omit<ChangePosition, "origin"> & ServerStart>(
    `SELECT head.version, pg_postmaster_start_time()::text AS started, head.tableoid::text AS oid,
    ${POSITION_SQL} AS position FROM muon_kv_head head`,
    [],
  );
  const origin = originFor(since, current!);
  const savedPosition = current!.version === STORE_FORMAT_VERSION
    ? momentOfPosition(since, origin)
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
    position: writePositionOf(origin, current!.position),
    askAgainIn: REQUERY_INTERVAL,
  };
}

/**
 * Returns the origin for the next position. This is a stored format. If the saved origin names the same start of the
 * server in another time zone, it is kept as it is, because `momentOfPosition` compares origins as texts.
 */
function originFor(since: string | undefined, { started, oid }: ServerStart): string {
  const prefix = `postgres ${STORE_FORMAT_VERSION} `;
  const savedStart = since?.slice(prefix.length, since.indexOf(`${oid}|`)) ?? "";
  return prefix + (withoutTimeZone(savedStart) === withoutTimeZone(started) ? savedStart : started) + oid;
}

/** Returns a text that is the same for one moment in all time zones. A time in another style stays as it is. */
function withoutTimeZone(time: string): string {
  const [, seconds, fraction = "", hours, minutes = ":00"] = ISO_TIME.exec(time) ?? [];
  if (seconds === undefined) return time;
  return new Date(seconds.replace(" ", "T") + hours + minutes).getTime() + fraction;
}
