/**
 * Delayed events in the `postgres` broker.
 *
 * @module
 */

import type { ScheduledState } from "../../../runtime/broker/broker.ts";
import { OrderedBatches, type ScheduleStore } from "../../../runtime/broker/create_broker.ts";
import { countToReachBytes } from "../../../runtime/broker/rules.ts";
import { idlePollInterval, timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { type BrokerDatabase, messageColumnsOf, messageOf, type MessageRow } from "./server.ts";
import { BATCH_BYTES, BATCH_ROWS, epochMsSql, functionSettingsSql, NOTIFY_CHANNEL } from "./tables.ts";

/** How often to poll for delayed events that other processes have added, in ms. */
const POLL_INTERVAL = 1_000;
/** How long to wait while another process is moving due events to their topics, in ms. */
const BUSY_RETRY_DELAY = 100;

/**
 * An SQL condition that takes an advisory lock for each topic in $1, so that batches for the same topic run one after
 * the other. This is needed because batches lock their rows in any order.
 */
const LOCK_TOPICS_SQL =
  `(SELECT count(pg_advisory_xact_lock(id)) FROM (SELECT DISTINCT muon_broker_lock_of('later ' || subject) AS id
  FROM json_array_elements_text($1::text::json) subject ORDER BY 1) locks) > 0`;
const ADD_SQL = `
INSERT INTO muon_broker_later(topic, id, at, key, header, body)
SELECT topic, id, coalesce(${
  epochMsSql("statement_timestamp()")
} + delay, at), key, header, decode(body, 'base64')
FROM json_to_recordset($2::text::json) AS event(topic text, id text, at float8, delay float8, key text, header text, body text)
WHERE ${LOCK_TOPICS_SQL}
ON CONFLICT (topic, id) DO UPDATE
  SET number = DEFAULT, at = excluded.at, key = excluded.key, header = excluded.header, body = excluded.body`;
const CANCEL_SQL = `
DELETE FROM muon_broker_later later USING json_to_recordset($2::text::json) AS event(topic text, id text)
WHERE ${LOCK_TOPICS_SQL} AND later.topic = event.topic AND later.id = event.id RETURNING later.topic, later.id`;
const CANCEL_OCCURRENCE_SQL =
  "DELETE FROM muon_broker_later WHERE topic = $1 AND id = $2 AND strpos(header, $3) > 0 RETURNING id";
/** SQL that tests whether a delayed event is due within $1 ms. */
const IS_DUE_SOON_SQL = `((SELECT min(at) FROM muon_broker_later) <= ${
  epochMsSql("clock_timestamp()")
} + $1::int) IS TRUE`;
const MATCHING_EVENTS_SQL = `FROM muon_broker_later
WHERE ($1::text IS NULL OR topic = $1) AND ($2::text IS NULL OR id = $2) ORDER BY at, number LIMIT $3`;
const EXISTING_SQL = `SELECT topic, id FROM json_to_recordset($1::text::json) AS event(topic text, id text),
  LATERAL (SELECT FROM muon_broker_later WHERE topic = event.topic AND id = event.id LIMIT 1) found`;
const BODY_SIZES_SQL = `SELECT length(body) AS size ${MATCHING_EVENTS_SQL}`;
const FIND_SQL = `SELECT topic, at, id, key, header, body ${MATCHING_EVENTS_SQL}`;
const DELIVER_NOW_SQL = `
UPDATE muon_broker_later SET at = least(at, ${
  epochMsSql("statement_timestamp()")
}) WHERE topic = $1 AND id = $2 RETURNING id`;

/** Identifies a delayed event. */
type DelayedEventId = Readonly<Record<"topic" | "id", string>>;
type ScheduleAddition = DelayedEventId & ReturnType<typeof messageColumnsOf> & {
  readonly at: number;
  readonly delay: number | undefined;
};
/** A change to the schedule. A change that has only a topic and an id cancels that event. */
type ScheduleChange = ScheduleAddition | DelayedEventId;

/**
 * Returns the statement that creates `muon_broker_release`. This function moves due events to their topics, and returns
 * the time until the next event is due, in ms. Only one process runs it at a time, so that the events keep their order.
 *
 * @param schema The quoted name of the function's schema.
 */
export function delayedEventsSql(schema: string): string {
  return `
CREATE OR REPLACE FUNCTION muon_broker_release() RETURNS float8 ${functionSettingsSql(schema)} AS $$
DECLARE
  now float8 := ${epochMsSql("clock_timestamp()")}; soonest float8 := (SELECT min(at) FROM muon_broker_later);
  places tid[]; topics text[];
BEGIN
  IF (soonest <= now) IS NOT TRUE THEN RETURN soonest - now; END IF;
  IF NOT pg_try_advisory_xact_lock(muon_broker_lock_of('')) THEN RETURN ${BUSY_RETRY_DELAY}; END IF;
  SELECT array_agg(ctid), array_agg(DISTINCT topic) INTO places, topics FROM (
    SELECT *, sum(bytes) OVER (ORDER BY at, number) - bytes AS before FROM (
      SELECT ctid, topic, at, number, octet_length(body) AS bytes FROM muon_broker_later
      WHERE at <= now ORDER BY at, number LIMIT ${BATCH_ROWS} FOR UPDATE SKIP LOCKED) due
  ) counted WHERE before < ${BATCH_BYTES};
  IF places IS NULL THEN RETURN ${BUSY_RETRY_DELAY}; END IF;
  PERFORM muon_broker_lock(topics);
  WITH moved AS (DELETE FROM muon_broker_later WHERE ctid = ANY (places) RETURNING *)
    INSERT INTO muon_broker_event(topic, id, key, header, body)
    SELECT topic, id, key, header, body FROM moved ORDER BY at, number;
  PERFORM pg_notify('${NOTIFY_CHANNEL}', topic) FROM unnest(topics) topic;
  RETURN 0;
END $$;`;
}

/** Returns the store for delayed events. They stay in a table of their own until they are due by the server's clock. */
export function postgresSchedule(
  server: BrokerDatabase,
  { clock, platform }: { readonly clock: Clock; readonly platform: Pick<Platform, "endOfTurn"> },
): ScheduleStore {
  const pollInterval = idlePollInterval(clock, POLL_INTERVAL);
  let isIdle = false;
  const changeBatches = new OrderedBatches<ScheduleChange, boolean>({
    platform,
    most: BATCH_ROWS,
    sizeOf: (change) =>
      "at" in change ? (change.key?.length ?? 0) + change.header.length + change.body.length : 0,
    send: (batch) => applyChanges(server, batch),
  });
  // Each write with a timer looks for its namesake here, and seldom finds one. So one statement checks many names.
  const lookups = new OrderedBatches<DelayedEventId, boolean>({
    platform,
    most: BATCH_ROWS,
    async send(names) {
      const keys = new Set(
        (await server.query<DelayedEventId>(EXISTING_SQL, [JSON.stringify(names)])).map(keyOf),
      );
      return (name) => keys.has(keyOf(name));
    },
  });
  return {
    async add(topic, message, { at, delay, signal }) {
      await untilAborted(
        changeBatches.add({ ...messageColumnsOf(message), topic, at, delay }, signal),
        signal,
      );
    },

    async cancel(topic, id, occurrence) {
      if (id.includes("\0")) return false;
      if (occurrence === undefined) return await changeBatches.add({ topic, id: id.toWellFormed() });
      return (await server.query(CANCEL_OCCURRENCE_SQL, [topic, id.toWellFormed(), occurrence])).length > 0;
    },

    async findScheduled({ topic = null, id = null, limit, bytes }) {
      if (topic !== null && id !== null) {
        if (id.includes("\0") || !await lookups.add({ topic: topic.toWellFormed(), id: id.toWellFormed() })) {
          return [];
        }
      }
      const sizeRows = await server.query<{ size: number }>(BODY_SIZES_SQL, [topic, id, limit]);
      const eventCount = countToReachBytes(sizeRows.map(({ size }) => size), bytes);
      const rows = await server.query<MessageRow & { topic: string; at: number }>(FIND_SQL, [
        topic,
        id,
        eventCount,
      ]);
      return rows.map((row) => ({ topic: row.topic, at: row.at, message: messageOf(row) }));
    },

    deliverNow: async (topic, id) => (await server.query(DELIVER_NOW_SQL, [topic, id])).length > 0,

    async release(signal) {
      // Poll on the connections for subscriptions, which also run the broker's other polls.
      if (
        isIdle &&
        !await server.consumerClient.run((session) => session.mayHold(IS_DUE_SOON_SQL, [pollInterval]), {
          signal,
        })
      ) {
        return timeUntilPollTick(clock, pollInterval);
      }
      const [row] = await server.query<{ wait: number | null }>("SELECT muon_broker_release() AS wait", [], {
        signal,
      });
      const waitDuration = row!.wait ?? Infinity;
      isIdle = waitDuration > pollInterval;
      return Math.min(timeUntilPollTick(clock, pollInterval), waitDuration);
    },

    list: async () => [
      ...await server.query<ScheduledState>(
        "SELECT topic, count(*)::int, min(at) AS next FROM muon_broker_later GROUP BY topic ORDER BY topic",
      ),
    ],
  };
}

/**
 * Stores the net effect of applying the changes in order. Returns a function that reports whether a cancellation has
 * found its event.
 */
async function applyChanges(
  server: BrokerDatabase,
  changes: readonly ScheduleChange[],
): Promise<(change: ScheduleChange) => boolean> {
  const writeChanges = async (
    statement: string,
    rows: readonly ScheduleChange[],
  ): Promise<DelayedEventId[]> => {
    if (rows.length === 0) return [];
    const parameters = [JSON.stringify([...new Set(rows.map(({ topic }) => topic))]), JSON.stringify(rows)];
    // Do not prepare the statement for cancellations, because its best plan depends on the size of the table.
    const method = statement === ADD_SQL ? "prepared" : "query";
    return await server.publisher.run((session) => session[method]<DelayedEventId>(statement, parameters), {
      writes: true,
      sends: parameters[1]!.length,
    });
  };
  const deletedKeys = new Set(
    (await writeChanges(CANCEL_SQL, changes.filter((change) => !("at" in change)))).map(keyOf),
  );
  const additionsByKey = new Map<string, ScheduleAddition>();
  const successfulCancellations = new Set<ScheduleChange>();
  for (const change of changes) {
    const key = keyOf(change);
    const wasStored = deletedKeys.delete(key);
    const wasAdded = additionsByKey.delete(key);
    if ("at" in change) additionsByKey.set(key, change);
    else if (wasStored || wasAdded) successfulCancellations.add(change);
  }
  await writeChanges(ADD_SQL, [...additionsByKey.values()]);
  return (change) => successfulCancellations.has(change);
}

function keyOf({ topic, id }: DelayedEventId): string {
  return `${topic} ${id}`;
}
