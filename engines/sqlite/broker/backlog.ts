/**
 * Counts the events that wait in each queue of the events file.
 *
 * @module
 */

import type { QueueState } from "../../../runtime/broker/broker.ts";
import type { EventsFile } from "./file.ts";
import { COUNT_PAGE_SIZE } from "./schema.ts";

/** The events that a queue has started on. Those that are new no longer wait for their key, or are in their first attempt. */
const STARTED_ROWS = { tableAndColumn: "work WHERE queue", isNew: "due<0 OR owner>0 AND attempt=1" };
const UNREAD_ROWS = { tableAndColumn: "event WHERE topic", isNew: "1" };

/** Returns the states of all named queues. `now` is the current time, in ms since the epoch. */
export async function queuesOf(file: EventsFile, now: number): Promise<QueueState[]> {
  const { sql } = await file.current();

  /**
   * Counts the rows after a position. Also returns the first position whose event has been due since its publication,
   * which the SQL condition `isNew` tests. The rows are read in pages, so that the event loop is not blocked.
   */
  async function countRows(
    { tableAndColumn, isNew }: { readonly tableAndColumn: string; readonly isNew: string },
    value: string | number,
    after: number,
  ): Promise<[number, number]> {
    const pageStatement = sql(
      `SELECT count(*) AS n, min(position) FILTER (WHERE new) AS first, max(position) AS last
      FROM (SELECT position, ${isNew} AS new FROM ${tableAndColumn}=? AND position>? ORDER BY position LIMIT ${COUNT_PAGE_SIZE})`,
    );
    for (let total = 0, oldest = Infinity;; await file.nextTick()) {
      const { n, first: firstPosition, last } = file.repairAndRead(() => pageStatement.get(value, after)!);
      total += Number(n);
      oldest = Math.min(oldest, Number(firstPosition ?? Infinity));
      if (Number(n) < COUNT_PAGE_SIZE) return [total, oldest];
      after = Number(last);
    }
  }

  const queues = file.repairAndRead(() =>
    sql(`SELECT id, topic, name, paused, (SELECT count(*) FROM member WHERE queue=q.id AND until>?) AS members
      FROM queue q WHERE name IS NOT NULL ORDER BY topic, name`).all(now)
  );
  const states: QueueState[] = [];
  for (const { id, topic, name, paused, members } of queues) {
    const nextPosition = file.repairAndRead(() => sql("SELECT next FROM queue WHERE id=?").get(id!)?.next);
    if (nextPosition === undefined) continue;
    const [startedCount, firstStarted] = await countRows(STARTED_ROWS, Number(id), 0);
    const [unreadCount, firstUnread] = await countRows(
      UNREAD_ROWS,
      String(topic),
      Number(nextPosition),
    );
    const firstPosition = Math.min(firstStarted, firstUnread);
    const { oldest } = file.repairAndRead(() =>
      sql(`SELECT min(time) AS oldest FROM (SELECT time FROM event WHERE position=?
        UNION ALL SELECT min(due) FROM work WHERE queue=? AND due BETWEEN 0 AND ?)`)
        .get(firstPosition === Infinity ? null : firstPosition, id!, now)!
    );
    states.push({
      topic: String(topic),
      queue: String(name),
      members: Number(members),
      waiting: startedCount + unreadCount,
      oldest: oldest === null ? undefined : Number(oldest),
      ...paused === 1 && { paused: true },
    });
    await file.nextTick();
  }
  return states;
}
