/**
 * Finds unpublished events in the outbox tables of other schemas. Releases before 0.1.0 have stored events there when a
 * connection's search path changed.
 *
 * @module
 */

import type { EventsInOtherSchema } from "../../../runtime/base/model/event.ts";
import { waitingMarkOf } from "../../../os/outbox/driver.ts";
import { POSTGRES_MARK as MARK } from "../../../os/outbox/sql/tables.ts";
import type { PostgresConnection, TableSchemas } from "./query.ts";

/** Selects the schemas other than $1 that have an outbox table which this role may read. */
const OTHER_SCHEMAS = `SELECT relnamespace::regnamespace::text AS schema FROM pg_class
  WHERE relname = 'muon_outbox' AND relkind = 'r' AND relnamespace <> to_regnamespace($1)
    AND has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(oid, 'SELECT') ORDER BY 1`;

/**
 * Counts the events that are due for the broker $1, or for any broker. The table may be the working outbox of another
 * program, so events count only if they are older than 5 s and no relay holds a lease there.
 */
const COUNT_DUE = `SELECT count(*) FROM muon_outbox
  WHERE (refused IS NULL OR ${MARK} = $1 OR ${MARK} BETWEEN $1 || ' until ' AND $2) AND time < now() - interval '5 s'
    AND NOT EXISTS (SELECT FROM muon_outbox WHERE position < 0 AND time > now())`;

/**
 * Returns the outbox tables in other schemas that hold events for `broker` which no relay publishes. `now` is in ms
 * since the epoch.
 */
export async function findStrandedEvents(
  pool: PostgresConnection,
  { schemas, broker, now }: {
    readonly schemas: TableSchemas;
    readonly broker: string;
    readonly now: number;
  },
): Promise<readonly EventsInOtherSchema[]> {
  const eventsInOtherSchemas: EventsInOtherSchema[] = [];
  for (const row of await pool.query([OTHER_SCHEMAS, schemas.muon_outbox])) {
    const schema = String(row.schema);
    const otherOutbox = pool.withSchemas({ muon_outbox: schema, muon_handled: schema });
    const [{ count } = {}] = await otherOutbox.query([
      COUNT_DUE,
      waitingMarkOf(broker),
      waitingMarkOf(broker, now - 5_000),
    ]);
    if (Number(count) > 0) {
      eventsInOtherSchemas.push({ table: `${schema}.muon_outbox`, events: Number(count) });
    }
  }
  return eventsInOtherSchemas;
}
