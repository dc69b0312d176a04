/**
 * Reads the events of the `postgres` broker.
 *
 * @module
 */

import type { ReadFrom, ReadOptions, StoredMessage } from "../../../runtime/broker/broker.ts";
import {
  checkSequencePosition,
  DISK_RETENTION,
  eventsDeletedError,
} from "../../../runtime/broker/create_broker.ts";
import type { MuonError } from "../../../runtime/base/model/errors.ts";
import { type BrokerDatabase, messageOf, type MessageRow } from "./server.ts";
import { BATCH_BYTES, epochMsSql } from "./tables.ts";

/**
 * The query for a page of events. It always returns at least one row, so that the events and the topic's last deleted
 * position come from the same snapshot. `reached` is the time of the event at the given position.
 */
const PAGE_SQL = `
SELECT deleted, ${epochMsSql("reached")} AS reached, position, ${
  epochMsSql("time")
} AS time, id, key, header, body
FROM (SELECT (SELECT deleted FROM muon_broker_topic WHERE name = $1) AS deleted, coalesce(
  (SELECT time FROM muon_broker_event WHERE topic = $1 AND position = $2::bigint),
  (SELECT deleted_time FROM muon_broker_topic WHERE name = $1 AND deleted = $2::bigint)) AS reached
) topic LEFT JOIN (
  SELECT *, sum(octet_length(body)) OVER (ORDER BY position) - octet_length(body) AS before FROM muon_broker_event
  WHERE topic = $1 AND position > $2::bigint ORDER BY position LIMIT 256
) events ON before < ${BATCH_BYTES} ORDER BY position`;

interface HistoryRow extends MessageRow {
  readonly deleted: string | null;
  readonly reached: number | null;
  readonly position: string | null;
  readonly time: number;
}

/**
 * Converts a start position to the last two arguments of `muon_broker_start`.
 *
 * @throws {TypeError} If the position is not a position of this broker.
 */
export function startArgumentsOf(from: ReadFrom): readonly [how: string, value: number] {
  checkSequencePosition(from, "postgres");
  if (typeof from === "string") return [from, 0];
  return "after" in from ? ["after", Number(from.after)] : ["time", Number(from.time)];
}

/**
 * Returns the position after which to read in order to get a topic's remaining events since `time`, which is in ms
 * since the epoch.
 */
export async function positionAtTime(
  database: Pick<BrokerDatabase, "query">,
  topic: string,
  time: number,
): Promise<string> {
  const [row] = await database.query<{ after: string }>(
    "SELECT coalesce(muon_broker_start($1, 'time', $2), muon_broker_start($1, 'first', 0)) AS after",
    [topic, time],
  );
  return row!.after;
}

/** Returns the error for a reader whose first events were deleted. */
export async function createDeletedEventsError(
  server: BrokerDatabase,
  topic: string,
  from: ReadFrom,
): Promise<MuonError> {
  const [topicRow] = await server.query<{ retention: number | null; oldest: string | null }>(
    `SELECT (SELECT retention FROM muon_broker_topic WHERE name = $1),
      (SELECT min(position) FROM muon_broker_event WHERE topic = $1) AS oldest`,
    [topic],
  );
  const [startKind, startValue] = startArgumentsOf(from);
  const rangeText = startKind === "time"
    ? `since ${new Date(startValue).toISOString()}`
    : `after position ${startValue}`;
  return eventsDeletedError(topic, rangeText, {
    retention: topicRow!.retention || DISK_RETENTION,
    oldest: topicRow!.oldest ?? undefined,
  });
}

/** Implements `Broker.read` for the `postgres` broker. */
export async function* readTopic(
  server: BrokerDatabase,
  topic: string,
  { from = "first", follow = false, signal }: ReadOptions & { readonly signal: AbortSignal },
): AsyncGenerator<StoredMessage, void> {
  try {
    const [start] = await server.query<{ after: string | null }>(
      "SELECT muon_broker_start($1, $2, $3) AS after",
      [topic, ...startArgumentsOf(from)],
      { signal },
    );
    if (start!.after === null) throw await createDeletedEventsError(server, topic, from);
    const changeNotifier = follow ? server.changesOf(topic) : undefined;
    let lastEventTime: number | null = null;
    // With "first", reading starts at the oldest event that still exists when the first page is read. After the first
    // page, deleted events are a gap, which is an error.
    for (let afterPosition = start!.after, shouldFailOnGap = from !== "first"; !signal.aborted;) {
      if (follow) await server.consumerClient.run((session) => server.listen(session), { signal });
      const seenChangeCount = changeNotifier?.count ?? 0;
      const rows: HistoryRow[] = await server.query<HistoryRow>(PAGE_SQL, [topic, afterPosition], { signal });
      if (Number(rows[0]!.deleted) > Number(afterPosition)) {
        if (shouldFailOnGap) throw await createDeletedEventsError(server, topic, { after: afterPosition });
        afterPosition = rows[0]!.deleted!;
        continue;
      }
      shouldFailOnGap = true;
      if (lastEventTime !== null && lastEventTime !== rows[0]!.reached) {
        // Find the position again by time. The last event that was read is gone, so its position may be assigned to
        // another event.
        afterPosition = await positionAtTime(server, topic, lastEventTime);
        lastEventTime = null;
        continue;
      }
      lastEventTime = rows[0]!.reached;
      if (rows[0]!.position !== null) {
        lastEventTime = rows.at(-1)!.time;
        for (const row of rows) {
          yield { position: afterPosition = row.position!, time: row.time, message: messageOf(row) };
        }
      } else if (changeNotifier === undefined) return;
      else await changeNotifier.after(seenChangeCount, { signal });
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
