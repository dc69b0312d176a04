/**
 * The function `muon_broker_take`, with which a member of the `postgres` broker reserves events.
 *
 * It takes retries up to their share, then new events, and then further retries, and returns the reserved events. Without
 * any, it returns one row that says in how many ms some are due. It returns no row if the queue is gone.
 *
 * @module
 */

import { WITHOUT_DISK } from "./queue_sql.ts";
import { inMs, languageOf, STEP } from "./tables.ts";

/** Least number of events that a member may take at once, however many members there are. */
const SHARE = 8;
/**
 * Most bytes of events that are returned under the queue's lock. The server sends a result before it commits, so a larger
 * one would keep the lock for as long as its process stands still.
 */
const INLINE = 49_152;

/** How long a member leaves an event that it has given back to the others, and how often it looks meanwhile, in ms. */
const OTHERS_FIRST = { time: 200, look: 25 } as const;

/** What differs between the overloads of the function, as pieces of SQL. */
type Overload = Readonly<Record<"parameter" | "variable" | "column" | "value", string>>;

/**
 * Released processes call the second overload, and do not say who gets the odd slot. That overload does not call the first,
 * because their role may lack the right to run a new function.
 */
const OVERLOADS: readonly Overload[] = [
  { parameter: ", prefers_new bool", variable: "", column: ", retries int", value: ", retried" },
  { parameter: "", variable: "prefers_new bool := random() < 0.5;", column: "", value: "" },
];

/** Returns SQL that says whether the event `e` and those before it are within {@link INLINE}. */
function fitsAfter(position: string): string {
  return `sum(octet_length(e.header) + coalesce(octet_length(e.key), 0) + 2 * octet_length(e.body))
    OVER (ORDER BY ${position} ROWS UNBOUNDED PRECEDING) <= ${INLINE}`;
}

/** The values of `due` that retries have, and those of new events whose wait for their key is over. */
const DUE = { retries: "due BETWEEN 'epoch' AND now", unblocked: "due < 'epoch'" } as const;

/** Returns the statements of `muon_broker_take` that reserve up to `count` events of the queue's work, as `due_now`. */
function takeDue(condition: string, count: string): string {
  return `SELECT array_agg(position), stalled || array_agg(position) FILTER (WHERE owner <> 0) INTO due_now, stalled
      FROM (SELECT * FROM muon_broker_work WHERE queue = q AND ${condition} ORDER BY due, position LIMIT ${count}) ready
      WHERE tried <> me OR members < 2 OR due <= ${inMs(-OTHERS_FIRST.time)};
    IF due_now IS NOT NULL THEN
      UPDATE muon_broker_work SET due = ${inMs("lease")}, owner = me, attempt = attempt + (owner = 0)::int
        WHERE queue = q AND position = ANY (due_now);
      taken := taken || due_now;
    END IF;`;
}

/**
 * Returns the statements that create the function.
 *
 * @param schema The quoted name of its schema.
 */
export function takeSql(schema: string): string {
  return OVERLOADS.map((overload) => overloadSql(schema, overload)).join("\n");
}

function overloadSql(schema: string, { parameter, variable, column, value }: Overload): string {
  const room = "most - coalesce(cardinality(taken), 0)";
  return `
CREATE OR REPLACE FUNCTION muon_broker_take(q bigint, me bigint, most int, lease float8, last bigint${parameter})
RETURNS TABLE (wait float8, members int, "position" bigint, attempt int, interrupted bool, id text, key text, header text,
  body bytea${column}) ${languageOf(schema)} AS $$
#variable_conflict use_column
DECLARE
  own muon_broker_queue; now timestamptz := clock_timestamp(); soonest timestamptz; page int; seen int; reached bigint;
  taken bigint[]; stalled bigint[]; fresh bigint[]; due_now bigint[]; retried int := 0; ${variable}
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
    ${takeDue(DUE.retries, "(most + 1 - prefers_new::int) / 2")}
    retried := coalesce(cardinality(due_now), 0);
  END IF;
  IF soonest < 'epoch' THEN
    ${takeDue(DUE.unblocked, room)}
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
    SELECT 0::float8, members, position, 1, false, id, key, CASE WHEN fits THEN header END, CASE WHEN fits THEN body END${value}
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
      WHERE place <= ${room} ON CONFLICT DO NOTHING RETURNING position, due
    )
    SELECT count(*), max(position), array_agg(position) FILTER (WHERE due IS NOT NULL) INTO seen, reached, fresh FROM added;
    taken := taken || fresh;
    own.next := coalesce(reached, own.next);
    EXIT WHEN seen < page;
  END LOOP;
  UPDATE muon_broker_queue SET next = own.next WHERE id = q AND next <> own.next;
  IF soonest <= now AND ${room} > 0 THEN
    ${takeDue(DUE.retries, room)}
    retried := retried + coalesce(cardinality(due_now), 0);
  END IF;

  RETURN QUERY
    SELECT 0::float8, members, position, attempt + interrupted::int, interrupted, id,
      CASE WHEN fits THEN key END, CASE WHEN fits THEN header END, CASE WHEN fits THEN body END${value}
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
END $$;`;
}
