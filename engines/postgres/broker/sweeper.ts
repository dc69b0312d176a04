/**
 * Deletes what has expired in the tables of the `postgres` broker.
 *
 * @module
 */

import { DISK_RETENTION, nextRetention, queueGrace, type Role } from "../../../runtime/broker/retention.ts";
import { savesStatements } from "../../../runtime/system/beat.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { PostgresLetters } from "./letters.ts";
import type { Server } from "./server.ts";
import { distinct, inMs, languageOf, msOf, STEP } from "./tables.ts";

/** Shortest and longest time between two sweeps, in ms. */
const PERIOD = { least: 200, most: 60_000 } as const;
/** The longest time after the first sweep, if the process saves statements, in ms. */
const SAVING_PERIOD = 600_000;
/** How long the queue of a subscription without a name is kept after its process was last seen, in ms. */
const NAMELESS_TTL = 7 * 86_400_000;
/** How long a queue without subscribers, or a dead letter, is kept, in ms. */
const ABANDONED_TTL = 30 * 86_400_000;

const QUEUES = `
WITH members AS (DELETE FROM muon_broker_member WHERE until < ${inMs(-NAMELESS_TTL)})
DELETE FROM muon_broker_queue
WHERE seen < ${inMs(-NAMELESS_TTL)} AND (name IS NULL OR $1 AND seen < ${
  inMs(-ABANDONED_TTL)
}) RETURNING topic, name`;
/** These two return a row if they should run again. */
const WORK = `
WITH RECURSIVE ${distinct("queue", "muon_broker_work")}, orphan AS (
  SELECT value FROM found WHERE value IS NOT NULL AND NOT EXISTS (SELECT FROM muon_broker_queue WHERE id = value) LIMIT 1
), deleted AS (
  DELETE FROM muon_broker_work WHERE queue = (TABLE orphan) AND position = ANY (ARRAY(
    SELECT position FROM muon_broker_work WHERE queue = (TABLE orphan) ORDER BY position LIMIT ${STEP}))
) TABLE orphan`;
const DEAD = `
WITH deleted AS (
  DELETE FROM muon_broker_dead WHERE time < ${inMs(-ABANDONED_TTL)} AND
    id = ANY (ARRAY(SELECT id FROM muon_broker_dead ORDER BY id LIMIT ${STEP})) RETURNING id
) SELECT FROM deleted LIMIT 1`;
/** Also finds the topics to which only SQL has published. */
const TOPICS = `WITH RECURSIVE ${
  distinct("topic", "muon_broker_event")
} SELECT value FROM found WHERE value IS NOT NULL`;

/**
 * Returns the statement that creates `muon_broker_expire`. That deletes old events of a topic after a position, except
 * those that a queue has not handled, and those of dead letters. It returns where to go on, or NULL. The lock on the topic
 * keeps a new queue from starting among them.
 *
 * @param schema The quoted name of its schema.
 */
export function sweeperSql(schema: string): string {
  return `
CREATE OR REPLACE FUNCTION muon_broker_expire(subject text, after bigint) RETURNS bigint ${
    languageOf(schema)
  } AS $$
DECLARE before float8; reached bigint; gone record;
BEGIN
  INSERT INTO muon_broker_topic(name) VALUES (subject) ON CONFLICT DO NOTHING;
  SELECT ${msOf("clock_timestamp()")} - coalesce(nullif(retention, 0), ${DISK_RETENTION}) INTO before
    FROM muon_broker_topic WHERE name = subject FOR UPDATE SKIP LOCKED;
  WITH old AS (
    SELECT position FROM (
      SELECT position, time FROM muon_broker_event WHERE topic = subject AND position > after ORDER BY position LIMIT ${STEP}
    ) page WHERE ${
    msOf("time")
  } <= before AND position <= ALL (SELECT next FROM muon_broker_queue WHERE topic = subject)
  ), deleted AS (
    DELETE FROM muon_broker_event e WHERE topic = subject AND position = ANY (ARRAY(TABLE old)) AND
      NOT EXISTS (SELECT FROM muon_broker_dead d WHERE d.position = e.position) AND
      NOT EXISTS (SELECT FROM muon_broker_queue q JOIN muon_broker_work w ON w.queue = q.id
        WHERE q.topic = subject AND w.position = e.position)
    RETURNING position, time
  ) SELECT max(position) AS position, max(time) AS time, (SELECT max(position) FROM old) AS reached INTO gone FROM deleted;
  UPDATE muon_broker_topic SET deleted = gone.position, deleted_time = gone.time WHERE name = subject AND deleted < gone.position;
  RETURN gone.reached;
END $$;`;
}

/** Options of {@link Sweeper}. */
export interface SweeperOptions {
  /** The dead letters, which it counts. */
  readonly letters: PostgresLetters;
  /** The retention that this process has set, in ms. */
  readonly retention: number | undefined;
  /** Clock. */
  readonly clock: Clock;
  /** Logs queues that are deleted, and failures. */
  readonly log: Logger;
}

/** Sweeps in each process that uses a topic, in short transactions. */
export class Sweeper implements Disposable {
  readonly #server: Server;
  readonly #options: SweeperOptions;
  readonly #mayDeleteQueues: () => boolean;
  readonly #retained = { publisher: new Set<string>(), subscriber: new Set<string>() };
  readonly #stopped = new AbortController();
  #running: Promise<void> | undefined;

  constructor(server: Server, options: SweeperOptions) {
    this.#server = server;
    this.#options = options;
    this.#mayDeleteQueues = queueGrace(options.clock);
  }

  /** Starts to sweep, and stores the retention of a topic, once. Never rejects. */
  async retain(topic: string, role: Role): Promise<void> {
    const { retention: own, log } = this.#options;
    const retained = this.#retained[role];
    this.#running ??= this.#run();
    if (own === undefined || retained.has(topic)) return;
    retained.add(topic);
    // A publish waits for these statements, so they must not wait behind a count or a list.
    const link = role === "publisher" ? this.#server.publisher : this.#server.members;
    const query = <Row>(statement: string, parameters: readonly unknown[]): Promise<Row[]> =>
      link.run((session) => session.query<Row>(statement, parameters));
    try {
      const [found] = await query<{ retention: number | null }>(
        "SELECT retention FROM muon_broker_topic WHERE name = $1",
        [topic],
      );
      const stored = found?.retention ?? undefined;
      const next = nextRetention(stored, { topic, role, own, usual: DISK_RETENTION, log });
      if (next === (stored ?? 0)) return;
      await query(
        "INSERT INTO muon_broker_topic VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET retention = excluded.retention",
        [topic, next],
      );
    } catch {
      retained.delete(topic);
    }
  }

  [Symbol.dispose](): void {
    this.#stopped.abort();
  }

  async #run(): Promise<void> {
    const { clock, log, retention = Infinity } = this.#options;
    const { signal } = this.#stopped;
    let most: number = PERIOD.most;
    for (let failing = false; !signal.aborted;) {
      try {
        await sleep(clock, Math.max(PERIOD.least, Math.min(most, retention)), { signal, background: true });
        if (savesStatements(clock)) most = SAVING_PERIOD;
        await this.#sweep(signal);
        failing = false;
      } catch (error) {
        if (!failing && !signal.aborted) {
          log.warn("old events cannot be deleted", { broker: "postgres", error });
        }
        failing = true;
      }
    }
  }

  async #sweep(signal: AbortSignal): Promise<void> {
    const { letters, log } = this.#options;
    const query = <Row>(statement: string, parameters: readonly unknown[] = []): Promise<Row[]> =>
      this.#server.query<Row>(statement, parameters, { signal });
    this.#server.checkAgain();
    const deleted = await query<{ topic: string; name: string | null }>(QUEUES, [this.#mayDeleteQueues()]);
    for (const { topic, name: queue } of deleted) {
      if (queue === null) continue;
      log.warn("queue deleted with the events it had not handled: nobody had subscribed to it for 30 days", {
        topic,
        queue,
      });
    }
    for (const statement of [WORK, DEAD]) while ((await query(statement)).length > 0);
    await letters.count();
    for (const { value: topic } of await query<{ value: string }>(TOPICS)) {
      for (let after: string | null = "0"; after !== null;) {
        const rows: { after: string | null }[] = await query("SELECT muon_broker_expire($1, $2) AS after", [
          topic,
          after,
        ]);
        after = rows[0]!.after;
      }
    }
  }
}
