/**
 * Traces without a collector: each node keeps its latest spans, and a reader puts them together.
 *
 * @module
 */

import type { Span } from "../../runtime/base/model/span.ts";
import type { LogEntry } from "../log/log.ts";
import type { NodeName } from "../shared/registered_nodes.ts";
import type { UnreadNode } from "../shared/recordings.ts";

/** A span of some node. */
export interface TraceSpan extends Span {
  /** The node that recorded the span. */
  readonly recordedBy: NodeName;
}

/** The path of one request through all services. */
export interface Trace {
  /** The trace's first 1,000 spans, sorted by their start. Their `id` and `parent` form a tree. */
  readonly spans: readonly TraceSpan[];
  /** The trace's first 100 log lines, sorted by time. */
  readonly lines: readonly LogEntry[];
  /** How many later spans and lines were left out. */
  readonly omitted: number;
  /** The nodes that could not be read, so that their part of the trace is missing. */
  readonly unread: readonly UnreadNode[];
}

/** Which traces to find: those with a span that meets all conditions. */
export interface TraceQuery {
  /** Service that was called, or that published or handled an event. */
  readonly service?: string;
  /** Endpoint or topic: `Orders.Place`. */
  readonly endpoint?: string;
  /** Whether the span failed. */
  readonly failed?: boolean;
  /** The minimum duration of the span, in ms. */
  readonly minDuration?: number;
  /** The earliest start of the span, in ms since the epoch. */
  readonly since?: number;
  /** The maximum number of traces to return, up to 1,000. @default {20} */
  readonly limit?: number;
}

/** Result of a search. */
export interface FoundTraces {
  /** The latest matching span of each trace, the newest first. Pass its `trace` to {@link Traces.read}. */
  readonly spans: readonly TraceSpan[];
  /** The nodes that could not be searched. */
  readonly unread: readonly UnreadNode[];
}

/**
 * Reads traces. Its methods reject with `invalid_argument` for a wrong input, and with `unavailable` if the registry is
 * unreachable.
 */
export interface Traces {
  /** Returns the spans and log lines that the nodes have recorded for a trace. An unknown trace has no spans. */
  read(id: string, options?: { readonly signal?: AbortSignal }): Promise<Trace>;
  /**
   * Finds traces. For traces that are not sampled, the nodes have only the calls that failed or were slow. A search
   * transfers all spans of all registered processes. It does not include a process that only makes calls.
   */
  search(query?: TraceQuery, options?: { readonly signal?: AbortSignal }): Promise<FoundTraces>;
}
