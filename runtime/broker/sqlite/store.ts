/**
 * The queues and dead letters in the events file of the `sqlite` broker. Call methods that change something inside a transaction of
 * {@link Writer}.
 *
 * @module
 */

import type { SqlValue } from "../../system/database.ts";
import type { DeadLetter, Message } from "../broker.ts";
import { countUpTo } from "../pages.ts";
import { type RetryShare, UNBLOCKED_OFFSET } from "../retry_share.ts";
import { messageOf, PAGE, type Sql, STEP } from "./schema.ts";

/** How long a subscription is counted, unless renewed, in ms: this long, or a lease if that is longer. */
export const MEMBER_TTL = 15_000;
/** The owner of an event that was interrupted, and that nobody has now. */
const NOBODY = -1;

type Row = Readonly<Record<string, SqlValue>>;

/** A subscription's entry in the file. */
export interface Place {
  /** Id of the subscription. */
  readonly id: number;
  /** Id of its queue. */
  readonly queue: number;
  /** Its topic. */
  readonly topic: string;
}

/** An event that a member has reserved. */
export interface Claim {
  /** Position of the event. */
  readonly position: number;
  /** Number of this delivery, from 1. */
  readonly attempt: number;
  /** Whether the last delivery ended without a result. This one is not counted yet then. */
  readonly interrupted: boolean;
  /** The event. */
  readonly message: Message;
}

/** Options of {@link EventStore.take}. */
export interface TakeOptions {
  /** Most events to reserve. */
  readonly count: number;
  /** The time, in ms since the epoch. */
  readonly now: number;
  /** How long the events stay reserved, in ms. */
  readonly lease: number;
  /** Events after this position are not reserved. */
  readonly last: number;
  /** Divides `count` between retries and new events. */
  readonly share: RetryShare;
}

/** Result of {@link EventStore.take}. */
export interface Taken {
  /** The reserved events. */
  readonly claims: Claim[];
  /** Whether the search has stopped at the limit of one step, with events whose key was busy. */
  readonly more: boolean;
}

/** A dead letter and its id in the file. */
export interface NumberedLetter {
  /** Its id. */
  readonly id: number;
  /** The dead letter. */
  readonly letter: DeadLetter;
}

/** Runs the SQL statements of the broker. */
export class EventStore {
  readonly #sql: ReturnType<typeof prepare>;
  /** How many queues and subscriptions receive events of the last topic. */
  #audience: { readonly topic: string; readonly count: number } | undefined;

  constructor(sql: Sql) {
    this.#sql = prepare(sql);
  }

  /** Call this when a transaction begins. */
  begin(): void {
    this.#audience = undefined;
  }

  /** Adds an event. Returns the number of queues and subscriptions that receive it. */
  append(topic: string, { id, key, header, body }: Message, now: number): number {
    this.#sql.append.run(topic, id, key ?? null, JSON.stringify(header), body, now);
    // Events of one transaction share the count.
    if (this.#audience?.topic !== topic) {
      this.#audience = { topic, count: Number(this.#sql.audience.get(topic, now)!.n) };
    }
    return this.#audience.count;
  }

  /** Whether a topic has a queue of this name. */
  hasQueue(topic: string, queue: string | undefined): boolean {
    return queue !== undefined && this.#sql.queue.get(topic, queue) !== undefined;
  }

  /** Deletes a queue. The next retention run deletes its entries in `work`, which may be many. */
  deleteQueue(topic: string, queue: string): void {
    this.#audience = undefined;
    const row = this.#sql.queue.get(topic, queue);
    if (row !== undefined) this.#sql.dropQueue.run(row.id!);
  }

  /** Adds a subscription, and its queue if that is new. A new queue begins after the position `start`. */
  join(
    { id, topic, queue, start, lease }: {
      readonly id: number;
      readonly topic: string;
      readonly queue: string | undefined;
      readonly start: number;
      readonly lease: number;
    },
    now: number,
  ): Place {
    const sql = this.#sql;
    this.#audience = undefined;
    const known = queue === undefined ? undefined : sql.queue.get(topic, queue);
    const row = known ?? sql.addQueue.get(now, topic, queue ?? null, start, now)!;
    sql.addMember.run(id, row.id!, now + Math.max(lease, MEMBER_TTL));
    return { id, queue: Number(row.id), topic };
  }

  /**
   * Renews a subscription and its reserved events. Returns `false` if its queue was deleted, for example after days of
   * sleep.
   */
  renew(
    { id, queue }: Place,
    { now, lease, positions }: {
      readonly now: number;
      readonly lease: number;
      readonly positions: readonly number[];
    },
  ): boolean {
    const sql = this.#sql;
    if (sql.byId.get(queue) === undefined) return false;
    sql.addMember.run(id, queue, now + Math.max(lease, MEMBER_TTL));
    sql.seen.run(now, queue);
    for (const position of positions) sql.renew.run(now + lease, queue, position, id);
    return true;
  }

  /** Stops counting a subscription. Returns the position of the last event that it still receives. */
  retire({ id }: Place): number {
    this.#audience = undefined;
    this.#sql.removeMember.run(id);
    return Number(this.#sql.head.get()?.seq ?? 0);
  }

  /**
   * Removes a subscription. If its queue has no name, deletes the queue and returns how many events it had not handled, or
   * a lower bound if they are very many.
   */
  leave({ id, queue, topic }: Place): number {
    const sql = this.#sql;
    this.#audience = undefined;
    sql.removeMember.run(id);
    const row = sql.byId.get(queue);
    if (row === undefined || row.name !== null) return 0;
    const left = Number(sql.countWork.get(queue)!.n) + Number(sql.countAfter.get(topic, row.next!)!.n);
    sql.dropQueue.run(queue);
    sql.dropWork.run(queue, queue);
    return left;
  }

  /** Whether a queue has events to deliver, and if not, when it may have some. */
  look({ queue, topic, id }: Place, now: number): {
    readonly ready: boolean;
    readonly due: number;
    /** The last event that the queue has started on; `undefined`: the queue is gone. */
    readonly next: number | undefined;
    /** Whether others should go first, because this subscription took the last event and is not the only one. */
    readonly yield: boolean;
  } {
    const row = this.#sql.look.get(queue, topic, queue, now, queue);
    const due = Number(row?.due ?? Infinity);
    const ready = due <= now || row?.more === 1;
    return {
      ready,
      due,
      next: row && Number(row.next),
      yield: ready && row?.last === id && Number(row.members) > 1,
    };
  }

  /** Reserves retries up to their share, then new events, and then further retries. */
  take(place: Place, options: TakeOptions): Taken {
    const { count, now, share } = options;
    const found = this.#sql.byId.get(place.queue);
    if (found === undefined) return { claims: [], more: false };
    const takeDue = (from: number, to: number, count: number): Claim[] =>
      count > 0 ? this.#takeDue(place, { ...options, count, from, to }) : [];
    const mostRetries = share.of(count);
    const retries = takeDue(0, now, mostRetries);
    const unblocked = takeDue(-UNBLOCKED_OFFSET, -1, count - retries.length);
    const room = count - retries.length - unblocked.length;
    const { claims: unread, next, more } = this.#takeUnread(place, Number(found.next), {
      ...options,
      count: room,
    });
    const furtherRetries = retries.length === mostRetries ? takeDue(0, now, room - unread.length) : [];
    const claims = [...retries, ...unblocked, ...unread, ...furtherRetries];
    share.record(retries.length + furtherRetries.length, claims.length);
    if (claims.length > 0 || next !== found.next) this.#sql.advance.run(next, place.id, place.queue);
    return { claims, more };
  }

  /** Reserves events that the queue has started on, and whose due time is within a range. */
  #takeDue(
    place: Place,
    { count, now, lease, from, to }: TakeOptions & { readonly from: number; readonly to: number },
  ): Claim[] {
    const { id, queue } = place;
    const sql = this.#sql;
    const claims: Claim[] = [];
    for (const { position, attempt, owner } of sql.due.all(queue, from, to, count)) {
      const interrupted = owner !== 0;
      sql.claim.run(now + lease, id, interrupted ? 0 : 1, queue, position!);
      const event = sql.event.get(position!);
      if (event === undefined) this.done(place, Number(position), now);
      else claims.push(claimOf(event, Number(attempt) + 1, interrupted));
    }
    return claims;
  }

  /** Reserves events after the position `start`. Also returns the last position that it has read. */
  #takeUnread(
    { id, queue, topic }: Place,
    start: number,
    { count, now, lease, last }: TakeOptions,
  ): Taken & { readonly next: number } {
    const sql = this.#sql;
    const claims: Claim[] = [];
    let next = start;
    let more = true;
    for (
      let scanned = 0, bytes = 0;
      more && claims.length < count && scanned < STEP.rows && bytes < STEP.bytes;
    ) {
      const rows = sql.after.all(topic, next, count - claims.length).filter(({ position }) =>
        Number(position) <= last
      );
      const after = next;
      for (const row of rows) {
        next = Number(row.position);
        bytes += (row.body as Uint8Array).length;
        const { key } = row;
        const waits = key !== null && sql.earlier.get(queue, key!, next) !== undefined;
        if (waits) sql.addWork.run(queue, next, key!, null, 0, 0);
        else {
          if (key !== null) sql.addWork.run(queue, next, key!, now + lease, 1, id);
          claims.push(claimOf(row, 1, false));
        }
      }
      if (rows.some(({ key }) => key === null)) {
        sql.addPlainWork.run(queue, now + lease, id, topic, after, next);
      }
      scanned += rows.length;
      more = rows.length > 0;
    }
    return { claims, next, more };
  }

  /** Counts the delivery of an event that was interrupted. */
  count({ id, queue }: Place, { position, attempt }: Claim): void {
    this.#sql.count.run(attempt, queue, position, id);
  }

  /** Marks an event as handled, also if another subscriber has taken it over in the meantime. */
  done({ queue }: Place, position: number, now: number): void {
    const key = this.#sql.done.get(queue, position)?.key ?? null;
    if (key !== null) this.#sql.unblock.run(now - UNBLOCKED_OFFSET, queue, queue, key);
  }

  /** As {@link done}, for several events without keys. */
  allDone({ queue }: Place, positions: readonly number[]): void {
    this.#sql.allDone.run(queue, JSON.stringify(positions));
  }

  /**
   * Schedules another delivery of an event. `uncounted`: the last delivery does not count as an attempt. `interrupted`: it
   * is still without a result.
   */
  again(
    { id, queue }: Place,
    position: number,
    how: { readonly due: number; readonly uncounted?: boolean; readonly interrupted?: boolean },
  ): void {
    this.#sql.again.run(how.due, how.interrupted ? NOBODY : 0, how.uncounted ? 1 : 0, queue, position, id);
  }

  /** Turns an event into a dead letter, unless another subscriber has taken it over. */
  bury(
    place: Place,
    { position, attempt }: Claim,
    { reason, now }: { readonly reason: string; readonly now: number },
  ): void {
    const { id, queue, topic } = place;
    if (this.#sql.owned.get(queue, position, id) === undefined) return;
    this.done(place, position, now);
    this.#sql.bury.run(queue, topic, this.#sql.byId.get(queue)?.name ?? null, position, attempt, reason, now);
  }

  /** Returns the dead letters after an id. */
  letters(after: number): NumberedLetter[] {
    const sizes = this.#sql.letterSizes.all(after).map(({ size }) => Number(size));
    return this.#sql.letters.all(after, countUpTo(sizes, STEP.bytes)).map((row) => ({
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
    return Number(this.#sql.countDead.get()!.n);
  }

  /** Deletes a dead letter. Returns whether it existed. */
  removeLetter(id: number): boolean {
    return Number(this.#sql.removeDead.run(id).changes) > 0;
  }

  /** Delivers a dead letter again to its queue. */
  redrive(id: number, now: number): "delivered" | "missing" | "closed" {
    const sql = this.#sql;
    const row = sql.dead.get(id);
    if (row === undefined) return "missing";
    const { position, topic, name, key } = row;
    // A queue that was deleted may have been created again.
    const queue = (name === null ? sql.byId.get(row.queue!) : sql.queue.get(topic!, name!))?.id;
    if (queue === undefined) return "closed";
    const waits = key !== null && sql.anyWith.get(queue, key!) !== undefined;
    sql.addWork.run(queue, position!, key!, waits ? null : now, 0, 0);
    sql.removeDead.run(id);
    return "delivered";
  }
}

function claimOf(row: Row, attempt: number, interrupted: boolean): Claim {
  return { position: Number(row.position), attempt, interrupted, message: messageOf(row) };
}

function prepare(sql: Sql) {
  return {
    append: sql("INSERT INTO event(topic, id, key, header, body, time) VALUES(?, ?, ?, ?, ?, ?)"),
    audience: sql(`SELECT count(*) AS n FROM queue q WHERE topic=? AND
      (name IS NOT NULL OR EXISTS(SELECT 1 FROM member WHERE queue=q.id AND until>?))`),
    head: sql("SELECT seq FROM sqlite_sequence WHERE name='event'"),
    event: sql("SELECT * FROM event WHERE position=?"),
    after: sql(
      "SELECT position, id, key, header, body FROM event WHERE topic=? AND position>? ORDER BY position LIMIT ?",
    ),
    countAfter: sql(
      `SELECT count(*) AS n FROM (SELECT 1 FROM event WHERE topic=? AND position>? LIMIT ${PAGE})`,
    ),

    queue: sql("SELECT * FROM queue WHERE topic=? AND name=?"),
    byId: sql("SELECT * FROM queue WHERE id=?"),
    // Ids follow the clock, so that no queue gets the id of one that was lost together with the sequence.
    addQueue: sql(`INSERT INTO queue(id, topic, name, next, seen) VALUES(max(CAST(? * 1000 AS INTEGER),
      coalesce((SELECT seq FROM sqlite_sequence WHERE name='queue'), 0), coalesce((SELECT max(id) FROM queue), 0)) + 1,
      ?, ?, ?, ?) RETURNING *`),
    advance: sql("UPDATE queue SET next=?, last=? WHERE id=?"),
    seen: sql("UPDATE queue SET seen=? WHERE id=?"),
    dropQueue: sql("DELETE FROM queue WHERE id=?"),
    dropWork: sql(
      `DELETE FROM work WHERE queue=? AND position IN (SELECT position FROM work WHERE queue=? LIMIT ${STEP.rows})`,
    ),

    addMember: sql("INSERT OR REPLACE INTO member(id, queue, until) VALUES(?, ?, ?)"),
    removeMember: sql("DELETE FROM member WHERE id=?"),

    // One statement, as each one outside of a transaction takes and frees a lock on the file.
    look: sql(`SELECT last, next, (SELECT min(due) FROM work WHERE queue=? AND due IS NOT NULL) AS due,
      EXISTS(SELECT 1 FROM event WHERE topic=? AND position>next) AS more,
      (SELECT count(*) FROM member WHERE queue=? AND until>?) AS members FROM queue WHERE id=?`),
    due: sql(
      "SELECT position, attempt, owner FROM work WHERE queue=? AND due BETWEEN ? AND ? ORDER BY due, position LIMIT ?",
    ),
    claim: sql("UPDATE work SET due=?, owner=?, attempt=attempt+? WHERE queue=? AND position=?"),
    count: sql("UPDATE work SET attempt=? WHERE queue=? AND position=? AND owner=?"),
    owned: sql("SELECT 1 FROM work WHERE queue=? AND position=? AND owner=?"),
    addWork: sql(
      "INSERT OR IGNORE INTO work(queue, position, key, due, attempt, owner) VALUES(?, ?, ?, ?, ?, ?)",
    ),
    addPlainWork: sql(`INSERT OR IGNORE INTO work(queue, position, key, due, attempt, owner)
      SELECT ?, position, NULL, ?, 1, ? FROM event WHERE topic=? AND position>? AND position<=? AND key IS NULL`),
    countWork: sql(`SELECT count(*) AS n FROM (SELECT 1 FROM work WHERE queue=? LIMIT ${PAGE})`),
    renew: sql("UPDATE work SET due=? WHERE queue=? AND position=? AND owner=?"),
    again: sql("UPDATE work SET due=?, owner=?, attempt=attempt-? WHERE queue=? AND position=? AND owner=?"),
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
    countDead: sql("SELECT count(*) AS n FROM dead"),
    removeDead: sql("DELETE FROM dead WHERE id=?"),
  };
}
