/**
 * Counts the events that wait in each queue of the events file.
 *
 * @module
 */

import type { QueueState } from "../broker.ts";
import type { EventsFile } from "./file.ts";
import { COUNT_PAGE_SIZE } from "./schema.ts";

/** Returns the states of all named queues. `now` is the current time, in ms since the epoch. */
export async function queuesOf(file: EventsFile, now: number): Promise<QueueState[]> {
  const { sql } = await file.current();

  /**
   * Counts the rows after a position, and returns the count and the first position. The rows are read in pages, so that
   * the event loop is not blocked.
   */
  async function countRows(
    tableAndColumn: string,
    value: string | number,
    after: number,
  ): Promise<[number, number]> {
    const pageStatement = sql(`SELECT count(*) AS n, min(position) AS first, max(position) AS last
      FROM (SELECT position FROM ${tableAndColumn}=? AND position>? ORDER BY position LIMIT ${COUNT_PAGE_SIZE})`);
    for (let total = 0, oldest = Infinity;; await file.nextTick()) {
      const { n, first: firstPosition, last } = file.repairAndRead(() => pageStatement.get(value, after)!);
      total += Number(n);
      oldest = Math.min(oldest, Number(firstPosition ?? Infinity));
      if (Number(n) < COUNT_PAGE_SIZE) return [total, oldest];
      after = Number(last);
    }
  }

  const queues = file.repairAndRead(() =>
    sql(`SELECT id, topic, name, (SELECT count(*) FROM member WHERE queue=q.id AND until>?) AS members
      FROM queue q WHERE name IS NOT NULL ORDER BY topic, name`).all(now)
  );
  const states: QueueState[] = [];
  for (const { id, topic, name, members } of queues) {
    const nextPosition = file.repairAndRead(() => sql("SELECT next FROM queue WHERE id=?").get(id!)?.next);
    if (nextPosition === undefined) continue;
    const [startedCount, firstStarted] = await countRows("work WHERE queue", Number(id), 0);
    const [unreadCount, firstUnread] = await countRows(
      "event WHERE topic",
      String(topic),
      Number(nextPosition),
    );
    const firstPosition = Math.min(firstStarted, firstUnread);
    const time = firstPosition === Infinity
      ? undefined
      : file.repairAndRead(() => sql("SELECT time FROM event WHERE position=?").get(firstPosition)?.time);
    states.push({
      topic: String(topic),
      queue: String(name),
      members: Number(members),
      waiting: startedCount + unreadCount,
      oldest: time === undefined ? undefined : Number(time),
    });
    await file.nextTick();
  }
  return states;
}
