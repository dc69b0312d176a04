/**
 * The dead letters of the `postgres` broker.
 *
 * @module
 */

import type { LetterStore, StoredLetter } from "../../../runtime/broker/rules.ts";
import { type BrokerDatabase, messageOf, type MessageRow } from "./server.ts";
import { BATCH_BYTES, epochMsSql } from "./tables.ts";

const PAGE_SQL = `
SELECT * FROM (
  SELECT d.id AS number, topic, name, attempts, reason, ${
  epochMsSql("d.time")
} AS time, e.id, key, header, body,
    sum(octet_length(body)) OVER (ORDER BY d.id) - octet_length(body) AS before
  FROM muon_broker_dead d JOIN muon_broker_event e USING (topic, position) WHERE d.id > $1::bigint ORDER BY d.id LIMIT 256
) letters WHERE before < ${BATCH_BYTES} ORDER BY number`;

interface DeadLetterRow extends MessageRow, Readonly<Record<"number" | "topic" | "reason", string>> {
  readonly name: string | null;
  readonly attempts: number;
  readonly time: number;
}

/** Stores dead letters as rows that refer to their events. Retention does not delete an event that has a dead letter. */
export class PostgresDeadLetters implements LetterStore {
  size = 0;
  readonly #database: BrokerDatabase;

  constructor(server: BrokerDatabase) {
    this.#database = server;
  }

  refreshSize(): Promise<void> {
    return this.count();
  }

  /**
   * Counts the dead letters in the database and updates `size`, because other processes also add and remove dead
   * letters.
   */
  async count(): Promise<void> {
    const [row] = await this.#database.query<{ count: string }>("SELECT count(*) FROM muon_broker_dead");
    this.size = Number(row!.count);
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    for (let lastNumber = "0";;) {
      const rows = await this.#database.query<DeadLetterRow>(PAGE_SQL, [lastNumber]);
      if (rows.length === 0) return await this.count();
      for (const row of rows) {
        const { topic, name, attempts, reason, time } = row;
        const deadLetter = {
          topic,
          queue: name ?? undefined,
          message: messageOf(row),
          attempts,
          reason,
          time,
        };
        yield { id: lastNumber = row.number, letter: deadLetter };
      }
    }
  }

  async remove(id: string): Promise<boolean> {
    const deletedRows = await this.#database.query(
      "DELETE FROM muon_broker_dead WHERE id = $1 RETURNING id",
      [id],
      {
        writes: true,
      },
    );
    this.size = Math.max(0, this.size - deletedRows.length);
    return deletedRows.length > 0;
  }

  async redrive(id: string): Promise<"delivered" | "missing" | "closed"> {
    const [row] = await this.#database.query<{ result: "delivered" | "missing" | "closed" }>(
      "SELECT muon_broker_redrive($1) AS result",
      [id],
      { writes: true },
    );
    if (row!.result === "delivered") this.size = Math.max(0, this.size - 1);
    return row!.result;
  }
}
