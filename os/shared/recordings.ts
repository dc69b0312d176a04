/**
 * Reads the calls, spans and log lines that nodes have recorded, through `Debug.Recent`. Both `muon os` and the toolkit
 * use this file.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { isObject, type ServiceRecord } from "../../runtime/base/model/record/record.ts";
import { compare } from "../../runtime/base/model/record/record_set.ts";
import type { Recent, RecentRequest, RecordedLine, Span } from "../../runtime/base/model/span.ts";
import { NODE_TIMEOUT, type NodeAccess, streamAsOwner } from "./owner_call.ts";
import {
  lacksEndpoint,
  type NodeName,
  nodeNameOf,
  processesOf,
  queryEachNode,
  type RegisteredNode,
} from "./registered_nodes.ts";

/** The maximum number of stream items that are accepted from one node. A node with a full recorder sends 50. */
const MAX_RESPONSE_ITEMS = 100;

/** What a node has recorded. */
export interface Recording extends RegisteredNode, Recent {}

/** A span, and the node that recorded it. */
export interface NodeSpan extends RegisteredNode {
  /** The span. */
  readonly span: Span;
}

/** A log line, and the node that wrote it. */
export interface NodeLine extends RegisteredNode {
  /** The line. */
  readonly line: RecordedLine;
}

/** A node that could not be read. */
export interface NodeReadFailure extends RegisteredNode {
  /** Why the node could not be read. */
  readonly error: MuonError;
}

/** A node whose part of a result is missing. */
export interface UnreadNode extends NodeName {
  /** Why the node could not be read. */
  readonly error: string;
}

/** Streams what one node has recorded. With `follow` in the request, the stream continues until the signal is aborted. */
export async function* recordingOf(
  access: NodeAccess,
  registeredNode: RegisteredNode,
  { request, signal }: { readonly request: RecentRequest; readonly signal: AbortSignal },
): AsyncGenerator<Recording, void> {
  const call = { endpoint: "Debug.Recent", input: request, signal };
  for await (const item of streamAsOwner<Partial<Recent> | null>(access, registeredNode, call)) {
    // Keep only well-formed items, because any program can register as a node and respond with anything.
    yield {
      ...registeredNode,
      calls: validItemsOf(item?.calls, isSpan),
      spans: validItemsOf(item?.spans, isSpan),
      lines: validItemsOf(item?.lines, isLine),
      ...Array.isArray(item?.requests) && { requests: item.requests },
    };
  }
}

/**
 * Reads once what each process has recorded. A node must finish its response within three times the timeout.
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
): Promise<readonly NodeReadFailure[]> {
  const { system: { clock }, timeout = NODE_TIMEOUT } = access;
  const endlessResponseError = () => new MuonError("deadline_exceeded", "its response does not end");
  const readFailures = await queryEachNode(processesOf(records), async (registeredNode) => {
    const timeoutController = new AbortController();
    const timer = clock.after(3 * timeout, () => timeoutController.abort(endlessResponseError()));
    const options = {
      request,
      signal: signal === undefined
        ? timeoutController.signal
        : AbortSignal.any([signal, timeoutController.signal]),
    };
    try {
      let itemCount = 0;
      for await (const recording of recordingOf(access, registeredNode, options)) {
        if (++itemCount > MAX_RESPONSE_ITEMS) throw endlessResponseError();
        take(recording);
      }
      return [];
    } catch (error) {
      signal?.throwIfAborted();
      return [{ ...registeredNode, error: MuonError.from(error) }];
    } finally {
      timer.cancel();
    }
  });
  return readFailures.flat();
}

/** Converts unread nodes into their format for a response. Leaves out nodes that record nothing, such as Go Micro's. */
export function unreadNodes(readFailures: readonly NodeReadFailure[]): readonly UnreadNode[] {
  return readFailures.filter(({ error }) => !lacksEndpoint(error)).map((unreadNode) => ({
    ...nodeNameOf(unreadNode),
    error: unreadNode.error.detail,
  }));
}

/** Returns the spans, together with the failed and slow calls of traces that are not sampled, sorted by their start. */
export function spansOf(recordings: readonly Recording[]): NodeSpan[] {
  // Deduplicate by span id. A sampled call that failed is in both lists, and stays in `calls` for longer.
  const spansById = new Map<unknown, NodeSpan>();
  for (const { record, node, calls, spans } of recordings) {
    for (const span of [...spans, ...calls]) spansById.set(span.id ?? span, { record, node, span });
  }
  return [...spansById.values()].sort((a, b) => a.span.start - b.span.start);
}

/** Returns the log lines of all recordings, sorted by time. */
export function linesOf(recordings: readonly Recording[]): NodeLine[] {
  return recordings.flatMap(({ record, node, lines }) => lines.map((line) => ({ record, node, line })))
    .sort((a, b) => compare(a.line.time, b.line.time));
}

function validItemsOf<T>(items: unknown, isValid: (item: unknown) => item is T): readonly T[] {
  return Array.isArray(items) ? items.filter(isValid) : [];
}

function isSpan(value: unknown): value is Span {
  return hasStringFields(value, ["kind", "trace", "service", "endpoint", "status"]) &&
    typeof value.start === "number" &&
    typeof value.ms === "number";
}

function isLine(value: unknown): value is RecordedLine {
  return hasStringFields(value, ["time", "level", "message"]);
}

function hasStringFields(value: unknown, names: readonly string[]): value is Record<string, unknown> {
  return isObject(value) && names.every((name) => typeof value[name] === "string");
}
