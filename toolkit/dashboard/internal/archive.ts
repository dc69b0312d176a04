/**
 * Finds calls, payloads and log lines for the pages. Each search combines what the dashboard has stored, which outlasts a
 * crash, with what the nodes still know, which reaches further back.
 *
 * @module
 */

import type { ServiceRecord } from "../../../plugin.ts";
import type { RecentRequest, SpanSearch } from "../../../runtime/base/model/span.ts";
import { searchSpans } from "../../../runtime/tracing/span_search.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { type LogQuery, LogStore } from "./logs.ts";
import type { CallPage, FoundTrace, Line, LogPage, PayloadView } from "./model.ts";
import { PayloadStore } from "./payloads.ts";
import { askNodes, type RecordingReceiver } from "./recordings.ts";
import { TraceStore } from "./traces.ts";

const CALLS_PER_PAGE = 40;
const TRACE_ID = /\b[\da-f]{32}\b/i;

/** Selects calls, as the filters of a page's address do. */
export interface CallQuery {
  readonly service?: string;
  /** An endpoint or a topic. */
  readonly endpoint?: string;
  /** `failed` or `slowest`. @default {the latest calls} */
  readonly show?: string;
  /** How many calls come before the page. */
  readonly skip?: string;
}

/** Stores what the nodes have sent, and searches it together with the nodes' own recordings. */
export class Archive {
  readonly traces: TraceStore = new TraceStore();
  readonly logs: LogStore = new LogStore();
  readonly payloads: PayloadStore = new PayloadStore();
  readonly #line: Pick<CommandLine, "mesh" | "system">;
  readonly #currentRecords: () => readonly ServiceRecord[];

  /** @param currentRecords Returns the records of the nodes to ask. */
  constructor(line: Pick<CommandLine, "mesh" | "system">, currentRecords: () => readonly ServiceRecord[]) {
    this.#line = line;
    this.#currentRecords = currentRecords;
  }

  /** Returns a page of the traces that match. Each has only its matching spans. */
  async findCalls({ service, endpoint, show, skip }: CallQuery, signal: AbortSignal): Promise<CallPage> {
    const start = Math.max(0, Math.trunc(Number(skip)) || 0);
    const end = start + CALLS_PER_PAGE;
    const search: SpanSearch = {
      service,
      endpoint,
      failed: show === "failed",
      slowest: show === "slowest",
      limit: Math.min(end + 1, Number.MAX_SAFE_INTEGER),
    };
    const found = new TraceStore(Infinity);
    for (const span of searchSpans(this.traces.spans(), search).flat()) found.add(span.trace, span);
    const unreadCount = await this.#ask({ what: ["calls", "spans"], search }, signal, {
      span: (trace, span) => found.add(trace, span),
    });
    const traces = searchSpans(found.spans(), search)
      .map((spans) => ({ id: spans[0]!.trace, spans: spans.sort((a, b) => a.start - b.start) }));
    return { traces: traces.slice(start, end), unreadCount, ...traces.length > end && { next: String(end) } };
  }

  /** Returns the spans of a trace. An unknown trace has none. */
  async readTrace(id: string, signal: AbortSignal): Promise<FoundTrace> {
    const found = new TraceStore(Infinity);
    for (const span of this.traces.find(id)?.spans ?? []) found.add(id, span);
    // A span without a trace has an id only in the dashboard.
    const trace = id.startsWith("-") ? "" : id;
    const unreadCount = await this.#ask({ what: ["calls", "spans"], trace, payloads: true }, signal, {
      span: (trace, span) => found.add(trace, span),
      payload: (span, payload) => this.payloads.add(span, payload),
    });
    return { id, spans: found.find(id)?.spans ?? [], unreadCount };
  }

  /** Returns the input and output of a span of a trace, or `null` if they are no longer known. */
  async readPayload(
    { span = "", trace }: { readonly span?: string; readonly trace?: string },
    signal: AbortSignal,
  ): Promise<PayloadView | null> {
    if (trace !== undefined && this.payloads.of(span) === null) await this.readTrace(trace, signal);
    return this.payloads.of(span);
  }

  /** Returns a page of the log lines that match. If the words have the id of a trace, the nodes are asked too. */
  async findLines(query: LogQuery, signal: AbortSignal): Promise<LogPage> {
    const trace = TRACE_ID.exec(query.words ?? "")?.[0].toLowerCase();
    if (trace === undefined) return this.logs.find(query);
    const nodeLines: Omit<Line, "id">[] = [];
    await this.#ask({ what: ["lines"], trace }, signal, { line: (line) => nodeLines.push(line) });
    return this.logs.matching({ words: trace }, nodeLines).find(query);
  }

  #ask(request: RecentRequest, signal: AbortSignal, to: Partial<RecordingReceiver>): Promise<number> {
    return askNodes(this.#line, this.#currentRecords(), { request, signal, to });
  }
}
