/**
 * Counts what waits for the queues of the events file.
 *
 * @module
 */

import type { QueueState } from "../broker.ts";
import type { EventsFile } from "./file.ts";
import { PAGE } from "./schema.ts";

/** Returns the queues with a name. `now`: ms since the epoch. */
export async function queuesOf(file: EventsFile, now: number): Promise<QueueState[]> {
  const { sql } = await file.current();

  /** Counts rows after a position, and finds the first. It reads in pages, so that the process goes on meanwhile. */
  async function count(rows: string, of: string | number, after: number): Promise<[number, number]> {
    const page = sql(`SELECT count(*) AS n, min(position) AS first, max(position) AS last
      FROM (SELECT position FROM ${rows}=? AND position>? ORDER BY position LIMIT ${PAGE})`);
    for (let total = 0, oldest = Infinity;; await file.turn()) {
      const { n, first, last } = file.try(() => page.get(of, after)!);
      total += Number(n);
      oldest = Math.min(oldest, Number(first ?? Infinity));
      if (Number(n) < PAGE) return [total, oldest];
      after = Number(last);
    }
  }

  const queues = file.try(() =>
    sql(`SELECT id, topic, name, (SELECT count(*) FROM member WHERE queue=q.id AND until>?) AS members
      FROM queue q WHERE name IS NOT NULL ORDER BY topic, name`).all(now)
  );
  const states: QueueState[] = [];
  for (const { id, topic, name, members } of queues) {
    const next = file.try(() => sql("SELECT next FROM queue WHERE id=?").get(id!)?.next);
    if (next === undefined) continue;
    const [begun, firstBegun] = await count("work WHERE queue", Number(id), 0);
    const [others, firstOther] = await count("event WHERE topic", String(topic), Number(next));
    const first = Math.min(firstBegun, firstOther);
    const time = first === Infinity
      ? undefined
      : file.try(() => sql("SELECT time FROM event WHERE position=?").get(first)?.time);
    states.push({
      topic: String(topic),
      queue: String(name),
      members: Number(members),
      waiting: begun + others,
      oldest: time === undefined ? undefined : Number(time),
    });
    await file.turn();
  }
  return states;
}
