/**
 * Reads the events of the `postgres` broker.
 *
 * @module
 */

import type { ReadFrom, ReadOptions, StoredMessage } from "../../../runtime/broker/broker.ts";
import { checkSequence } from "../../../runtime/broker/position.ts";
import { deletedError, DISK_RETENTION } from "../../../runtime/broker/retention.ts";
import type { MuonError } from "../../../runtime/model/errors.ts";
import { messageOf, type MessageRow, type Server } from "./server.ts";
import { msOf, STEP_BYTES } from "./tables.ts";

/**
 * There is always one row, so that the events and what was deleted are of one moment.
 * `reached` is the time of the event at the position.
 */
const PAGE = `
SELECT deleted, ${msOf("reached")} AS reached, position, ${msOf("time")} AS time, id, key, header, body
FROM (SELECT (SELECT deleted FROM muon_broker_topic WHERE name = $1) AS deleted, coalesce(
  (SELECT time FROM muon_broker_event WHERE topic = $1 AND position = $2::bigint),
  (SELECT deleted_time FROM muon_broker_topic WHERE name = $1 AND deleted = $2::bigint)) AS reached
) topic LEFT JOIN (
  SELECT *, sum(octet_length(body)) OVER (ORDER BY position) - octet_length(body) AS before FROM muon_broker_event
  WHERE topic = $1 AND position > $2::bigint ORDER BY position LIMIT 256
) events ON before < ${STEP_BYTES} ORDER BY position`;

interface Row extends MessageRow {
  readonly deleted: string | null;
  readonly reached: number | null;
  readonly position: string | null;
  readonly time: number;
}

/**
 * Returns the last arguments of `muon_broker_start`.
 *
 * @throws {TypeError} If the position is none of this broker.
 */
export function startOf(from: ReadFrom): readonly [how: string, value: number] {
  checkSequence(from, "postgres");
  if (typeof from === "string") return [from, 0];
  return "after" in from ? ["after", Number(from.after)] : ["time", Number(from.time)];
}

/** Returns the position after which a topic's remaining events are from a time on, in ms since the epoch. */
export async function positionAt(
  database: Pick<Server, "query">,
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
export async function deletedFrom(server: Server, topic: string, from: ReadFrom): Promise<MuonError> {
  const [found] = await server.query<{ retention: number | null; oldest: string | null }>(
    `SELECT (SELECT retention FROM muon_broker_topic WHERE name = $1),
      (SELECT min(position) FROM muon_broker_event WHERE topic = $1) AS oldest`,
    [topic],
  );
  const [how, value] = startOf(from);
  const where = how === "time" ? `since ${new Date(value).toISOString()}` : `after position ${value}`;
  return deletedError(topic, where, {
    retention: found!.retention || DISK_RETENTION,
    oldest: found!.oldest ?? undefined,
  });
}

/** As `Broker.read`. */
export async function* readTopic(
  server: Server,
  topic: string,
  { from = "first", follow = false, signal }: ReadOptions & { readonly signal: AbortSignal },
): AsyncGenerator<StoredMessage, void> {
  try {
    const [start] = await server.query<{ after: string | null }>(
      "SELECT muon_broker_start($1, $2, $3) AS after",
      [topic, ...startOf(from)],
      { signal },
    );
    if (start!.after === null) throw await deletedFrom(server, topic, from);
    const changes = follow ? server.changesOf(topic) : undefined;
    let reached: number | null = null;
    // "first" is the oldest event that is left at the first page. After that, deleted events are a gap.
    for (let after = start!.after, isExact = from !== "first"; !signal.aborted;) {
      if (follow) await server.members.run((session) => server.listen(session), { signal });
      const seen = changes?.count ?? 0;
      const rows: Row[] = await server.query<Row>(PAGE, [topic, after], { signal });
      if (Number(rows[0]!.deleted) > Number(after)) {
        if (isExact) throw await deletedFrom(server, topic, { after });
        after = rows[0]!.deleted!;
        continue;
      }
      isExact = true;
      if (reached !== null && reached !== rows[0]!.reached) {
        // The last event that was read is gone, so its position may be given again.
        after = await positionAt(server, topic, reached);
        reached = null;
        continue;
      }
      reached = rows[0]!.reached;
      if (rows[0]!.position !== null) {
        reached = rows.at(-1)!.time;
        for (const row of rows) {
          yield { position: after = row.position!, time: row.time, message: messageOf(row) };
        }
      } else if (changes === undefined) return;
      else await changes.after(seen, { signal });
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
