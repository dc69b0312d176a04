/**
 * Keeps the sequences of the `postgres` broker ahead of its rows. Logical replication copies rows without their
 * sequences, and `TRUNCATE` can restart a sequence. A new event would then get a position that its queues have already
 * passed.
 *
 * @module
 */

import type { PostgresSession } from "../client/postgres.ts";
import { distinctValuesSql, functionSettingsSql } from "./tables.ts";

/**
 * How far beyond the highest row a sequence is advanced. Other sessions take numbers in the meantime, and the sequence
 * must not be set back behind those numbers.
 */
const SEQUENCE_MARGIN = 1_000_000;

/** SQL for the highest position that appears in any table. */
const HIGHEST_POSITION_SQL =
  `greatest((SELECT max(next) FROM muon_broker_queue), (SELECT max(deleted) FROM muon_broker_topic),
    (SELECT max(position) FROM muon_broker_dead), (WITH RECURSIVE ${
    distinctValuesSql("topic", "muon_broker_event")
  }
    SELECT max((SELECT max(position) FROM muon_broker_event WHERE topic = value)) FROM found))`;

/** Returns SQL for the last number that a column's sequence has generated. */
function lastSequenceValueSql(table: string, column: string): string {
  return `coalesce(pg_sequence_last_value(pg_get_serial_sequence('${table}', '${column}')), 0)`;
}

/** Returns the statements that advance a column's sequence beyond `highest`, if the sequence is behind. */
function advanceSequenceSql(table: string, column: string, highest: string): string {
  return `highest := ${highest};
  IF highest > ${lastSequenceValueSql(table, column)} THEN
    PERFORM setval(pg_get_serial_sequence('${table}', '${column}'), highest + ${SEQUENCE_MARGIN});
  END IF;`;
}

/**
 * Returns the statements that create `muon_broker_catch_up`. This function checks the positions of the given topics, or
 * of all topics for NULL, and returns whether it had to advance the sequences. It runs as its owner, so that the
 * calling role needs no privilege on the sequences. In a serializable transaction, it does not read the events, because
 * that would conflict with every other publisher.
 *
 * @param schema The quoted name of the function's schema.
 */
export function sequencesSql(schema: string): string {
  const lastPositionSql = lastSequenceValueSql("muon_broker_event", "position");
  return `
CREATE OR REPLACE FUNCTION muon_broker_catch_up(topics text[]) RETURNS bool SECURITY DEFINER ${
    functionSettingsSql(schema)
  } AS $$
DECLARE highest bigint; reads_events bool := current_setting('transaction_isolation') <> 'serializable';
BEGIN
  IF topics IS NULL THEN
    highest := ${HIGHEST_POSITION_SQL};
  ELSE
    SELECT max(greatest((SELECT max(next) FROM muon_broker_queue WHERE topic = subject),
      (SELECT deleted FROM muon_broker_topic WHERE name = subject),
      CASE WHEN reads_events THEN (SELECT max(position) FROM muon_broker_event WHERE topic = subject) END))
    INTO highest FROM unnest(topics) subject;
  END IF;
  IF coalesce(highest, 0) <= ${lastPositionSql} AND (topics IS NOT NULL OR
    coalesce((SELECT max(id) FROM muon_broker_dead), 0) <= ${
    lastSequenceValueSql("muon_broker_dead", "id")
  }) THEN
    RETURN false;
  END IF;
  PERFORM pg_advisory_xact_lock(muon_broker_lock_of('the sequences'));
  ${advanceSequenceSql("muon_broker_event", "position", HIGHEST_POSITION_SQL)}
  ${advanceSequenceSql("muon_broker_dead", "id", "(SELECT max(id) FROM muon_broker_dead)")}
  ${advanceSequenceSql("muon_broker_later", "number", "(SELECT max(number) FROM muon_broker_later)")}
  RETURN true;
END $$;
GRANT EXECUTE ON FUNCTION muon_broker_catch_up TO PUBLIC;`;
}

/**
 * Whether the sequence of positions is behind the rows. This is the check for schemas without `muon_broker_catch_up`.
 * The role may not be allowed to read the sequence, so this inserts an event to get a position, and deletes it in the
 * same transaction.
 */
export async function isSequenceBehind(session: PostgresSession): Promise<boolean> {
  const [insertResult] = await session.query<{ behind: boolean | null }[]>(
    `INSERT INTO muon_broker_event(topic, id, header, body) VALUES ('', '', '', '')
      RETURNING position <= ${HIGHEST_POSITION_SQL} AS behind;
    DELETE FROM muon_broker_event WHERE topic = '' RETURNING position`,
  );
  return insertResult![0]!.behind === true;
}
