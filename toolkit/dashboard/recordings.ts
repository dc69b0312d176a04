/**
 * Follows what the nodes record: their calls, events and log lines.
 *
 * @module
 */

import type { CommandLine } from "../process/command_line.ts";
import { recordingOf } from "../../os/nodes/recordings.ts";
import { MuonError, type ServiceRecord } from "../../plugin.ts";
import { isCallersMistake } from "../../runtime/model/call_stats.ts";
import type { Span } from "../../runtime/model/span.ts";
import { fieldsText } from "./log_fields.ts";
import type { Line, SpanView } from "./model.ts";
import { type Place, processOf } from "./targets.ts";

/** How often a node sends what is new, in ms: pages are updated once a second. */
const INTERVAL = 900;
/** How many earlier calls, events and log lines to read of each node. */
const LATEST = 500;
/** Fields of a log line that have their own place. */
const PLACED = new Set(["time", "level", "message", "service", "trace"]);

/** Who gets what was recorded. */
export interface Recorded {
  /** Called for each call or event, with the id of its trace. */
  span(trace: string, span: SpanView): void;
  /** Called for each input and output, with the id of their span. */
  payload(span: string, payload: unknown): void;
  /** Called for each HTTP request to a node's site. */
  request(request: unknown): void;
  /** Called for each log line. */
  line(line: Line): void;
}

/** Opens a stream to each process, and keeps it open. */
export class Recordings {
  readonly #line: Pick<CommandLine, "mesh" | "system">;
  readonly #to: Recorded;
  readonly #signal: AbortSignal;
  readonly #open = new Map<string, AbortController>();
  /** Processes that record nothing, or not for this one. */
  readonly #silent = new Set<string>();

  /** @param how `signal` ends all streams. */
  constructor(
    line: Pick<CommandLine, "mesh" | "system">,
    how: { readonly to: Recorded; readonly signal: AbortSignal },
  ) {
    this.#line = line;
    this.#to = how.to;
    this.#signal = how.signal;
  }

  /** Follows these nodes, and no others. */
  look(places: readonly Place[], names: ReadonlyMap<Place["node"], string>): void {
    const processes = new Map(places.map((place) => [processOf(place), place]));
    for (const [process, stop] of this.#open) if (!processes.has(process)) stop.abort();
    for (const [process, place] of processes) {
      if (this.#open.has(process) || this.#silent.has(process)) continue;
      const stop = new AbortController();
      this.#open.set(process, stop);
      void this.#follow(place, {
        name: names.get(place.node) ?? "",
        signal: AbortSignal.any([stop.signal, this.#signal]),
      })
        .catch((thrown) => {
          const { answered } = MuonError.from(thrown);
          if (answered) this.#silent.add(process);
        })
        .finally(() => this.#open.delete(process));
    }
  }

  async #follow(
    { record, node }: Place,
    { name, signal }: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<void> {
    const access = { caller: await this.#line.mesh(), system: this.#line.system };
    const request = { latest: LATEST, follow: true, interval: INTERVAL, payloads: true };
    for await (
      const { calls, spans, lines, requests = [] } of recordingOf(access, { record, node }, {
        request,
        signal,
      })
    ) {
      for (const each of [...calls, ...spans]) if (!isOwn(each.endpoint)) this.#add(each);
      for (const each of requests) this.#to.request(each);
      for (const each of lines) if (!isOwn(each.method)) this.#to.line(lineOf(each, { record, name }));
    }
  }

  #add({ payload, ...span }: Span): void {
    const hasPayload = payload !== undefined && span.id !== undefined;
    if (hasPayload) this.#to.payload(span.id!, payload);
    const isMistake = (span.kind === "client" || span.kind === "server") && isCallersMistake(span.status);
    this.#to.span(span.trace, { ...span, ...hasPayload && { hasPayload }, ...isMistake && { isMistake } });
  }
}

/** Whether an endpoint is one that tools call, as this one does. */
function isOwn(endpoint: unknown): boolean {
  return typeof endpoint === "string" && endpoint.startsWith("Debug.");
}

function lineOf(
  line: Readonly<Record<string, unknown>>,
  { record, name }: { readonly record: ServiceRecord; readonly name: string },
): Line {
  const text = (value: unknown) => typeof value === "string" ? value : JSON.stringify(value) ?? "";
  const others = Object.entries(line).filter(([key]) => !PLACED.has(key));
  return {
    time: text(line.time),
    level: text(line.level),
    message: text(line.message),
    service: typeof line.service === "string" ? line.service : record.name,
    node: name,
    fields: fieldsText(others),
    ...(typeof line.trace === "string" ? { trace: line.trace } : {}),
  };
}
