/**
 * The published events in the events file: reading them, and deleting them after their retention.
 *
 * @module
 */

import type { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ReadFrom, StoredMessage } from "../../../runtime/broker/broker.ts";
import { countToReachBytes } from "../../../runtime/broker/rules.ts";
import {
  DEDUPLICATION_WINDOW,
  DISK_RETENTION,
  eventsDeletedError,
  UNSET_RETENTION,
} from "../../../runtime/broker/create_broker.ts";
import { messageOf, type StatementCache, STEP_LIMITS } from "./schema.ts";

/**
 * How long an unnamed queue is kept after its process was last seen, in ms. An unnamed queue belongs to a subscription
 * without a queue name.
 */
const UNNAMED_QUEUE_TTL = 7 * 86_400_000;

/** The maximum number of events that one step deletes on a full disk, where SQLite's log cannot grow. */
const ROWS_PER_STEP_IF_FULL = 64;

/** How far a reader has read in a topic. */
export interface ReaderProgress {
  /** The last position that the reader has passed. */
  readonly position: number;
  /** An upper bound for the times of the events that the reader has passed, in ms since the epoch. */
  readonly time: number;
}

/** Reads and deletes events. Call methods that change something inside a transaction. */
export class EventHistory {
  readonly #sql: StatementCache;

  constructor(sql: StatementCache) {
    this.#sql = sql;
  }

  /** Position of the newest event. */
  get head(): number {
    return Number(this.#sql("SELECT seq FROM sqlite_sequence WHERE name='event'").get()?.seq ?? 0);
  }

  /** Returns the next events of a topic after a position. */
  read(topic: string, after: number): StoredMessage[] {
    if (this.#lastDeleted(topic).position > after) {
      throw this.#eventsDeletedError(topic, `after position ${after}`);
    }
    const sizes = this.#sql(
      "SELECT length(body) AS bytes FROM event WHERE topic=? AND position>? ORDER BY position LIMIT 256",
    ).all(topic, after);
    const count = countToReachBytes(sizes.map(({ bytes }) => Number(bytes)), STEP_LIMITS.bytes);
    return this.#sql("SELECT * FROM event WHERE topic=? AND position>? ORDER BY position LIMIT ?")
      .all(topic, after, count)
      .map((row) => ({ position: String(row.position), time: Number(row.time), message: messageOf(row) }));
  }

  /**
   * Returns the position after which to start reading.
   *
   * @throws {MuonError} `out_of_range`, if requested events were already deleted.
   */
  start(topic: string, from: ReadFrom): number {
    if (from === "new") return this.head;
    const lastDeleted = this.#lastDeleted(topic);
    if (from === "first") return lastDeleted.position;
    if ("after" in from) {
      const afterPosition = Number(from.after);
      if (afterPosition < lastDeleted.position) {
        throw this.#eventsDeletedError(topic, `after position ${afterPosition}`);
      }
      return afterPosition;
    }
    const time = Number(from.time);
    if (time <= lastDeleted.time) {
      throw this.#eventsDeletedError(topic, `since ${new Date(time).toISOString()}`);
    }
    return this.#positionAt(topic, time);
  }

  /**
   * Returns the position after which all remaining events of a topic have a time of at least `time`, in ms since the
   * epoch.
   */
  #positionAt(topic: string, time: number): number {
    // Binary search: positions and times grow together.
    let [low, high] = [this.#lastDeleted(topic).position, this.head];
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const nextEvent = this.#nextEvent(topic, middle);
      if (nextEvent === undefined || Number(nextEvent.time) >= time) high = middle;
      else low = Number(nextEvent.position);
    }
    return low;
  }

  /** Returns the time of a topic's last event up to a position, in ms since the epoch; 0 if there is none. */
  timeUpTo(topic: string, position: number): number {
    const lastEvent = this.#sql(
      "SELECT time FROM event WHERE topic=? AND position<=? ORDER BY position DESC LIMIT 1",
    );
    return Number(lastEvent.get(topic, position)?.time ?? 0);
  }

  /**
   * Returns the position after which a reader continues. Normally this is the position that the reader has reached. But
   * if the tables were emptied since then, new events reuse positions that the reader has passed, so the position is
   * found by time.
   */
  resume(topic: string, { position, time }: ReaderProgress): number {
    const isReused = this.timeUpTo(topic, position) > time;
    return Math.min(position, isReused ? this.#positionAt(topic, time + 1) : this.head);
  }

  /** Returns the stored retention of a topic, in ms. */
  retention(topic: string): number | undefined {
    const row = this.#sql("SELECT retention FROM topic WHERE name=?").get(topic);
    return row === undefined ? undefined : Number(row.retention);
  }

  /** Stores the retention of a topic. */
  retain(topic: string, retention: number): void {
    this.#sql("INSERT OR REPLACE INTO topic(name, retention) VALUES(?, ?)").run(topic, retention);
  }

  /**
   * Deletes expired subscriptions and events. Run each step of the generator in its own transaction. Named queues and
   * dead letters never expire, because they hold events that nobody has handled.
   */
  *sweep(now: number): Generator<void, void> {
    const sql = this.#sql;
    sql("DELETE FROM queue WHERE seen<=? AND name IS NULL").run(now - UNNAMED_QUEUE_TTL);
    sql("DELETE FROM member WHERE until<=? OR queue NOT IN (SELECT id FROM queue)").run(
      now - UNNAMED_QUEUE_TTL,
    );
    const selectNextQueueId = sql("SELECT min(queue) AS id FROM work WHERE queue>?");
    const deleteOrphanedWork = sql(
      `DELETE FROM work WHERE queue=? AND NOT EXISTS(SELECT 1 FROM queue WHERE id=?) AND
      position IN (SELECT position FROM work WHERE queue=? LIMIT ?)`,
    );
    for (let id = selectNextQueueId.get(0)!.id!; id !== null; id = selectNextQueueId.get(id)!.id!) {
      while (deleteOrphanedWork.run(id, id, id, STEP_LIMITS.rows).changes > 0) yield;
    }
    yield* this.#forgetRelayed(now, STEP_LIMITS.rows);
    for (const { name } of sql("SELECT name FROM topic").all()) {
      const cutoffTime = (): number => now - this.#retentionOf(String(name));
      yield* this.#deletePassedEvents(String(name), { cutoffTime, rowsPerStep: STEP_LIMITS.rows });
    }
  }

  /**
   * Deletes expired events. In the topics that have a named queue and no set retention, it deletes the events of any age
   * that all queues have passed. Run each step of the generator in its own transaction.
   *
   * @param onDeleted Called after the last step for each such topic that has lost events, with their number.
   */
  *sweepFullFile(now: number, onDeleted: (topic: string, events: number) => void): Generator<void, void> {
    const namedQueue = this.#sql("SELECT 1 FROM queue WHERE topic=? AND name IS NOT NULL");
    yield* this.#forgetRelayed(now, ROWS_PER_STEP_IF_FULL);
    for (const topic of this.#sql("SELECT name FROM topic").all().map(({ name }) => String(name))) {
      const isEarly = (): boolean =>
        this.retention(topic) === UNSET_RETENTION && namedQueue.get(topic) !== undefined;
      const cutoffTime = (): number => isEarly() ? Infinity : now - this.#retentionOf(topic);
      const events = yield* this.#deletePassedEvents(topic, {
        cutoffTime,
        rowsPerStep: ROWS_PER_STEP_IF_FULL,
      });
      yield;
      if (events > 0 && isEarly()) onDeleted(topic, events);
    }
  }

  *#forgetRelayed(now: number, rowsPerStep: number): Generator<void, void> {
    // Also delete ids of the far future, which a wrong clock has stored. They would hide all later ids from this statement.
    const deleteOldest = this.#sql(
      "DELETE FROM relayed WHERE abs(time-?)>=? AND number IN (SELECT number FROM relayed ORDER BY number LIMIT ?)",
    );
    while (deleteOldest.run(now, DEDUPLICATION_WINDOW, rowsPerStep).changes > 0) yield;
  }

  /**
   * Deletes the events of a topic up to a time, except events that a queue still has to handle, and events that a dead
   * letter refers to. Returns their number. Each step asks for the time again, because the retention may change.
   */
  *#deletePassedEvents(
    topic: string,
    options: { readonly cutoffTime: () => number; readonly rowsPerStep: number },
  ): Generator<void, number> {
    const sql = this.#sql;
    for (let afterPosition = 0, deletedCount = 0;; yield) {
      const cutoffTime = options.cutoffTime();
      const slowestQueuePosition =
        sql("SELECT min(next) AS next FROM queue WHERE topic=?").get(topic)!.next ?? this.head;
      for (let rows = 0, bytes = 0; rows < options.rowsPerStep && bytes < STEP_LIMITS.bytes; rows++) {
        const nextEvent = this.#nextEvent(topic, afterPosition);
        if (
          nextEvent === undefined || Number(nextEvent.time) > cutoffTime ||
          Number(nextEvent.position) > Number(slowestQueuePosition)
        ) return deletedCount;
        afterPosition = Number(nextEvent.position);
        bytes += Number(nextEvent.bytes);
        const { changes } = sql(`DELETE FROM event WHERE position=? AND
          NOT EXISTS(SELECT 1 FROM dead WHERE position=?) AND
          NOT EXISTS(SELECT 1 FROM queue q JOIN work w ON w.queue=q.id WHERE q.topic=? AND w.position=?)`)
          .run(afterPosition, afterPosition, topic, afterPosition);
        if (changes === 0) continue;
        deletedCount++;
        sql(`INSERT INTO deleted(topic, position, time) VALUES(?, ?, ?) ON CONFLICT DO
          UPDATE SET position=excluded.position, time=excluded.time WHERE excluded.position>position`)
          .run(topic, afterPosition, nextEvent.time!);
      }
    }
  }

  #retentionOf(topic: string): number {
    const storedRetention = this.retention(topic) ?? UNSET_RETENTION;
    return storedRetention === UNSET_RETENTION ? DISK_RETENTION : storedRetention;
  }

  #nextEvent(topic: string, after: number): ReturnType<ReturnType<StatementCache>["get"]> {
    return this.#sql(
      "SELECT position, time, length(body) AS bytes FROM event WHERE topic=? AND position>? ORDER BY position LIMIT 1",
    ).get(topic, after);
  }

  #lastDeleted(topic: string): { readonly position: number; readonly time: number } {
    const row = this.#sql("SELECT * FROM deleted WHERE topic=?").get(topic);
    return { position: Number(row?.position ?? 0), time: Number(row?.time ?? -Infinity) };
  }

  #eventsDeletedError(topic: string, requestedStart: string): MuonError {
    const oldestPosition = this.#nextEvent(topic, 0)?.position?.toString();
    return eventsDeletedError(topic, requestedStart, {
      retention: this.#retentionOf(topic),
      oldest: oldestPosition,
    });
  }
}
