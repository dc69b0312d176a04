/** `muon trace` */
import type { RecordedLine, Span } from "../../../runtime/base/model/span.ts";
import { nodeNameOf } from "../../../os/shared/registered_nodes.ts";
import { linesOf, type NodeSpan, spansOf } from "../../../os/shared/recordings.ts";
import type { Node } from "../../../plugin.ts";
import { CommandError, defineCommand, type Io, wrongUse } from "../command.ts";
import { readRecordings } from "../internal/recordings.ts";
import { allServiceRecords, shortNodeIdsOf } from "../services.ts";
import { formatMillis } from "../view/duration.ts";
import { jsonLine, printJson } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";
import { type Cell, formatTable } from "../view/table.ts";
import { formatNodeLogLine } from "./logs.ts";

/** The most traces that `muon trace` lists without an id. */
const MAX_LISTED_TRACES = 10;

export default defineCommand({
  summary: "Shows one request through all services, or lists the latest failed and slow ones",
  usage: "[ID]",
  words: ["any"],
  examples: ["trace", "trace 4bf92f3577b34da6a3ce929d0e0e4736"],
  details:
    `Log lines and errors have the id as trace; a traceparent is taken, too. The nodes record all calls of a trace that
begins in a process on a terminal, or for which OTEL_TRACES_SAMPLER_ARG says so; of others those that failed or were slow.`,
  needs: "mesh",
  async run(io, commandLine) {
    const [traceArgument, unexpectedArgument] = commandLine.words;
    const traceId = /^(?:00-)?([\da-f]{32})(?:-[\da-f]{16}-[\da-f]{2})?$/.exec(traceArgument ?? "")?.[1];
    if (traceArgument !== undefined && traceId === undefined || unexpectedArgument !== undefined) {
      throw wrongUse("trace takes the id of a trace: 32 digits and letters from a to f", "muon trace");
    }
    const records = await allServiceRecords(await commandLine.registry(), io.signal);
    if (traceId === undefined) {
      showLatestTraces(
        io,
        spansOf(await readRecordings(commandLine, records, { request: { what: ["calls"] }, io })),
      );
      return 0;
    }
    const recordings = await readRecordings(commandLine, records, { request: { trace: traceId }, io });
    const spans = spansOf(recordings);
    const logLines = linesOf(recordings);
    if (spans.length + logLines.length === 0) {
      throw new CommandError(`No node has recorded anything of trace ${traceId}`, {
        next: "run a service on a terminal, or with OTEL_TRACES_SAMPLER_ARG=1, to record all traces",
      });
    }
    if (io.json) {
      printJson(io, {
        trace: traceId,
        spans: spans.map((nodeSpan) => ({ ...nodeSpan.span, recordedBy: nodeNameOf(nodeSpan) })),
        lines: logLines.map((nodeLine) => ({ ...nodeLine.line, recordedBy: nodeNameOf(nodeLine) })),
      });
      return 0;
    }
    const shortIdByNode = shortNodeIdsOf(records);
    if (spans.length > 0) {
      const columns = [
        { title: "CALL", flexible: true },
        { title: "NODE" },
        { title: "AT MS", right: true },
        { title: "MS", right: true },
        { title: "STATUS" },
      ];
      const traceStartAt = Math.min(...spans.map(({ span }) => span.start));
      io.out(formatTable(columns, spanTreeRowsOf(spans, { ids: shortIdByNode, from: traceStartAt }), { io }));
    } else io.out(styleOf(io).dim("No node has a call of this trace, only log lines.") + "\n");
    if (spans.some(({ span }) => span.id === undefined)) {
      io.out(styleOf(io).dim("This trace was not sampled: it has only its failed and slow calls.") + "\n");
    }
    const logTexts = logLines.map(({ line: { trace: _, ...logLine }, ...recordingNode }) => {
      const stacks = stacksOf(logLine.error ?? logLine);
      if (stacks.length > 0) Reflect.deleteProperty(logLine, logLine.error === undefined ? "stack" : "error");
      const stackLines = stacks.join("\ncaused by: ").split("\n").filter(Boolean);
      const indentedStackText = stackLines.map((stackLine) => `    ${sanitize(stackLine)}\n`).join("");
      return formatNodeLogLine({ ...recordingNode, line: logLine as RecordedLine }, {
        io,
        ids: shortIdByNode,
      }) +
        indentedStackText;
    });
    if (logTexts.length > 0) io.out(`\n${logTexts.join("")}`);
    return 0;
  },
});

/**
 * Returns the stacks of a logged error and of its causes. If a stack lacks the error's message, the message is added
 * before it.
 */
function stacksOf(error: unknown): readonly string[] {
  const { stack, name, message = "", cause, errors: aggregatedErrors } = Object(error);
  if (typeof stack !== "string") return [];
  const causeStacks = [cause ?? [], aggregatedErrors ?? []].flat().flatMap((innerError) =>
    typeof innerError?.stack === "string" ? stacksOf(innerError) : jsonLine(innerError)
  );
  return [name === undefined || stack.includes(message) ? stack : `${message}\n${stack}`, ...causeStacks];
}

/**
 * Lists the latest traces. Each trace is represented by the failed call that started last, because the failure usually
 * began there.
 */
function showLatestTraces(io: Io, spans: readonly NodeSpan[]): void {
  const spansByTrace = Map.groupBy(spans.map(({ span }) => span), (span) => span.trace || span);
  const representativeSpans = [...spansByTrace.values()].map((traceSpans) =>
    traceSpans.findLast(({ status }) => status !== "ok") ?? traceSpans.at(-1)!
  );
  // Show one entry per call name and status, so that a frequent failure does not hide a rare one.
  const spansByNameAndStatus = Map.groupBy(
    representativeSpans,
    (span) => `${spanNameOf(span)} ${span.status}`,
  );
  const latestSpans = [...spansByNameAndStatus.values()].map((similarSpans) => ({
    ...similarSpans.at(-1)!,
    count: similarSpans.length,
  }))
    .sort((a, b) => a.start - b.start).slice(-MAX_LISTED_TRACES);
  if (io.json) return printJson(io, latestSpans);
  if (latestSpans.length === 0) return io.out("No node has recorded a failed or slow call.\n");
  const { dim, red } = styleOf(io);
  for (const span of latestSpans) {
    const { start: startedAt, ms: durationMs, status, detail = "", trace: traceId, count: occurrenceCount } =
      span;
    const repeatCountText = occurrenceCount > 1 ? dim(`  (and ${occurrenceCount - 1} before)`) : "";
    const outcomeText = status === "ok"
      ? `took ${formatMillis(durationMs)} ms`
      : red(sanitize(`${status}: ${detail}`));
    io.out(
      `${dim(new Date(startedAt).toISOString().slice(11, 19))} ${
        sanitize(spanNameOf(span))
      }  ${outcomeText}${repeatCountText}\n`,
    );
    if (traceId !== "") io.out(`${dim(`    → muon trace ${sanitize(traceId)}`)}\n`);
  }
}

/** Returns table rows that show the spans as a tree: the calls that a handler makes are indented below the handler. */
function spanTreeRowsOf(
  spans: readonly NodeSpan[],
  { ids: shortIdByNode, from: traceStartAt }: {
    readonly ids: ReadonlyMap<Node, string>;
    readonly from: number;
  },
): readonly (readonly Cell[])[] {
  const spanIds = new Set(spans.map(({ span }) => span.id));
  const childrenByParent = Map.groupBy(
    spans,
    ({ span: { parent: parentSpanId } }) => spanIds.has(parentSpanId) ? parentSpanId : undefined,
  );
  const rows: (readonly Cell[])[] = [];
  const addRows = (nodeSpan: NodeSpan, depth: number) => {
    const { span, node } = nodeSpan;
    const children = span.id === undefined ? [] : childrenByParent.get(span.id) ?? [];
    const [firstChild] = children;
    // Merge a client span with its server span into one row, unless the call was retried and handled more than once.
    const isClientServerPair = span.kind === "client" && children.length === 1 &&
      firstChild!.span.kind === "server";
    if (isClientServerPair) {
      return addRows(
        { ...firstChild!, span: { ...firstChild!.span, start: span.start, ms: span.ms } },
        depth,
      );
    }
    const hasFailed = span.status !== "ok";
    const statusText = span.detail === undefined ? span.status : `${span.status}: ${span.detail}`;
    rows.push([
      "  ".repeat(depth) + (span.kind === "client" ? `${span.from ?? nodeSpan.record.name} calls ` : "") +
      spanNameOf(span),
      shortIdByNode.get(node) ?? node.id,
      formatMillis(span.start - traceStartAt),
      formatMillis(span.ms),
      hasFailed ? { text: statusText, colour: "red" } : statusText,
    ]);
    for (const child of children) addRows(child, depth + 1);
  };
  for (const rootSpan of childrenByParent.get(undefined) ?? []) addRows(rootSpan, 0);
  return rows;
}

function spanNameOf({ kind, service: serviceName, endpoint }: Span): string {
  if (kind === "producer") return `publishes ${endpoint}`;
  return kind === "consumer" ? `${serviceName} handles ${endpoint}` : `${serviceName} ${endpoint}`;
}
