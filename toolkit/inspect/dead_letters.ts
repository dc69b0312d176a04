/**
 * Reads, redelivers and deletes the dead letters of the mesh. A durable broker stores the dead letters of all
 * processes. With any other broker, each process holds its own.
 *
 * @module
 */

import type { Broker, DeadLetters } from "../../runtime/broker/broker.ts";
import { brokersForTopic, deadLettersOfBrokers } from "../../runtime/broker/routes.ts";
import {
  countDeadLetters,
  type DeadLetterFilter,
  listDeadLetters,
  redriveDeadLetters as redriveLetters,
  removeDeadLetters,
} from "../../runtime/events/operator.ts";
import { ExternalBroker } from "../../runtime/events/external/external_broker.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { CountedLetters, LetterList, LetterQuery, Redriven } from "../../runtime/base/model/event.ts";
import type { CommandLine } from "../process/command_line.ts";
import { callAsOwner } from "../../os/shared/owner_call.ts";
import { isOnEdge, processesOf, queryEachNode } from "../../os/shared/registered_nodes.ts";
import type { NodeReadFailure } from "../../os/shared/recordings.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { queryBrokers, type UnreadBroker } from "./brokers.ts";
import { ownQueuesOn } from "./own_queues.ts";

type CommandDependencies = Pick<CommandLine, "broker" | "mesh" | "system">;
type ChangeDependencies = CommandDependencies & Pick<CommandLine, "caller">;

/** Options for querying nodes, which is necessary if the broker is not durable. */
export interface NodeQueryOptions {
  /** The registry records of the nodes to query. */
  readonly records: readonly ServiceRecord[];
  /** Cancels the calls. */
  readonly signal: AbortSignal;
  /** Timeout of each call, in ms. @default {2000} */
  readonly timeout?: number | undefined;
}

/** Options that select dead letters, and that say how to reach the brokers and nodes that hold them. */
type DeadLetterSelection = NodeQueryOptions & LetterQuery & {
  /** How long an external broker may take to connect, in ms. @default {as long as its driver waits} */
  readonly connectTimeout?: number | undefined;
  /** The brokers that have already failed during this command. They are not queried again. @default {none} */
  readonly unreadBrokers?: readonly UnreadBroker[];
};

/** The nodes and brokers whose dead letters are missing from a result. */
export interface UnreadSources {
  /** The nodes that could not be queried. */
  readonly unread: readonly NodeReadFailure[];
  /** The brokers that could not be queried. */
  readonly unreadBrokers: readonly UnreadBroker[];
}

/** The nodes, brokers and queues that a redelivery or deletion of dead letters did not reach. */
export interface UnreachedDeadLetters extends UnreadSources {
  /** The queues whose dead letters were skipped in spite of the id `all`, because they may belong to another team. */
  readonly otherQueues: ReadonlySet<string>;
}

/**
 * Reads the dead letters.
 *
 * @param options `most` is how many of the latest dead letters are returned in detail.
 *   With `Infinity`, each node returns at most 100.
 */
export async function readDeadLetters(
  line: CommandDependencies,
  { most, ...options }: DeadLetterSelection & { readonly most: number },
): Promise<LetterList & UnreadSources> {
  const query = queryOf(options);
  const { results, ...missing } = await applyToDeadLetterStores(line, options, {
    stored: (letters) => listDeadLetters(letters, most, query),
    endpoint: "Debug.Letters",
    input: { only: query, ...most < Infinity && { most } },
    read: sanitizeList,
  });
  const countsByTopic = Map.groupBy(results.flatMap(({ topics }) => topics), ({ topic }) => topic);
  const latestDeadLetters = results.flatMap(({ latest: latestDeadLetters }) => latestDeadLetters);
  return {
    latest: results.length === 1
      ? latestDeadLetters.slice(-most)
      : latestDeadLetters.sort((a, b) => a.time - b.time).slice(-most),
    topics: [...countsByTopic].map(([topic, parts]) => ({
      topic,
      count: sum(parts.map(({ count }) => count)),
    })),
    ...missing,
  };
}

/** Delivers dead letters again. */
export async function redriveDeadLetters(
  line: ChangeDependencies,
  options: DeadLetterSelection & { readonly id: string },
): Promise<Redriven & UnreachedDeadLetters> {
  await assertSupportsDeadLetters(line);
  const skippedQueues: SkippedQueues = { queues: new Set(), unread: new Set() };
  const { results, ...missing } = await applyToDeadLetterStores<Redriven, Redriven>(line, options, {
    stored: async (letters, broker) =>
      await redriveLetters(
        letters,
        await deadLetterFilterFor(line, broker, { ...options, leftOut: skippedQueues }),
      ),
    endpoint: "Debug.Redrive",
    input: { only: queryOf(options) },
    read: sanitizeRedriveResult,
  });
  return {
    again: sum(results.map(({ again }) => again)),
    skipped: sum(results.map(({ skipped = 0 }) => skipped)),
    letters: results.flatMap(({ letters = [] }) => letters),
    notRemoved: results.flatMap(({ notRemoved = [] }) => notRemoved),
    ...unchangedOf(missing, skippedQueues),
  };
}

/** Counts the dead letters that a change would apply to. Pass `counted` to the change, so that later dead letters stay. */
export async function planDeadLetterChange(
  line: ChangeDependencies,
  options: DeadLetterSelection,
): Promise<{ readonly counted: CountedLetters } & UnreachedDeadLetters> {
  await assertSupportsDeadLetters(line);
  const skippedQueues: SkippedQueues = { queues: new Set(), unread: new Set() };
  const { results, ...missing } = await applyToDeadLetterStores(line, options, {
    stored: async (letters, broker) =>
      await countDeadLetters(
        letters,
        await deadLetterFilterFor(line, broker, { ...options, leftOut: skippedQueues }),
      ),
    endpoint: "Debug.Letters",
    input: { only: queryOf(options), most: 1 },
    read(list: LetterList): CountedLetters {
      const { topics, latest } = sanitizeList(list);
      return { count: sum(topics.map(({ count }) => count)), newest: latest.at(-1)?.time ?? 0 };
    },
  });
  const newest = Math.max(0, ...results.map(({ newest }) => newest));
  return {
    counted: { count: sum(results.map(({ count }) => count)), newest },
    ...unchangedOf(missing, skippedQueues),
  };
}

/** Deletes dead letters, and returns how many were deleted. */
export async function discardDeadLetters(
  line: ChangeDependencies,
  options: DeadLetterSelection & { readonly id: string },
): Promise<{ readonly removed: number } & UnreachedDeadLetters> {
  await assertSupportsDeadLetters(line);
  const skippedQueues: SkippedQueues = { queues: new Set(), unread: new Set() };
  const { results, ...missing } = await applyToDeadLetterStores(line, options, {
    stored: async (letters, broker) =>
      await removeDeadLetters(
        letters,
        await deadLetterFilterFor(line, broker, { ...options, leftOut: skippedQueues }),
      ),
    endpoint: "Debug.Discard",
    input: { only: queryOf(options) },
    read: ({ removed }: { readonly removed: number }) => Number(removed) || 0,
  });
  return { removed: sum(results), ...unchangedOf(missing, skippedQueues) };
}

/** The queues that a change has skipped, and the nodes that did not respond and might be consumers of those queues. */
interface SkippedQueues {
  readonly queues: Set<string>;
  readonly unread: Set<NodeReadFailure>;
}

function unchangedOf(
  { unread, unreadBrokers }: UnreadSources,
  skippedQueues: SkippedQueues,
): UnreachedDeadLetters {
  const unreadByNodeId = new Map([...unread, ...skippedQueues.unread].map((item) => [item.node.id, item]));
  return { unread: [...unreadByNodeId.values()], unreadBrokers, otherQueues: skippedQueues.queues };
}

/**
 * Returns the filter for the dead letters on a broker that a change applies to. The filter records the queues that it
 * skips in `leftOut`.
 */
async function deadLetterFilterFor(
  line: ChangeDependencies,
  broker: Broker,
  { leftOut: skippedQueues, ...options }: DeadLetterSelection & { readonly leftOut: SkippedQueues },
): Promise<DeadLetterFilter> {
  const query = queryOf(options);
  const isShared = broker instanceof ExternalBroker && broker.connected!.namespace === undefined;
  if (!isShared || query.id !== "all" || query.queue !== undefined) return query;
  const { isOwn, unread } = await ownQueuesOn(line, broker, options);
  return {
    ...query,
    admits(letter) {
      if (isOwn(letter)) return true;
      skippedQueues.queues.add(letter.queue ?? "");
      for (const node of unread) skippedQueues.unread.add(node);
      return false;
    },
  };
}

function queryOf({ id = "all", topic, queue, force, whole, counted }: LetterQuery): LetterQuery {
  return {
    id,
    ...topic !== undefined && { topic },
    ...queue !== undefined && { queue },
    ...force && { force },
    ...whole && { whole },
    ...counted && { counted },
  };
}

/**
 * Applies an operation wherever dead letters are held: directly on durable brokers, and through an endpoint on nodes
 * that hold them in memory.
 */
async function applyToDeadLetterStores<R, T>(
  line: CommandDependencies,
  options: DeadLetterSelection,
  { stored, ...call }: {
    readonly stored: (letters: DeadLetters | undefined, broker: Broker) => Promise<T>;
    readonly endpoint: string;
    readonly input: unknown;
    readonly read: (response: R) => T;
  },
): Promise<{ readonly results: readonly T[] } & UnreadSources> {
  const broker = await line.broker();
  const brokers = brokersForTopic(broker, options.topic);
  const durableBrokers = brokers.filter(({ can }) => can.durable);
  const { signal, connectTimeout: timeout, unreadBrokers: alreadyFailed = [] } = options;
  const brokersToQuery = durableBrokers.filter((candidate) =>
    !alreadyFailed.some(({ broker }) => broker === candidate)
  );
  // Connect all brokers first. Only then can two brokers know for sure whether they are the same server, and so have
  // the same dead letters.
  const connectResults = await queryBrokers(line, brokersToQuery, {
    queryBroker: connectBroker,
    signal,
    timeout,
  });
  const { results: brokerResults, unreadBrokers: failed } = await queryBrokers(line, connectResults.results, {
    queryBroker: (candidate) => stored(deadLettersOfBrokers(broker, [candidate]), candidate),
    signal,
  });
  const unreadBrokers = [...alreadyFailed, ...connectResults.unreadBrokers, ...failed];
  if (durableBrokers.length === brokers.length) return { results: brokerResults, unread: [], unreadBrokers };
  const { results, unread } = await queryEachProcess(line, { ...options, ...call });
  // A node whose brokers are all durable responds with `failed_precondition`. That does not mean that dead letters are
  // missing.
  const isMissing = ({ error }: NodeReadFailure): boolean =>
    !broker.can.durable || error.status !== "failed_precondition";
  return { results: [...brokerResults, ...results], unread: unread.filter(isMissing), unreadBrokers };
}

async function connectBroker(broker: Broker): Promise<Broker> {
  if (broker instanceof ExternalBroker) await broker.connect();
  return broker;
}

/** @throws {MuonError} `unimplemented`, if no process can read the broker's dead letters. */
async function assertSupportsDeadLetters(line: CommandDependencies): Promise<void> {
  const broker = await line.broker();
  if (broker.deadLetters !== undefined) return;
  throw new MuonError("unimplemented", `The ${broker.name} broker has no dead letters that muon can change`);
}

/** Calls an owner-only endpoint once on each process. `read` validates and converts each response. */
export async function queryEachProcess<R, T>(
  line: CommandDependencies,
  { records, signal, timeout, endpoint, input, read }: NodeQueryOptions & {
    readonly endpoint: string;
    readonly input?: unknown;
    readonly read: (response: R, service: string) => T;
  },
): Promise<{ readonly results: readonly T[]; readonly unread: readonly NodeReadFailure[] }> {
  const nodeAccess = { caller: await line.mesh(), system: line.system, timeout };
  const unreadNodes: NodeReadFailure[] = [];
  const targets = processesOf(records).filter(({ node }) =>
    node.metadata.server === "muon" && !isOnEdge(node)
  );
  const results = await queryEachNode(targets, async ({ record, node }) => {
    try {
      return [
        read(await callAsOwner<R>(nodeAccess, { record, node }, { endpoint, input, signal }), record.name),
      ];
    } catch (error) {
      signal.throwIfAborted();
      unreadNodes.push({ record, node, error: MuonError.from(error) });
      return [];
    }
  });
  return { results: results.flat(), unread: unreadNodes };
}

/** Sanitizes a node's response, because any program can register as a node and respond with anything. */
function sanitizeList(list: LetterList): LetterList {
  const latestDeadLetters = list.latest.filter((
    { id, uniqueId = "", letterId = "", topic, queue, reason, event, time },
  ) =>
    [id, uniqueId, letterId, topic, queue, reason, event].every((text) => typeof text === "string") &&
    new Date(time).getTime() >= 0
  );
  return {
    latest: latestDeadLetters,
    topics: list.topics.map(({ topic, count }) => ({ topic: String(topic), count: Number(count) || 0 })),
  };
}

function sanitizeRedriveResult(
  { again, skipped, letters = [] }: Redriven,
): Required<Omit<Redriven, "notRemoved">> {
  return {
    again: Number(again) || 0,
    skipped: Number(skipped) || 0,
    letters: letters.filter(({ id, letterId = "", topic, reason }) =>
      [id, letterId, topic, reason].every((text) => typeof text === "string")
    ),
  };
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
