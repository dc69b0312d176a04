/**
 * Reads and changes the events file of the `sqlite` broker. Call methods that change something inside a transaction of
 * {@link Writer}.
 *
 * @module
 */

import { MuonError } from "../../model/errors.ts";
import type { SqlDatabase, SqlValue } from "../../system/database.ts";
import type { DeadLetter, Message, ReadFrom, StoredMessage } from "../broker.ts";
import { deletedError } from "../retention.ts";

/** How long an event stays reserved for a subscriber, unless renewed, in ms. */
export const LEASE = 5_000;
/** How long a subscription is counted, unless renewed, in ms. */
export const MEMBER_TTL = 60_000;
/** How long the queue of a subscription without a name is kept after its process was last seen, in ms. */
const NAMELESS_TTL = 7 * 86_400_000;
/** How long a queue without subscribers, or a dead letter, is kept, in ms. */
const ABANDONED_TTL = 30 * 86_400_000;
/** Maximum number of events that one transaction reads while earlier events with the same key block them. */
const SCAN = 1_024;
/** Maximum number of events that one retention run deletes. */
const SWEEP = 1_000;

type Row = Readonly<Record<string, SqlValue>>;

/** A subscription's entry in the file. */
export interface Member {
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
  /** The event. */
  readonly message: Message;
}

/** A dead letter and its id in the file. */
export interface StoredLetter {
  /** Its id. */
  readonly id: number;
  /** The dead letter. */
  readonly letter: DeadLetter;
}

/** The result of a retention run. */
export interface Swept {
  /** Number of deleted events. */
  readonly events: number;
  /** Deleted queues, which had no subscribers for 30 days. */
  readonly queues: readonly { readonly topic: string; readonly queue: string }[];
}

/** Runs the SQL statements of the broker. */
export class EventStore {
  readonly #sql: ReturnType<typeof prepare>;
  readonly #retention: number;
  /** How many queues and subscriptions receive events of the last topic. */
  #audience: { readonly topic: string; readonly count: number } | undefined;

  /** @param retention How long events are kept, in ms. */
  constructor(database: SqlDatabase, retention: number) {
    this.#sql = prepare(database);
    this.#retention = retention;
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

  /** Adds a subscription, and its queue if that is new. */
  join(
    { id, topic, queue, from }: {
      readonly id: number;
      readonly topic: string;
      readonly queue: string | undefined;
      readonly from: ReadFrom;
    },
    now: number,
  ): Member {
    const sql = this.#sql;
    this.#audience = undefined;
    const known = queue === undefined ? undefined : sql.queue.get(topic, queue);
    const row = known ?? sql.addQueue.get(topic, queue ?? null, this.start(topic, from), now)!;
    sql.addMember.run(id, row.id!, now + MEMBER_TTL);
    return { id, queue: Number(row.id), topic };
  }

  /**
   * Renews a subscription and its reserved events. Returns `false` if its queue was deleted, for example after days of
   * sleep.
   */
  renew(
    { id, queue }: Member,
    { now, claims }: { readonly now: number; readonly claims: Iterable<number> },
  ): boolean {
    const sql = this.#sql;
    if (sql.byId.get(queue) === undefined) return false;
    sql.addMember.run(id, queue, now + MEMBER_TTL);
    sql.seen.run(now, queue);
    for (const position of claims) sql.renew.run(now + LEASE, queue, position, id);
    return true;
  }

  /** Stops counting a subscription. Returns the position of the last event that it still receives. */
  retire({ id }: Member): number {
    this.#audience = undefined;
    this.#sql.removeMember.run(id);
    return this.#head();
  }

  /** Whether a queue has started on all events up to a position. */
  hasBegun({ queue, topic }: Member, last: number): boolean {
    const next = this.#sql.byId.get(queue)?.next;
    const [row] = next === undefined ? [] : this.#sql.after.all(topic, next, 1);
    return row === undefined || Number(row.position) > last;
  }

  /**
   * Removes a subscription. If its queue has no name, deletes the queue and returns how many events it had not handled.
   */
  leave({ id, queue, topic }: Member): number {
    const sql = this.#sql;
    this.#audience = undefined;
    sql.removeMember.run(id);
    const row = sql.byId.get(queue);
    if (row === undefined || row.name !== null) return 0;
    const left = Number(sql.countWork.get(queue)!.n) + Number(sql.countAfter.get(topic, row.next!)!.n);
    this.#dropQueue(queue);
    return left;
  }

  /** Whether a queue has events to deliver, and if not, when it may have some. */
  look({ queue, topic, id }: Member, now: number): {
    readonly ready: boolean;
    readonly due: number;
    /** Whether others should go first, because this subscription took the last event and is not the only one. */
    readonly yield: boolean;
  } {
    const sql = this.#sql;
    const row = sql.byId.get(queue);
    const due = Number(sql.nextDue.get(queue)!.due ?? Infinity);
    const ready = due <= now || (row !== undefined && sql.hasAfter.get(topic, row.next!) !== undefined);
    return { ready, due, yield: ready && row?.last === id && Number(sql.members.get(queue, now)!.n) > 1 };
  }

  /** Reserves up to `count` events. Retries that are due come first, then new events. */
  take(
    { id, queue, topic }: Member,
    { count, now, last = Infinity }: {
      readonly count: number;
      readonly now: number;
      /** Events after this position are not reserved. */
      readonly last?: number;
    },
  ): Claim[] {
    const sql = this.#sql;
    const claims: Claim[] = [];
    for (const row of sql.due.all(queue, now, count)) {
      sql.claim.run(now + LEASE, id, queue, row.position!);
      const event = sql.event.get(row.position!);
      if (event === undefined) sql.done.get(queue, row.position!, id);
      else claims.push(claimOf(event, Number(row.attempt) + 1));
    }
    const found = sql.byId.get(queue);
    if (found === undefined) return claims;
    let next = Number(found.next);
    for (let scanned = 0; claims.length < count && scanned < SCAN;) {
      const rows = sql.after.all(topic, next, count - claims.length).filter(({ position }) =>
        Number(position) <= last
      );
      for (const row of rows) {
        next = Number(row.position);
        const { key } = row;
        const waits = key !== null && sql.earlier.get(queue, key!, next) !== undefined;
        if (waits) sql.addWork.run(queue, next, key!, null, 0, 0);
        else {
          sql.addWork.run(queue, next, key!, now + LEASE, 1, id);
          claims.push(claimOf(row, 1));
        }
      }
      scanned += rows.length;
      if (rows.length === 0) break;
    }
    if (claims.length > 0 || next !== found.next) sql.advance.run(next, id, queue);
    return claims;
  }

  /** Marks an event as handled. Returns `false` if another subscriber has taken it over in the meantime. */
  done({ id, queue }: Member, position: number, now: number): boolean {
    const row = this.#sql.done.get(queue, position, id);
    if (row === undefined) return false;
    if (row.key !== null) this.#sql.unblock.run(now, queue, row.key!);
    return true;
  }

  /** Schedules another delivery of an event. `uncounted`: the last delivery does not count as an attempt. */
  again(
    { id, queue }: Member,
    position: number,
    { due, uncounted = false }: { readonly due: number; readonly uncounted?: boolean },
  ): void {
    this.#sql.again.run(due, uncounted ? 1 : 0, queue, position, id);
  }

  /** Turns an event into a dead letter. */
  bury(
    member: Member,
    { position, attempt }: Claim,
    { reason, now }: { readonly reason: string; readonly now: number },
  ): void {
    const name = this.#sql.byId.get(member.queue)?.name ?? null;
    if (!this.done(member, position, now)) return;
    this.#sql.bury.run(member.queue, member.topic, name, position, attempt, reason, now);
  }

  /** Returns the dead letters after an id. */
  letters(after: number): StoredLetter[] {
    return this.#sql.letters.all(after).map((row) => ({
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

  /**
   * Delivers a dead letter again to its queue.
   *
   * @throws {MuonError} `not_found`, if the letter no longer exists; `failed_precondition`, if its queue was deleted.
   */
  redrive(id: number, now: number): void {
    const sql = this.#sql;
    const row = sql.dead.get(id);
    if (row === undefined) {
      throw new MuonError("not_found", "the dead letter is not kept (any more)", { id: "muon.broker" });
    }
    const { queue, position, topic, key } = row;
    if (sql.byId.get(queue!) === undefined) {
      throw new MuonError(
        "failed_precondition",
        `event "${row.event}" cannot be delivered again: the subscription to "${topic}" that gave it up is closed`,
        { id: "muon.broker" },
      );
    }
    const waits = key !== null && sql.anyWith.get(queue!, key!) !== undefined;
    sql.addWork.run(queue!, position!, key!, waits ? null : now, 0, 0);
    sql.removeDead.run(id);
  }

  /** Returns the next events of a topic after a position. */
  read(topic: string, after: number): StoredMessage[] {
    const deleted = this.#sql.deleted.get(topic);
    if (deleted !== undefined && Number(deleted.position) > after) {
      throw this.#gone(topic, `after position ${after}`);
    }
    return this.#sql.after.all(topic, after, 256).map((row) => ({
      position: String(row.position),
      time: Number(row.time),
      message: messageOf(row),
    }));
  }

  /**
   * Returns the position after which to start reading.
   *
   * @throws {MuonError} `out_of_range`, if requested events were already deleted.
   */
  start(topic: string, from: ReadFrom): number {
    const deleted = this.#sql.deleted.get(topic);
    const oldest = Number(deleted?.position ?? 0);
    if (from === "first") return oldest;
    if (from === "new") return this.#head();
    if ("after" in from) {
      const after = Number(from.after);
      if (after < oldest) throw this.#gone(topic, `after position ${after}`);
      return after;
    }
    const time = Number(from.time);
    if (deleted !== undefined && time <= Number(deleted.time)) {
      throw this.#gone(topic, `since ${new Date(time).toISOString()}`);
    }
    // Binary search: positions and times grow together.
    let [low, high] = [oldest, this.#head()];
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const [row] = this.#sql.after.all(topic, middle, 1);
      if (row === undefined || Number(row.time) >= time) high = middle;
      else low = Number(row.position);
    }
    return low;
  }

  /** Deletes expired events, queues, subscriptions and dead letters. */
  sweep(now: number): Swept {
    const sql = this.#sql;
    const queues: { topic: string; queue: string }[] = [];
    for (const { id, topic, name } of sql.abandoned.all(now - NAMELESS_TTL, now - ABANDONED_TTL)) {
      this.#dropQueue(Number(id));
      if (name !== null) queues.push({ topic: String(topic), queue: String(name) });
    }
    sql.expireMembers.run(now - NAMELESS_TTL);
    sql.expireDead.run(now - ABANDONED_TTL);
    const rows = sql.old.all(now - this.#retention, SWEEP);
    for (const { position, topic, time } of rows) {
      sql.markDeleted.run(topic!, position!, time!);
      sql.remove.run(position!);
    }
    return { events: rows.length, queues };
  }

  #dropQueue(queue: number): void {
    for (const remove of this.#sql.dropQueue) remove.run(queue);
  }

  #head(): number {
    return Number(this.#sql.head.get()?.seq ?? 0);
  }

  #gone(topic: string, where: string): MuonError {
    const [oldest] = this.#sql.after.all(topic, 0, 1);
    const position = oldest === undefined ? undefined : String(oldest.position);
    return deletedError(topic, where, { retention: this.#retention, oldest: position });
  }
}

function claimOf(row: Row, attempt: number): Claim {
  return { position: Number(row.position), attempt, message: messageOf(row) };
}

function messageOf({ id, key, header, body }: Row): Message {
  return {
    id: String(id),
    header: JSON.parse(String(header)),
    body: body as Uint8Array,
    ...(key === null ? {} : { key: String(key) }),
  };
}

function prepare(database: SqlDatabase) {
  const sql = (text: string) => database.prepare(text);
  return {
    append: sql("INSERT INTO event(topic, id, key, header, body, time) VALUES(?, ?, ?, ?, ?, ?)"),
    audience: sql(`SELECT count(*) AS n FROM queue q WHERE topic=?1 AND
      (name IS NOT NULL OR EXISTS(SELECT 1 FROM member WHERE queue=q.id AND until>?2))`),
    head: sql("SELECT seq FROM sqlite_sequence WHERE name='event'"),
    event: sql("SELECT * FROM event WHERE position=?"),
    after: sql("SELECT * FROM event WHERE topic=? AND position>? ORDER BY position LIMIT ?"),
    hasAfter: sql("SELECT 1 FROM event WHERE topic=? AND position>? LIMIT 1"),
    countAfter: sql("SELECT count(*) AS n FROM event WHERE topic=? AND position>?"),

    queue: sql("SELECT * FROM queue WHERE topic=? AND name=?"),
    byId: sql("SELECT * FROM queue WHERE id=?"),
    addQueue: sql("INSERT INTO queue(topic, name, next, seen) VALUES(?, ?, ?, ?) RETURNING *"),
    advance: sql("UPDATE queue SET next=?, last=? WHERE id=?"),
    seen: sql("UPDATE queue SET seen=? WHERE id=?"),
    dropQueue: [
      sql("DELETE FROM work WHERE queue=?"),
      sql("DELETE FROM member WHERE queue=?"),
      sql("DELETE FROM queue WHERE id=?"),
    ],

    addMember: sql("INSERT OR REPLACE INTO member(id, queue, until) VALUES(?, ?, ?)"),
    removeMember: sql("DELETE FROM member WHERE id=?"),
    members: sql("SELECT count(*) AS n FROM member WHERE queue=? AND until>?"),

    nextDue: sql("SELECT min(due) AS due FROM work WHERE queue=? AND due IS NOT NULL"),
    due: sql("SELECT position, attempt FROM work WHERE queue=? AND due<=? ORDER BY due, position LIMIT ?"),
    claim: sql("UPDATE work SET due=?, owner=?, attempt=attempt+1 WHERE queue=? AND position=?"),
    addWork: sql(
      "INSERT OR IGNORE INTO work(queue, position, key, due, attempt, owner) VALUES(?, ?, ?, ?, ?, ?)",
    ),
    countWork: sql("SELECT count(*) AS n FROM work WHERE queue=?"),
    renew: sql("UPDATE work SET due=? WHERE queue=? AND position=? AND owner=?"),
    again: sql("UPDATE work SET due=?, owner=0, attempt=attempt-? WHERE queue=? AND position=? AND owner=?"),
    done: sql("DELETE FROM work WHERE queue=? AND position=? AND owner=? RETURNING key"),
    earlier: sql("SELECT 1 FROM work WHERE queue=? AND key=? AND position<? LIMIT 1"),
    anyWith: sql("SELECT 1 FROM work WHERE queue=? AND key=? LIMIT 1"),
    unblock: sql(`UPDATE work SET due=?1 WHERE queue=?2 AND due IS NULL AND
      position=(SELECT min(position) FROM work WHERE queue=?2 AND key=?3)`),

    bury: sql(
      "INSERT INTO dead(queue, topic, name, position, attempts, reason, time) VALUES(?, ?, ?, ?, ?, ?, ?)",
    ),
    letters: sql(
      `SELECT dead.id AS dead, dead.topic, name, attempts, reason, dead.time AS died, event.id, key, header, body
      FROM dead JOIN event USING(position) WHERE dead.id>? ORDER BY dead.id LIMIT 64`,
    ),
    dead: sql(`SELECT queue, position, dead.topic, key, event.id AS event FROM dead JOIN event USING(position)
      WHERE dead.id=?`),
    countDead: sql("SELECT count(*) AS n FROM dead"),
    removeDead: sql("DELETE FROM dead WHERE id=?"),

    deleted: sql("SELECT * FROM deleted WHERE topic=?"),
    markDeleted: sql("INSERT OR REPLACE INTO deleted(topic, position, time) VALUES(?, ?, ?)"),
    remove: sql("DELETE FROM event WHERE position=?"),
    abandoned: sql("SELECT * FROM queue WHERE seen<=? AND (name IS NULL OR seen<=?)"),
    expireMembers: sql("DELETE FROM member WHERE until<=?"),
    expireDead: sql("DELETE FROM dead WHERE time<=?"),
    // Keeps events that a queue still has to handle, and events of dead letters.
    old: sql(`SELECT position, topic, time FROM event e WHERE time<=? AND
      NOT EXISTS(SELECT 1 FROM queue q WHERE q.topic=e.topic AND (q.next<e.position OR
        EXISTS(SELECT 1 FROM work w WHERE w.queue=q.id AND w.position=e.position))) AND
      NOT EXISTS(SELECT 1 FROM dead d WHERE d.position=e.position)
      ORDER BY position LIMIT ?`),
  };
}
