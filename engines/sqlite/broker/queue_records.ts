/**
 * The owners of the queues in the events file, and the times of the first queues.
 *
 * @module
 */

import { deletedQueueRowOf } from "../../../runtime/broker/create_broker.ts";
import {
  firstQueueRowOf,
  type FirstQueues,
  type QueueOwners,
} from "../../../runtime/broker/queue_records.ts";
import type { EventsFile } from "./file.ts";

/** Returns the records of a file's queues. */
export function sqliteQueueRecords(
  file: EventsFile,
): { readonly owners: QueueOwners; readonly firstQueues: FirstQueues } {
  async function readValue(query: string, ...values: readonly string[]): Promise<unknown> {
    const { sql } = await file.open();
    return file.repairAndRead(() => sql(query).get(...values))?.value ?? undefined;
  }
  const owners: QueueOwners = {
    get: (topic, queue) =>
      readValue("SELECT service AS value FROM queue WHERE topic=? AND name=?", topic, queue) as Promise<
        string | undefined
      >,
    claim: async (topic, queue, service) =>
      await owners.get(topic, queue) ?? await file.writeDurably(({ sql }) =>
        String(
          sql("UPDATE queue SET service=coalesce(service, ?) WHERE topic=? AND name=? RETURNING service")
            .get(service, topic, queue)?.service ?? service,
        )
      ),
    release: (topic, queue) =>
      file.writeDurably(({ sql }): undefined =>
        void sql("UPDATE queue SET service=NULL WHERE topic=? AND name=?").run(topic, queue)
      ),
  };
  const firstQueues: FirstQueues = {
    isFirst: async (topic) =>
      await readValue(
        "SELECT 1 AS value FROM queue WHERE topic=? AND name IS NOT NULL UNION ALL SELECT 1 FROM topic WHERE name=?",
        topic,
        deletedQueueRowOf(topic),
      ) === undefined,
    async timeOf(topic) {
      const time = await readValue(
        "SELECT retention AS value FROM topic WHERE name=?",
        firstQueueRowOf(topic),
      );
      return time === undefined ? undefined : Number(time);
    },
    record: (topic, time) =>
      file.writeDurably(({ sql }): undefined =>
        void sql("INSERT OR REPLACE INTO topic(name, retention) VALUES(?, ?)").run(
          firstQueueRowOf(topic),
          time,
        )
      ),
  };
  return { owners, firstQueues };
}
