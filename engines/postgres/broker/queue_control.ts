/**
 * Pauses, lists and purges a queue of the `postgres` broker, and runs or deletes one of its events.
 *
 * @module
 */

import { PAGE_BYTES } from "../../../runtime/broker/rules.ts";
import { checkSequencePosition } from "../../../runtime/broker/create_broker.ts";
import {
  type ChangeResult,
  formatPurgeMark,
  parsePurgeMark,
  type QueueControl,
  waitingStateOf,
} from "../../../runtime/broker/queue_control.ts";
import { tableCreationAdvice } from "../../../runtime/base/system/server_errors.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { lastPositionSql } from "./queue_sql.ts";
import { type BrokerDatabase, messageOf, type MessageRow } from "./server.ts";
import { BATCH_ROWS, epochMsSql, NOTIFY_CHANNEL } from "./tables.ts";

const FIND_QUEUE_SQL = `
SELECT id, ARRAY(SELECT jsonb_object_keys(to_jsonb(q)))::text AS columns,
  (SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = q.tableoid) AS schema
FROM muon_broker_queue q WHERE topic = $1 AND name = $2`;
const SET_PAUSED_SQL =
  `WITH changed AS (UPDATE muon_broker_queue SET paused = $2 WHERE id = $1 RETURNING topic)
SELECT pg_notify('${NOTIFY_CHANNEL}', topic) FROM changed`;
const MARK_SQL = `SELECT ${
  lastPositionSql("q.topic")
} AS last, redrives FROM muon_broker_queue q WHERE id = $1`;
/** The events that the queue has started on, and then those that it has not read yet, which are due. */
const PAGE_SQL = `
WITH page AS (
  (SELECT position, ${
  epochMsSql("due")
} AS due, attempt, owner > 0 AS reserved, last_error FROM muon_broker_work
    WHERE queue = $1 AND position > $3::bigint ORDER BY position LIMIT $4::int)
  UNION ALL
  (SELECT position, -1, 0, false, NULL FROM muon_broker_event
    WHERE topic = $2 AND position > greatest($3::bigint, (SELECT next FROM muon_broker_queue WHERE id = $1))
    ORDER BY position LIMIT $4::int)
  ORDER BY position LIMIT $4::int
)
SELECT * FROM (
  SELECT page.*, ${epochMsSql("time")} AS time, ${epochMsSql("now()")} AS now, id, key, header, body,
    sum(octet_length(body)) OVER (ORDER BY page.position) - octet_length(body) AS before
  FROM page, LATERAL (SELECT * FROM muon_broker_event WHERE topic = $2 AND position = page.position LIMIT 1) e
) events WHERE before < ${PAGE_BYTES} ORDER BY position`;

interface WaitingRow extends MessageRow, Readonly<Record<"attempt" | "time" | "now", number>> {
  readonly position: string;
  readonly due: number | null;
  readonly reserved: boolean;
  readonly last_error: string | null;
}

/**
 * Returns the operations on a queue, or `undefined` if the database has no such queue.
 *
 * @throws {MuonError} `failed_precondition`, if the broker could not update its tables and functions.
 */
export async function controlPostgresQueue(
  database: BrokerDatabase,
  { topic, queue }: { readonly topic: string; readonly queue: string },
): Promise<QueueControl | undefined> {
  const [queueRow] = await database.query<{ id: string; columns: string; schema: string }>(
    FIND_QUEUE_SQL,
    [topic, queue],
  );
  if (queueRow === undefined) return undefined;
  const { id, columns, schema } = queueRow;
  /** Refuses an operation if the revision that has brought it has not added its column to the table of queues. */
  function requireColumn(column: "paused" | "redrives"): void {
    if (columns.split(/[{,}]/).includes(column)) return;
    const advice = tableCreationAdvice("broker", "postgres", schema);
    const detail = `The broker's tables are those of an earlier release. ${advice}`;
    throw new MuonError("failed_precondition", detail, { id: "muon.broker" });
  }
  requireColumn("paused");
  return {
    async setPaused(isPaused) {
      await database.query(SET_PAUSED_SQL, [id, isPaused]);
    },

    async list({ after = "0", limit }) {
      checkSequencePosition({ after }, "postgres");
      return (await database.query<WaitingRow>(PAGE_SQL, [id, topic, after, limit])).map((row) => ({
        position: row.position,
        message: messageOf(row),
        attempts: row.attempt,
        lastError: row.last_error ?? undefined,
        ...waitingStateOf({ due: row.due, time: row.time, isReserved: row.reserved }, row.now),
      }));
    },

    async lastPosition() {
      requireColumn("redrives");
      const [row] = await database.query<{ last: string; redrives: string }>(MARK_SQL, [id]);
      return formatPurgeMark({ position: Number(row?.last ?? 0), redrives: Number(row?.redrives ?? 0) });
    },

    async change(position, action) {
      requireColumn("redrives");
      checkSequencePosition({ after: position }, "postgres");
      for (;;) {
        const [row] = await database.query<{ result: ChangeResult | null }>(
          "SELECT muon_broker_change($1, $2, $3) AS result",
          [id, position, action],
          { writes: true },
        );
        if (row!.result !== null) return row!.result;
      }
    },

    async purge(through) {
      const { position, redrives } = parsePurgeMark(through!);
      for (let total = 0;;) {
        const [row] = await database.query<{ removed: string }>(
          "SELECT muon_broker_purge($1, $2, $3) AS removed",
          [id, position, redrives],
          { writes: true },
        );
        total += Number(row!.removed);
        if (Number(row!.removed) < BATCH_ROWS) return total;
      }
    },
  };
}
