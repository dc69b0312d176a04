/**
 * The flags of `muon events` that pause, resume, list, purge, release and delete a queue, or change one of its events.
 *
 * @module
 */

import { countText } from "../view/count.ts";
import type { QueueState } from "../../../runtime/broker/broker.ts";
import { brokersForTopic } from "../../../runtime/broker/routes.ts";
import { checkQueueAbility, QueueOperator } from "../../../runtime/events/queue_operator.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { shell } from "../../shell.ts";
import { CommandError, type Io, wrongUse } from "../command.ts";
import { confirmChange } from "./confirm.ts";
import { printResult } from "./event_actions.ts";
import { formatDuration } from "../view/duration.ts";
import { printJson } from "../view/json.ts";
import { sanitize } from "../view/style.ts";
import { formatTable } from "../view/table.ts";

/** The flags whose value is the name of a queue. */
export type QueueFlag = "pause" | "resume" | "waiting" | "purge" | "release" | "delete_queue";

/** What to do with which queue, and the other flags of the command. */
export interface QueueRequest {
  readonly flag: QueueFlag;
  readonly queue: string;
  readonly topic: string | undefined;
  readonly after: string | undefined;
  readonly first: number | undefined;
  readonly yes: boolean | undefined;
}

/** What to do with which waiting event. */
export interface EventRequest extends Pick<QueueRequest, "queue" | "topic"> {
  readonly flag: "now" | "delete";
  readonly id: string;
}

const WAITING_COLUMNS = [
  "EVENT",
  "STATE",
  { title: "ATTEMPTS", right: true },
  { title: "DUE", right: true },
  { title: "LAST ERROR", flexible: true },
  { title: "CONTENT", flexible: true },
];

/** Carries out a request. */
export async function runQueueAction(io: Io, commandLine: CommandLine, request: QueueRequest): Promise<void> {
  const { flag, queue: name } = request;
  if (flag === "delete_queue") return await deleteQueue(io, commandLine, request);
  if (flag === "release") return await releaseQueue(io, commandLine, request);
  const broker = await commandLine.broker();
  const topic = request.topic ?? (await findQueue(commandLine, request)).topic;
  const queue = new QueueOperator(broker, { topic, name });
  const queueText = `the queue ${name} of ${topic}`;
  if (flag === "waiting") {
    return await printWaiting(io, queue, { ...request, now: commandLine.system.clock.wall() });
  }
  if (flag === "pause") {
    const { retention } = await queue.pause();
    printResult(io, { paused: { topic, queue: name, retention } }, `Paused ${queueText}`);
    if (io.json) return;
    if (retention !== undefined) io.out(`${sanitize(retention)}\n`);
    io.out(`\nTo resume it:  ${sanitize(shell`muon events --resume ${name} --topic ${topic}`)}\n`);
  } else if (flag === "resume") {
    await queue.resume();
    printResult(io, { resumed: { topic, queue: name } }, `Resumed ${queueText}`);
  } else {
    const plan = await queue.planPurge();
    if (plan.count !== 0 && !request.yes) {
      const eventsText = plan.count === undefined ? "all events" : countText(plan.count, "event");
      await confirmChange(
        io,
        sanitize(`delete ${eventsText} of ${queueText}, except those that a handler has now`),
      );
    }
    const events = await queue.purge(plan);
    printResult(
      io,
      { purged: { topic, queue: name, events } },
      `Deleted ${countText(events, "event")} of ${queueText}`,
    );
  }
}

/** Runs one waiting event now, or deletes it. */
export async function changeWaitingEvent(
  io: Io,
  commandLine: CommandLine,
  request: EventRequest,
): Promise<void> {
  const { flag, id, queue } = request;
  const topic = request.topic ?? (await findQueue(commandLine, request)).topic;
  const operator = new QueueOperator(await commandLine.broker(), { topic, name: queue });
  await operator.changeEvent(flag === "now" ? "run" : "delete", { id });
  const queueText = `the queue ${queue} of ${topic}`;
  if (flag === "now") {
    printResult(io, { now: { id, topic, queue } }, `The event ${id} is next in ${queueText}`);
  } else printResult(io, { deleted: { id, topic, queue } }, `Deleted the event ${id} of ${queueText}`);
}

async function printWaiting(
  io: Io,
  queue: QueueOperator,
  { after, first, now }: QueueRequest & { readonly now: number },
): Promise<void> {
  if (io.guest !== undefined) {
    throw new CommandError("Waiting events cannot be read here", {
      next: "run it in a terminal, or open the page Events of muon web",
      status: "permission_denied",
    });
  }
  const { events, next } = await queue.waiting({ after, limit: first }).catch((error) => {
    const isWrongFlag = error instanceof TypeError || error instanceof RangeError;
    throw isWrongFlag ? wrongUse(error.message, "muon help events") : error;
  });
  if (io.json) {
    const waiting = events.map((event) => ({
      ...event,
      due: event.due && new Date(event.due).toISOString(),
    }));
    return printJson(io, { waiting, next });
  }
  if (events.length === 0) return io.out(`No ${after === undefined ? "" : "further "}event waits.\n`);
  const dueText = (due: number): string =>
    due > now ? `in ${formatDuration((due - now) / 1_000)}` : `for ${formatDuration((now - due) / 1_000)}`;
  const rows = events.map(({ id, state, attempts, due, lastError = "–", event }) => [
    id,
    state,
    `${attempts}`,
    due === undefined ? "–" : dueText(due),
    lastError,
    event,
  ]);
  io.out(formatTable(WAITING_COLUMNS, rows, { io }));
  if (next === undefined) return;
  const command = shell`muon events --waiting ${queue.name} --topic ${queue.topic} --after ${next}`;
  io.out(`\nThe next page:  ${sanitize(command)}${first === undefined ? "" : ` --first ${first}`}\n`);
}

/** Releases a queue in all its topics, unless they have different owners. */
async function releaseQueue(io: Io, commandLine: CommandLine, { queue, topic }: QueueRequest): Promise<void> {
  const routedBroker = await commandLine.broker();
  const broker = routedBroker.externalRoutes?.own ?? routedBroker;
  const { owners } = broker;
  if (owners === undefined) {
    throw new CommandError("This broker stores no owner of a queue", {
      status: "unimplemented",
      next: "stop the service that has the queue; another can then have it",
    });
  }
  const topics = (await broker.queues!()).filter((state) => state.queue === queue).map((state) => state.topic)
    .filter((name) => name === (topic ?? name));
  if (topics.length === 0) throw missingQueueError(broker.name, queue);
  const ownerNames = await Promise.all(topics.map((name) => owners.get(name, queue)));
  const [owner, otherOwner] = new Set(ownerNames.filter((name) => name !== undefined));
  if (otherOwner !== undefined) {
    throw wrongUse(
      `Several topics have a queue ${queue}`,
      shell`muon events --release ${queue} --topic ${topics[0]!}`,
    );
  }
  for (const name of topics) await owners.release(name, queue);
  const queueText = `queue ${queue} of ${topics.join(", ")}`;
  printResult(
    io,
    { released: { topics, queue, owner } },
    owner === undefined
      ? `The ${queueText} has no owner`
      : `Released the ${queueText} from ${owner}. It keeps its events for the next service that starts with it`,
  );
}

async function deleteQueue(io: Io, commandLine: CommandLine, request: QueueRequest): Promise<void> {
  const { topic, queue, members, waiting } = await findQueue(commandLine, request);
  if (members > 0) {
    throw new CommandError(`The queue ${queue} of ${topic} has members`, {
      status: "failed_precondition",
      next: "stop them first",
    });
  }
  const broker = await commandLine.broker();
  if (!await broker.deleteQueue?.(topic, queue)) throw missingQueueError(broker.name, queue);
  printResult(
    io,
    { deleted: { topic, queue, events: waiting } },
    `Deleted the queue ${queue} of ${topic}, with ${countText(waiting, "event")}`,
  );
}

/** Returns the only queue that has the name, and the topic if one is given. */
async function findQueue(
  commandLine: CommandLine,
  request: QueueRequest | EventRequest,
): Promise<QueueState> {
  const { flag, queue, topic } = request;
  const broker = await commandLine.broker();
  if (broker.queues === undefined && flag !== "delete_queue") {
    checkQueueAbility(
      broker,
      flag === "waiting" || "id" in request ? "list" : flag === "purge" ? "purge" : "pause",
    );
    throw wrongUse(`The ${broker.name} broker does not list its queues`, "add --topic");
  }
  // Query every broker that `--topic` does not rule out, and fail if one is unreachable: that broker may also have a
  // queue of this name.
  const queues = await Promise.all(
    brokersForTopic(broker, topic).map(async (candidate) => await candidate.queues?.() ?? []),
  );
  const [match, ...otherMatches] = queues.flat().filter((candidate) =>
    candidate.queue === queue && candidate.topic === (topic ?? candidate.topic)
  );
  if (match === undefined) throw missingQueueError(broker.name, queue);
  if (otherMatches.length === 0) return match;
  const action = "id" in request
    ? shell`--${flag} ${request.id} --queue ${queue}`
    : shell`--${flag} ${queue}`;
  throw wrongUse(
    `Several topics have a queue ${queue}`,
    `muon events ${action} ${shell`--topic ${match.topic}`}`,
  );
}

function missingQueueError(brokerName: string, queue: string): CommandError {
  return new CommandError(`The ${brokerName} broker keeps no queue ${queue}`, { next: "muon events" });
}
