/**
 * The dead letters of the mesh. A durable broker has those of all processes. With another, each process has its own.
 *
 * @module
 */

import type { Broker, DeadLetters } from "../../runtime/broker/broker.ts";
import { brokersFor, lettersOf } from "../../runtime/broker/routes.ts";
import {
  type LetterChoice,
  listLetters,
  redriveLetters,
  removeLetters,
} from "../../runtime/events/dead_letters.ts";
import { ExternalBroker } from "../../runtime/events/external/external_broker.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { LetterList, LetterQuery, Redriven } from "../../runtime/model/event.ts";
import type { CommandLine } from "../process/command_line.ts";
import { callAsOwner } from "../../os/nodes/owner_call.ts";
import { askEach, isOnEdge, processesOf } from "../../os/nodes/places.ts";
import type { Unread } from "../../os/nodes/recordings.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { askBrokers, type UnreadBroker } from "./brokers.ts";
import { ownQueuesOn } from "./own_queues.ts";

type Line = Pick<CommandLine, "broker" | "mesh" | "system">;
type ChangingLine = Line & Pick<CommandLine, "caller">;

/** The nodes to ask if the broker is not durable. */
export interface Asking {
  /** Their records. */
  readonly records: readonly ServiceRecord[];
  /** Cancels the calls. */
  readonly signal: AbortSignal;
  /** Timeout of each call, in ms. @default {2000} */
  readonly timeout?: number | undefined;
}

/** Chooses among the dead letters. */
type Choosing = Asking & LetterQuery & {
  /** How long an external broker may take to connect, in ms. @default {as long as its driver waits} */
  readonly connectTimeout?: number | undefined;
  /** The brokers that have failed in this command already. They are not asked again. @default {none} */
  readonly unreadBrokers?: readonly UnreadBroker[];
};

/** Whose letters are missing in a result. */
export interface Missing {
  /** The nodes that could not be asked. */
  readonly unread: readonly Unread[];
  /** The brokers that could not be asked. */
  readonly unreadBrokers: readonly UnreadBroker[];
}

/** What a change of dead letters has not reached. */
export interface Unchanged extends Missing {
  /** The queues whose letters `all` has left out, because they may be another team's. */
  readonly otherQueues: ReadonlySet<string>;
}

/**
 * Reads the dead letters.
 *
 * @param how `most`: how many of the latest are described. Each node describes at most 100.
 */
export async function readDeadLetters(
  line: Line,
  { most, ...how }: Choosing & { readonly most: number },
): Promise<LetterList & Missing> {
  const query = queryOf(how);
  const { results, ...missing } = await askKeepers(line, how, {
    stored: (letters) => listLetters(letters, most, query),
    endpoint: "Debug.Letters",
    input: { only: query },
    read: (list: LetterList) => asList(list, query),
  });
  const byTopic = Map.groupBy(results.flatMap(({ topics }) => topics), ({ topic }) => topic);
  const latest = results.flatMap(({ latest }) => latest);
  return {
    latest: results.length === 1 ? latest.slice(-most) : latest.sort((a, b) => a.time - b.time).slice(-most),
    topics: [...byTopic].map(([topic, parts]) => ({ topic, count: sum(parts.map(({ count }) => count)) })),
    ...missing,
  };
}

/** Delivers dead letters again. */
export async function redriveDeadLetters(
  line: ChangingLine,
  how: Choosing & { readonly id: string },
): Promise<Redriven & Unchanged> {
  await checkHasLetters(line);
  const leftOut: LeftOut = { queues: new Set(), unread: new Set() };
  const { results, ...missing } = await askKeepers<Redriven, Redriven>(line, how, {
    stored: async (letters, broker) =>
      await redriveLetters(letters, await choiceOn(line, broker, { ...how, leftOut })),
    endpoint: "Debug.Redrive",
    input: inputOf(how),
    read: asRedriven,
  });
  return {
    again: sum(results.map(({ again }) => again)),
    skipped: sum(results.map(({ skipped = 0 }) => skipped)),
    letters: results.flatMap(({ letters = [] }) => letters),
    notRemoved: results.flatMap(({ notRemoved = [] }) => notRemoved),
    ...unchangedOf(missing, leftOut),
  };
}

/** Deletes dead letters. Returns their number. */
export async function discardDeadLetters(
  line: ChangingLine,
  how: Choosing & { readonly id: string },
): Promise<{ readonly removed: number } & Unchanged> {
  await checkHasLetters(line);
  const leftOut: LeftOut = { queues: new Set(), unread: new Set() };
  const { results, ...missing } = await askKeepers(line, how, {
    stored: async (letters, broker) =>
      await removeLetters(letters, await choiceOn(line, broker, { ...how, leftOut })),
    endpoint: "Debug.Discard",
    input: inputOf(how),
    read: ({ removed }: { readonly removed: number }) => Number(removed) || 0,
  });
  return { removed: sum(results), ...unchangedOf(missing, leftOut) };
}

/** The queues that a change has left out, and the nodes that may have them, but have not responded. */
interface LeftOut {
  readonly queues: Set<string>;
  readonly unread: Set<Unread>;
}

function unchangedOf({ unread, unreadBrokers }: Missing, leftOut: LeftOut): Unchanged {
  const byNode = new Map([...unread, ...leftOut.unread].map((one) => [one.node.id, one]));
  return { unread: [...byNode.values()], unreadBrokers, otherQueues: leftOut.queues };
}

/** Returns the letters of a broker that a change applies to. The choice notes in `leftOut` what it leaves out. */
async function choiceOn(
  line: ChangingLine,
  broker: Broker,
  { leftOut, ...how }: Choosing & { readonly leftOut: LeftOut },
): Promise<LetterChoice> {
  const query = queryOf(how);
  const isShared = broker instanceof ExternalBroker && broker.connected!.namespace === undefined;
  if (!isShared || query.id !== "all" || query.queue !== undefined) return query;
  const { isOwn, unread } = await ownQueuesOn(line, broker, how);
  return {
    ...query,
    admits(letter) {
      if (isOwn(letter)) return true;
      leftOut.queues.add(letter.queue ?? "");
      for (const node of unread) leftOut.unread.add(node);
      return false;
    },
  };
}

function queryOf({ id = "all", topic, queue }: LetterQuery): LetterQuery {
  return { id, ...topic !== undefined && { topic }, ...queue !== undefined && { queue } };
}

/** A node of an earlier release knows only `id`, and refuses an input without it. */
function inputOf(query: LetterQuery): object {
  return (query.topic ?? query.queue) === undefined ? { id: query.id } : { only: queryOf(query) };
}

/** Uses the letters that brokers store, and asks the nodes for those that they have in memory. */
async function askKeepers<R, T>(
  line: Line,
  how: Choosing,
  { stored, ...call }: {
    readonly stored: (letters: DeadLetters | undefined, broker: Broker) => Promise<T>;
    readonly endpoint: string;
    readonly input: unknown;
    readonly read: (response: R) => T;
  },
): Promise<{ readonly results: readonly T[] } & Missing> {
  const broker = await line.broker();
  const keepers = brokersFor(broker, how.topic);
  const durable = keepers.filter(({ can }) => can.durable);
  const { signal, connectTimeout: timeout, unreadBrokers: known = [] } = how;
  const asked = durable.filter((one) => !known.some(({ broker }) => broker === one));
  // All connect first: only then do two brokers know for sure whether they are one server, and have the same letters.
  const connected = await askBrokers(line, asked, { ask: connect, signal, timeout });
  const { results: ofBrokers, unreadBrokers: failed } = await askBrokers(line, connected.results, {
    ask: (one) => stored(lettersOf(broker, [one]), one),
    signal,
  });
  const unreadBrokers = [...known, ...connected.unreadBrokers, ...failed];
  if (durable.length === keepers.length) return { results: ofBrokers, unread: [], unreadBrokers };
  const { results, unread } = await askNodes(line, { ...how, ...call });
  // A node whose brokers are all durable says so.
  const isMissing = ({ error }: Unread): boolean =>
    !broker.can.durable || error.status !== "failed_precondition";
  return { results: [...ofBrokers, ...results], unread: unread.filter(isMissing), unreadBrokers };
}

async function connect(broker: Broker): Promise<Broker> {
  if (broker instanceof ExternalBroker) await broker.connect();
  return broker;
}

/** @throws {MuonError} `unimplemented`, if no process can read the broker's dead letters. */
async function checkHasLetters(line: Line): Promise<void> {
  const broker = await line.broker();
  if (broker.deadLetters !== undefined) return;
  throw new MuonError("unimplemented", `The ${broker.name} broker has no dead letters that muon can change`);
}

/** Calls an endpoint for owners on each process. `read` checks a response. */
export async function askNodes<R, T>(
  line: Line,
  { records, signal, timeout, endpoint, input, read }: Asking & {
    readonly endpoint: string;
    readonly input?: unknown;
    readonly read: (response: R, service: string) => T;
  },
): Promise<{ readonly results: readonly T[]; readonly unread: readonly Unread[] }> {
  const access = { caller: await line.mesh(), system: line.system, timeout };
  const unread: Unread[] = [];
  const places = processesOf(records).filter(({ node }) =>
    node.metadata.server === "muon" && !isOnEdge(node)
  );
  const results = await askEach(places, async ({ record, node }) => {
    try {
      return [read(await callAsOwner<R>(access, { record, node }, { endpoint, input, signal }), record.name)];
    } catch (error) {
      signal.throwIfAborted();
      unread.push({ record, node, error: MuonError.from(error) });
      return [];
    }
  });
  return { results: results.flat(), unread };
}

/** Any program can be a node, and respond with anything. */
function asList(list: LetterList, { id = "all", topic, queue }: LetterQuery): LetterList {
  const latest = list.latest.filter((
    { id, uniqueId = "", letterId = "", topic, queue, reason, event, time },
  ) =>
    [id, uniqueId, letterId, topic, queue, reason, event].every((text) => typeof text === "string") &&
    new Date(time).getTime() >= 0
  );
  const chosen = latest.filter((one) =>
    ["all", one.id, one.uniqueId, one.letterId].includes(id) && one.topic === (topic ?? one.topic) &&
    one.queue === (queue ?? one.queue)
  );
  // A node of an earlier release has ignored the query.
  const topics = chosen.length < latest.length
    ? chosen.map(({ topic }) => ({ topic, count: 1 }))
    : list.topics;
  return {
    latest: chosen,
    topics: topics.map(({ topic, count }) => ({ topic: String(topic), count: Number(count) || 0 })),
  };
}

function asRedriven({ again, skipped, letters = [] }: Redriven): Required<Omit<Redriven, "notRemoved">> {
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
