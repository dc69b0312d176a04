/**
 * Keeps the sequences of the `postgres` broker ahead of its rows. Logical replication copies rows without sequences, and
 * `TRUNCATE` can restart them. An event would then get a position that its queues have passed.
 *
 * @module
 */

import type { PostgresSession } from "../client/postgres.ts";
import { distinct, languageOf } from "./tables.ts";

/** How far a sequence is set beyond its rows. Others draw numbers meanwhile, and it must not go back behind those. */
const MARGIN = 1_000_000;

/** The highest position that any table knows. */
const LAST_POSITION =
  `greatest((SELECT max(next) FROM muon_broker_queue), (SELECT max(deleted) FROM muon_broker_topic),
    (SELECT max(position) FROM muon_broker_dead), (WITH RECURSIVE ${distinct("topic", "muon_broker_event")}
    SELECT max((SELECT max(position) FROM muon_broker_event WHERE topic = value)) FROM found))`;

/** Returns SQL for the last number that a column's sequence has given. */
function drawn(table: string, column: string): string {
  return `coalesce(pg_sequence_last_value(pg_get_serial_sequence('${table}', '${column}')), 0)`;
}

/** Returns the statements that move a column's sequence beyond a number, if it is behind. */
function advance(table: string, column: string, highest: string): string {
  return `highest := ${highest};
  IF highest > ${drawn(table, column)} THEN
    PERFORM setval(pg_get_serial_sequence('${table}', '${column}'), highest + ${MARGIN});
  END IF;`;
}

/**
 * Returns the statements that create `muon_broker_catch_up`. It checks the positions of some topics, or with NULL of all,
 * and returns whether it had to advance the sequences. It runs as its owner, so that a role needs no right on them. A
 * serializable transaction does not read the events: it would conflict with every other publisher.
 *
 * @param schema The quoted name of its schema.
 */
export function sequencesSql(schema: string): string {
  const position = drawn("muon_broker_event", "position");
  return `
CREATE OR REPLACE FUNCTION muon_broker_catch_up(topics text[]) RETURNS bool SECURITY DEFINER ${
    languageOf(schema)
  } AS $$
DECLARE highest bigint; reads_events bool := current_setting('transaction_isolation') <> 'serializable';
BEGIN
  IF topics IS NULL THEN
    highest := ${LAST_POSITION};
  ELSE
    SELECT max(greatest((SELECT max(next) FROM muon_broker_queue WHERE topic = subject),
      (SELECT deleted FROM muon_broker_topic WHERE name = subject),
      CASE WHEN reads_events THEN (SELECT max(position) FROM muon_broker_event WHERE topic = subject) END))
    INTO highest FROM unnest(topics) subject;
  END IF;
  IF coalesce(highest, 0) <= ${position} AND (topics IS NOT NULL OR
    coalesce((SELECT max(id) FROM muon_broker_dead), 0) <= ${drawn("muon_broker_dead", "id")}) THEN
    RETURN false;
  END IF;
  PERFORM pg_advisory_xact_lock(muon_broker_lock_of('the sequences'));
  ${advance("muon_broker_event", "position", LAST_POSITION)}
  ${advance("muon_broker_dead", "id", "(SELECT max(id) FROM muon_broker_dead)")}
  ${advance("muon_broker_later", "number", "(SELECT max(number) FROM muon_broker_later)")}
  RETURN true;
END $$;
GRANT EXECUTE ON FUNCTION muon_broker_catch_up TO PUBLIC;`;
}

/**
 * Whether the sequence of positions is behind, for tables without `muon_broker_catch_up`. A role may not read the
 * sequence, so this draws a position with an event that it deletes in the same transaction.
 */
export async function isSequenceBehind(session: PostgresSession): Promise<boolean> {
  const [inserted] = await session.query<{ behind: boolean | null }[]>(
    `INSERT INTO muon_broker_event(topic, id, header, body) VALUES ('', '', '', '')
      RETURNING position <= ${LAST_POSITION} AS behind;
    DELETE FROM muon_broker_event WHERE topic = '' RETURNING position`,
  );
  return inserted![0]!.behind === true;
}
