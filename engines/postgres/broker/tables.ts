/**
 * The tables of the `postgres` broker, the functions that add events, and the view `muon_events` for other programs.
 *
 * @module
 */

/** The version of the format of the tables and functions. */
export const BROKER_FORMAT_VERSION = 1;
/** The notification channel on which new events are announced. The payload is the topic. */
export const NOTIFY_CHANNEL = "muon_broker";
/**
 * The prefix of a notification that names a truncated table. It cannot be mistaken for a topic, because topics contain
 * no spaces.
 */
export const TRUNCATED_PREFIX = "emptied ";
/** The maximum number of rows that one statement of a long task works on. */
export const BATCH_ROWS = 1_024;
/** The maximum total size of the bodies that one statement of a long task works on, in bytes, not counting its last row. */
export const BATCH_BYTES = 16 * 2 ** 20;

/** Returns SQL that converts a timestamp to ms since the epoch. */
export function epochMsSql(time: string): string {
  return `round(extract(epoch FROM ${time}) * 1000)::float8`;
}

/** Returns SQL for the time that is a number of ms from now. */
export function msFromNowSql(ms: string | number): string {
  return `(clock_timestamp() + (${ms}) * interval '1 ms')`;
}

/**
 * Returns the recursive query `found`, which lists the distinct values of an index's first column. It needs only one
 * index lookup for each value.
 */
export function distinctValuesSql(column: string, table: string): string {
  return `found(value) AS (SELECT min(${column}) FROM ${table} UNION ALL
    SELECT (SELECT min(${column}) FROM ${table} WHERE ${column} > value) FROM found WHERE value IS NOT NULL)`;
}

/**
 * Returns the `LANGUAGE` and `SET` clauses of a function definition. A function's plans are cached, so the settings
 * forbid plans that suit only a small table.
 *
 * @param schema The quoted name of the tables' schema.
 */
export function functionSettingsSql(schema: string): string {
  return `LANGUAGE plpgsql SET search_path = ${schema}, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off
    SET enable_hashjoin = off SET enable_mergejoin = off SET jit = off SET plan_cache_mode = force_generic_plan`;
}

/*
 * The tables. Except for the first, their names are given here without the prefix `muon_broker_`.
 *
 * - muon_broker: a single row. Its `origin` changes if the tables are recreated.
 * - event: the published events. They are added under the lock of their topic, so the positions of a topic commit in order.
 * - topic: each topic's retention in ms, and the last event that retention has deleted.
 * - queue: the queues. `next` is the last event that the queue has started processing. A queue without a name belongs to
 *   a single subscription. While a queue is `paused`, `muon_broker_take` returns only the events that an operator runs now.
 *   `service` owns the queue.
 * - member: the subscriptions. A row expires when its process stops renewing it.
 * - work: the events that a queue has started processing, but has not handled yet.
 *   - `lane` is the hash of the event's key.
 *   - `due` is the time of the next delivery, or the end of the event's reservation. It is NULL while the event waits for
 *     an earlier event of its lane, and before 1970 once that wait is over.
 *   - `owner` is the consumer that holds the event. It is 0 after a result, and -1 if the event was interrupted and no
 *     consumer holds it.
 *   - `tried` is the consumer that gave the event back.
 *   - `last_error` says why the last failed attempt has failed.
 *   - `redrive` numbers the dead letters that are delivered again, and is 0 for other events. The queue's `redrives` is
 *     the last number.
 * - dead: the dead letters.
 * - later: the delayed events that are not due yet.
 * - relayed: the deduplication ids of the latest events from outboxes. It is not logged, because no request that is on
 *   its way outlasts a crash of the server.
 * - outgoing: the events of `muon_publish`, until their transaction commits.
 */
const CREATE_TABLE_SQL: Readonly<Record<string, string>> = {
  muon_broker: `
CREATE TABLE muon_broker(version int PRIMARY KEY, origin uuid NOT NULL);`,
  muon_broker_event: `
CREATE TABLE muon_broker_event(topic text COLLATE "C", position bigint GENERATED ALWAYS AS IDENTITY,
  time timestamptz NOT NULL DEFAULT date_trunc('milliseconds', clock_timestamp()),
  id text NOT NULL, key text, header text NOT NULL, body bytea NOT NULL, PRIMARY KEY (topic, position));`,
  muon_broker_topic: `
CREATE TABLE muon_broker_topic(name text COLLATE "C" PRIMARY KEY, retention float8,
  deleted bigint NOT NULL DEFAULT 0, deleted_time timestamptz);`,
  muon_broker_queue: `
CREATE TABLE muon_broker_queue(id bigint PRIMARY KEY, topic text COLLATE "C" NOT NULL, name text COLLATE "C",
  next bigint NOT NULL, seen timestamptz NOT NULL, UNIQUE (topic, name)) WITH (fillfactor = 20);`,
  muon_broker_member: `
CREATE TABLE muon_broker_member(queue bigint REFERENCES muon_broker_queue ON DELETE CASCADE, id bigint,
  until timestamptz NOT NULL, PRIMARY KEY (queue, id)) WITH (fillfactor = 20);`,
  muon_broker_work: `
CREATE TABLE muon_broker_work(queue bigint, position bigint, lane bigint, due timestamptz, attempt int NOT NULL,
  owner bigint NOT NULL, tried bigint NOT NULL DEFAULT 0, PRIMARY KEY (queue, position));
CREATE INDEX ON muon_broker_work(queue, due, position) WHERE due IS NOT NULL;
CREATE INDEX ON muon_broker_work(queue, lane, position) WHERE lane IS NOT NULL;`,
  muon_broker_dead: `
CREATE TABLE muon_broker_dead(id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, queue bigint NOT NULL,
  topic text COLLATE "C" NOT NULL, name text COLLATE "C", position bigint NOT NULL, attempts int NOT NULL,
  reason text NOT NULL, time timestamptz NOT NULL DEFAULT clock_timestamp());
CREATE INDEX ON muon_broker_dead(position);`,
  muon_broker_later: `
CREATE TABLE muon_broker_later(topic text COLLATE "C", id text COLLATE "C", number bigint GENERATED ALWAYS AS IDENTITY,
  at float8 NOT NULL, key text, header text NOT NULL, body bytea NOT NULL, PRIMARY KEY (topic, id));
CREATE INDEX ON muon_broker_later(at, number);`,
  muon_broker_relayed: `
CREATE UNLOGGED TABLE muon_broker_relayed(id text COLLATE "C" PRIMARY KEY, time timestamptz NOT NULL DEFAULT now());`,
  muon_broker_outgoing: `
CREATE UNLOGGED TABLE muon_broker_outgoing(topic text NOT NULL, id text NOT NULL, key text, body jsonb NOT NULL);`,
};

/** The columns that older tables lack, in the order in which the functions lock their tables. */
const ADDED_COLUMNS = [
  { table: "muon_broker_queue", column: "paused", type: "bool NOT NULL DEFAULT false" },
  { table: "muon_broker_queue", column: "service", type: "text" },
  { table: "muon_broker_queue", column: "redrives", type: "bigint NOT NULL DEFAULT 0" },
  { table: "muon_broker_work", column: "last_error", type: "text" },
  { table: "muon_broker_work", column: "redrive", type: "bigint NOT NULL DEFAULT 0" },
] as const;

/** The condition of the index of postponed events, which have a due time, but have used no attempt. */
export const IS_POSTPONED_SQL = "attempt = 0 AND due >= 'epoch'";

/** SQL that tests whether the table of deduplication ids exists, and the role may read, fill and sweep it. */
export const CAN_DEDUPLICATE_SQL: string = ["SELECT", "INSERT", "UPDATE", "DELETE"].map((privilege) =>
  `has_table_privilege(to_regclass('muon_broker_relayed'), '${privilege}')`
).join(" AND ");

/** The names of the tables and the view. */
export const BROKER_RELATIONS: readonly string[] = [...Object.keys(CREATE_TABLE_SQL), "muon_events"];
/** Adds the row of `muon_broker`, if it is missing. */
export const ADD_ORIGIN_SQL: string =
  `INSERT INTO muon_broker SELECT ${BROKER_FORMAT_VERSION}, gen_random_uuid() WHERE NOT EXISTS (TABLE muon_broker) ON CONFLICT DO NOTHING`;

/** Returns SQL for the OID of a table or view, which is NULL if the schema lacks it. */
function relationOidSql(schema: string, name: string): string {
  return `to_regclass('${schema.replaceAll("'", "''")}.${name}')`;
}

/**
 * Returns a statement that runs `statements` only if a condition holds. It replaces `IF NOT EXISTS`, which would lock
 * the table even if its index already exists.
 */
function conditionalSql(condition: string, statements: string): string {
  return `DO $$ BEGIN IF ${condition} THEN\n${statements.trim()}\nEND IF; END $$;`;
}

/** Returns the statements that create a missing trigger, and make it fire with any `session_replication_role`. */
export function triggerSql(
  { schema, table, name }: Readonly<Record<"schema" | "table" | "name", string>>,
  create: string,
): string {
  const findTriggerSql = `SELECT FROM pg_trigger WHERE tgrelid = ${
    relationOidSql(schema, table)
  } AND tgname = '${name}'`;
  return `${
    conditionalSql(`NOT EXISTS (${findTriggerSql})`, `${create};`)
  }\nALTER TABLE ${table} ENABLE ALWAYS TRIGGER ${name};`;
}

/**
 * Returns the statements that create the missing tables and columns.
 *
 * @param schema The quoted name of the tables' schema.
 */
export function tablesSql(schema: string): string {
  const tables = Object.entries(CREATE_TABLE_SQL).map(([name, create]) =>
    conditionalSql(`${relationOidSql(schema, name)} IS NULL`, create)
  );
  const columns = ADDED_COLUMNS.map(({ table, column, type }) =>
    conditionalSql(
      `NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = ${
        relationOidSql(schema, table)
      } AND attname = '${column}')`,
      `ALTER TABLE ${table} ADD ${column} ${type};`,
    )
  );
  const postponedIndex = conditionalSql(
    `${relationOidSql(schema, "muon_broker_work_postponed")} IS NULL`,
    `CREATE INDEX muon_broker_work_postponed ON muon_broker_work(queue, due, position) WHERE ${IS_POSTPONED_SQL};`,
  );
  return `${[...tables, ...columns, postponedIndex].join("\n")}\n${ADD_ORIGIN_SQL};`;
}

/**
 * Returns the statements that make `TRUNCATE` notify the subscribers when it deletes events.
 *
 * @param schema The quoted name of the tables' schema.
 */
export function truncateTriggersSql(schema: string): string {
  const triggerName = "muon_broker_emptied";
  // The tables are listed in the order in which the functions lock them.
  const triggerStatements = ["muon_broker_later", "muon_broker_event", "muon_broker_work", "muon_broker_dead"]
    .map((
      table,
    ) =>
      triggerSql(
        { schema, table, name: triggerName },
        `CREATE TRIGGER ${triggerName} BEFORE TRUNCATE ON ${table} EXECUTE FUNCTION ${triggerName}()`,
      )
    );
  return `
CREATE OR REPLACE FUNCTION ${triggerName}() RETURNS trigger ${functionSettingsSql(schema)} AS $$
DECLARE has_rows bool;
BEGIN
  EXECUTE format('SELECT EXISTS (TABLE %s)', TG_RELID::regclass) INTO has_rows;
  IF has_rows THEN PERFORM pg_notify('${NOTIFY_CHANNEL}', format('${TRUNCATED_PREFIX}%I.%I', TG_TABLE_SCHEMA, TG_TABLE_NAME)); END IF;
  RETURN NULL;
END $$;
${triggerStatements.join("\n")}`;
}

/**
 * Returns the statements that create the functions that add events, and the view.
 *
 * `muon_broker_append` takes events as JSON, and returns the number of receivers for each topic. It drops an event whose
 * field `relayed` has a deduplication id that it knows. Only that field can cause the text that it searches for, because
 * all other quotes are escaped. The function does not send a
 * notification, because `NOTIFY` takes a server-wide lock and holds it until the commit has reached the disk and the
 * standby.
 *
 * @param schema The quoted name of the schema of the functions and the view.
 */
export function eventsSql(schema: string): string {
  const functionSettings = functionSettingsSql(schema);
  const viewSql = `
CREATE VIEW muon_events AS SELECT topic, position, time, id, key, muon_broker_json(convert_to(header, 'UTF8')) AS header,
  muon_broker_json(body) AS event, body FROM muon_broker_event;`;
  return `
CREATE OR REPLACE FUNCTION muon_broker_lock_of(topic text) RETURNS bigint STABLE ${functionSettings} AS $$
BEGIN
  RETURN hashtextextended(topic, 'muon_broker_event'::regclass::oid::bigint);
END $$;

CREATE OR REPLACE FUNCTION muon_broker_lock(topics text[]) RETURNS void ${functionSettings} AS $$
BEGIN
  PERFORM pg_advisory_xact_lock(id)
    FROM (SELECT DISTINCT muon_broker_lock_of(topic) AS id FROM unnest(topics) topic ORDER BY 1) locks;
  PERFORM muon_broker_catch_up(topics);
END $$;

CREATE OR REPLACE FUNCTION muon_broker_append(topics jsonb, events json) RETURNS SETOF int ${functionSettings} AS $$
DECLARE names text[] := ARRAY(SELECT jsonb_array_elements_text(topics));
BEGIN
  PERFORM muon_broker_lock(names);
  IF strpos(events::text, '"relayed":') > 0 AND ${CAN_DEDUPLICATE_SQL} THEN
    WITH event AS (
      SELECT * FROM json_to_recordset(events) AS event(topic int, id text, key text, header text, body text, relayed text)
    ), unknown AS (
      INSERT INTO muon_broker_relayed(id) SELECT relayed FROM event WHERE relayed IS NOT NULL ON CONFLICT DO NOTHING RETURNING id
    ) INSERT INTO muon_broker_event(topic, id, key, header, body)
      SELECT names[topic], id, key, header, decode(body, 'base64') FROM event WHERE relayed IS NULL OR relayed IN (TABLE unknown);
  ELSE
    INSERT INTO muon_broker_event(topic, id, key, header, body)
      SELECT names[topic], id, key, header, decode(body, 'base64')
      FROM json_to_recordset(events) AS event(topic int, id text, key text, header text, body text);
  END IF;
  RETURN QUERY SELECT (SELECT count(*)::int FROM muon_broker_queue q WHERE q.topic = names[n] AND (q.name IS NOT NULL OR
      EXISTS (SELECT FROM muon_broker_member WHERE queue = q.id AND until > statement_timestamp())))
    FROM generate_subscripts(names, 1) n ORDER BY n;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_json(bytes bytea) RETURNS jsonb LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN convert_from(bytes, 'UTF8')::jsonb;
EXCEPTION WHEN data_exception THEN RETURN NULL;
END $$;
${conditionalSql(`${relationOidSql(schema, "muon_events")} IS NULL`, viewSql)}`;
}
