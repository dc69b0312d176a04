/**
 * Streams the calls, events and log lines that the nodes record.
 *
 * @module
 */

import { processOf, type RegisteredNode, registeredNodesOf } from "../../../os/shared/registered_nodes.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { readRecordings, type Recording, recordingOf, unreadNodes } from "../../../os/shared/recordings.ts";
import { MuonError, type ServiceRecord } from "../../../plugin.ts";
import { isCallersMistake } from "../../../runtime/base/model/call_stats.ts";
import type { RecentRequest, RecordedLine, Span } from "../../../runtime/base/model/span.ts";
import { formatLogFields, printable } from "./log_fields.ts";
import type { Line, SpanView } from "./model.ts";
import { shortIdsByNodeOf } from "./views.ts";

/** How often a node sends its new records, in ms. It is just under the second between two updates of the pages. */
const SEND_INTERVAL = 900;
/** How many earlier calls, events and log lines are read from each node when its stream opens. */
const INITIAL_RECORD_COUNT = 1_000;
/** The most processes of which the last log line is remembered. */
const MAX_KNOWN_PROCESSES = 1_000;
/** The fields of a log line that have their own property in {@link Line}, and so are not listed among its other fields. */
const STANDARD_LOG_FIELDS = new Set(["time", "level", "message", "service", "trace"]);
const LOST_NODE_MESSAGE =
  "The dashboard has lost this node. Its last lines may be missing here: see the output of its process";

/** The callbacks that receive what the nodes have recorded. */
export interface RecordingReceiver {
  /** Called for each call or event, with the id of its trace. */
  span(trace: string, span: SpanView): void;
  /** Called for each input and output, with their span. */
  payload(span: SpanView, payload: unknown): void;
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
   * dashboard. They are not requested again while they are followed.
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
    const targetsByProcess = Map.groupBy(targets, processOf);
    for (const [process, stop] of this.#openStreams) if (!targetsByProcess.has(process)) stop.abort();
    for (const process of this.#refusingProcesses) {
      if (!targetsByProcess.has(process)) this.#refusingProcesses.delete(process);
    }
    for (const [process, processNodes] of targetsByProcess) {
      if (this.#openStreams.has(process) || this.#refusingProcesses.has(process)) continue;
      const stop = new AbortController();
      this.#openStreams.set(process, stop);
      void this.#followProcess(processNodes, {
        name: names.get(processNodes.at(-1)!.node) ?? "",
        signal: AbortSignal.any([stop.signal, this.#signal]),
      }).finally(() => this.#openStreams.delete(process));
    }
  }

  async #followProcess(
    processNodes: readonly RegisteredNode[],
    { name, signal }: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<void> {
    const target = processNodes.at(-1)!;
    const request = { latest: INITIAL_RECORD_COUNT, follow: true, interval: SEND_INTERVAL, payloads: true };
    const isNewLine = this.#newLineFilter(processOf(target));
    let hasBegun = false;
    try {
      const nodeAccess = { caller: await this.#line.mesh(), system: this.#line.system };
      for await (const recording of recordingOf(nodeAccess, target, { request, signal })) {
        hasBegun = true;
        deliver({ ...recording, lines: recording.lines.filter(isNewLine) }, { name, to: this.#receiver });
      }
    } catch (thrown) {
      if (MuonError.from(thrown).answered) return void this.#refusingProcesses.add(processOf(target));
      if (!hasBegun || signal.aborted) return;
      // Mark the gap in the log itself, because a process that crashes has not sent the lines of its last second.
      const time = new Date(this.#line.system.clock.wall()).toISOString();
      for (const { record: { name: service } } of processNodes) {
        this.#receiver.line({
          time,
          level: "error",
          message: LOST_NODE_MESSAGE,
          service,
          node: name,
          fields: "",
        });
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

/**
 * Asks all processes once for their recordings, as `muon trace` does.
 *
 * @returns The number of processes that could not be read.
 */
export async function askNodes(
  line: Pick<CommandLine, "mesh" | "system">,
  records: readonly ServiceRecord[],
  { request, to, signal }: {
    readonly request: RecentRequest;
    readonly to: Partial<RecordingReceiver>;
    readonly signal: AbortSignal;
  },
): Promise<number> {
  const names = shortIdsByNodeOf(registeredNodesOf(records));
  const readFailures = await readRecordings({ caller: await line.mesh(), system: line.system }, records, {
    request,
    signal,
    take: (recording) => deliver(recording, { name: names.get(recording.node) ?? "", to }),
  });
  return unreadNodes(readFailures).length;
}

/** Passes a recording of the node with the abbreviated id `name` to a receiver. */
function deliver(
  { record, calls, spans, lines, requests = [] }: Recording,
  { name, to }: { readonly name: string; readonly to: Partial<RecordingReceiver> },
): void {
  for (const span of [...calls, ...spans]) addSpan(span, to);
  for (const request of requests) to.request?.(request);
  for (const line of lines) if (!isDebugEndpoint(line.method)) to.line?.(lineOf(line, { record, name }));
}

function addSpan({ payload, ...span }: Span, receiver: Partial<RecordingReceiver>): void {
  if (isDebugEndpoint(span.endpoint)) return;
  const hasPayload = payload !== undefined && span.id !== undefined;
  if (hasPayload) receiver.payload?.(span, payload);
  const isMistake = (span.kind === "client" || span.kind === "server") && isCallersMistake(span.status);
  receiver.span?.(span.trace, {
    ...span,
    endpoint: printable(span.endpoint),
    ...typeof span.detail === "string" && { detail: printable(span.detail) },
    ...hasPayload && { hasPayload },
    ...isMistake && { isMistake },
  });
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
