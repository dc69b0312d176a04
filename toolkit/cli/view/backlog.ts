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
export function backlogJson({ queues, scheduled, outboxes, left, stranded }: Backlog): object {
  const toIsoTime = (time: number | undefined) =>
    time === undefined ? undefined : new Date(time).toISOString();
  const queueJson = (queue: ListedQueue) => ({ ...queue, oldest: toIsoTime(queue.oldest) });
  const scheduledJson = (topic: Backlog["scheduled"][number]) => ({ ...topic, next: toIsoTime(topic.next) });
  return {
    queues: queues.filter((queue) => !stranded?.queues.includes(queue)).map(queueJson),
    scheduled: scheduled.map(scheduledJson),
    outboxes: outboxes.map((outbox) => ({
      ...outbox,
      lanes: outbox.lanes.map((lane) => ({
        ...lane,
        oldest: toIsoTime(lane.oldest),
        next: toIsoTime(lane.next),
      })),
    })),
    left: left && { ...left, queues: left.queues.map(queueJson) },
    stranded: stranded &&
      { queues: stranded.queues.map(queueJson), scheduled: stranded.scheduled.map(scheduledJson) },
  };
}

/** Returns the backlog as text tables, each preceded by an empty line. */
export function backlogText(
  { queues, scheduled, outboxes, left, stranded }: Backlog,
  { io, now }: { io: Io; now: number },
): string {
  const ageText = (time: number | undefined) =>
    time === undefined ? "–" : formatDuration(Math.max(0, now - time) / 1_000);
  const columnsOf = (names: string, numbers: string) => [
    ...names.split(","),
    ...numbers.split(",").map((title) => ({ title, right: true })),
  ];
  const formatSection = (sectionColumns: ReturnType<typeof columnsOf>, rows: readonly string[][]) =>
    rows.length === 0 ? "" : `\n${table(sectionColumns, rows, { io })}`;
  const queueSection = (listedQueues: readonly ListedQueue[]) =>
    formatSection(
      columnsOf("TOPIC,QUEUE", "MEMBERS,WAITING,OLDEST"),
      listedQueues.map((
        { topic, queue, members, waiting, oldest },
      ) => [topic, queue || "–", `${members}`, `${waiting}`, ageText(oldest)]),
    );
  return [
    queueSection(queues.filter((queue) => !stranded?.queues.includes(queue))),
    stranded?.queues.length
      ? `\nLeft on muon's own broker by topics that are external now:${queueSection(stranded.queues)}`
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
        ) => [name, broker, `${waiting}`, ageText(oldest), `${scheduled}`])
      ),
    ),
    ...outboxes.map(({ name, refused, problem }) =>
      problem !== undefined
        ? `\n${sanitize(`The outbox ${name} cannot be read: ${problem}`)}\n`
        : refused > 0
        ? `\n${sanitize(`The outbox ${name} has ${eventCount(refused)} that cannot be published.`)}\n`
        : ""
    ),
    left === undefined
      ? ""
      : `\nLeft in ${sanitize(left.path)}, the file of the broker sqlite:${queueSection(left.queues)}`,
  ].join("");
}

/** Formats a number of events: `1 event`, `2 events`. */
export function eventCount(count: number): string {
  return `${count} ${count === 1 ? "event" : "events"}`;
}
