/**
 * Finds the entries of the store `postgres` that were written since a position.
 *
 * @module
 */

import { LAST } from "../../../os/store/kv.ts";
import { momentOf, positionOf, type Writes, type WritesQuery } from "../../../os/store/written_since.ts";
import type { PostgresSession } from "../client/postgres.ts";
import { ALIVE, FORMATS } from "./sql.ts";
import { entryOf, type Row } from "./watch.ts";
import { ORIGIN, type Position } from "./watch_sql.ts";

/** The server forgets no write, but walks over those of all keys. */
const ASK_AGAIN = 60_000;

/** As `WithWrittenSince`, for a store in the format `version`. */
export async function writtenSince(
  session: PostgresSession,
  version: number,
  { prefix, since, limit }: WritesQuery,
): Promise<Writes> {
  const { position, changed } = FORMATS[version]!;
  const [head] = await session.prepared<Position>(
    `SELECT head.version, ${ORIGIN} AS origin, ${position} AS position FROM muon_kv_head head`,
    [],
  );
  const origin = `postgres ${version} ${head!.origin}`;
  const moment = head!.version === version ? momentOf(since, origin) : undefined;
  // Not prepared: whether the keys or the changes are fewer depends on the position. Without the order, the planner would
  // expect to reach the limit early, and walk over all keys.
  const rows = moment === undefined ? undefined : await session.query<Row>(
    `SELECT key, value, revision FROM muon_kv kv WHERE key >= $2 AND key < $3 AND ${ALIVE} AND ${changed}
    ORDER BY revision LIMIT ${limit + 1}`,
    [moment, prefix, prefix + LAST],
  );
  return {
    entries: rows === undefined || rows.length > limit ? undefined : rows.map(entryOf),
    position: positionOf(origin, head!.position),
    askAgainIn: ASK_AGAIN,
  };
}
