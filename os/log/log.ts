/**
 * Reads the latest log lines of all nodes, directly from the nodes that wrote them.
 *
 * @module
 */

import type { RecordedLine } from "../../runtime/base/model/span.ts";
import type { NodeName } from "../shared/registered_nodes.ts";
import type { UnreadNode } from "../shared/recordings.ts";

/** Which lines to read. */
export interface LogQuery {
  /** Only lines of the processes that serve this service. @default {all} */
  readonly service?: string;
  /** The lowest level to include. @default {"debug"} */
  readonly level?: RecordedLine["level"];
  /** The earliest time to include, in ms since the epoch. @default {all that the nodes have} */
  readonly since?: number;
  /** Only lines of the trace with this id. @default {all} */
  readonly trace?: string;
  /** Whether to continue with new lines and new nodes, until the signal is aborted. @default {false} */
  readonly follow?: boolean;
}

/** A log line of some node. */
export interface LogEntry extends RecordedLine {
  /** The node that wrote the line. */
  readonly recordedBy: NodeName;
}

/** One batch of the log lines that a query finds. */
export interface LogBatch {
  /** Up to 100 lines, the oldest first. */
  readonly lines: readonly LogEntry[];
  /** The nodes that could not be read, so that their lines are missing. */
  readonly unread: readonly UnreadNode[];
}

/** Reads the log lines of all nodes. Each process keeps its latest 1,000 lines in memory. */
export interface Logs {
  /**
   * Yields the matching lines in at least one batch. Aborting the signal ends the iteration without an error.
   *
   * @throws {MuonError} `invalid_argument` for a wrong query; `unavailable`, if the registry cannot be read.
   */
  read(query?: LogQuery, options?: { readonly signal?: AbortSignal }): AsyncIterable<LogBatch>;
}
