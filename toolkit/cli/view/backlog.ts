/**
 * The events that wait, for `muon events`.
 *
 * @module
 */

import type { ListedQueue } from "../../../runtime/model/event.ts";
import type { Backlog } from "../../inspect/backlog.ts";
import type { Io } from "../command.ts";
import { ago } from "./duration.ts";
import { clean } from "./style.ts";
import { table } from "./table.ts";

/** Returns the backlog as `--json` prints it. */
export function backlogJson({ queues, scheduled, outboxes, left, stranded }: Backlog): object {
  const iso = (time: number | undefined) => time === undefined ? undefined : new Date(time).toISOString();
  const ofQueue = (queue: ListedQueue) => ({ ...queue, oldest: iso(queue.oldest) });
  const ofTimers = (topic: Backlog["scheduled"][number]) => ({ ...topic, next: iso(topic.next) });
  return {
    queues: queues.filter((queue) => !stranded?.queues.includes(queue)).map(ofQueue),
    scheduled: scheduled.map(ofTimers),
    outboxes: outboxes.map((outbox) => ({
      ...outbox,
      lanes: outbox.lanes.map((lane) => ({ ...lane, oldest: iso(lane.oldest), next: iso(lane.next) })),
    })),
    left: left && { ...left, queues: left.queues.map(ofQueue) },
    stranded: stranded &&
      { queues: stranded.queues.map(ofQueue), scheduled: stranded.scheduled.map(ofTimers) },
  };
}

/** Returns the backlog as tables, each after an empty line. */
export function backlogText(
  { queues, scheduled, outboxes, left, stranded }: Backlog,
  { io, now }: { io: Io; now: number },
): string {
  const since = (time: number | undefined) => time === undefined ? "–" : ago(Math.max(0, now - time) / 1_000);
  const columns = (names: string, numbers: string) => [
    ...names.split(","),
    ...numbers.split(",").map((title) => ({ title, right: true })),
  ];
  const section = (heads: ReturnType<typeof columns>, rows: readonly string[][]) =>
    rows.length === 0 ? "" : `\n${table(heads, rows, { io })}`;
  const ofQueues = (all: readonly ListedQueue[]) =>
    section(
      columns("TOPIC,QUEUE", "MEMBERS,WAITING,OLDEST"),
      all.map((
        { topic, queue, members, waiting, oldest },
      ) => [topic, queue || "–", `${members}`, `${waiting}`, since(oldest)]),
    );
  return [
    ofQueues(queues.filter((queue) => !stranded?.queues.includes(queue))),
    stranded?.queues.length
      ? `\nLeft on muon's own broker by topics that are external now:${ofQueues(stranded.queues)}`
      : "",
    section(
      columns("TOPIC", "FOR LATER,NEXT IN"),
      scheduled.map((
        { topic, count, next },
      ) => [topic, `${count}`, next === undefined ? "–" : ago(Math.max(0, next - now) / 1_000)]),
    ),
    section(
      columns("OUTBOX,FOR BROKER", "WAITING,OLDEST,FOR LATER"),
      outboxes.flatMap(({ name, lanes }) =>
        lanes.map((
          { broker, waiting, oldest, scheduled },
        ) => [name, broker, `${waiting}`, since(oldest), `${scheduled}`])
      ),
    ),
    ...outboxes.map(({ name, refused, problem }) =>
      problem !== undefined
        ? `\n${clean(`The outbox ${name} cannot be read: ${problem}`)}\n`
        : refused > 0
        ? `\n${clean(`The outbox ${name} has ${eventCount(refused)} that cannot be published.`)}\n`
        : ""
    ),
    left === undefined
      ? ""
      : `\nLeft in ${clean(left.path)}, the file of the broker sqlite:${ofQueues(left.queues)}`,
  ].join("");
}

/** `1 event`, `2 events`. */
export function eventCount(count: number): string {
  return `${count} ${count === 1 ? "event" : "events"}`;
}
