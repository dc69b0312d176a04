/**
 * Reads what nodes have recorded, by `Debug.Recent`: calls, spans and log lines. The OS and the toolkit share it.
 *
 * @module
 */

import type { Caller } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { isObject, type ServiceRecord } from "../../runtime/model/record.ts";
import { compare } from "../../runtime/model/record_set.ts";
import type { Recent, RecentRequest, RecordedLine, Span } from "../../runtime/model/span.ts";
import type { System } from "../../runtime/system/platform.ts";
import { PROOF, UserKey } from "../../runtime/system/user_key.ts";
import { askEach, callTo, lacksEndpoint, nameOf, type NodeName, type Place, processesOf } from "./places.ts";

/** How long a node has to begin its response, in ms. It has three times as long to end it. */
const PATIENCE = 2_000;
/** Most items in the response of one node. A full recorder sends 50. */
const MOST_ITEMS = 100;

/** What is needed to ask nodes. */
export interface NodeAccess {
  /** Makes the calls. */
  readonly caller: Pick<Caller, "call">;
  /** Has the clock, and the user's key file. */
  readonly system: System;
  /** How long a node has to begin its response, in ms. @default {2000} */
  readonly timeout?: number | undefined;
}

/** What a node has recorded. */
export interface Recording extends Place, Recent {}

/** A span, and the node that recorded it. */
export interface NodeSpan extends Place {
  /** The span. */
  readonly span: Span;
}

/** A log line, and the node that wrote it. */
export interface NodeLine extends Place {
  /** The line. */
  readonly line: RecordedLine;
}

/** A node that could not be read. */
export interface Unread extends Place {
  /** The reason. */
  readonly error: MuonError;
}

/** A node whose part of a result is missing. */
export interface UnreadNode extends NodeName {
  /** The reason. */
  readonly error: string;
}

/** Asks one node for its records. With `follow`, it continues until the signal is aborted. */
export async function* recordingOf(
  { caller, system, timeout = PATIENCE }: NodeAccess,
  place: Place,
  { request, signal }: { readonly request: RecentRequest; readonly signal: AbortSignal },
): AsyncGenerator<Recording, void> {
  const { record, node } = place;
  // A process with a client certificate needs no key file.
  const proof = await new UserKey(system).proofFor(node.id).catch((error) => MuonError.from(error));
  const metadata: Record<string, string> = typeof proof === "string" ? { [PROOF]: proof } : {};
  const options = { ...callTo(node), timeout, signal, metadata };
  try {
    for await (
      const item of caller.call<Partial<Recent> | null>(record.name, "Debug.Recent", request, options)
    ) {
      // Any program can be a node, and respond with anything.
      yield {
        ...place,
        calls: only(item?.calls, isSpan),
        spans: only(item?.spans, isSpan),
        lines: only(item?.lines, isLine),
      };
    }
  } catch (error) {
    throw typeof proof !== "string" && MuonError.from(error).status === "permission_denied" ? proof : error;
  }
}

/**
 * Asks each process for its records, once.
 *
 * @param how `take` gets each part as it arrives, so that the caller keeps only what it needs.
 * @returns The nodes that could not be read.
 */
export async function readRecordings(
  access: NodeAccess,
  records: readonly ServiceRecord[],
  { request, signal, take }: {
    readonly request: RecentRequest;
    readonly signal?: AbortSignal | undefined;
    readonly take: (recording: Recording) => void;
  },
): Promise<readonly Unread[]> {
  const { system: { clock }, timeout = PATIENCE } = access;
  const endless = () => new MuonError("deadline_exceeded", "its response does not end");
  const unread = await askEach(processesOf(records), async (place) => {
    const late = new AbortController();
    const timer = clock.after(3 * timeout, () => late.abort(endless()));
    const how = {
      request,
      signal: signal === undefined ? late.signal : AbortSignal.any([signal, late.signal]),
    };
    try {
      let items = 0;
      for await (const recording of recordingOf(access, place, how)) {
        if (++items > MOST_ITEMS) throw endless();
        take(recording);
      }
      return [];
    } catch (error) {
      signal?.throwIfAborted();
      return [{ ...place, error: MuonError.from(error) }];
    } finally {
      timer.cancel();
    }
  });
  return unread.flat();
}

/** Describes unread nodes for a response. Leaves out those that record nothing, as Go Micro's. */
export function unreadNodes(unread: readonly Unread[]): readonly UnreadNode[] {
  return unread.filter(({ error }) => !lacksEndpoint(error)).map((one) => ({
    ...nameOf(one),
    error: one.error.detail,
  }));
}

/** Returns the spans, and the failed and slow calls of traces that are not sampled, by their start. */
export function spansOf(recordings: readonly Recording[]): NodeSpan[] {
  // A sampled call that failed is in both lists, and stays longer among the calls.
  const found = new Map<unknown, NodeSpan>();
  for (const { record, node, calls, spans } of recordings) {
    for (const span of [...spans, ...calls]) found.set(span.id ?? span, { record, node, span });
  }
  return [...found.values()].sort((a, b) => a.span.start - b.span.start);
}

/** Returns the log lines, by their time. */
export function linesOf(recordings: readonly Recording[]): NodeLine[] {
  return recordings.flatMap(({ record, node, lines }) => lines.map((line) => ({ record, node, line })))
    .sort((a, b) => compare(a.line.time, b.line.time));
}

function only<T>(items: unknown, is: (item: unknown) => item is T): readonly T[] {
  return Array.isArray(items) ? items.filter(is) : [];
}

function isSpan(value: unknown): value is Span {
  return hasTexts(value, ["kind", "trace", "service", "endpoint", "status"]) &&
    typeof value.start === "number" &&
    typeof value.ms === "number";
}

function isLine(value: unknown): value is RecordedLine {
  return hasTexts(value, ["time", "level", "message"]);
}

function hasTexts(value: unknown, names: readonly string[]): value is Record<string, unknown> {
  return isObject(value) && names.every((name) => typeof value[name] === "string");
}
