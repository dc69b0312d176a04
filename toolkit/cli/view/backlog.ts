/**
 * Formats the backlog of waiting events for `muon events`.
 *
 * @module
 */

import { countText } from "./count.ts";
import type { ListedQueue } from "../../../runtime/base/model/event.ts";
import type { Backlog } from "../../inspect/backlog.ts";
import type { Io } from "../command.ts";
import { formatDuration } from "./duration.ts";
import { sanitize } from "./style.ts";
import { formatTable } from "./table.ts";

/** Returns the backlog as `--json` prints it. */
export function backlogJson(
  {
    queues,
    scheduled: scheduledCountsPerTopic,
    outboxes,
    left: leftoverSqliteBacklog,
    stranded: strandedBacklog,
  }: Backlog,
): object {
  const toIsoTime = (time: number | undefined) =>
    time === undefined ? undefined : new Date(time).toISOString();
  const toQueueJson = (queue: ListedQueue) => ({ ...queue, oldest: toIsoTime(queue.oldest) });
  const toScheduledJson = (scheduledTopic: Backlog["scheduled"][number]) => ({
    ...scheduledTopic,
    next: toIsoTime(scheduledTopic.next),
  });
  return {
    queues: queues.filter((queue) => !strandedBacklog?.queues.includes(queue)).map(toQueueJson),
    scheduled: scheduledCountsPerTopic.map(toScheduledJson),
    outboxes: outboxes.map((outbox) => ({
      ...outbox,
      lanes: outbox.lanes.map((lane) => ({
        ...lane,
        oldest: toIsoTime(lane.oldest),
        next: toIsoTime(lane.next),
      })),
    })),
    left: leftoverSqliteBacklog &&
      { ...leftoverSqliteBacklog, queues: leftoverSqliteBacklog.queues.map(toQueueJson) },
    stranded: strandedBacklog &&
      {
        queues: strandedBacklog.queues.map(toQueueJson),
        scheduled: strandedBacklog.scheduled.map(toScheduledJson),
      },
  };
}

/** Returns the backlog as text tables, each preceded by an empty line. */
export function backlogText(
  {
    queues,
    scheduled: scheduledCountsPerTopic,
    outboxes,
    left: leftoverSqliteBacklog,
    stranded: strandedBacklog,
  }: Backlog,
  { io, now }: { io: Io; now: number },
): string {
  const formatAge = (time: number | undefined) =>
    time === undefined ? "–" : formatDuration(Math.max(0, now - time) / 1_000);
  const columnsOf = (textTitlesCsv: string, numberTitlesCsv: string) => [
    ...textTitlesCsv.split(","),
    ...numberTitlesCsv.split(",").map((title) => ({ title, right: true })),
  ];
  const formatSection = (sectionColumns: ReturnType<typeof columnsOf>, rows: readonly string[][]) =>
    rows.length === 0 ? "" : `\n${formatTable(sectionColumns, rows, { io })}`;
  const formatQueueSection = (listedQueues: readonly ListedQueue[]) =>
    formatSection(
      columnsOf("TOPIC,QUEUE", "MEMBERS,WAITING,OLDEST"),
      listedQueues.map((
        { topic, queue, members: consumerCount, waiting: waitingCount, oldest: oldestEventAt, paused },
      ) => [
        topic,
        paused ? `${queue} (paused)` : queue || "–",
        `${consumerCount}`,
        `${waitingCount}`,
        formatAge(oldestEventAt),
      ]),
    );
  return [
    formatQueueSection(queues.filter((queue) => !strandedBacklog?.queues.includes(queue))),
    strandedBacklog?.queues.length
      ? `\nLeft on muon's own broker by topics that are external now:${
        formatQueueSection(strandedBacklog.queues)
      }`
      : "",
    formatSection(
      columnsOf("TOPIC", "FOR LATER,NEXT IN"),
      scheduledCountsPerTopic.map((
        { topic, count, next: nextDueAt },
      ) => [
        topic,
        `${count}`,
        nextDueAt === undefined ? "–" : formatDuration(Math.max(0, nextDueAt - now) / 1_000),
      ]),
    ),
    formatSection(
      columnsOf("OUTBOX,FOR BROKER", "WAITING,OLDEST,FOR LATER"),
      outboxes.flatMap(({ name: outboxName, lanes }) =>
        lanes.map((
          { broker: brokerName, waiting: waitingCount, oldest: oldestEventAt, scheduled: scheduledCount },
        ) => [outboxName, brokerName, `${waitingCount}`, formatAge(oldestEventAt), `${scheduledCount}`])
      ),
    ),
    ...outboxes.map(({ name: outboxName, refused: refusedCount, problem: readErrorMessage }) =>
      readErrorMessage !== undefined
        ? `\n${sanitize(`The outbox ${outboxName} cannot be read: ${readErrorMessage}`)}\n`
        : refusedCount > 0
        ? `\n${
          sanitize(
            `The outbox ${outboxName} has ${countText(refusedCount, "event")} that cannot be published.`,
          )
        }\n`
        : ""
    ),
    leftoverSqliteBacklog === undefined
      ? ""
      : `\nLeft in ${sanitize(leftoverSqliteBacklog.path)}, the file of the broker sqlite:${
        formatQueueSection(leftoverSqliteBacklog.queues)
      }`,
  ].join("");
}
