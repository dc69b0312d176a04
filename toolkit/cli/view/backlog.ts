/**
 * Formats the backlog of waiting events for `muon events`.
 *
 * @module
 */

import type { ListedQueue } from "../../../runtime/model/event.ts";
import type { Backlog } from "../../inspect/backlog.ts";
import type { Io } from "../command.ts";
import { formatDuration } from "./duration.ts";
import { sanitize } from "./style.ts";
import { table } from "./table.ts";

/** Returns the backlog as `--json` prints it. */
export function backlogJson(
  { queues, scheduled, outboxes, left: leftoverFile, stranded: strandedBacklog }: Backlog,
): object {
  const toIsoTime = (time: number | undefined) =>
    time === undefined ? undefined : new Date(time).toISOString();
  const toQueueJson = (queue: ListedQueue) => ({ ...queue, oldest: toIsoTime(queue.oldest) });
  const toScheduledJson = (topic: Backlog["scheduled"][number]) => ({
    ...topic,
    next: toIsoTime(topic.next),
  });
  return {
    queues: queues.filter((queue) => !strandedBacklog?.queues.includes(queue)).map(toQueueJson),
    scheduled: scheduled.map(toScheduledJson),
    outboxes: outboxes.map((outbox) => ({
      ...outbox,
      lanes: outbox.lanes.map((lane) => ({
        ...lane,
        oldest: toIsoTime(lane.oldest),
        next: toIsoTime(lane.next),
      })),
    })),
    left: leftoverFile && { ...leftoverFile, queues: leftoverFile.queues.map(toQueueJson) },
    stranded: strandedBacklog &&
      {
        queues: strandedBacklog.queues.map(toQueueJson),
        scheduled: strandedBacklog.scheduled.map(toScheduledJson),
      },
  };
}

/** Returns the backlog as text tables, each preceded by an empty line. */
export function backlogText(
  { queues, scheduled, outboxes, left: leftoverFile, stranded: strandedBacklog }: Backlog,
  { io, now }: { io: Io; now: number },
): string {
  const formatAge = (time: number | undefined) =>
    time === undefined ? "–" : formatDuration(Math.max(0, now - time) / 1_000);
  const columnsOf = (textColumnTitles: string, numberColumnTitles: string) => [
    ...textColumnTitles.split(","),
    ...numberColumnTitles.split(",").map((title) => ({ title, right: true })),
  ];
  const formatSection = (sectionColumns: ReturnType<typeof columnsOf>, rows: readonly string[][]) =>
    rows.length === 0 ? "" : `\n${table(sectionColumns, rows, { io })}`;
  const formatQueueSection = (listedQueues: readonly ListedQueue[]) =>
    formatSection(
      columnsOf("TOPIC,QUEUE", "MEMBERS,WAITING,OLDEST"),
      listedQueues.map((
        { topic, queue, members, waiting, oldest },
      ) => [topic, queue || "–", `${members}`, `${waiting}`, formatAge(oldest)]),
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
      scheduled.map((
        { topic, count, next },
      ) => [topic, `${count}`, next === undefined ? "–" : formatDuration(Math.max(0, next - now) / 1_000)]),
    ),
    formatSection(
      columnsOf("OUTBOX,FOR BROKER", "WAITING,OLDEST,FOR LATER"),
      outboxes.flatMap(({ name, lanes }) =>
        lanes.map((
          { broker, waiting, oldest, scheduled },
        ) => [name, broker, `${waiting}`, formatAge(oldest), `${scheduled}`])
      ),
    ),
    ...outboxes.map(({ name, refused, problem }) =>
      problem !== undefined
        ? `\n${sanitize(`The outbox ${name} cannot be read: ${problem}`)}\n`
        : refused > 0
        ? `\n${sanitize(`The outbox ${name} has ${eventCount(refused)} that cannot be published.`)}\n`
        : ""
    ),
    leftoverFile === undefined
      ? ""
      : `\nLeft in ${sanitize(leftoverFile.path)}, the file of the broker sqlite:${
        formatQueueSection(leftoverFile.queues)
      }`,
  ].join("");
}

/** Formats a number of events: `1 event`, `2 events`. */
export function eventCount(count: number): string {
  return `${count} ${count === 1 ? "event" : "events"}`;
}
