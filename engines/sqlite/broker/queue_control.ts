/**
 * Pauses, lists and purges a queue in the events file, and runs or deletes one of its events.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { SqlValue } from "../../../runtime/base/system/database.ts";
import { countToReachBytes, PAGE_BYTES } from "../../../runtime/broker/rules.ts";
import { checkSequencePosition, UNBLOCKED_OFFSET } from "../../../runtime/broker/create_broker.ts";
import {
  type ChangeResult,
  formatPurgeMark,
  parsePurgeMark,
  type PurgeMark,
  type QueueControl,
  RUN_NOW_DUE,
  type WaitingMessage,
  waitingStateOf,
} from "../../../runtime/broker/queue_control.ts";
import type { EventsFile } from "./file.ts";
import { COUNT_PAGE_SIZE, messageOf, STEP_LIMITS } from "./schema.ts";

type WorkRow = Readonly<Record<string, SqlValue>>;

/** The events that the queue has started on, and then those that it has not read yet, which are due. */
const PAGE_SQL = `
SELECT *, (SELECT length(body) FROM event WHERE position=page.position) AS size FROM (
  SELECT * FROM (SELECT position, due, attempt, owner, last_error FROM work
    WHERE queue=? AND position>? ORDER BY position LIMIT ?)
  UNION ALL
  SELECT * FROM (SELECT position, -1, 0, 0, NULL FROM event
    WHERE topic=? AND position>max(?, (SELECT next FROM queue WHERE id=?)) ORDER BY position LIMIT ?)
) page WHERE size IS NOT NULL ORDER BY position LIMIT ?`;

/** Returns the operations on a queue, or `undefined` if the file has no such queue. */
export async function controlSqliteQueue(
  file: EventsFile,
  { topic, queue, clock }: { readonly topic: string; readonly queue: string; readonly clock: Clock },
): Promise<QueueControl | undefined> {
  const { sql, store, history, writer, reserve } = await file.current();
  const queueRow = file.repairAndRead(() =>
    sql("SELECT id FROM queue WHERE topic=? AND name=?").get(topic, queue)
  );
  if (queueRow === undefined) return undefined;
  const id = Number(queueRow.id);

  /** Writes durably. On a full disk, it tries again with the reserve's space, because a purge is what frees the disk. */
  async function write<T>(work: () => T): Promise<T> {
    const options = { durable: true, notify: true };
    try {
      return await writer.write(work, options);
    } catch (error) {
      const { status, notProcessed } = MuonError.from(error);
      if (status !== "resource_exhausted" || !notProcessed) throw error;
      await reserve.freeSpace();
      return await writer.write(work, options);
    }
  }

  /**
   * Moves the queue past the events that it has not read, up to a position. Returns their number. Each step counts and
   * moves in one transaction, because a sweep may delete the events that the queue has passed.
   */
  async function skipUnread(through: number): Promise<number> {
    const countPage = sql(
      `SELECT count(*) AS n, max(position) AS last FROM (SELECT position FROM event WHERE topic=? AND
      position>(SELECT next FROM queue WHERE id=?) AND position<=? ORDER BY position LIMIT ${COUNT_PAGE_SIZE})`,
    );
    for (let total = 0;;) {
      const count = await write(() => {
        const { n, last } = countPage.get(topic, id, through)!;
        if (last !== null) sql("UPDATE queue SET next=? WHERE id=?").run(last!, id);
        return Number(n);
      });
      total += count;
      if (count < COUNT_PAGE_SIZE) return total;
    }
  }

  /** Removes a started event. A blocked event has not held its key, so it makes no other event due. */
  function removeEvent({ position, due }: WorkRow): void {
    if (due === null) sql("DELETE FROM work WHERE queue=? AND position=?").run(id, position!);
    else store.markHandled({ queue: id }, Number(position), clock.wall());
  }

  /**
   * Removes a batch of the started events that no handler has, and returns their positions. It takes the newest first,
   * because removing an event makes the next event with its key due.
   */
  function removeStarted({ position, redrives }: PurgeMark): number[] {
    const rows = sql(`SELECT position, due FROM work WHERE queue=? AND position<=? AND redrive<=? AND
      (owner<=0 OR due<=?) ORDER BY position DESC LIMIT ${STEP_LIMITS.rows}`)
      .all(id, position, redrives, clock.wall());
    for (const row of rows) if (row.due === null) removeEvent(row);
    for (const row of rows) if (row.due !== null) removeEvent(row);
    return rows.map(({ position }) => Number(position));
  }

  /**
   * Gives a batch of the unread events up to a position their rows in the table `work`, where they stay due or blocked.
   * Only an event with such a row can be changed alone. Returns whether more may follow.
   */
  function startUnread(through: number): boolean {
    const rows = sql(`SELECT position, key FROM event WHERE topic=? AND position<=? AND
      position>(SELECT next FROM queue WHERE id=?) ORDER BY position LIMIT ${STEP_LIMITS.rows}`)
      .all(topic, through, id);
    const addRow = sql(`INSERT OR IGNORE INTO work(queue, position, key, due, attempt, owner) VALUES(?, ?, ?,
      CASE WHEN NOT EXISTS(SELECT 1 FROM work WHERE queue=? AND key=?) THEN ? END, 0, 0)`);
    const due = clock.wall() - UNBLOCKED_OFFSET;
    for (const { position, key } of rows) addRow.run(id, position!, key!, id, key!, due);
    if (rows.length > 0) sql("UPDATE queue SET next=? WHERE id=?").run(rows.at(-1)!.position!, id);
    return rows.length === STEP_LIMITS.rows;
  }

  function changeStarted(position: number, action: "run" | "delete"): ChangeResult {
    const row = sql(`SELECT position, due, owner>0 AND due>? AS running FROM work
      JOIN queue ON queue.id=work.queue WHERE work.queue=? AND position=?`).get(clock.wall(), id, position);
    if (row === undefined) return "missing";
    if (row.running === 1) return "running";
    if (action === "delete") removeEvent(row);
    else if (row.due === null) return "blocked";
    else sql("UPDATE work SET due=? WHERE queue=? AND position=?").run(RUN_NOW_DUE, id, position);
    return "done";
  }

  return {
    async setPaused(isPaused) {
      await write(() => sql("UPDATE queue SET paused=? WHERE id=?").run(Number(isPaused), id));
    },

    list({ after = "0", limit }) {
      checkSequencePosition({ after }, "sqlite");
      return Promise.resolve(file.repairAndRead(() => {
        const rows = sql(PAGE_SQL).all(id, Number(after), limit, topic, Number(after), id, limit, limit);
        const count = countToReachBytes(rows.map(({ size }) => Number(size)), PAGE_BYTES);
        return rows.slice(0, count).flatMap<WaitingMessage>(
          ({ position, due, attempt, owner, last_error: lastError }) => {
            const event = sql("SELECT * FROM event WHERE position=?").get(position!);
            if (event === undefined) return [];
            const stored = {
              due: due as number | null,
              time: Number(event.time),
              isReserved: Number(owner) > 0,
            };
            return {
              position: String(position),
              message: messageOf(event),
              attempts: Number(attempt),
              lastError: lastError?.toString(),
              ...waitingStateOf(stored, clock.wall()),
            };
          },
        );
      }));
    },

    lastPosition: () =>
      Promise.resolve(file.repairAndRead(() => {
        const redrives = Number(sql("SELECT redrives FROM queue WHERE id=?").get(id)?.redrives ?? 0);
        return formatPurgeMark({ position: history.head, redrives });
      })),

    async purge(through) {
      const { position, redrives } = parsePurgeMark(through!);
      let last = position;
      for (let total = await skipUnread(last);;) {
        const positions = await write(() => removeStarted({ position: last, redrives }));
        total += positions.length;
        if (positions.length < STEP_LIMITS.rows) return total;
        last = positions.at(-1)!;
      }
    },

    async change(position, action) {
      checkSequencePosition({ after: position }, "sqlite");
      for (;;) {
        const result = await write(() =>
          startUnread(Number(position)) ? undefined : changeStarted(Number(position), action)
        );
        if (result !== undefined) return result;
      }
    },
  };
}
