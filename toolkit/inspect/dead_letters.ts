/**
 * The dead letters of the mesh. A durable broker has those of all processes. With another, each process has its own.
 *
 * @module
 */

import { listLetters, redriveLetters, removeLetters } from "../../runtime/events/dead_letters.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { LetterList, Redriven } from "../../runtime/model/event.ts";
import type { CommandLine } from "../process/command_line.ts";
import { callAsOwner } from "../../os/nodes/owner_call.ts";
import { askEach, isOnEdge, processesOf } from "../../os/nodes/places.ts";
import type { Unread } from "../../os/nodes/recordings.ts";
import type { ServiceRecord } from "../../plugin.ts";

type Line = Pick<CommandLine, "broker" | "mesh" | "system">;

/** The nodes to ask if the broker is not durable. */
export interface Asking {
  /** Their records. */
  readonly records: readonly ServiceRecord[];
  /** Cancels the calls. */
  readonly signal: AbortSignal;
  /** Timeout of each call, in ms. @default {2000} */
  readonly timeout?: number | undefined;
}

/**
 * Reads the dead letters. `unread` has the nodes whose letters are missing.
 *
 * @param how `most`: how many of the latest are described. Each node describes at most 100.
 */
export async function readDeadLetters(
  line: Line,
  how: Asking & { readonly most: number },
): Promise<LetterList & { readonly unread: readonly Unread[] }> {
  const { can, deadLetters } = await line.broker();
  if (can.durable) return { ...await listLetters(deadLetters, how.most), unread: [] };
  const { results, unread } = await askNodes(line, { ...how, endpoint: "Debug.Letters", read: asList });
  const byTopic = Map.groupBy(results.flatMap(({ topics }) => topics), ({ topic }) => topic);
  return {
    latest: results.flatMap(({ latest }) => latest).sort((a, b) => a.time - b.time).slice(-how.most),
    topics: [...byTopic].map(([topic, parts]) => ({ topic, count: sum(parts.map(({ count }) => count)) })),
    unread,
  };
}

/**
 * Delivers dead letters again. `unread` has the nodes that could not be asked.
 *
 * @param how `id`: that of the event, or `all`.
 */
export async function redriveDeadLetters(
  line: Line,
  { id, ...how }: Asking & { readonly id: string },
): Promise<Redriven & { readonly unread: readonly Unread[] }> {
  const { can, deadLetters } = await withLetters(line);
  if (can.durable) return { ...await redriveLetters(deadLetters, id), unread: [] };
  const { results, unread } = await askNodes(line, {
    ...how,
    endpoint: "Debug.Redrive",
    input: { id },
    read: asRedriven,
  });
  return {
    again: sum(results.map(({ again }) => again)),
    skipped: sum(results.map(({ skipped }) => skipped)),
    letters: results.flatMap(({ letters }) => letters),
    unread,
  };
}

/**
 * Deletes dead letters. Returns their number, and the nodes that could not be asked.
 *
 * @param how `id`: that of the event, or `all`.
 */
export async function discardDeadLetters(
  line: Line,
  { id, ...how }: Asking & { readonly id: string },
): Promise<{ readonly removed: number; readonly unread: readonly Unread[] }> {
  const { can, deadLetters } = await withLetters(line);
  if (can.durable) return { removed: await removeLetters(deadLetters, id), unread: [] };
  const read = ({ removed }: { readonly removed: number }) => Number(removed) || 0;
  const { results, unread } = await askNodes(line, {
    ...how,
    endpoint: "Debug.Discard",
    input: { id },
    read,
  });
  return { removed: sum(results), unread };
}

/** @throws {MuonError} `unimplemented`, if no process can read the broker's dead letters. */
async function withLetters(line: Line): ReturnType<Line["broker"]> {
  const broker = await line.broker();
  if (broker.deadLetters !== undefined) return broker;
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
function asList({ latest, topics }: LetterList): LetterList {
  return {
    topics: topics.map(({ topic, count }) => ({ topic: String(topic), count: Number(count) || 0 })),
    latest: latest.filter(({ id, uniqueId = "", topic, queue, reason, event, time }) =>
      [id, uniqueId, topic, queue, reason, event].every((text) => typeof text === "string") &&
      new Date(time).getTime() >= 0
    ),
  };
}

function asRedriven({ again, skipped, letters = [] }: Redriven): Required<Omit<Redriven, "notRemoved">> {
  return {
    again: Number(again) || 0,
    skipped: Number(skipped) || 0,
    letters: letters.filter(({ id, topic, reason }) =>
      [id, topic, reason].every((text) => typeof text === "string")
    ),
  };
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
