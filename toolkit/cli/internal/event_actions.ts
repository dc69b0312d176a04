/**
 * The actions with which `muon events` changes dead letters and outboxes.
 *
 * @module
 */

import { countText } from "../view/count.ts";
import { type LetterQuery, NO_BROKER } from "../../../runtime/base/model/event.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { brokerNameOf, reassignEvents } from "../../inspect/backlog.ts";
import type { UnreadBroker } from "../../inspect/brokers.ts";
import type { CommandLine } from "../../process/command_line.ts";
import {
  discardDeadLetters,
  type NodeQueryOptions,
  planDeadLetterChange,
  readDeadLetters,
  redriveDeadLetters,
  type UnreachedDeadLetters,
} from "../../inspect/dead_letters.ts";
import { CommandError, type Io, wrongUse } from "../command.ts";
import { confirmChange } from "./confirm.ts";
import { writeNote } from "./errors.ts";
import { reportUnreadNodes } from "./recordings.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize } from "../view/style.ts";
import { shell } from "../../shell.ts";

type EventAction<T> = (io: Io, commandLine: CommandLine, options: NodeQueryOptions & T) => Promise<number>;

type DeadLetterSelection = LetterQuery & { readonly id: string };

/** Redelivers dead letters. Returns the exit code. */
export const redeliverAction: EventAction<DeadLetterSelection> = async (io, commandLine, options) => {
  const {
    again: redeliveredCount,
    skipped: skippedCount = 0,
    letters: skippedDeadLetters = [],
    notRemoved: unremovedDeadLetters = [],
    ...unreachedSources
  } = await redriveDeadLetters(
    commandLine,
    options,
  );
  const hasUnreachedSources = reportUnreachedSources(io, unreachedSources, { ...options, flag: "again" });
  if (redeliveredCount + skippedCount === 0 && options.id !== "all") {
    throw missingDeadLetterError(options.id, unreachedSources);
  }
  for (const { id, letterId: deadLetterId = id, topic, reason } of skippedDeadLetters) {
    writeNote(io, `Skipped ${id} of ${topic}: ${reason}`, shell`muon events --discard ${deadLetterId}`);
  }
  for (const { id, letterId = id, reason } of unremovedDeadLetters) {
    writeNote(io, reason, shell`muon events --discard ${letterId}`);
  }
  const skippedText = skippedCount === 0 ? "" : `, and skipping ${skippedCount}`;
  printResult(io, {
    again: redeliveredCount,
    ...skippedCount > 0 && { skipped: skippedCount },
    ...unremovedDeadLetters.length > 0 && { notRemoved: unremovedDeadLetters.length },
  }, `Delivering ${countText(redeliveredCount, "event")} again${skippedText}`);
  return skippedCount > 0 || unremovedDeadLetters.length > 0 || (options.id === "all" && hasUnreachedSources)
    ? 1
    : 0;
};

/** Deletes dead letters. Returns the exit code. */
export const discardAction: EventAction<DeadLetterSelection & { readonly yes: boolean | undefined }> = async (
  io,
  commandLine,
  options,
) => {
  const { removed: removedCount, ...unreachedSources } = options.id === "all" && !options.yes
    ? await confirmAndDiscard(io, commandLine, options)
    : await discardDeadLetters(commandLine, {
      ...options,
      unreadBrokers: options.id === "all" ? [] : await checkIdMatchesOneTopic(commandLine, options),
    });
  const hasUnreachedSources = reportUnreachedSources(io, unreachedSources, { ...options, flag: "discard" });
  if (removedCount === 0 && options.id !== "all") throw missingDeadLetterError(options.id, unreachedSources);
  printResult(
    io,
    { discarded: removedCount },
    `Deleted ${countText(removedCount, "dead letter")}`,
  );
  return options.id === "all" && hasUnreachedSources ? 1 : 0;
};

/** Asks before it deletes dead letters, and deletes only those that its question has counted. */
async function confirmAndDiscard(
  io: Io,
  commandLine: CommandLine,
  options: NodeQueryOptions & DeadLetterSelection,
): Promise<{ readonly removed: number } & UnreachedDeadLetters> {
  const { counted, ...uncounted } = await planDeadLetterChange(commandLine, options);
  if (counted.count === 0) return { removed: 0, ...uncounted };
  const { topic, queue } = options;
  const scope = `${queue === undefined ? "" : ` of the queue ${queue}`}${
    topic === undefined ? "" : ` of ${topic}`
  }`;
  await confirmChange(io, sanitize(`delete ${countText(counted.count, "dead letter")}${scope}`));
  // Leave out the nodes and brokers that the count has not reached.
  const unreadIds = new Set(uncounted.unread.map(({ node }) => node.id));
  const records = options.records.map((record) => ({
    ...record,
    nodes: record.nodes.filter(({ id }) => !unreadIds.has(id)),
  }));
  const { unreadBrokers } = uncounted;
  const result = await discardDeadLetters(commandLine, { ...options, records, unreadBrokers, counted });
  return {
    ...result,
    unread: [...uncounted.unread, ...result.unread],
    otherQueues: uncounted.otherQueues,
  };
}

/** Moves the events in outboxes to another broker. Returns the exit code. */
export const reassignAction: EventAction<{ readonly from: string; readonly to: string | undefined }> = async (
  io,
  commandLine,
  options,
) => {
  const targetBrokerName = options.to ?? await brokerNameOf(commandLine);
  if (targetBrokerName === NO_BROKER) {
    throw wrongUse("The events need a broker", "choose it with --broker or --to");
  }
  const { moved: movedCount, unread: unreadNodes } = await reassignEvents(commandLine, {
    ...options,
    to: targetBrokerName,
  });
  reportUnreadNodes(io, unreadNodes);
  if (movedCount === 0 && targetBrokerName === options.from) {
    throw wrongUse(
      `${targetBrokerName} is the broker that would get the events`,
      "choose another with --broker or --to",
    );
  }
  if (movedCount === 0) {
    throw new CommandError(`No outbox has events for ${options.from}`, { next: "muon events" });
  }
  printResult(
    io,
    { reassigned: movedCount, to: targetBrokerName },
    `Reassigned ${countText(movedCount, "event")} to ${targetBrokerName}`,
  );
  return unreadNodes.length > 0 ? 1 : 0;
};

/** Reports the brokers that could not be read. */
export function reportUnreadBrokers(io: Io, brokers: readonly UnreadBroker[]): void {
  for (const { name, error } of brokers) {
    writeNote(io, `Cannot read from the broker ${name}: ${MuonError.from(error).detail}`, "muon doctor");
  }
}

/** Reports the nodes, brokers and queues whose dead letters an action has not reached. Returns whether there are any. */
function reportUnreachedSources(
  io: Io,
  { unread: unreadNodes, unreadBrokers, otherQueues: foreignQueueNames }: UnreachedDeadLetters,
  { flag: actionFlagName, topic }: DeadLetterSelection & { readonly flag: "again" | "discard" },
): boolean {
  reportUnreadNodes(io, unreadNodes);
  reportUnreadBrokers(io, unreadBrokers);
  for (const queue of [...foreignQueueNames].sort()) {
    const queueDescription = queue === "" ? "a subscription without a queue" : `the queue ${queue}`;
    const filterFlagsText = shell`--queue ${queue}` + (topic === undefined ? "" : shell` --topic ${topic}`);
    writeNote(
      io,
      `Left out the dead letters of ${queueDescription}, which no running service has. They may be another team's`,
      `if they are yours: muon events --${actionFlagName} all ${filterFlagsText}`,
    );
  }
  return unreadNodes.length + unreadBrokers.length + foreignQueueNames.size > 0;
}

/**
 * Fails if dead letters of several topics have the given id, which can happen by chance, as with Kafka's offsets.
 * Returns the brokers that could not be checked.
 */
async function checkIdMatchesOneTopic(
  commandLine: CommandLine,
  options: NodeQueryOptions & DeadLetterSelection,
): Promise<readonly UnreadBroker[]> {
  const deadLetterList = await readDeadLetters(commandLine, { ...options, most: 1 });
  const topics = deadLetterList.topics.map(({ topic }) => topic);
  if (topics.length < 2) return deadLetterList.unreadBrokers;
  throw new CommandError(
    `Events of several topics have the id ${options.id}: ${topics.join(", ")}. Nothing was deleted`,
    {
      status: "failed_precondition",
      next: "add --topic, or use the id in the column LETTER of muon events",
    },
  );
}

function missingDeadLetterError(id: string, { unreadBrokers }: UnreachedDeadLetters): CommandError {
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

/** Prints the result of an action, as JSON or as a line of text. */
export function printResult(io: Io, jsonResult: object, resultText: string): void {
  io.out(`${io.json ? jsonLine(jsonResult) : sanitize(resultText)}\n`);
}
