/**
 * What `muon events` can change: dead letters, queues and outboxes.
 *
 * @module
 */

import { brokersFor } from "../../runtime/broker/routes.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { LetterQuery } from "../../runtime/model/event.ts";
import { brokerNameOf, reassignEvents } from "../inspect/backlog.ts";
import type { UnreadBroker } from "../inspect/brokers.ts";
import type { CommandLine } from "../process/command_line.ts";
import {
  type Asking,
  discardDeadLetters,
  readDeadLetters,
  redriveDeadLetters,
  type Unchanged,
} from "../inspect/dead_letters.ts";
import { CommandError, type Io, wrongUse } from "./command.ts";
import { writeNote } from "./errors.ts";
import { reportUnread } from "./recordings.ts";
import { eventCount } from "./view/backlog.ts";
import { jsonLine } from "./view/json.ts";
import { clean } from "./view/style.ts";

type Action<T> = (io: Io, line: CommandLine, how: Asking & T) => Promise<number>;

type Chosen = LetterQuery & { readonly id: string };

/** Delivers dead letters again. Returns the exit code. */
export const again: Action<Chosen> = async (io, line, how) => {
  const { again, skipped = 0, letters = [], notRemoved = [], ...unchanged } = await redriveDeadLetters(
    line,
    how,
  );
  const isPartial = reportUnchanged(io, unchanged, { ...how, flag: "again" });
  if (again + skipped === 0 && how.id !== "all") throw noLetter(how.id, unchanged);
  for (const { id, letterId = id, topic, reason } of letters) {
    writeNote(io, `Skipped ${id} of ${topic}: ${reason}`, `muon events --discard ${letterId}`);
  }
  for (const { id, letterId = id, reason } of notRemoved) {
    writeNote(io, reason, `muon events --discard ${letterId}`);
  }
  const rest = skipped === 0 ? "" : `, and skipping ${skipped}`;
  print(io, {
    again,
    ...skipped > 0 && { skipped },
    ...notRemoved.length > 0 && { notRemoved: notRemoved.length },
  }, `Delivering ${eventCount(again)} again${rest}`);
  return skipped > 0 || notRemoved.length > 0 || (how.id === "all" && isPartial) ? 1 : 0;
};

/** Deletes dead letters. Returns the exit code. */
export const discard: Action<Chosen> = async (io, line, how) => {
  const unreadBrokers = how.id === "all" ? [] : await checkOneTopic(line, how);
  const { removed, ...unchanged } = await discardDeadLetters(line, { ...how, unreadBrokers });
  const isPartial = reportUnchanged(io, unchanged, { ...how, flag: "discard" });
  if (removed === 0 && how.id !== "all") throw noLetter(how.id, unchanged);
  print(io, { discarded: removed }, `Deleted ${removed} dead ${removed === 1 ? "letter" : "letters"}`);
  return how.id === "all" && isPartial ? 1 : 0;
};

/** Deletes a queue that has no members. Returns the exit code. */
export const deleteQueue: Action<{ readonly queue: string; readonly topic: string | undefined }> = async (
  io,
  line,
  { queue, topic },
) => {
  const broker = await line.broker();
  // A broker that is away may have a queue of this name, too. So only --topic leaves out brokers.
  const all = (await Promise.all(brokersFor(broker, topic).map(async (one) => await one.queues?.() ?? [])))
    .flat();
  const [found, ...others] = all.filter((one) => one.queue === queue && one.topic === (topic ?? one.topic));
  if (found !== undefined && others.length > 0) {
    throw wrongUse(
      `Several topics have a queue ${queue}`,
      `muon events --delete_queue ${queue} --topic ${found.topic}`,
    );
  }
  if (found !== undefined && found.members > 0) {
    throw new CommandError(`The queue ${queue} of ${found.topic} has members`, {
      status: "failed_precondition",
      next: "stop them first",
    });
  }
  if (found === undefined || !await broker.deleteQueue?.(found.topic, queue)) {
    throw new CommandError(`The ${broker.name} broker keeps no queue ${queue}`, { next: "muon events" });
  }
  const deleted = { topic: found.topic, queue, events: found.waiting };
  print(io, { deleted }, `Deleted the queue ${queue} of ${found.topic}, with ${eventCount(found.waiting)}`);
  return 0;
};

/** Moves the events in outboxes to another broker. Returns the exit code. */
export const reassign: Action<{ readonly from: string; readonly to: string | undefined }> = async (
  io,
  line,
  how,
) => {
  const to = how.to ?? await brokerNameOf(line);
  if (to === how.from) {
    throw wrongUse(`${to} is the broker that would get the events`, "choose another with --broker or --to");
  }
  const { moved, unread } = await reassignEvents(line, { ...how, to });
  reportUnread(io, unread, { all: false });
  if (moved === 0) throw new CommandError(`No outbox has events for ${how.from}`, { next: "muon events" });
  print(io, { reassigned: moved, to }, `Reassigned ${eventCount(moved)} to ${to}`);
  return unread.length > 0 ? 1 : 0;
};

/** Names the brokers that could not be asked. */
export function reportUnreadBrokers(io: Io, brokers: readonly UnreadBroker[]): void {
  for (const { name, error } of brokers) {
    writeNote(io, `Cannot read from the broker ${name}: ${MuonError.from(error).detail}`, "muon doctor");
  }
}

/** Names the nodes, brokers and queues whose letters an action has not reached. Returns whether there are any. */
function reportUnchanged(
  io: Io,
  { unread, unreadBrokers, otherQueues }: Unchanged,
  { flag, topic }: Chosen & { readonly flag: "again" | "discard" },
): boolean {
  reportUnread(io, unread, { all: false });
  reportUnreadBrokers(io, unreadBrokers);
  for (const queue of [...otherQueues].sort()) {
    const whose = queue === "" ? "a subscription without a queue" : `the queue ${queue}`;
    const only = `--queue ${queue || "''"}${topic === undefined ? "" : ` --topic ${topic}`}`;
    writeNote(
      io,
      `Left out the dead letters of ${whose}, which no running service has. They may be another team's`,
      `if they are yours: muon events --${flag} all ${only}`,
    );
  }
  return unread.length + unreadBrokers.length + otherQueues.size > 0;
}

/** Events of different topics can have the same id by chance, as Kafka's offsets do. Returns the brokers that it could not check. */
async function checkOneTopic(line: CommandLine, how: Asking & Chosen): Promise<readonly UnreadBroker[]> {
  const letters = await readDeadLetters(line, { ...how, most: 1 });
  const topics = letters.topics.map(({ topic }) => topic);
  if (topics.length < 2) return letters.unreadBrokers;
  throw new CommandError(
    `Events of several topics have the id ${how.id}: ${topics.join(", ")}. Nothing was deleted`,
    {
      status: "failed_precondition",
      next: "add --topic, or use the id in the column LETTER of muon events",
    },
  );
}

function noLetter(id: string, { unreadBrokers }: Unchanged): CommandError {
  if (unreadBrokers.length > 0) {
    return new CommandError(
      `The dead letter ${id} may be on a broker that cannot be read. Nothing was changed`,
      {
        status: "unavailable",
        next: "try again when that broker responds",
      },
    );
  }
  return new CommandError(`There is no dead letter ${id}`, { next: "muon events" });
}

function print(io: Io, json: object, text: string): void {
  io.out(`${io.json ? jsonLine(json) : clean(text)}\n`);
}
