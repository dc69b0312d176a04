/**
 * Events for later in the `postgres` broker.
 *
 * @module
 */

import type { ScheduledState } from "../broker.ts";
import type { ScheduleStore } from "../scheduler.ts";
import { columnsOf, type Server } from "./server.ts";
import { CHANNEL, languageOf, msOf, STEP, STEP_BYTES } from "./tables.ts";

/** How often to look for events that other processes have added, in ms. */
const LOOK = 1_000;
/** Pause while another process moves events, in ms. */
const BUSY = 100;

const ADD = `
INSERT INTO muon_broker_later(topic, id, at, key, header, body) VALUES ($1, $2, $3, $4, $5, decode($6, 'base64'))
ON CONFLICT (topic, id) DO UPDATE
  SET number = DEFAULT, at = excluded.at, key = excluded.key, header = excluded.header, body = excluded.body`;

/**
 * Returns the statement that creates `muon_broker_release`. That moves events that are due to their topics, and returns
 * the time until the next one in ms. One process does so at a time, so that they keep their order.
 *
 * @param schema The quoted name of its schema.
 */
export function laterSql(schema: string): string {
  return `
CREATE OR REPLACE FUNCTION muon_broker_release() RETURNS float8 ${languageOf(schema)} AS $$
DECLARE
  now float8 := ${msOf("clock_timestamp()")}; soonest float8 := (SELECT min(at) FROM muon_broker_later);
  places tid[]; topics text[];
BEGIN
  IF (soonest <= now) IS NOT TRUE THEN RETURN soonest - now; END IF;
  IF NOT pg_try_advisory_xact_lock(muon_broker_lock_of('')) THEN RETURN ${BUSY}; END IF;
  SELECT array_agg(ctid), array_agg(DISTINCT topic) INTO places, topics FROM (
    SELECT *, sum(bytes) OVER (ORDER BY at, number) - bytes AS before FROM (
      SELECT ctid, topic, at, number, octet_length(body) AS bytes FROM muon_broker_later
      WHERE at <= now ORDER BY at, number LIMIT ${STEP} FOR UPDATE) due
  ) counted WHERE before < ${STEP_BYTES};
  PERFORM muon_broker_lock(topics);
  WITH moved AS (DELETE FROM muon_broker_later WHERE ctid = ANY (places) RETURNING *)
    INSERT INTO muon_broker_event(topic, id, key, header, body)
    SELECT topic, id, key, header, body FROM moved ORDER BY at, number;
  PERFORM pg_notify('${CHANNEL}', topic) FROM unnest(topics) topic;
  RETURN 0;
END $$;`;
}

/** Keeps events in a table of their own until they are due by the server's clock. */
export function postgresSchedule(server: Server): ScheduleStore {
  return {
    async add(topic, message, { at, signal }) {
      const { id, key, header, body } = columnsOf(message);
      await server.publisher.run((session) => session.prepared(ADD, [topic, id, at, key, header, body]), {
        signal,
      });
    },

    async cancel(topic, id) {
      if (id.includes("\0")) return false;
      const rows = await server.publisher.run(
        (session) =>
          session.prepared("DELETE FROM muon_broker_later WHERE topic = $1 AND id = $2 RETURNING id", [
            topic,
            id,
          ]),
        { writes: true },
      );
      return rows.length > 0;
    },

    async release(signal) {
      const [row] = await server.query<{ wait: number | null }>("SELECT muon_broker_release() AS wait", [], {
        signal,
      });
      return Math.min(LOOK, row!.wait ?? LOOK);
    },

    list: async () => [
      ...await server.query<ScheduledState>(
        "SELECT topic, count(*)::int, min(at) AS next FROM muon_broker_later GROUP BY topic ORDER BY topic",
      ),
    ],
  };
}
