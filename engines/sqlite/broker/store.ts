/**
 * The queues and dead letters in the events file of the `sqlite` broker. Call methods that change something inside a transaction of
 * {@link SqliteWriter}.
 *
 * @module
 */

import type { SqlValue } from "../../../runtime/base/system/database.ts";
import type { DeadLetter, Message } from "../../../runtime/broker/broker.ts";
import type { TopicMessage } from "../../../runtime/broker/driver.ts";
import { RUN_NOW_DUE } from "../../../runtime/broker/queue_control.ts";
import { countToReachBytes } from "../../../runtime/broker/rules.ts";
import {
  deletedQueueRowOf,
  type RetryShare,
  UNBLOCKED_OFFSET,
  UNSET_RETENTION,
} from "../../../runtime/broker/create_broker.ts";
import { COUNT_PAGE_SIZE, IS_POSTPONED_SQL, messageOf, type StatementCache, STEP_LIMITS } from "./schema.ts";

/** How long a subscription counts as active without a renewal, in ms. If the lease is longer, the lease applies instead. */
export const SQLITE_CONSUMER_TTL = 15_000;
/** The `owner` value of an event whose delivery was interrupted, and that no consumer holds at the moment. */
const NO_OWNER = -1;

type Row = Readonly<Record<string, SqlValue>>;

/** Identifies a subscription (a consumer of a queue) in the events file. */
export interface SqliteConsumerRef {
  /** Id of the subscription. */
  readonly id: number;
  /** Id of the subscription's queue. */
  readonly queue: number;
  /** Topic of the subscription. */
  readonly topic: string;
}

/** An event that a consumer has reserved. */
export interface Claim {
  /** Position of the event. */
  readonly position: number;
  /** Number of this delivery, from 1. */
  readonly attempt: number;
  /**
   * Whether the previous delivery ended without a result. If so, the current delivery has not been counted as an
   * attempt yet.
   */
  readonly interrupted: boolean;
  /** The event. */
  readonly message: Message;
}

/** Options of {@link EventStore.take}. */
export interface TakeOptions {
  /** Maximum number of events to reserve. */
  readonly count: number;
  /** The current time, in ms since the epoch. */
  readonly now: number;
  /** How long the events stay reserved, in ms. */
  readonly lease: number;
  /** Events after this position are not reserved. */
  readonly maxPosition: number;
  /** Divides `count` between retries and new events. */
  readonly share: RetryShare;
  /** Whether a postponed event is due. */
  readonly hasPostponed: boolean;
}

/** Result of {@link EventStore.take}. */
export interface TakeResult {
  /** The reserved events. */
  readonly claims: Claim[];
  /**
   * Whether there may be more events to scan. The scan can stop at the limit of one step without a result, if it has
   * found only events that wait for their keys.
   */
  readonly hasMore: boolean;
}

/** A dead letter and its id in the file. */
export interface NumberedDeadLetter {
  /** Row id of the dead letter. */
  readonly id: number;
  /** The dead letter. */
  readonly letter: DeadLetter;
}

/** Runs the SQL statements of the broker. */
export class EventStore {
  readonly #statements: ReturnType<typeof prepareStatements>;
  /** Cached number of queues and subscriptions that receive the events of the topic that was last published to. */
  #receiverCount: { readonly topic: string; readonly count: number } | undefined;

  constructor(sql: StatementCache) {
    this.#statements = prepareStatements(sql);
  }

  /** Call this when a transaction begins. */
  begin(): void {
    this.#receiverCount = undefined;
  }

  /** Adds an event, unless it is a copy. Returns the number of queues and subscriptions that receive it. */
  append({ topic, message: { id, key, header, body }, deduplicationId }: TopicMessage, now: number): number {
    if (deduplicationId === undefined || this.#statements.addRelayed.run(deduplicationId, now).changes > 0) {
      this.#statements.append.run(topic, id, key ?? null, JSON.stringify(header), body, now);
    }
    // Count the receivers only once for consecutive events of the same topic in one transaction.
    if (this.#receiverCount?.topic !== topic) {
      this.#receiverCount = { topic, count: Number(this.#statements.audience.get(topic, now)!.n) };
    }
    return this.#receiverCount.count;
  }

  /** Whether a topic has a queue of this name. */
  hasQueue(topic: string, queue: string | undefined): boolean {
    return queue !== undefined && this.#statements.queue.get(topic, queue) !== undefined;
  }

  /** Deletes a queue. Its rows in the table `work` may be many, so they are left to the next retention sweep. */
  deleteQueue(topic: string, queue: string): void {
    this.#receiverCount = undefined;
    const row = this.#statements.queue.get(topic, queue);
    if (row === undefined) return;
    this.#statements.dropQueue.run(row.id!);
    this.#statements.addTopic.run(deletedQueueRowOf(topic), UNSET_RETENTION);
  }

  /** Adds a subscription, and creates its queue if necessary. A new queue begins after the position `start`. */
  join(
    { id, topic, queue, start, lease }: {
      readonly id: number;
      readonly topic: string;
      readonly queue: string | undefined;
      readonly start: number;
      readonly lease: number;
    },
    now: number,
  ): SqliteConsumerRef {
    const sql = this.#statements;
    this.#receiverCount = undefined;
    const existingQueue = queue === undefined ? undefined : sql.queue.get(topic, queue);
    const row = existingQueue ?? sql.addQueue.get(now, topic, queue ?? null, start, now)!;
    sql.addMember.run(id, row.id!, now + Math.max(lease, SQLITE_CONSUMER_TTL));
    return { id, queue: Number(row.id), topic };
  }

  /**
   * Renews a subscription and its reserved events. Returns `false` if the queue was deleted, for example because the
   * process was suspended for days.
   */
  renew(
    { id, queue }: SqliteConsumerRef,
    { now, lease, positions }: {
      readonly now: number;
      readonly lease: number;
      readonly positions: readonly number[];
    },
  ): boolean {
    const sql = this.#statements;
    if (sql.byId.get(queue) === undefined) return false;
    sql.addMember.run(id, queue, now + Math.max(lease, SQLITE_CONSUMER_TTL));
    sql.seen.run(now, queue);
    for (const position of positions) sql.renew.run(now + lease, queue, position, id);
    return true;
  }

  /**
   * Stops counting a subscription as a receiver of new events. Returns the position of the last event that the
   * subscription still receives.
   */
  retire({ id }: SqliteConsumerRef): number {
    this.#receiverCount = undefined;
    this.#statements.removeMember.run(id);
    return Number(this.#statements.head.get()?.seq ?? 0);
  }

  /**
   * Removes a subscription. If its queue has no name, also deletes the queue and returns the number of unhandled
   * events. For a very large backlog, the number is a lower bound.
   */
  leave({ id, queue, topic }: SqliteConsumerRef): number {
    const sql = this.#statements;
    this.#receiverCount = undefined;
    sql.removeMember.run(id);
    const row = sql.byId.get(queue);
    if (row === undefined || row.name !== null) return 0;
    const unhandledCount = Number(sql.countWork.get(queue)!.n) +
      Number(sql.countAfter.get(topic, row.next!)!.n);
    sql.dropQueue.run(queue);
    sql.dropWork.run(queue, queue);
    return unhandledCount;
  }

  /**
   * Checks whether a queue has events to deliver now (`ready`), and when its next event becomes due (`due`). Retries
   * count only if `mayRetry` is true.
   */
  pollQueue({ queue, topic, id }: SqliteConsumerRef, now: number, mayRetry: boolean): {
    readonly ready: boolean;
    readonly due: number;
    /** Whether a postponed event is due. */
    readonly hasPostponed: boolean;
    /** Position of the last event that the queue has started on; `undefined` if the queue no longer exists. */
    readonly next: number | undefined;
    /**
     * Whether this consumer should let others go first, because it took the last event and the queue has other
     * consumers.
     */
    readonly yield: boolean;
  } {
    const row = this.#statements.look.get(queue, queue, topic, queue, now, queue);
    const firstDueAt = Number(row?.due ?? Infinity);
    const isPaused = row?.paused === 1;
    const firstPostponedAt = Number(row?.postponed ?? Infinity);
    const dueAt = isPaused && firstDueAt > RUN_NOW_DUE
      ? Infinity
      : mayRetry || firstDueAt < 0
      ? firstDueAt
      : firstPostponedAt;
    const isReady = dueAt <= now || !isPaused && row?.more === 1;
    return {
      ready: isReady,
      due: dueAt,
      hasPostponed: firstPostponedAt <= now,
      next: row && Number(row.next),
      yield: isReady && row?.last === id && Number(row.members) > 1,
    };
  }

  /** Reserves events in the order that {@link RetryShare} describes, or during a pause those that an operator runs now. */
  take(consumer: SqliteConsumerRef, options: TakeOptions): TakeResult {
    const { count, now, share, hasPostponed } = options;
    const sql = this.#statements;
    const queueRow = sql.byId.get(consumer.queue);
    if (queueRow === undefined) return { claims: [], hasMore: false };
    if (queueRow.paused === 1) {
      const rows = sql.due.all(consumer.queue, RUN_NOW_DUE, RUN_NOW_DUE, count);
      return { claims: this.#claim(consumer, rows, options), hasMore: false };
    }
    const claims: Claim[] = [];
    /** Reserves up to `most` more events, and returns their number. */
    const takeDue = (kind: "any" | "postponed" | "unblocked", most: number): number => {
      const limit = Math.min(most, count - claims.length);
      if (limit <= 0 || kind === "postponed" && !hasPostponed) return 0;
      const [from, to] = kind === "unblocked" ? [-UNBLOCKED_OFFSET, -1] : [0, now];
      const rows = (kind === "postponed" ? sql.postponed : sql.due).all(consumer.queue, from, to, limit);
      const dueClaims = this.#claim(consumer, rows, options);
      for (const claim of dueClaims) claims.push(claim);
      return dueClaims.length;
    };
    const maxRetries = share.retrySlotsOf(count);
    const retryCount = takeDue("any", maxRetries);
    let turnCount = retryCount + takeDue("postponed", share.turnSlotsOf(count) - retryCount);
    takeDue("unblocked", count);
    const { claims: unread, next, hasMore } = this.#takeUnread(consumer, Number(queueRow.next), {
      ...options,
      count: count - claims.length,
    });
    for (const claim of unread) claims.push(claim);
    takeDue("postponed", count);
    if (retryCount === maxRetries) turnCount += takeDue("any", share.capacity - maxRetries);
    share.record(turnCount, claims.length);
    if (claims.length > 0 || next !== queueRow.next) sql.advance.run(next, consumer.id, consumer.queue);
    return { claims, hasMore };
  }

  /** Reserves the events of rows of the table `work`. */
  #claim(consumer: SqliteConsumerRef, rows: readonly Row[], { now, lease }: TakeOptions): Claim[] {
    const { id, queue } = consumer;
    const sql = this.#statements;
    const claims: Claim[] = [];
    for (const { position, attempt, owner } of rows) {
      const wasInterrupted = owner !== 0;
      sql.claim.run(now + lease, id, wasInterrupted ? 0 : 1, queue, position!);
      const event = sql.event.get(position!);
      if (event === undefined) this.markHandled(consumer, Number(position), now);
      else claims.push(claimOf(event, Number(attempt) + 1, wasInterrupted));
    }
    return claims;
  }

  /** Reserves events after the position `start`. Also returns the last position that was read. */
  #takeUnread(
    { id, queue, topic }: SqliteConsumerRef,
    start: number,
    { count, now, lease, maxPosition }: TakeOptions,
  ): TakeResult & { readonly next: number } {
    const sql = this.#statements;
    const claims: Claim[] = [];
    let nextPosition = start;
    let hasMore = true;
    for (
      let scannedCount = 0, bytes = 0;
      hasMore && claims.length < count && scannedCount < STEP_LIMITS.rows && bytes < STEP_LIMITS.bytes;
    ) {
      const rows = sql.after.all(topic, nextPosition, count - claims.length).filter(({ position }) =>
        Number(position) <= maxPosition
      );
      const afterPosition = nextPosition;
      for (const row of rows) {
        nextPosition = Number(row.position);
        bytes += (row.body as Uint8Array).length;
        const { key } = row;
        const isBlockedByKey = key !== null && sql.earlier.get(queue, key!, nextPosition) !== undefined;
        if (isBlockedByKey) sql.addWork.run(queue, nextPosition, key!, null, 0, 0);
        else {
          if (key !== null) sql.addWork.run(queue, nextPosition, key!, now + lease, 1, id);
          claims.push(claimOf(row, 1, false));
        }
      }
      if (rows.some(({ key }) => key === null)) {
        sql.addPlainWork.run(queue, now + lease, id, topic, afterPosition, nextPosition);
      }
      scannedCount += rows.length;
      hasMore = rows.length > 0;
    }
    return { claims, next: nextPosition, hasMore };
  }

  /** Counts the current delivery as an attempt, for an event whose previous delivery was interrupted. */
  count({ id, queue }: SqliteConsumerRef, { position, attempt }: Claim): void {
    this.#statements.count.run(attempt, queue, position, id);
  }

  /** Marks an event as handled, even if another subscriber has taken the event over in the meantime. */
  markHandled({ queue }: Pick<SqliteConsumerRef, "queue">, position: number, now: number): void {
    const key = this.#statements.done.get(queue, position)?.key ?? null;
    if (key !== null) this.#statements.unblock.run(now - UNBLOCKED_OFFSET, queue, queue, key);
  }

  /** Like {@link markHandled}, but for several events without keys. */
  markAllHandled({ queue }: SqliteConsumerRef, positions: readonly number[]): void {
    this.#statements.allDone.run(queue, JSON.stringify(positions));
  }

  /**
   * Schedules another delivery of an event. With `uncounted`, the last delivery does not count as an attempt. With
   * `interrupted`, the event stays marked as interrupted.
   */
  scheduleRedelivery(
    { id, queue }: SqliteConsumerRef,
    position: number,
    options: {
      readonly due: number;
      readonly uncounted?: boolean;
      readonly interrupted?: boolean;
      readonly reason?: string | undefined;
    },
  ): void {
    this.#statements.again.run(
      options.due,
      options.interrupted ? NO_OWNER : 0,
      options.uncounted ? 1 : 0,
      options.reason ?? null,
      queue,
      position,
      id,
    );
  }

  /** Turns an event into a dead letter, unless another subscriber has taken it over. */
  moveToDeadLetters(
    consumer: SqliteConsumerRef,
    { position, attempt }: Claim,
    { reason, now }: { readonly reason: string; readonly now: number },
  ): void {
    const { id, queue, topic } = consumer;
    if (this.#statements.owned.get(queue, position, id) === undefined) return;
    this.markHandled(consumer, position, now);
    this.#statements.bury.run(
      queue,
      topic,
      this.#statements.byId.get(queue)?.name ?? null,
      position,
      attempt,
      reason,
      now,
    );
  }

  /** Returns a page of the dead letters whose ids are above `after`. */
  listDeadLetters(after: number): NumberedDeadLetter[] {
    const sizes = this.#statements.letterSizes.all(after).map(({ size }) => Number(size));
    return this.#statements.letters.all(after, countToReachBytes(sizes, STEP_LIMITS.bytes)).map((row) => ({
      id: Number(row.dead),
      letter: {
        topic: String(row.topic),
        queue: row.name === null ? undefined : String(row.name),
        message: messageOf(row),
        attempts: Number(row.attempts),
        reason: String(row.reason),
        time: Number(row.died),
      },
    }));
  }

  /** Number of dead letters. */
  get lettersCount(): number {
    return Number(this.#statements.countDead.get()!.n);
  }

  /** Deletes a dead letter. Returns whether it existed. */
  removeDeadLetter(id: number): boolean {
    return Number(this.#statements.removeDead.run(id).changes) > 0;
  }

  /** Delivers a dead letter again to its queue. */
  redrive(id: number, now: number): "delivered" | "missing" | "closed" {
    const sql = this.#statements;
    const row = sql.dead.get(id);
    if (row === undefined) return "missing";
    const { position, topic, name, key } = row;
    // Find a named queue by its name instead of its id, because the queue may have been deleted and created again.
    const queue = (name === null ? sql.byId.get(row.queue!) : sql.queue.get(topic!, name!))?.id;
    if (queue === undefined) return "closed";
    const isBlockedByKey = key !== null && sql.anyWith.get(queue, key!) !== undefined;
    const { redrives } = sql.countRedrive.get(queue)!;
    sql.addRedriven.run(queue, position!, key!, isBlockedByKey ? null : now, redrives!);
    sql.removeDead.run(id);
    return "delivered";
  }
}

function claimOf(row: Row, attempt: number, interrupted: boolean): Claim {
  return { position: Number(row.position), attempt, interrupted, message: messageOf(row) };
}

function prepareStatements(sql: StatementCache) {
  return {
    append: sql("INSERT INTO event(topic, id, key, header, body, time) VALUES(?, ?, ?, ?, ?, ?)"),
    addRelayed: sql("INSERT OR IGNORE INTO relayed(id, time) VALUES(?, ?)"),
    audience: sql(`SELECT count(*) AS n FROM queue q WHERE topic=? AND
      (name IS NOT NULL OR EXISTS(SELECT 1 FROM member WHERE queue=q.id AND until>?))`),
    head: sql("SELECT seq FROM sqlite_sequence WHERE name='event'"),
    event: sql("SELECT * FROM event WHERE position=?"),
    after: sql(
      "SELECT position, id, key, header, body FROM event WHERE topic=? AND position>? ORDER BY position LIMIT ?",
    ),
    countAfter: sql(
      `SELECT count(*) AS n FROM (SELECT 1 FROM event WHERE topic=? AND position>? LIMIT ${COUNT_PAGE_SIZE})`,
    ),

    queue: sql("SELECT * FROM queue WHERE topic=? AND name=?"),
    addTopic: sql("INSERT OR IGNORE INTO topic(name, retention) VALUES(?, ?)"),
    byId: sql("SELECT id, name, next, paused FROM queue WHERE id=?"),
    // Queue ids are derived from the clock, so that a new queue never gets the id of a queue that was lost together
    // with `sqlite_sequence`.
    addQueue: sql(`INSERT INTO queue(id, topic, name, next, seen) VALUES(max(CAST(? * 1000 AS INTEGER),
      coalesce((SELECT seq FROM sqlite_sequence WHERE name='queue'), 0), coalesce((SELECT max(id) FROM queue), 0)) + 1,
      ?, ?, ?, ?) RETURNING *`),
    advance: sql("UPDATE queue SET next=?, last=? WHERE id=?"),
    seen: sql("UPDATE queue SET seen=? WHERE id=?"),
    dropQueue: sql("DELETE FROM queue WHERE id=?"),
    dropWork: sql(
      `DELETE FROM work WHERE queue=? AND position IN (SELECT position FROM work WHERE queue=? LIMIT ${STEP_LIMITS.rows})`,
    ),

    addMember: sql("INSERT OR REPLACE INTO member(id, queue, until) VALUES(?, ?, ?)"),
    removeMember: sql("DELETE FROM member WHERE id=?"),

    // Use a single statement, because outside of a transaction each statement takes and releases a lock on the file.
    look: sql(
      `SELECT last, next, paused, (SELECT min(due) FROM work WHERE queue=? AND due IS NOT NULL) AS due,
      (SELECT min(due) FROM work WHERE queue=? AND ${IS_POSTPONED_SQL}) AS postponed,
      EXISTS(SELECT 1 FROM event WHERE topic=? AND position>next) AS more,
      (SELECT count(*) FROM member WHERE queue=? AND until>?) AS members FROM queue WHERE id=?`,
    ),
    due: sql(
      "SELECT position, attempt, owner FROM work WHERE queue=? AND due BETWEEN ? AND ? ORDER BY due, position LIMIT ?",
    ),
    postponed: sql(`SELECT position, attempt, owner FROM work WHERE queue=? AND due BETWEEN ? AND ? AND
      ${IS_POSTPONED_SQL} ORDER BY due, position LIMIT ?`),
    claim: sql("UPDATE work SET due=?, owner=?, attempt=attempt+? WHERE queue=? AND position=?"),
    count: sql("UPDATE work SET attempt=? WHERE queue=? AND position=? AND owner=?"),
    owned: sql("SELECT 1 FROM work WHERE queue=? AND position=? AND owner=?"),
    addWork: sql(
      "INSERT OR IGNORE INTO work(queue, position, key, due, attempt, owner) VALUES(?, ?, ?, ?, ?, ?)",
    ),
    addPlainWork: sql(`INSERT OR IGNORE INTO work(queue, position, key, due, attempt, owner)
      SELECT ?, position, NULL, ?, 1, ? FROM event WHERE topic=? AND position>? AND position<=? AND key IS NULL`),
    countWork: sql(`SELECT count(*) AS n FROM (SELECT 1 FROM work WHERE queue=? LIMIT ${COUNT_PAGE_SIZE})`),
    renew: sql("UPDATE work SET due=? WHERE queue=? AND position=? AND owner=?"),
    again: sql(`UPDATE work SET due=?, owner=?, attempt=attempt-?, last_error=coalesce(?, last_error)
      WHERE queue=? AND position=? AND owner=?`),
    done: sql("DELETE FROM work WHERE queue=? AND position=? RETURNING key"),
    allDone: sql("DELETE FROM work WHERE queue=? AND position IN (SELECT value FROM json_each(?))"),
    earlier: sql("SELECT 1 FROM work WHERE queue=? AND key=? AND position<? LIMIT 1"),
    anyWith: sql("SELECT 1 FROM work WHERE queue=? AND key=? LIMIT 1"),
    unblock: sql(`UPDATE work SET due=? WHERE queue=? AND due IS NULL AND
      position=(SELECT min(position) FROM work WHERE queue=? AND key=?)`),

    bury: sql(
      "INSERT INTO dead(queue, topic, name, position, attempts, reason, time) VALUES(?, ?, ?, ?, ?, ?, ?)",
    ),
    letters: sql(
      `SELECT dead.id AS dead, dead.topic, name, attempts, reason, dead.time AS died, event.id, key, header, body
      FROM dead JOIN event USING(position) WHERE dead.id>? ORDER BY dead.id LIMIT ?`,
    ),
    letterSizes: sql(
      "SELECT length(body) AS size FROM dead JOIN event USING(position) WHERE dead.id>? ORDER BY dead.id LIMIT 64",
    ),
    dead: sql(`SELECT queue, position, dead.topic, name, key FROM dead JOIN event USING(position)
      WHERE dead.id=?`),
    countRedrive: sql("UPDATE queue SET redrives=redrives+1 WHERE id=? RETURNING redrives"),
    addRedriven: sql(
      "INSERT OR IGNORE INTO work(queue, position, key, due, attempt, owner, redrive) VALUES(?, ?, ?, ?, 0, 0, ?)",
    ),
    countDead: sql("SELECT count(*) AS n FROM dead"),
    removeDead: sql("DELETE FROM dead WHERE id=?"),
  };
}
