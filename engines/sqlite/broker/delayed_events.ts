/**
 * The delayed events in the events file.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { ScheduledState } from "../../../runtime/broker/broker.ts";
import { countToReachBytes } from "../../../runtime/broker/rules.ts";
import type { ScheduleStore } from "../../../runtime/broker/create_broker.ts";
import type { EventsFile } from "./file.ts";
import { COUNT_PAGE_SIZE, messageOf, STEP_LIMITS } from "./schema.ts";

/** How often to poll for delayed events that other processes have added, in ms. */
const POLL_INTERVAL = 1_000;

/**
 * Returns a store that keeps delayed events in the table `later`, and moves them to the table `event` when they are
 * due.
 */
export function sqliteSchedule(file: EventsFile, clock: Clock): ScheduleStore {
  return {
    add: (topic, { id, key, header, body }, { at, signal }) =>
      file.writeDurably(({ sql }) => {
        sql("INSERT OR REPLACE INTO later(topic, id, key, at, header, body) VALUES(?, ?, ?, ?, ?, ?)")
          .run(topic, id, key ?? null, at, JSON.stringify(header), body);
      }, { signal, topic, messages: [{ id, header, body }] }),

    cancel: (topic, id, occurrence = "") =>
      file.writeDurably(({ sql }) =>
        sql("DELETE FROM later WHERE topic=? AND id=? AND instr(header, ?)>0")
          .run(topic, id, occurrence).changes > 0
      ),

    async findScheduled({ topic = null, id = null, limit, bytes }) {
      const { sql } = await file.current();
      // Spell out the search for one timer, so that it uses the index.
      const condition = topic === null || id === null
        ? "topic=coalesce(?, topic) AND id=coalesce(?, id)"
        : "topic=? AND id=?";
      const matchingRowsSql = `FROM later WHERE ${condition} ORDER BY at, number LIMIT ?`;
      const rows = file.repairAndRead(() => {
        const sizes = sql(`SELECT length(body) AS size ${matchingRowsSql}`).all(topic, id, limit);
        return sql(`SELECT * ${matchingRowsSql}`).all(
          topic,
          id,
          countToReachBytes(sizes.map(({ size }) => Number(size)), bytes),
        );
      });
      return rows.map((row) => ({ topic: String(row.topic), at: Number(row.at), message: messageOf(row) }));
    },

    deliverNow: (topic, id) =>
      file.writeDurably(({ sql }) =>
        sql("UPDATE later SET at=min(at, ?) WHERE topic=? AND id=?").run(Math.floor(clock.wall()), topic, id)
          .changes > 0
      ),

    async release() {
      const { sql, writer } = await file.current();
      const nextDueAt = file.repairAndRead(() =>
        Number(sql("SELECT min(at) AS at FROM later").get()!.at ?? Infinity)
      );
      if (nextDueAt > clock.wall()) return Math.min(POLL_INTERVAL, nextDueAt - clock.wall());
      await writer.write(() => {
        const now = clock.wall();
        const due = sql(
          "SELECT number, length(body) AS bytes FROM later WHERE at<=? ORDER BY at, number LIMIT ?",
        );
        let movedBytes = 0;
        for (const { number, bytes } of due.all(now, STEP_LIMITS.rows)) {
          sql(`INSERT INTO event(topic, id, key, header, body, time)
            SELECT topic, id, key, header, body, ? FROM later WHERE number=?`).run(now, number!);
          sql("DELETE FROM later WHERE number=?").run(number!);
          if ((movedBytes += Number(bytes)) > STEP_LIMITS.bytes) return;
        }
      }, { notify: true });
      return 0;
    },

    async list() {
      const { sql } = await file.current();
      const statesByTopic = new Map<string, ScheduledState>();
      const pageStatement = sql(
        "SELECT topic, id, at FROM later WHERE (topic, id)>(?, ?) ORDER BY topic, id LIMIT ?",
      );
      for (let afterTopicAndId = ["", ""];; await file.nextTick()) {
        const rows = file.repairAndRead(() => pageStatement.all(...afterTopicAndId, COUNT_PAGE_SIZE / 10));
        if (rows.length === 0) return [...statesByTopic.values()];
        for (const row of rows) {
          const topic = String(row.topic);
          const { count = 0, next = Infinity } = statesByTopic.get(topic) ?? {};
          statesByTopic.set(topic, { topic, count: count + 1, next: Math.min(next, Number(row.at)) });
        }
        afterTopicAndId = [String(rows.at(-1)!.topic), String(rows.at(-1)!.id)];
      }
    },
  };
}
