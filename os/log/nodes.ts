/**
 * Reads logs by querying each node.
 *
 * @module
 */

import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import type { RecordedLine } from "../../runtime/base/model/span.ts";
import { LOG_LEVELS } from "../../runtime/base/log/logger.ts";
import { isoTime } from "../../runtime/base/util/iso_time.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { followLines } from "../shared/follow_lines.ts";
import { nodeNameOf, recordsOf } from "../shared/registered_nodes.ts";
import {
  linesOf,
  type NodeLine,
  type NodeReadFailure,
  readRecordings,
  type Recording,
  unreadNodes,
} from "../shared/recordings.ts";
import { BOOLEAN, checked, fields, numberIn, oneOf, optional, TEXT, TRACE_ID } from "../shared/fields.ts";
import type { LogBatch, LogQuery, Logs } from "./log.ts";

/** The maximum number of lines in a batch. Even with 8,000 characters each, they fit into one message. */
const BATCH_SIZE = 100;

/** Schema of a {@link LogQuery}. */
export const LOG_QUERY: StandardSchemaV1<LogQuery> = fields<LogQuery>({
  service: optional(TEXT),
  level: optional(oneOf(LOG_LEVELS)),
  since: optional(numberIn(0, 1e14)),
  trace: optional(TRACE_ID),
  follow: optional(BOOLEAN),
});

/** Whether a line has the level and the time that a query asks for. */
export function matchesLogQuery(line: RecordedLine, { level = "debug", since }: LogQuery): boolean {
  return LOG_LEVELS.indexOf(line.level) >= LOG_LEVELS.indexOf(level) &&
    (since === undefined || line.time >= isoTime(Math.floor(since)));
}

/** Implements {@link Logs} with `Debug.Recent`. */
export class NodeLogs implements Logs {
  readonly #context: ResourceContext;

  constructor(context: ResourceContext) {
    this.#context = context;
  }

  async *read(
    input?: LogQuery,
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<LogBatch, void> {
    checkOptionNames(options, { names: ["signal"], of: "logs.read" });
    const { signal } = options;
    const query = checked(LOG_QUERY, input, "query");
    const { service, trace } = query;
    const findRecords = () => recordsOf(this.#context.registry, { service, signal });
    if (query.follow) {
      for await (
        const { lines, unread: readFailures } of followLines(this.#context, {
          records: findRecords,
          trace,
          signal,
        })
      ) {
        yield* batchesOf(lines.filter(({ line }) => matchesLogQuery(line, query)), readFailures);
      }
      return;
    }
    const recordings: Recording[] = [];
    try {
      const readFailures = await readRecordings(this.#context, await findRecords(), {
        request: { what: ["lines"], trace },
        signal,
        take: (recording) =>
          recordings.push({
            ...recording,
            lines: recording.lines.filter((line) => matchesLogQuery(line, query)),
          }),
      });
      yield* batchesOf(linesOf(recordings), readFailures);
    } catch (error) {
      if (signal?.aborted !== true) throw error;
    }
  }
}

function* batchesOf(
  lines: readonly NodeLine[],
  readFailures: readonly NodeReadFailure[],
): Generator<LogBatch, void> {
  for (let offset = 0; offset === 0 || offset < lines.length; offset += BATCH_SIZE) {
    yield {
      lines: lines.slice(offset, offset + BATCH_SIZE).map((nodeLine) => ({
        ...nodeLine.line,
        recordedBy: nodeNameOf(nodeLine),
      })),
      unread: offset === 0 ? unreadNodes(readFailures) : [],
    };
  }
}
