/**
 * Reads all entries of the store `postgres` as they are at one moment.
 *
 * @module
 */

import type { KvDumped, KvOptions } from "../../../os/store/kv.ts";
import { inPages, PAGE_BYTES } from "../../../os/store/ranges.ts";
import type { Link } from "./schema.ts";
import { ALIVE, withinBytes } from "./sql.ts";
import { entryOf, type Row } from "./watch.ts";

/** The transaction is idle for as long as the reader of the dump is busy. `pg_dump` lifts the same limits. */
const BEGIN = `BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL muon.dump = 'open';
SELECT set_config(name, '0', true) FROM pg_settings
WHERE name IN ('statement_timeout', 'idle_in_transaction_session_timeout', 'transaction_timeout')`;
const PAGE = withinBytes(
  `SELECT key, value, revision, extract(epoch FROM expires - statement_timestamp())::float8 * 1000 AS ttl
  FROM muon_kv WHERE ${ALIVE} AND key > $1 ORDER BY key LIMIT $2`,
  PAGE_BYTES,
);
const IS_OPEN = "SELECT WHERE current_setting('muon.dump', true) = 'open'";

/**
 * As `Kv.dump`. Fails if its connection is lost, since later pages would be of another moment.
 *
 * @param link Has one connection, which nothing else uses.
 */
export async function* dumpEntries(link: Link, options?: KvOptions): AsyncGenerator<KvDumped, void> {
  await link.run((session) => session.query(BEGIN), options);
  yield* inPages({}, (after, size) =>
    link.run(async (session) => {
      const rows = await session.query<Row & { ttl: number | null }>(PAGE, [after, size]);
      if ((await session.query(IS_OPEN)).length === 0) {
        throw link.error("unreachable", "the connection of a dump was lost");
      }
      return rows.map((row) => ({ ...entryOf(row), ttl: row.ttl ?? undefined }));
    }, options));
}
