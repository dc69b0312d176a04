/**
 * Streams the calls, events and log lines that the nodes record.
 *
 * @module
 */

import { processOf, type RegisteredNode } from "../../../os/shared/registered_nodes.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { readRecordings, recordingOf } from "../../../os/shared/recordings.ts";
import { MuonError, type ServiceRecord } from "../../../plugin.ts";
import { isCallersMistake } from "../../../runtime/base/model/call_stats.ts";
import type { RecordedLine, Span } from "../../../runtime/base/model/span.ts";
import { formatLogFields, printable } from "./log_fields.ts";
import type { Line, SpanView } from "./model.ts";

/** How often a node sends its new records, in ms. It is just under the second between two updates of the pages. */
const SEND_INTERVAL = 900;
/** How many earlier calls, events and log lines are read from each node when its stream opens. */
const INITIAL_RECORD_COUNT = 1_000;
/** The most processes of which the last log line is remembered. */
const MAX_KNOWN_PROCESSES = 1_000;
/** The fields of a log line that have their own property in {@link Line}, and so are not listed among its other fields. */
const STANDARD_LOG_FIELDS = new Set(["time", "level", "message", "service", "trace"]);

/** The callbacks that receive what the nodes have recorded. */
export interface RecordingReceiver {
  /** Called for each call or event, with the id of its trace. */
  span(trace: string, span: SpanView): void;
  /** Called for each input and output, with the id of their span. */
  payload(span: string, payload: unknown): void;
  /** Called for each HTTP request to a node's site. */
  request(request: unknown): void;
  /** Called once for each log line. */
  line(line: Omit<Line, "id">): void;
}

/** Keeps a stream of recordings open to each process. */
export class RecordingStreams {
  readonly #line: Pick<CommandLine, "mesh" | "system">;
  readonly #receiver: RecordingReceiver;
  readonly #signal: AbortSignal;
  readonly #openStreams = new Map<string, AbortController>();
  /**
   * The processes that responded to the stream request with an error: they record nothing, or deny access to the
   * dashboard. They are not requested again.
   */
  readonly #refusingProcesses = new Set<string>();
  /** The time of the last line of each process, and how many of its lines had that time. */
  readonly #lastLines = new Map<string, { readonly time: string; readonly count: number }>();

  /** @param options `to` receives the recordings. Aborting `signal` ends all streams. */
  constructor(
    line: Pick<CommandLine, "mesh" | "system">,
    options: { readonly to: RecordingReceiver; readonly signal: AbortSignal },
  ) {
    this.#line = line;
    this.#receiver = options.to;
    this.#signal = options.signal;
  }

  /** Opens streams to the processes of these nodes, and closes the streams to all other processes. */
  followOnly(targets: readonly RegisteredNode[], names: ReadonlyMap<RegisteredNode["node"], string>): void {
    const targetsByProcess = new Map(targets.map((target) => [processOf(target), target]));
    for (const [process, stop] of this.#openStreams) if (!targetsByProcess.has(process)) stop.abort();
    for (const [process, target] of targetsByProcess) {
      if (this.#openStreams.has(process) || this.#refusingProcesses.has(process)) continue;
      const stop = new AbortController();
      this.#openStreams.set(process, stop);
      void this.#followNode(target, {
        name: names.get(target.node) ?? "",
        signal: AbortSignal.any([stop.signal, this.#signal]),
      })
        .catch((thrown) => {
          const { answered } = MuonError.from(thrown);
          if (answered) this.#refusingProcesses.add(process);
        })
        .finally(() => this.#openStreams.delete(process));
    }
  }

  async #followNode(
    { record, node }: RegisteredNode,
    { name, signal }: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<void> {
    const nodeAccess = { caller: await this.#line.mesh(), system: this.#line.system };
    const request = { latest: INITIAL_RECORD_COUNT, follow: true, interval: SEND_INTERVAL, payloads: true };
    const isNewLine = this.#newLineFilter(processOf({ record, node }));
    for await (
      const { calls, spans, lines, requests = [] } of recordingOf(nodeAccess, { record, node }, {
        request,
        signal,
      })
    ) {
      for (const span of [...calls, ...spans]) addSpan(span, this.#receiver);
      for (const request of requests) this.#receiver.request(request);
      for (const logLine of lines.filter(isNewLine)) {
        if (!isDebugEndpoint(logLine.method)) this.#receiver.line(lineOf(logLine, { record, name }));
      }
    }
  }

  /**
   * Returns a filter for the lines of a new stream. The stream begins with earlier lines, which a previous stream of the
   * process may have delivered, as before the process stood still.
   */
  #newLineFilter(process: string): (line: RecordedLine) => boolean {
    let delivered = this.#lastLines.get(process);
    let last = { time: "", count: 0 };
    return ({ time }) => {
      last = { time, count: time === last.time ? last.count + 1 : 1 };
      if (delivered && (time === delivered.time ? last.count <= delivered.count : time < delivered.time)) {
        return false;
      }
      // Compare no further line, because the node's clock may be set back.
      delivered = undefined;
      this.#lastLines.delete(process);
      this.#lastLines.set(process, last);
      if (this.#lastLines.size > MAX_KNOWN_PROCESSES) {
        this.#lastLines.delete(this.#lastLines.keys().next().value!);
      }
      return true;
    };
  }
}

/** Asks all nodes for the spans of one trace, as `muon trace` does. */
export async function readSpans(
  line: Pick<CommandLine, "mesh" | "system">,
  records: readonly ServiceRecord[],
  { trace, to, signal }: { readonly trace: string; readonly to: SpanReceiver; readonly signal: AbortSignal },
): Promise<void> {
  await readRecordings({ caller: await line.mesh(), system: line.system }, records, {
    request: { what: ["calls", "spans"], trace, payloads: true },
    signal,
    take: ({ calls, spans }) => [...calls, ...spans].forEach((span) => addSpan(span, to)),
  });
}

type SpanReceiver = Pick<RecordingReceiver, "span" | "payload">;

function addSpan({ payload, ...span }: Span, receiver: SpanReceiver): void {
  if (isDebugEndpoint(span.endpoint)) return;
  const hasPayload = payload !== undefined && span.id !== undefined;
  if (hasPayload) receiver.payload(span.id!, payload);
  const isMistake = (span.kind === "client" || span.kind === "server") && isCallersMistake(span.status);
  receiver.span(span.trace, { ...span, ...hasPayload && { hasPayload }, ...isMistake && { isMistake } });
}

/** Whether an endpoint is a `Debug.*` endpoint, which tools such as the dashboard call. */
function isDebugEndpoint(endpoint: unknown): boolean {
  return typeof endpoint === "string" && endpoint.startsWith("Debug.");
}

function lineOf(
  line: Readonly<Record<string, unknown>>,
  { record, name }: { readonly record: ServiceRecord; readonly name: string },
): Omit<Line, "id"> {
  const toText = (value: unknown) => typeof value === "string" ? value : JSON.stringify(value) ?? "";
  const otherFields = Object.entries(line).filter(([key]) => !STANDARD_LOG_FIELDS.has(key));
  return {
    time: toText(line.time),
    level: toText(line.level),
    message: printable(toText(line.message)),
    service: typeof line.service === "string" ? line.service : record.name,
    node: name,
    fields: formatLogFields(otherFields),
    ...(typeof line.trace === "string" ? { trace: line.trace } : {}),
  };
}
