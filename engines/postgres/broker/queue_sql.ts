/**
 * The functions with which members of the `postgres` broker work on a queue.
 *
 * Each first locks the queue's row, so that an event never waits for one of its key that is just being deleted. Each is
 * a transaction of its own: no lock is held while a handler runs. They do not wait for the disk, since what a crash can
 * undo is only delivered again.
 *
 * @module
 */

import { CHANNEL, inMs, languageOf, msOf, STEP } from "./tables.ts";

/** How long a subscription is counted, unless renewed, in ms: this long, or a lease if that is longer. */
export const MEMBER_TTL = 15_000;
/** Least number of events that a member may take at once, however many members there are. */
const SHARE = 8;
/**
 * Most bytes of events that are returned under the queue's lock. The server sends a result before it commits, so a larger
 * one would keep the lock for as long as its process stands still.
 */
const INLINE = 49_152;

/** How long a member leaves an event that it has given back to the others, and how often it looks meanwhile, in ms. */
const OTHERS_FIRST = { time: 200, look: 25 } as const;

const WITHOUT_DISK = "PERFORM set_config('synchronous_commit', 'off', true)";

/** Returns SQL that says whether the event `e` and those before it are within {@link INLINE}. */
function fitsAfter(position: string): string {
  return `sum(octet_length(e.header) + coalesce(octet_length(e.key), 0) + 2 * octet_length(e.body))
    OVER (ORDER BY ${position} ROWS UNBOUNDED PRECEDING) <= ${INLINE}`;
}

/** Returns SQL for the position of a topic's last event. */
export function headOf(topic: string): string {
  return `greatest(0, (SELECT max(position) FROM muon_broker_event WHERE topic = ${topic}),
    (SELECT deleted FROM muon_broker_topic WHERE name = ${topic}))`;
}

/**
 * Returns the statements that create the functions.
 *
 * - `muon_broker_start` returns the position after which to read, or NULL if events that are asked for were deleted.
 * - `muon_broker_take` returns the events that it has reserved. Without any, it returns one row that says in how many ms
 *   some are due; and none if the queue is gone.
 * - `muon_broker_report` stores results. `done` has the positions of successes, which count even if another member has the event now.
 *
 * @param schema The quoted name of their schema.
 */
export function queueSql(schema: string): string {
  const language = languageOf(schema);
  return `
CREATE OR REPLACE FUNCTION muon_broker_start(subject text, how text, value float8) RETURNS bigint STABLE ${language} AS $$
DECLARE
  known muon_broker_topic; low bigint; high bigint := ${headOf("subject")}; middle bigint; next record;
BEGIN
  SELECT * INTO known FROM muon_broker_topic WHERE name = subject;
  low := coalesce(known.deleted, 0);
  CASE how
    WHEN 'new' THEN RETURN high;
    WHEN 'first' THEN RETURN low;
    WHEN 'resume' THEN RETURN greatest(low, least(high, value::bigint));
    WHEN 'after' THEN RETURN CASE WHEN value >= low THEN value::bigint END;
    WHEN 'time' THEN IF value <= ${msOf("known.deleted_time")} THEN RETURN NULL; END IF;
  END CASE;
  WHILE low < high LOOP
    middle := (low + high) / 2;
    SELECT position, time INTO next FROM muon_broker_event WHERE topic = subject AND position > middle ORDER BY position LIMIT 1;
    IF NOT FOUND OR ${msOf("next.time")} >= value THEN high := middle; ELSE low := next.position; END IF;
  END LOOP;
  RETURN low;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_join(subject text, wanted text, me bigint, lease float8, how text, value float8)
RETURNS SETOF muon_broker_queue ${language} AS $$
DECLARE own muon_broker_queue; start bigint;
BEGIN
  INSERT INTO muon_broker_topic(name) VALUES (subject) ON CONFLICT DO NOTHING;
  PERFORM FROM muon_broker_topic WHERE name = subject FOR UPDATE;
  UPDATE muon_broker_queue SET seen = clock_timestamp() WHERE topic = subject AND (name = wanted OR id = me) RETURNING * INTO own;
  IF NOT FOUND THEN
    start := muon_broker_start(subject, how, value);
    IF start IS NULL THEN RETURN; END IF;
    -- A position of tables that were lost may be ahead of all events.
    start := least(start, ${headOf("subject")});
    INSERT INTO muon_broker_queue VALUES (me, subject, wanted, start, clock_timestamp()) RETURNING * INTO own;
  END IF;
  INSERT INTO muon_broker_member VALUES (own.id, me, ${
    inMs(`greatest(lease, ${MEMBER_TTL})`)
  }) ON CONFLICT DO NOTHING;
  RETURN NEXT own;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_renew(q bigint, me bigint, lease float8, held bigint[], counted bool)
RETURNS bool ${language} AS $$
BEGIN
  ${WITHOUT_DISK};
  UPDATE muon_broker_queue SET seen = clock_timestamp() WHERE id = q;
  IF NOT FOUND THEN RETURN false; END IF;
  UPDATE muon_broker_work SET due = ${inMs("lease")} WHERE queue = q AND position = ANY (held) AND owner = me;
  INSERT INTO muon_broker_member SELECT q, me, ${inMs(`greatest(lease, ${MEMBER_TTL})`)} WHERE counted
    ON CONFLICT (queue, id) DO UPDATE SET until = excluded.until;
  RETURN true;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_take(q bigint, me bigint, most int, lease float8, last bigint)
RETURNS TABLE (wait float8, members int, "position" bigint, attempt int, interrupted bool, id text, key text, header text,
  body bytea) ${language} AS $$
#variable_conflict use_column
DECLARE
  own muon_broker_queue; now timestamptz := clock_timestamp(); soonest timestamptz; page int; seen int; reached bigint;
  taken bigint[]; stalled bigint[]; fresh bigint[];
BEGIN
  SELECT * INTO own FROM muon_broker_queue WHERE id = q;
  IF NOT FOUND THEN RETURN; END IF;
  SELECT min(due) INTO soonest FROM muon_broker_work WHERE queue = q AND due IS NOT NULL;
  IF (soonest <= now) IS NOT TRUE AND
    NOT EXISTS (SELECT FROM muon_broker_event WHERE topic = own.topic AND position > own.next AND position <= last) THEN
    wait := ceil(extract(epoch FROM soonest - now) * 1000);
    RETURN NEXT;
    RETURN;
  END IF;

  ${WITHOUT_DISK};
  SELECT * INTO own FROM muon_broker_queue WHERE id = q FOR NO KEY UPDATE;
  IF NOT FOUND THEN RETURN; END IF;
  now := clock_timestamp();
  SELECT count(*) INTO members FROM muon_broker_member WHERE queue = q AND until > now;
  most := least(most, ${STEP}, greatest(${SHARE}, most / greatest(members, 1)));
  IF soonest <= now THEN
    SELECT array_agg(position), array_agg(position) FILTER (WHERE owner <> 0) INTO taken, stalled
      FROM (SELECT * FROM muon_broker_work WHERE queue = q AND due <= now ORDER BY due, position LIMIT most) ready
      WHERE tried <> me OR members < 2 OR due <= ${inMs(-OTHERS_FIRST.time)};
    UPDATE muon_broker_work SET due = ${inMs("lease")}, owner = me, attempt = attempt + (owner = 0)::int
      WHERE queue = q AND position = ANY (taken);
  END IF;

  -- Events without keys need no lanes, and are returned as they are read. That takes half the time.
  IF taken IS NULL THEN
    RETURN QUERY WITH events AS (
      SELECT position, id, key, header, body, ${fitsAfter("position")} AS fits FROM muon_broker_event e
      WHERE topic = own.topic AND position > own.next AND position <= last ORDER BY position LIMIT most
    ), plain AS (
      SELECT max(position) AS reached FROM events HAVING count(*) > 0 AND count(key) = 0
    ), added AS (
      INSERT INTO muon_broker_work SELECT q, position, NULL, now + lease * interval '1 ms', 1, me FROM plain, events
    ), moved AS (
      UPDATE muon_broker_queue SET next = reached FROM plain WHERE id = q
    )
    SELECT 0::float8, members, position, 1, false, id, key, CASE WHEN fits THEN header END, CASE WHEN fits THEN body END
    FROM plain, events ORDER BY position;
    IF FOUND THEN RETURN; END IF;
  END IF;

  FOREACH page IN ARRAY ARRAY[most, ${STEP}] LOOP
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
      SELECT q, position, lane, CASE WHEN free THEN ${inMs("lease")} END, free::int, free::int * me
      FROM (SELECT *, sum(free::int) OVER (ORDER BY position) AS place FROM judged) counted
      WHERE place <= most - coalesce(cardinality(taken), 0) ON CONFLICT DO NOTHING RETURNING position, due
    )
    SELECT count(*), max(position), array_agg(position) FILTER (WHERE due IS NOT NULL) INTO seen, reached, fresh FROM added;
    taken := taken || fresh;
    own.next := coalesce(reached, own.next);
    EXIT WHEN seen < page;
  END LOOP;
  UPDATE muon_broker_queue SET next = own.next WHERE id = q AND next <> own.next;

  RETURN QUERY
    SELECT 0::float8, members, position, attempt + interrupted::int, interrupted, id,
      CASE WHEN fits THEN key END, CASE WHEN fits THEN header END, CASE WHEN fits THEN body END
    FROM (
      SELECT e.*, w.attempt, coalesce(t.position = ANY (stalled), false) AS interrupted,
        ${fitsAfter("t.position")} AS fits
      -- LIMIT makes these lookups. As joins, a plan from the time when the tables were empty would read the whole topic.
      FROM unnest(taken) t(position),
        LATERAL (SELECT * FROM muon_broker_work WHERE queue = q AND position = t.position LIMIT 1) w,
        LATERAL (SELECT * FROM muon_broker_event WHERE topic = own.topic AND position = t.position LIMIT 1) e
    ) events ORDER BY position;
  IF NOT FOUND THEN
    -- Somebody has deleted the events.
    IF cardinality(taken) > 0 THEN PERFORM muon_broker_report(q, me, taken, '[]'); END IF;
    wait := CASE WHEN seen > 0 THEN 0 ELSE ${OTHERS_FIRST.look} END;
    RETURN NEXT;
  END IF;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_report(q bigint, me bigint, done bigint[], others json) RETURNS int ${language} AS $$
DECLARE own muon_broker_queue; one record; lanes bigint[]; buried int := 0;
BEGIN
  ${WITHOUT_DISK};
  SELECT * INTO own FROM muon_broker_queue WHERE id = q FOR NO KEY UPDATE;
  IF NOT FOUND THEN RETURN 0; END IF;
  FOR one IN SELECT * FROM json_to_recordset(others)
    AS result(position bigint, attempt int, delay float8, interrupted bool, reason text)
  LOOP
    UPDATE muon_broker_work SET attempt = one.attempt, tried = me, due = coalesce(${inMs("one.delay")}, due),
      owner = CASE WHEN one.delay IS NULL THEN me WHEN one.interrupted THEN -1 ELSE 0 END
      WHERE queue = q AND position = one.position AND owner = me;
    CONTINUE WHEN NOT FOUND;
    IF one.delay IS NOT NULL THEN PERFORM pg_notify('${CHANNEL}', own.topic); END IF;
    CONTINUE WHEN one.reason IS NULL;
    INSERT INTO muon_broker_dead(queue, topic, name, position, attempts, reason)
      VALUES (q, own.topic, own.name, one.position, one.attempt, one.reason);
    done := done || one.position;
    buried := buried + 1;
  END LOOP;
  WITH handled AS (DELETE FROM muon_broker_work WHERE queue = q AND position = ANY (done) RETURNING lane)
    SELECT array_agg(lane) FILTER (WHERE lane IS NOT NULL) INTO lanes FROM handled;
  IF lanes IS NOT NULL THEN
    UPDATE muon_broker_work SET due = clock_timestamp() WHERE queue = q AND due IS NULL AND position = ANY (ARRAY(
      SELECT (SELECT min(position) FROM muon_broker_work w WHERE w.queue = q AND w.lane = freed) FROM unnest(lanes) freed));
  END IF;
  RETURN buried;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_redrive(letter bigint) RETURNS text ${language} AS $$
DECLARE dead muon_broker_dead; q bigint; hash bigint;
BEGIN
  SELECT * INTO dead FROM muon_broker_dead WHERE id = letter FOR UPDATE;
  IF NOT FOUND THEN RETURN 'missing'; END IF;
  SELECT id INTO q FROM muon_broker_queue WHERE topic = dead.topic AND (name = dead.name OR id = dead.queue) FOR NO KEY UPDATE;
  IF NOT FOUND THEN RETURN 'closed'; END IF;
  SELECT hashtextextended(key, 0) INTO hash FROM muon_broker_event WHERE topic = dead.topic AND position = dead.position;
  INSERT INTO muon_broker_work SELECT q, dead.position, hash,
    CASE WHEN NOT EXISTS (SELECT FROM muon_broker_work WHERE queue = q AND lane = hash) THEN clock_timestamp() END, 0, 0
    FROM muon_broker_queue WHERE id = q AND next >= dead.position ON CONFLICT DO NOTHING;
  DELETE FROM muon_broker_dead WHERE id = letter;
  PERFORM pg_notify('${CHANNEL}', dead.topic);
  RETURN 'delivered';
END $$;`;
}
