/**
 * Reads traces by querying each node.
 *
 * @module
 */

import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import type { RecentRequest, Span } from "../../runtime/base/model/span.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { nodeNameOf, recordsOf } from "../shared/registered_nodes.ts";
import {
  linesOf,
  type NodeSpan,
  readRecordings,
  type Recording,
  spansOf,
  type UnreadNode,
  unreadNodes,
} from "../shared/recordings.ts";
import { BOOLEAN, checked, fields, numberIn, optional, TEXT, TRACE_ID } from "../shared/fields.ts";
import type { FoundTraces, Trace, TraceQuery, Traces, TraceSpan } from "./trace.ts";

/** The maximum numbers of spans and log lines in a result, which must fit into one message. */
const RESULT_LIMITS = { spans: 1_000, lines: 100 };

/** Schema of the input of `Trace.Read`. */
export const TRACE_KEY: StandardSchemaV1<{ readonly id: string }> = fields<{ id: string }>({ id: TRACE_ID });

/** Schema of a {@link TraceQuery}. */
export const TRACE_QUERY: StandardSchemaV1<TraceQuery> = fields<TraceQuery>({
  service: optional(TEXT),
  endpoint: optional(TEXT),
  failed: optional(BOOLEAN),
  minDuration: optional(numberIn(0)),
  since: optional(numberIn(0)),
  limit: optional(numberIn(1, RESULT_LIMITS.spans)),
});

/** Implements {@link Traces} with `Debug.Recent`. */
export class NodeTraces implements Traces {
  readonly #context: ResourceContext;

  constructor(context: ResourceContext) {
    this.#context = context;
  }

  async read(id: string, options: { readonly signal?: AbortSignal } = {}): Promise<Trace> {
    checkOptionNames(options, { names: ["signal"], of: "traces.read" });
    const { signal } = options;
    checked(TRACE_KEY, { id }, "trace");
    const recordings: Recording[] = [];
    const unread = await this.#queryNodes({ trace: id }, (recording) => recordings.push(recording), signal);
    const [spans, lines] = [spansOf(recordings), linesOf(recordings)];
    const omittedCount = spans.splice(RESULT_LIMITS.spans).length + lines.splice(RESULT_LIMITS.lines).length;
    return {
      spans: spans.map(toTraceSpan),
      lines: lines.map((item) => ({ ...item.line, recordedBy: nodeNameOf(item) })),
      omitted: omittedCount,
      unread,
    };
  }

  async search(input?: TraceQuery, options: { readonly signal?: AbortSignal } = {}): Promise<FoundTraces> {
    checkOptionNames(options, { names: ["signal"], of: "traces.search" });
    const { signal } = options;
    const { limit = 20, ...query } = checked(TRACE_QUERY, input, "query");
    let newestSpans: readonly NodeSpan[] = [];
    const unread = await this.#queryNodes({ what: ["calls", "spans"] }, (recording) => {
      const candidates = [
        ...newestSpans,
        ...spansOf([recording]).filter(({ span }) => matchesQuery(span, query)),
      ];
      candidates.sort((a, b) => b.span.start - a.span.start);
      const spansByTrace = Map.groupBy(candidates, ({ span }) => span.trace || span);
      newestSpans = Array.from(spansByTrace.values(), ([latest]) => latest!).slice(0, limit);
    }, signal);
    return { spans: newestSpans.map(toTraceSpan), unread };
  }

  async #queryNodes(
    request: RecentRequest,
    take: (recording: Recording) => void,
    signal?: AbortSignal,
  ): Promise<readonly UnreadNode[]> {
    const records = await recordsOf(this.#context.registry, { signal });
    return unreadNodes(await readRecordings(this.#context, records, { request, signal, take }));
  }
}

function toTraceSpan(item: NodeSpan): TraceSpan {
  return { ...item.span, recordedBy: nodeNameOf(item) };
}

function matchesQuery(
  span: Span,
  { service, endpoint, failed, minDuration = 0, since = 0 }: TraceQuery,
): boolean {
  return (service === undefined || span.service === service) &&
    (endpoint === undefined || span.endpoint === endpoint) &&
    (failed === undefined || failed === (span.status !== "ok")) && span.ms >= minDuration &&
    span.start >= since;
}
