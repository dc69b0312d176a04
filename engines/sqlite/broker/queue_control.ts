/**
 * Pauses, lists and purges a queue in the events file.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import { countToReachBytes, PAGE_BYTES } from "../../../runtime/broker/rules.ts";
import { checkSequencePosition } from "../../../runtime/broker/create_broker.ts";
import {
  type QueueControl,
  type WaitingMessage,
  waitingStateOf,
} from "../../../runtime/broker/queue_control.ts";
import type { EventsFile } from "./file.ts";
import { COUNT_PAGE_SIZE, messageOf, STEP_LIMITS } from "./schema.ts";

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
  const { sql, store, history, writer } = await file.current();
  const queueRow = file.repairAndRead(() =>
    sql("SELECT id FROM queue WHERE topic=? AND name=?").get(topic, queue)
  );
  if (queueRow === undefined) return undefined;
  const id = Number(queueRow.id);
  const write = <T>(work: () => T): Promise<T> => writer.write(work, { durable: true, notify: true });

  /** Moves the queue past the events that it has not read, up to a position. Returns their number. */
  async function skipUnread(through: number): Promise<number> {
    let after = await write(() => {
      const next = Number(sql("SELECT next FROM queue WHERE id=?").get(id)?.next ?? through);
      sql("UPDATE queue SET next=max(next, ?) WHERE id=?").run(through, id);
      return next;
    });
    const countPage = sql(`SELECT count(*) AS n, max(position) AS last FROM (SELECT position FROM event
      WHERE topic=? AND position>? AND position<=? ORDER BY position LIMIT ${COUNT_PAGE_SIZE})`);
    for (let total = 0;; await file.nextTick()) {
      const { n, last } = file.repairAndRead(() => countPage.get(topic, after, through)!);
      total += Number(n);
      if (Number(n) < COUNT_PAGE_SIZE) return total;
      after = Number(last);
    }
  }

  /**
   * Removes a batch of the started events that no handler has, and returns their positions. It takes the newest first,
   * because removing an event makes the next event with its key due.
   */
  function removeStarted(through: number): number[] {
    const now = clock.wall();
    const positions = sql(`SELECT position FROM work WHERE queue=? AND position<=? AND (owner<=0 OR due<=?)
      ORDER BY position DESC LIMIT ${STEP_LIMITS.rows}`).all(id, through, now).map(({ position }) =>
      Number(position)
    );
    for (const position of positions) store.markHandled({ queue: id }, position, now);
    return positions;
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

    lastPosition: () => Promise.resolve(String(file.repairAndRead(() => history.head))),

    async purge(through) {
      checkSequencePosition({ after: through! }, "sqlite");
      let last = Math.min(Number(through), file.repairAndRead(() => history.head));
      for (let total = await skipUnread(last);;) {
        const positions = await write(() => removeStarted(last));
        total += positions.length;
        if (positions.length < STEP_LIMITS.rows) return total;
        last = positions.at(-1)!;
      }
    },
  };
}
