/**
 * Deletes what has expired in the tables of the `postgres` broker.
 *
 * @module
 */

import {
  DEDUPLICATION_WINDOW,
  DISK_RETENTION,
  nextRetention,
  type TopicRole,
} from "../../../runtime/broker/create_broker.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { PostgresDeadLetters } from "./dead_letters.ts";
import type { BrokerDatabase } from "./server.ts";
import {
  BATCH_ROWS,
  CAN_DEDUPLICATE_SQL,
  distinctValuesSql,
  epochMsSql,
  functionSettingsSql,
  msFromNowSql,
} from "./tables.ts";

/** The minimum and maximum time between two sweeps, in ms. */
const SWEEP_INTERVAL = { least: 200, most: 60_000 } as const;
/**
 * The maximum time between sweeps after the first, if the process minimizes SQL statements (see `Clock.savesStatements`), in
 * ms.
 */
const LOW_TRAFFIC_SWEEP_INTERVAL = 600_000;
/** How long an unnamed queue is retained after the process of its subscription was last seen, in ms. */
const UNNAMED_QUEUE_TTL = 7 * 86_400_000;

/** How many deduplication ids one statement deletes. It scans their table, because an index would slow each publication. */
const RELAYED_PER_DELETE = 50_000;

const DELETE_OLD_QUEUES_SQL = `
WITH members AS (DELETE FROM muon_broker_member WHERE until < ${msFromNowSql(-UNNAMED_QUEUE_TTL)})
DELETE FROM muon_broker_queue WHERE seen < ${msFromNowSql(-UNNAMED_QUEUE_TTL)} AND name IS NULL`;
/** Deletes one batch, and returns a row if it should run again. */
const DELETE_ORPHANED_WORK_SQL = `
WITH RECURSIVE ${distinctValuesSql("queue", "muon_broker_work")}, orphan AS (
  SELECT value FROM found WHERE value IS NOT NULL AND NOT EXISTS (SELECT FROM muon_broker_queue WHERE id = value) LIMIT 1
), deleted AS (
  DELETE FROM muon_broker_work WHERE queue = (TABLE orphan) AND position = ANY (ARRAY(
    SELECT position FROM muon_broker_work WHERE queue = (TABLE orphan) ORDER BY position LIMIT ${BATCH_ROWS}))
) TABLE orphan`;
/** Deletes one batch, and returns a row if it should run again. */
const DELETE_OLD_RELAYED_SQL = `
WITH deleted AS (
  DELETE FROM muon_broker_relayed WHERE ctid = ANY (ARRAY(SELECT ctid FROM muon_broker_relayed
    WHERE time < now() - interval '${DEDUPLICATION_WINDOW} ms' LIMIT ${RELAYED_PER_DELETE} FOR UPDATE SKIP LOCKED)) RETURNING 1
) SELECT FROM deleted HAVING count(*) = ${RELAYED_PER_DELETE}`;
/** Lists the topics from the events table, so that it also finds topics that were published to only through SQL. */
const LIST_TOPICS_SQL = `WITH RECURSIVE ${
  distinctValuesSql("topic", "muon_broker_event")
} SELECT value FROM found WHERE value IS NOT NULL`;

/**
 * Returns the statement that creates `muon_broker_expire`. This function deletes a batch of a topic's old events after
 * a position, except events that a queue has not handled or that have a dead letter. It returns the position at which
 * to continue, or NULL. It locks the topic, so that no new queue starts among the events that it deletes.
 *
 * @param schema The quoted name of the function's schema.
 */
export function sweeperSql(schema: string): string {
  return `
CREATE OR REPLACE FUNCTION muon_broker_expire(subject text, after bigint) RETURNS bigint ${
    functionSettingsSql(schema)
  } AS $$
DECLARE before float8; reached bigint; gone record;
BEGIN
  INSERT INTO muon_broker_topic(name) VALUES (subject) ON CONFLICT DO NOTHING;
  SELECT ${epochMsSql("clock_timestamp()")} - coalesce(nullif(retention, 0), ${DISK_RETENTION}) INTO before
    FROM muon_broker_topic WHERE name = subject FOR UPDATE SKIP LOCKED;
  WITH old AS (
    SELECT position FROM (
      SELECT position, time FROM muon_broker_event WHERE topic = subject AND position > after ORDER BY position LIMIT ${BATCH_ROWS}
    ) page WHERE ${
    epochMsSql("time")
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
  /** The dead letters, which each sweep counts again. */
  readonly deadLetters: PostgresDeadLetters;
  /** The retention that this process has set, in ms. */
  readonly retention: number | undefined;
  /** The clock that schedules the sweeps. */
  readonly clock: Clock;
  /** Logs failures. */
  readonly log: Logger;
}

/** Periodically deletes expired rows, in short transactions. It runs in each process that uses a topic. */
export class Sweeper implements Disposable {
  readonly #database: BrokerDatabase;
  readonly #options: SweeperOptions;
  readonly #topicsWithRetention = { publisher: new Set<string>(), subscriber: new Set<string>() };
  readonly #stopController = new AbortController();
  #runningSweeps: Promise<void> | undefined;

  constructor(server: BrokerDatabase, options: SweeperOptions) {
    this.#database = server;
    this.#options = options;
  }

  /** Starts the periodic sweeps, and stores this process's retention for a topic, once for each role. Never rejects. */
  async retain(topic: string, role: TopicRole): Promise<void> {
    const { retention: ownRetention, log } = this.#options;
    const topicsWithRetention = this.#topicsWithRetention[role];
    this.#runningSweeps ??= this.#run();
    if (ownRetention === undefined || topicsWithRetention.has(topic)) return;
    topicsWithRetention.add(topic);
    // Do not use the general connection: a publish waits for these statements, so they must not queue behind a count or
    // a list.
    const client = role === "publisher" ? this.#database.publisher : this.#database.consumerClient;
    const query = <Row>(statement: string, parameters: readonly unknown[]): Promise<Row[]> =>
      client.run((session) => session.query<Row>(statement, parameters));
    try {
      const [topicRow] = await query<{ retention: number | null }>(
        "SELECT retention FROM muon_broker_topic WHERE name = $1",
        [topic],
      );
      const storedRetention = topicRow?.retention ?? undefined;
      const newRetention = nextRetention(storedRetention, {
        topic,
        role,
        own: ownRetention,
        usual: DISK_RETENTION,
        log,
      });
      if (newRetention === (storedRetention ?? 0)) return;
      await query(
        "INSERT INTO muon_broker_topic VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET retention = excluded.retention",
        [topic, newRetention],
      );
    } catch {
      topicsWithRetention.delete(topic);
    }
  }

  [Symbol.dispose](): void {
    this.#stopController.abort();
  }

  async #run(): Promise<void> {
    const { clock, log, retention = Infinity } = this.#options;
    const { signal } = this.#stopController;
    let maxInterval: number = SWEEP_INTERVAL.most;
    for (let isFailing = false; !signal.aborted;) {
      try {
        await sleep(clock, Math.max(SWEEP_INTERVAL.least, Math.min(maxInterval, retention)), {
          signal,
          background: true,
        });
        if (clock.savesStatements) maxInterval = LOW_TRAFFIC_SWEEP_INTERVAL;
        await this.#deleteExpiredRows(signal);
        isFailing = false;
      } catch (error) {
        if (!isFailing && !signal.aborted) {
          log.warn("old events cannot be deleted", { broker: "postgres", error });
        }
        isFailing = true;
      }
    }
  }

  async #deleteExpiredRows(signal: AbortSignal): Promise<void> {
    const { deadLetters } = this.#options;
    const query = <Row>(statement: string, parameters: readonly unknown[] = []): Promise<Row[]> =>
      this.#database.query<Row>(statement, parameters, { signal });
    this.#database.checkAgain();
    await query(DELETE_OLD_QUEUES_SQL);
    while ((await query(DELETE_ORPHANED_WORK_SQL)).length > 0);
    if ((await query(`SELECT WHERE ${CAN_DEDUPLICATE_SQL}`)).length > 0) {
      while ((await query(DELETE_OLD_RELAYED_SQL)).length > 0);
    }
    await deadLetters.count();
    for (const { value: topic } of await query<{ value: string }>(LIST_TOPICS_SQL)) {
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
