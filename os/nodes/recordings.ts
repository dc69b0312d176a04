/**
 * Reads what nodes have recorded, by `Debug.Recent`: calls, spans and log lines. The OS and the toolkit share it.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { isObject, type ServiceRecord } from "../../runtime/model/record/record.ts";
import { compare } from "../../runtime/model/record/record_set.ts";
import type { Recent, RecentRequest, RecordedLine, Span } from "../../runtime/model/span.ts";
import { NODE_TIMEOUT, type NodeAccess, streamAsOwner } from "./owner_call.ts";
import { askEach, lacksEndpoint, nameOf, type NodeName, type Place, processesOf } from "./places.ts";

/** Most items in the response of one node. A full recorder sends 50. */
const MOST_ITEMS = 100;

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
  access: NodeAccess,
  place: Place,
  { request, signal }: { readonly request: RecentRequest; readonly signal: AbortSignal },
): AsyncGenerator<Recording, void> {
  const call = { endpoint: "Debug.Recent", input: request, signal };
  for await (const item of streamAsOwner<Partial<Recent> | null>(access, place, call)) {
    // Any program can be a node, and respond with anything.
    yield {
      ...place,
      calls: only(item?.calls, isSpan),
      spans: only(item?.spans, isSpan),
      lines: only(item?.lines, isLine),
      ...Array.isArray(item?.requests) && { requests: item.requests },
    };
  }
}

/**
 * Asks each process for its records, once. A node has three times the timeout to end its response.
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
  const { system: { clock }, timeout = NODE_TIMEOUT } = access;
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
