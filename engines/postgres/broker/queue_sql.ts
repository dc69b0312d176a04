/**
 * The SQL functions with which the consumers of the `postgres` broker work on a queue.
 *
 * Each function first locks the queue's row, so that an event never waits for an event with the same key that is just
 * being deleted. Each call is a transaction of its own, so no lock is held while a handler runs. The functions commit
 * without waiting for the disk, because the worst result of a crash is that an event is delivered again.
 *
 * @module
 */

import { UNBLOCKED_OFFSET } from "../../../runtime/broker/create_broker.ts";
import { RUN_NOW_DUE } from "../../../runtime/broker/queue_control.ts";
import { BATCH_ROWS, epochMsSql, functionSettingsSql, msFromNowSql, NOTIFY_CHANNEL } from "./tables.ts";

/**
 * How long a subscription counts as alive unless it is renewed, in ms. If its lease is longer, the lease applies
 * instead.
 */
export const CONSUMER_TTL = 15_000;
/** Lets the transaction commit without waiting for the disk. */
export const ASYNC_COMMIT_SQL = "PERFORM set_config('synchronous_commit', 'off', true)";

/** {@link RUN_NOW_DUE} as a timestamp. */
export const RUN_NOW_DUE_SQL: string = `to_timestamp(${RUN_NOW_DUE / 1_000})`;

/** Returns SQL for the position of a topic's last event. */
export function lastPositionSql(topic: string): string {
  return `greatest(0, (SELECT max(position) FROM muon_broker_event WHERE topic = ${topic}),
    (SELECT deleted FROM muon_broker_topic WHERE name = ${topic}))`;
}

/**
 * Returns the statements that create the SQL functions for queues.
 *
 * - `muon_broker_start` returns the position after which to read, or NULL if some of the requested events were deleted.
 * - `muon_broker_report` stores the results of handlers. `done` has the positions of the successes, which count even if
 *   another consumer holds the event by now.
 * - `muon_broker_purge` skips the unread events up to a position, and removes a batch of the started events that no
 *   handler has. It takes the newest first, because removing an event makes the next event with its key due. It returns
 *   the number of both kinds, and its commit waits for the disk. It spares the dead letters that were delivered again
 *   after the number `last_redrive`.
 * - `muon_broker_change` runs or deletes one event, and returns a `ChangeResult`. Only an event that the queue has started
 *   on can be changed alone, so it first starts on a batch of the unread events up to that one, which stay due or blocked.
 *   It returns NULL if it must be called again for the next batch.
 *
 * @param schema The quoted name of the functions' schema.
 */
export function queueSql(schema: string): string {
  const functionSettings = functionSettingsSql(schema);
  return `
CREATE OR REPLACE FUNCTION muon_broker_start(subject text, how text, value float8) RETURNS bigint STABLE ${functionSettings} AS $$
DECLARE
  known muon_broker_topic; low bigint; high bigint := ${
    lastPositionSql("subject")
  }; middle bigint; next record;
BEGIN
  SELECT * INTO known FROM muon_broker_topic WHERE name = subject;
  low := coalesce(known.deleted, 0);
  CASE how
    WHEN 'new' THEN RETURN high;
    WHEN 'first' THEN RETURN low;
    WHEN 'resume' THEN RETURN greatest(low, least(high, value::bigint));
    WHEN 'after' THEN RETURN CASE WHEN value >= low THEN value::bigint END;
    WHEN 'time' THEN IF value <= ${epochMsSql("known.deleted_time")} THEN RETURN NULL; END IF;
  END CASE;
  WHILE low < high LOOP
    middle := (low + high) / 2;
    SELECT position, time INTO next FROM muon_broker_event WHERE topic = subject AND position > middle ORDER BY position LIMIT 1;
    IF NOT FOUND OR ${
    epochMsSql("next.time")
  } >= value THEN high := middle; ELSE low := next.position; END IF;
  END LOOP;
  RETURN low;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_join(subject text, wanted text, me bigint, lease float8, how text, value float8)
RETURNS SETOF muon_broker_queue ${functionSettings} AS $$
DECLARE own muon_broker_queue; start bigint;
BEGIN
  INSERT INTO muon_broker_topic(name) VALUES (subject) ON CONFLICT DO NOTHING;
  PERFORM FROM muon_broker_topic WHERE name = subject FOR UPDATE;
  UPDATE muon_broker_queue SET seen = clock_timestamp() WHERE topic = subject AND (name = wanted OR id = me) RETURNING * INTO own;
  IF NOT FOUND THEN
    start := muon_broker_start(subject, how, value);
    IF start IS NULL THEN RETURN; END IF;
    -- A position of tables that were lost may be ahead of all events.
    start := least(start, ${lastPositionSql("subject")});
    INSERT INTO muon_broker_queue VALUES (me, subject, wanted, start, clock_timestamp()) RETURNING * INTO own;
  END IF;
  INSERT INTO muon_broker_member VALUES (own.id, me, ${
    msFromNowSql(`greatest(lease, ${CONSUMER_TTL})`)
  }) ON CONFLICT DO NOTHING;
  RETURN NEXT own;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_renew(q bigint, me bigint, lease float8, held bigint[], counted bool)
RETURNS bool ${functionSettings} AS $$
BEGIN
  ${ASYNC_COMMIT_SQL};
  UPDATE muon_broker_queue SET seen = clock_timestamp() WHERE id = q;
  IF NOT FOUND THEN RETURN false; END IF;
  UPDATE muon_broker_work SET due = ${
    msFromNowSql("lease")
  } WHERE queue = q AND position = ANY (held) AND owner = me;
  INSERT INTO muon_broker_member SELECT q, me, ${
    msFromNowSql(`greatest(lease, ${CONSUMER_TTL})`)
  } WHERE counted
    ON CONFLICT (queue, id) DO UPDATE SET until = excluded.until;
  RETURN true;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_report(q bigint, me bigint, done bigint[], others json) RETURNS int ${functionSettings} AS $$
DECLARE own muon_broker_queue; one record; lanes bigint[]; buried int := 0;
BEGIN
  ${ASYNC_COMMIT_SQL};
  SELECT * INTO own FROM muon_broker_queue WHERE id = q FOR NO KEY UPDATE;
  IF NOT FOUND THEN RETURN 0; END IF;
  FOR one IN SELECT * FROM json_to_recordset(others)
    AS result(position bigint, attempt int, delay float8, interrupted bool, reason text, error text)
  LOOP
    UPDATE muon_broker_work SET attempt = one.attempt, tried = me, due = coalesce(${
    msFromNowSql("one.delay")
  }, due),
      owner = CASE WHEN one.delay IS NULL THEN me WHEN one.interrupted THEN -1 ELSE 0 END,
      last_error = coalesce(one.error, last_error)
      WHERE queue = q AND position = one.position AND owner = me;
    CONTINUE WHEN NOT FOUND;
    IF one.delay IS NOT NULL THEN PERFORM pg_notify('${NOTIFY_CHANNEL}', own.topic); END IF;
    CONTINUE WHEN one.reason IS NULL;
    INSERT INTO muon_broker_dead(queue, topic, name, position, attempts, reason)
      VALUES (q, own.topic, own.name, one.position, one.attempt, one.reason);
    done := done || one.position;
    buried := buried + 1;
  END LOOP;
  WITH handled AS (DELETE FROM muon_broker_work WHERE queue = q AND position = ANY (done) RETURNING lane)
    SELECT array_agg(lane) FILTER (WHERE lane IS NOT NULL) INTO lanes FROM handled;
  IF lanes IS NOT NULL THEN
    UPDATE muon_broker_work SET due = ${msFromNowSql(-UNBLOCKED_OFFSET)}
      WHERE queue = q AND due IS NULL AND position = ANY (ARRAY(
      SELECT (SELECT min(position) FROM muon_broker_work w WHERE w.queue = q AND w.lane = freed) FROM unnest(lanes) freed));
  END IF;
  RETURN buried;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_remove(q bigint, positions bigint[]) RETURNS void ${functionSettings} AS $$
DECLARE commit_mode text := current_setting('synchronous_commit');
BEGIN
  -- A blocked event has not held its lane, so it must make no other event due.
  DELETE FROM muon_broker_work WHERE queue = q AND position = ANY (positions) AND due IS NULL;
  PERFORM muon_broker_report(q, 0, positions, '[]');
  PERFORM set_config('synchronous_commit', commit_mode, true);
END $$;

DROP FUNCTION IF EXISTS muon_broker_purge(bigint, bigint);
CREATE OR REPLACE FUNCTION muon_broker_purge(q bigint, through bigint, last_redrive bigint DEFAULT ${Number.MAX_SAFE_INTEGER})
RETURNS bigint ${functionSettings} AS $$
DECLARE own muon_broker_queue; skipped bigint; started bigint[];
BEGIN
  SELECT * INTO own FROM muon_broker_queue WHERE id = q FOR NO KEY UPDATE;
  IF NOT FOUND THEN RETURN 0; END IF;
  SELECT count(*), coalesce(max(position), own.next) INTO skipped, own.next FROM muon_broker_event
    WHERE topic = own.topic AND position > own.next AND position <= through;
  UPDATE muon_broker_queue SET next = own.next WHERE id = q;
  started := ARRAY(SELECT position FROM muon_broker_work WHERE queue = q AND position <= through AND redrive <= last_redrive
    AND (owner <= 0 OR due <= clock_timestamp()) ORDER BY position DESC LIMIT ${BATCH_ROWS});
  PERFORM muon_broker_remove(q, started), pg_notify('${NOTIFY_CHANNEL}', own.topic);
  RETURN skipped + cardinality(started);
END $$;

CREATE OR REPLACE FUNCTION muon_broker_change(q bigint, wanted bigint, action text) RETURNS text ${functionSettings} AS $$
DECLARE own muon_broker_queue; one record; batch int := 0;
BEGIN
  SELECT * INTO own FROM muon_broker_queue WHERE id = q FOR NO KEY UPDATE;
  IF NOT FOUND THEN RETURN 'missing'; END IF;
  FOR one IN SELECT position, hashtextextended(key, 0) AS lane FROM muon_broker_event
    WHERE topic = own.topic AND position > own.next AND position <= wanted ORDER BY position LIMIT ${BATCH_ROWS}
  LOOP
    INSERT INTO muon_broker_work SELECT q, one.position, one.lane,
      CASE WHEN one.lane IS NULL OR (SELECT min(position) FROM muon_broker_work WHERE queue = q AND lane = one.lane) IS NULL
        THEN ${msFromNowSql(-UNBLOCKED_OFFSET)} END, 0, 0 ON CONFLICT DO NOTHING;
    own.next := one.position;
    batch := batch + 1;
  END LOOP;
  UPDATE muon_broker_queue SET next = own.next WHERE id = q;
  IF batch = ${BATCH_ROWS} THEN RETURN NULL; END IF;

  SELECT due, owner INTO one FROM muon_broker_work WHERE queue = q AND position = wanted;
  IF NOT FOUND THEN RETURN 'missing'; END IF;
  IF one.owner > 0 AND one.due > clock_timestamp() THEN RETURN 'running'; END IF;
  IF action = 'delete' THEN PERFORM muon_broker_remove(q, ARRAY[wanted]);
  ELSIF one.due IS NULL THEN RETURN 'blocked';
  ELSE
    UPDATE muon_broker_work SET due = ${RUN_NOW_DUE_SQL}, tried = 0 WHERE queue = q AND position = wanted;
  END IF;
  PERFORM pg_notify('${NOTIFY_CHANNEL}', own.topic);
  RETURN 'done';
END $$;

CREATE OR REPLACE FUNCTION muon_broker_redrive(letter bigint) RETURNS text ${functionSettings} AS $$
DECLARE dead muon_broker_dead; q bigint; hash bigint; number bigint;
BEGIN
  SELECT * INTO dead FROM muon_broker_dead WHERE id = letter FOR UPDATE;
  IF NOT FOUND THEN RETURN 'missing'; END IF;
  UPDATE muon_broker_queue SET redrives = redrives + 1 WHERE topic = dead.topic AND (name = dead.name OR id = dead.queue)
    RETURNING id, redrives INTO q, number;
  IF NOT FOUND THEN RETURN 'closed'; END IF;
  SELECT hashtextextended(key, 0) INTO hash FROM muon_broker_event WHERE topic = dead.topic AND position = dead.position;
  INSERT INTO muon_broker_work(queue, position, lane, due, attempt, owner, redrive) SELECT q, dead.position, hash,
    CASE WHEN NOT EXISTS (SELECT FROM muon_broker_work WHERE queue = q AND lane = hash) THEN clock_timestamp() END, 0, 0, number
    FROM muon_broker_queue WHERE id = q AND next >= dead.position ON CONFLICT DO NOTHING;
  DELETE FROM muon_broker_dead WHERE id = letter;
  PERFORM pg_notify('${NOTIFY_CHANNEL}', dead.topic);
  RETURN 'delivered';
END $$;`;
}
