/**
 * The function `muon_publish`, with which other programs publish inside their own transactions.
 *
 * An event is added to its topic under the topic's lock, which is held until the transaction ends. So that lock must be
 * the last thing that the transaction waits for. `muon_publish` therefore only records the event in
 * `muon_broker_outgoing`. A deferred trigger adds the recorded events after all other deferred triggers and constraints
 * have run.
 *
 * Rows of `muon_broker_outgoing` are looked up only by `ctid`, because any other search would make serializable
 * transactions conflict. The rows of a transaction form a linked list: each row has the `ctid` of the previous row, and
 * a session setting has the `ctid` of the last row.
 *
 * @module
 */

import { functionSettingsSql, NOTIFY_CHANNEL, triggerSql } from "./tables.ts";

/**
 * The maximum number of times that the trigger defers itself to let other triggers run first. Without a limit, the
 * triggers of two schemas would defer to each other for ever.
 */
const MAX_DEFERRALS = 16;
/** SQL for the name of the setting that holds the `ctid` of the last row. Each schema has its own setting. */
const LAST_ROW_SETTING_SQL = "'muon.last_' || 'muon_broker_outgoing'::regclass::oid";

/**
 * Returns the statements that create `muon_publish` and its trigger. The setting `muon.locks` collects the locks that a
 * transaction will need in all schemas, so that they can be taken in sorted order, which prevents deadlocks.
 *
 * @param schema The quoted name of the schema of the function and the trigger.
 */
export function publishSql(schema: string): string {
  const functionSettings = functionSettingsSql(schema);
  // Revoke the privileges only when the trigger is first created, so that an update keeps what an operator has granted.
  const commitTriggerSql = triggerSql(
    { schema, table: "muon_broker_outgoing", name: "muon_broker_commit" },
    `CREATE CONSTRAINT TRIGGER muon_broker_commit AFTER INSERT ON muon_broker_outgoing INITIALLY DEFERRED
  FOR EACH ROW EXECUTE FUNCTION muon_broker_commit();
REVOKE ALL ON FUNCTION muon_publish, muon_broker_commit FROM PUBLIC`,
  );
  return `
ALTER TABLE muon_broker_outgoing ADD IF NOT EXISTS previous tid, ADD IF NOT EXISTS rounds int NOT NULL DEFAULT 0;

CREATE OR REPLACE FUNCTION muon_publish(topic text, body jsonb, key text DEFAULT NULL) RETURNS text
SECURITY DEFINER ${functionSettings} AS $$
DECLARE
  id text := gen_random_uuid();
  lock text := muon_broker_lock_of(topic) || ' ';
  locks text := coalesce(current_setting('muon.locks', true), '');
  last_row tid := nullif(current_setting(${LAST_ROW_SETTING_SQL}, true), '');
BEGIN
  IF topic IS NULL OR topic !~ '^[^[:space:][:cntrl:]]{1,255}$' OR topic ~ '[*]|(^|[./])[>+#]($|[./])' OR body IS NULL THEN
    RAISE invalid_parameter_value USING MESSAGE = 'muon_publish needs a body, and a topic of 1 to 255 characters without white space that is no pattern';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'muon_broker_outgoing'::regclass AND tgname = 'muon_broker_commit'
      AND (tgenabled = 'A' OR tgenabled = 'O' AND current_setting('session_replication_role') <> 'replica')) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'muon_publish needs its trigger. Run: ALTER TABLE muon_broker_outgoing ENABLE ALWAYS TRIGGER muon_broker_commit';
  END IF;
  IF strpos(' ' || locks, ' ' || lock) = 0 THEN PERFORM set_config('muon.locks', locks || lock, true); END IF;
  SET CONSTRAINTS muon_broker_commit DEFERRED;
  -- The update gives the previous row another ctid, so that only the trigger of the last row finds its row.
  UPDATE muon_broker_outgoing SET rounds = 0 WHERE ctid = last_row RETURNING ctid INTO last_row;
  INSERT INTO muon_broker_outgoing VALUES (topic, id, key, body, last_row) RETURNING ctid INTO last_row;
  PERFORM set_config(${LAST_ROW_SETTING_SQL}, last_row::text, true);
  RETURN id;
END $$;

CREATE OR REPLACE FUNCTION muon_broker_commit() RETURNS trigger SECURITY DEFINER ${functionSettings} AS $$
DECLARE
  is_early bool := pg_trigger_depth() > 1;
  old_command bigint; new_command bigint; place tid; noted muon_broker_outgoing; places tid[]; topics text[];
BEGIN
  SELECT cmin::text INTO old_command FROM muon_broker_outgoing WHERE ctid = NEW.ctid;
  IF NOT FOUND THEN RETURN NULL; END IF;

  -- Inserting the row again puts this trigger behind all others. After SET CONSTRAINTS ALL IMMEDIATE, the insert calls
  -- the trigger at once instead. That inner call defers the trigger again, and the outer call finds its row gone.
  IF is_early THEN SET CONSTRAINTS muon_broker_commit DEFERRED; END IF;
  WITH removed AS (DELETE FROM muon_broker_outgoing WHERE ctid = NEW.ctid RETURNING *)
    INSERT INTO muon_broker_outgoing
    SELECT topic, id, key, body, previous, CASE WHEN is_early THEN 0 ELSE rounds + 1 END FROM removed RETURNING ctid INTO place;
  SELECT cmin::text INTO new_command FROM muon_broker_outgoing WHERE ctid = place;
  IF NOT FOUND THEN RETURN NULL; END IF;
  PERFORM set_config(${LAST_ROW_SETTING_SQL}, place::text, true);
  -- Each command that writes takes a number. If none has written for a whole round, no other trigger is left.
  IF is_early OR NEW.rounds = 0 OR new_command > old_command + 1 AND NEW.rounds < ${MAX_DEFERRALS} THEN RETURN NULL; END IF;

  WITH RECURSIVE chain AS (
    SELECT ctid AS own, previous, topic, 0 AS age FROM muon_broker_outgoing WHERE ctid = place
    UNION ALL SELECT o.ctid, o.previous, o.topic, age + 1 FROM chain JOIN muon_broker_outgoing o ON o.ctid = chain.previous
  ) SELECT array_agg(own ORDER BY age DESC), array_agg(DISTINCT topic) INTO places, topics FROM chain;
  PERFORM pg_advisory_xact_lock(id) FROM (
    SELECT unnest(string_to_array(trim(current_setting('muon.locks', true)), ' '))::bigint AS id ORDER BY 1) locks;
  PERFORM muon_broker_lock(topics);
  FOREACH place IN ARRAY places LOOP
    DELETE FROM muon_broker_outgoing WHERE ctid = place RETURNING * INTO noted;
    INSERT INTO muon_broker_event(topic, id, key, header, body) VALUES (noted.topic, noted.id, noted.key,
      json_build_object('Content-Type', 'application/json', 'Micro-Topic', noted.topic, 'Micro-Id', noted.id),
      convert_to(noted.body::text, 'UTF8'));
  END LOOP;
  PERFORM pg_notify('${NOTIFY_CHANNEL}', topic) FROM unnest(topics) topic;
  RETURN NULL;
END $$;
${commitTriggerSql}`;
}
