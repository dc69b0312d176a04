/**
 * Logs: the latest lines of all nodes, read where they were written.
 *
 * @module
 */

import type { RecordedLine } from "../../runtime/model/span.ts";
import type { NodeName } from "../nodes/places.ts";
import type { UnreadNode } from "../nodes/recordings.ts";

/** Which lines to read. */
export interface LogQuery {
  /** Only those of the processes that serve this service. @default {all} */
  readonly service?: string;
  /** Lowest level. @default {"debug"} */
  readonly level?: RecordedLine["level"];
  /** Earliest time, in ms since the epoch. @default {all that the nodes have} */
  readonly since?: number;
  /** Only those of the trace with this id. @default {all} */
  readonly trace?: string;
  /** Whether to continue with new lines and new nodes, until the signal is aborted. @default {false} */
  readonly follow?: boolean;
}

/** A log line of some node. */
export interface LogEntry extends RecordedLine {
  /** The node that wrote it. */
  readonly recordedBy: NodeName;
}

/** A part of a result. */
export interface LogBatch {
  /** Up to 100 lines, the oldest first. */
  readonly lines: readonly LogEntry[];
  /** Nodes whose lines are missing. */
  readonly unread: readonly UnreadNode[];
}

/** Reads the log lines of all nodes. Each process keeps its latest 1,000 in memory. */
export interface Logs {
  /**
   * Yields at least one batch. The signal ends it without an error.
   *
   * @throws {MuonError} `invalid_argument` for a wrong query; `unavailable`, if the registry cannot be read.
   */
  read(query?: LogQuery, options?: { readonly signal?: AbortSignal }): AsyncIterable<LogBatch>;
}
