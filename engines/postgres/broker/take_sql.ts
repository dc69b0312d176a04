/**
 * The SQL function `muon_broker_take`, with which a consumer of the `postgres` broker reserves events.
 *
 * The function takes events in the order that `RetryShare` describes, with no more than `most_retries` retries. It
 * returns the reserved events. If there are none, it returns one row that says in how many ms an event is due. It
 * returns no row if the queue no longer exists. From a paused queue, it takes only the events that an operator runs now.
 *
 * @module
 */

import { ASYNC_COMMIT_SQL, RUN_NOW_DUE_SQL } from "./queue_sql.ts";
import { BATCH_ROWS, functionSettingsSql, IS_POSTPONED_SQL, msFromNowSql } from "./tables.ts";

/** The number of events that a consumer may always take at once, however many consumers share the queue. */
const MIN_EVENTS_PER_TAKE = 8;
/**
 * The maximum size of the events that are returned inline, under the queue's lock, in bytes. The server sends a result
 * before it commits, so a larger result would hold the lock for as long as the receiving process is frozen.
 */
const MAX_INLINE_BYTES = 49_152;

/**
 * `time` is how long a consumer leaves an event that it has given back to the other consumers. `look` is how often it
 * polls in the meantime. Both are in ms.
 */
const RETAKE_DELAY = { time: 200, look: 25 } as const;

/** Returns SQL that tests whether the event `e` and the events before it together fit into {@link MAX_INLINE_BYTES}. */
function fitsInlineSql(position: string): string {
  return `sum(octet_length(e.header) + coalesce(octet_length(e.key), 0) + 2 * octet_length(e.body))
    OVER (ORDER BY ${position} ROWS UNBOUNDED PRECEDING) <= ${MAX_INLINE_BYTES}`;
}

/**
 * The SQL conditions that select the due retries and postponed events, only the latter, and new events that no longer
 * wait for an earlier event with their key.
 */
const DUE_CONDITIONS = {
  any: "due BETWEEN 'epoch' AND now",
  postponed: `${IS_POSTPONED_SQL} AND due <= now`,
  unblocked: "due <= last_unblocked",
} as const;

/**
 * Returns the statements of `muon_broker_take` that reserve up to `count` due events from `muon_broker_work`. They
 * store the positions in the variable `due_now`.
 */
function takeDueSql(condition: string, count: string): string {
  return `SELECT array_agg(position), stalled || array_agg(position) FILTER (WHERE owner <> 0) INTO due_now, stalled
      FROM (SELECT * FROM muon_broker_work WHERE queue = q AND ${condition} ORDER BY due, position LIMIT ${count}) ready
      WHERE tried <> me OR members < 2 OR due <= ${msFromNowSql(-RETAKE_DELAY.time)};
    IF due_now IS NOT NULL THEN
      UPDATE muon_broker_work SET due = ${
    msFromNowSql("lease")
  }, owner = me, attempt = attempt + (owner = 0)::int
        WHERE queue = q AND position = ANY (due_now);
      taken := taken || due_now;
    END IF;`;
}

/**
 * Returns the statement that creates the function.
 *
 * @param schema The quoted name of the function's schema.
 */
export function takeSql(schema: string): string {
  const remainingCapacitySql = "most - coalesce(cardinality(taken), 0)";
  const turnSlotsSql = "(most + 1 - prefers_new::int) / 2";
  return `
CREATE OR REPLACE FUNCTION muon_broker_take(q bigint, me bigint, most int, lease float8, last bigint, prefers_new bool, most_retries int)
RETURNS TABLE (wait float8, members int, "position" bigint, attempt int, interrupted bool, id text, key text, header text,
  body bytea, retries int) ${functionSettingsSql(schema)} AS $$
#variable_conflict use_column
DECLARE
  own muon_broker_queue; now timestamptz := clock_timestamp(); soonest timestamptz; page int; seen int; reached bigint;
  taken bigint[]; stalled bigint[]; fresh bigint[]; due_now bigint[]; retried int := 0; postponed timestamptz;
  last_unblocked timestamptz := timestamptz 'epoch' - interval '1 microsecond';
BEGIN
  SELECT * INTO own FROM muon_broker_queue WHERE id = q;
  IF NOT FOUND THEN RETURN; END IF;
  SELECT min(due), CASE WHEN min(due) <= now OR most_retries = 0 THEN
      (SELECT min(due) FROM muon_broker_work WHERE queue = q AND ${IS_POSTPONED_SQL}) END
    INTO soonest, postponed FROM muon_broker_work WHERE queue = q AND due IS NOT NULL;
  IF own.paused AND (soonest <= ${RUN_NOW_DUE_SQL}) IS NOT TRUE THEN RETURN NEXT; RETURN; END IF;
  IF most_retries = 0 AND soonest >= 'epoch' THEN soonest := postponed; END IF;
  IF (soonest <= now) IS NOT TRUE AND
    NOT EXISTS (SELECT FROM muon_broker_event WHERE topic = own.topic AND position > own.next AND position <= last) THEN
    wait := ceil(extract(epoch FROM soonest - now) * 1000);
    RETURN NEXT;
    RETURN;
  END IF;

  ${ASYNC_COMMIT_SQL};
  SELECT * INTO own FROM muon_broker_queue WHERE id = q FOR NO KEY UPDATE;
  IF NOT FOUND THEN RETURN; END IF;
  IF own.paused THEN last := 0; most_retries := 0; postponed := NULL; last_unblocked := ${RUN_NOW_DUE_SQL}; END IF;
  now := clock_timestamp();
  SELECT count(*) INTO members FROM muon_broker_member WHERE queue = q AND until > now;
  most := least(most, ${BATCH_ROWS}, greatest(${MIN_EVENTS_PER_TAKE}, most / greatest(members, 1)));
  IF soonest <= now THEN
    ${takeDueSql(DUE_CONDITIONS.any, `least(most_retries, ${turnSlotsSql})`)}
    retried := coalesce(cardinality(due_now), 0);
    most_retries := most_retries - retried;
  END IF;
  IF postponed <= now THEN
    ${takeDueSql(DUE_CONDITIONS.postponed, `${turnSlotsSql} - retried`)}
    retried := retried + coalesce(cardinality(due_now), 0);
  END IF;
  IF soonest < 'epoch' THEN
    ${takeDueSql(DUE_CONDITIONS.unblocked, remainingCapacitySql)}
  END IF;

  -- Events without keys need no lanes, and are returned as they are read. That takes half the time.
  IF taken IS NULL THEN
    RETURN QUERY WITH events AS (
      SELECT position, id, key, header, body, ${fitsInlineSql("position")} AS fits FROM muon_broker_event e
      WHERE topic = own.topic AND position > own.next AND position <= last ORDER BY position LIMIT most
    ), plain AS (
      SELECT max(position) AS reached FROM events HAVING count(*) > 0 AND count(key) = 0
    ), added AS (
      INSERT INTO muon_broker_work SELECT q, position, NULL, now + lease * interval '1 ms', 1, me FROM plain, events
    ), moved AS (
      UPDATE muon_broker_queue SET next = reached FROM plain WHERE id = q
    )
    SELECT 0::float8, members, position, 1, false, id, key, CASE WHEN fits THEN header END, CASE WHEN fits THEN body END, retried
    FROM plain, events ORDER BY position;
    IF FOUND THEN RETURN; END IF;
  END IF;

  FOREACH page IN ARRAY ARRAY[most, ${BATCH_ROWS}] LOOP
    EXIT WHEN cardinality(taken) = most;
    WITH events AS (
      SELECT position, hashtextextended(key, 0) AS lane FROM muon_broker_event
      WHERE topic = own.topic AND position > own.next AND position <= last ORDER BY position LIMIT page
    ), judged AS (
      SELECT *, lane IS NULL OR row_number() OVER (PARTITION BY lane ORDER BY position) = 1 AND
        (SELECT min(w.position) FROM muon_broker_work w WHERE w.queue = q AND w.lane = events.lane) IS NULL AS free
      FROM events
    ), added AS (
      INSERT INTO muon_broker_work
      SELECT q, position, lane, CASE WHEN free THEN ${msFromNowSql("lease")} END, free::int, free::int * me
      FROM (SELECT *, sum(free::int) OVER (ORDER BY position) AS place FROM judged) counted
      WHERE place <= ${remainingCapacitySql} ON CONFLICT DO NOTHING RETURNING position, due
    )
    SELECT count(*), max(position), array_agg(position) FILTER (WHERE due IS NOT NULL) INTO seen, reached, fresh FROM added;
    taken := taken || fresh;
    own.next := coalesce(reached, own.next);
    EXIT WHEN seen < page;
  END LOOP;
  UPDATE muon_broker_queue SET next = own.next WHERE id = q AND next <> own.next;
  IF postponed <= now THEN
    ${takeDueSql(DUE_CONDITIONS.postponed, remainingCapacitySql)}
  END IF;
  IF soonest <= now AND ${remainingCapacitySql} > 0 THEN
    ${takeDueSql(DUE_CONDITIONS.any, `least(most_retries, ${remainingCapacitySql})`)}
    retried := retried + coalesce(cardinality(due_now), 0);
  END IF;

  RETURN QUERY
    SELECT 0::float8, members, position, attempt + interrupted::int, interrupted, id,
      CASE WHEN fits THEN key END, CASE WHEN fits THEN header END, CASE WHEN fits THEN body END, retried
    FROM (
      SELECT e.*, w.attempt, coalesce(t.position = ANY (stalled), false) AS interrupted,
        ${fitsInlineSql("t.position")} AS fits
      -- LIMIT makes these lookups. As joins, a plan from the time when the tables were empty would read the whole topic.
      FROM unnest(taken) t(position),
        LATERAL (SELECT * FROM muon_broker_work WHERE queue = q AND position = t.position LIMIT 1) w,
        LATERAL (SELECT * FROM muon_broker_event WHERE topic = own.topic AND position = t.position LIMIT 1) e
    ) events ORDER BY position;
  IF NOT FOUND THEN
    -- Somebody has deleted the events.
    IF cardinality(taken) > 0 THEN PERFORM muon_broker_report(q, me, taken, '[]'); END IF;
    wait := CASE WHEN seen > 0 THEN 0 ELSE ${RETAKE_DELAY.look} END;
    RETURN NEXT;
  END IF;
END $$;`;
}
