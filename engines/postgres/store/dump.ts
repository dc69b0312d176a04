/**
 * Reads a consistent snapshot of all entries of the `postgres` store.
 *
 * @module
 */

import type { KvDumped, KvOptions } from "../../../os/store/kv.ts";
import { PAGE_BYTES, readInPages } from "../../../os/store/search.ts";
import type { PostgresStoreClient } from "./schema.ts";
import { IS_ALIVE_SQL, withinBytes } from "./sql.ts";
import { entryOf, type Row } from "./watch.ts";

/**
 * Begins the snapshot, and lifts the same timeouts as `pg_dump` does. The transaction is idle for as long as the reader
 * of the dump is busy.
 */
const BEGIN_SNAPSHOT_SQL = `BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL muon.dump = 'open';
SELECT set_config(name, '0', true) FROM pg_settings
WHERE name IN ('statement_timeout', 'idle_in_transaction_session_timeout', 'transaction_timeout')`;
const PAGE_SQL = withinBytes(
  `SELECT key, value, revision, extract(epoch FROM expires - statement_timestamp())::float8 * 1000 AS ttl
  FROM muon_kv WHERE ${IS_ALIVE_SQL} AND key > $1 ORDER BY key LIMIT $2`,
  PAGE_BYTES,
);
const IS_SNAPSHOT_OPEN_SQL = "SELECT WHERE current_setting('muon.dump', true) = 'open'";

/**
 * Implements `Kv.dump`. Fails if the connection is lost, because later pages would come from a different snapshot.
 *
 * @param client A client with one connection, which nothing else uses.
 */
export async function* dumpEntries(
  client: PostgresStoreClient,
  options?: KvOptions,
): AsyncGenerator<KvDumped, void> {
  await client.run((session) => session.query(BEGIN_SNAPSHOT_SQL), options);
  yield* readInPages({}, (after, size) =>
    client.run(async (session) => {
      const rows = await session.query<Row & { ttl: number | null }>(PAGE_SQL, [after, size], {
        forcesSync: false,
      });
      if ((await session.query(IS_SNAPSHOT_OPEN_SQL)).length === 0) {
        throw client.error("unreachable", "the connection of a dump was lost");
      }
      return rows.map((row) => ({ ...entryOf(row), ttl: row.ttl ?? undefined }));
    }, options));
}
