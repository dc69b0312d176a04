/**
 * The owners of the queues in the `postgres` broker, and the times of the first queues.
 *
 * @module
 */

import { deletedQueueRowOf } from "../../../runtime/broker/create_broker.ts";
import {
  firstQueueRowOf,
  type FirstQueues,
  type QueueOwners,
} from "../../../runtime/broker/queue_records.ts";
import type { BrokerDatabase } from "./server.ts";

/** Returns the records of a database's queues. */
export function postgresQueueRecords(
  server: BrokerDatabase,
): { readonly owners: QueueOwners; readonly firstQueues: FirstQueues } {
  async function queryOwner(statement: string, values: readonly string[]): Promise<string | undefined> {
    if (values.some((value) => value.includes("\0"))) return undefined;
    try {
      return (await server.query<{ service: string | null }>(statement, values))[0]?.service ?? undefined;
    } catch (error) {
      // A role that may not change the tables has been warned, and runs without the column until their owner adds it.
      if ([error, Object(error).cause].some((thrown) => Object(thrown).code === "42703")) return undefined;
      throw error;
    }
  }
  const owners: QueueOwners = {
    get: (topic, queue) =>
      queryOwner("SELECT service FROM muon_broker_queue WHERE topic = $1 AND name = $2", [topic, queue]),
    claim: async (topic, queue, service) =>
      await queryOwner(
        "UPDATE muon_broker_queue SET service = coalesce(service, $3) WHERE topic = $1 AND name = $2 RETURNING service",
        [topic, queue, service],
      ) ?? service,
    async release(topic, queue) {
      await queryOwner("UPDATE muon_broker_queue SET service = NULL WHERE topic = $1 AND name = $2", [
        topic,
        queue,
      ]);
    },
  };
  const firstQueues: FirstQueues = {
    async isFirst(topic) {
      const rows = await server.query(
        `SELECT 1 FROM muon_broker_queue WHERE topic = $1 AND name IS NOT NULL
        UNION ALL SELECT 1 FROM muon_broker_topic WHERE name = $2`,
        [topic, deletedQueueRowOf(topic)],
      );
      return rows.length === 0;
    },
    async timeOf(topic) {
      const query = "SELECT retention AS time FROM muon_broker_topic WHERE name = $1";
      return (await server.query<{ time: number }>(query, [firstQueueRowOf(topic)]))[0]?.time;
    },
    async record(topic, time) {
      await server.query(
        "INSERT INTO muon_broker_topic VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET retention = excluded.retention",
        [firstQueueRowOf(topic), time],
      );
    },
  };
  return { owners, firstQueues };
}
