/**
 * Records the latest calls, events and log lines of a process in memory. `Debug.Recent` returns them.
 *
 * @module
 */

import { isError } from "../model/errors.ts";
import type { Metadata } from "../model/metadata.ts";
import type {
  OpenSpan,
  Recent,
  RecentRequest,
  RecordedLine,
  RecordedRequest,
  Span,
  SpanEnd,
  SpanRecorder,
  SpanStart,
} from "../model/span.ts";
import { isSampled, traceIdOf } from "../model/trace.ts";
import { importApart } from "../system/async_context.ts";
import { sleep } from "../system/clock.ts";
import { jsonLine, type Logger, type LogLine, messageText } from "../system/log.ts";
import { hasTelemetry } from "../system/packages.ts";
import type { System } from "../system/platform.ts";
import { redactError, stackOf } from "../system/redact.ts";
import { untilAborted } from "../util/async.ts";
import { toHex } from "../util/bytes.ts";
import { Ring } from "../util/ring.ts";
import type { OpenTelemetry, TelemetryOptions, TelemetrySpan } from "./open_telemetry.ts";
import type { Payloads } from "./payloads.ts";

/** How many of each are kept. */
const KEPT = { calls: 256, spans: 10_000, lines: 1_000, requests: 300 } as const;
/** A call that takes longer is kept even if its trace is not sampled, in ms. */
const SLOW = 500;
/** Most entries of each kind in one item of the stream, so that it stays below the largest message. */
const BATCH = 200;
/** Default of {@link RecentRequest.interval}, in ms. */
const COLLECT = 100;
/** Longest text of an error, longest log line, and longest end of a stack in a longer line, in characters. */
const LONGEST = { detail: 500, line: 8_000, frames: 1_800 } as const;
/** How many causes of an error fit into a shortened line. */
const KEPT_CAUSES = 2;

/** Returns OpenTelemetry, if the program has registered a tracer there. Loads nothing otherwise. */
export async function registeredTelemetry(
  how: Parameters<typeof OpenTelemetry.load>[0],
): Promise<OpenTelemetry | undefined> {
  if (!hasTelemetry()) return undefined;
  return await (await importApart(() => import("./open_telemetry.ts"))).OpenTelemetry.load(how);
}

/** What {@link Recorder} needs of the system. */
export type RecorderSystem = Pick<System, "clock" | "random" | "entropy" | "platform">;

/** The parts of a {@link Span}. They are joined only when the span is read, because most spans never are. */
interface EndedSpan extends Pick<Span, "start" | "ms"> {
  readonly begun: SpanStart;
  readonly traceparent: string;
  readonly parent: string | undefined;
  readonly how: SpanEnd | undefined;
}

/** Records spans and log lines. Each service and each mesh has one. */
export class Recorder implements SpanRecorder {
  readonly slow = SLOW;
  readonly payloads: Payloads | undefined;
  readonly #system: RecorderSystem;
  readonly #rings = {
    calls: new Ring<Span>(KEPT.calls),
    spans: new Ring<Span | EndedSpan>(KEPT.spans),
    /** As JSON, because the fields may change later. */
    lines: new Ring<string>(KEPT.lines),
    requests: new Ring<RecordedRequest>(KEPT.requests),
  };
  readonly #share: number;
  /** How many traces begin until one is sampled. Counting down is cheaper than a random number for each. */
  #left: number;
  #taken = { spans: 0, calls: 0 };
  #ids = 0;
  #prefix = "";
  /** Random digits for trace ids. Many at once are cheaper. */
  #digits = "";
  #changed: PromiseWithResolvers<void> | undefined;
  #telemetry: OpenTelemetry | undefined;

  constructor(system: RecorderSystem, payloads?: Payloads) {
    this.payloads = payloads;
    this.#system = system;
    this.#share = sampledShare(system.platform, payloads !== undefined);
    this.#left = this.#share === 1 ? 1 : -1;
  }

  /** From now on, passes spans to OpenTelemetry, too, if the program has registered a tracer there. */
  async useTelemetry(log: Logger, options?: TelemetryOptions): Promise<void> {
    this.#telemetry = await registeredTelemetry({ ...options, log, platform: this.#system.platform });
  }

  samples(sampled?: boolean): boolean {
    // OpenTelemetry has a sampler of its own.
    if (this.#telemetry !== undefined) return true;
    // A developer wants to see each call, also that of a caller who samples nothing.
    if (sampled !== undefined) return sampled || this.payloads !== undefined && this.#share === 1;
    if (this.#left < 0) this.#left = this.#distance();
    if (--this.#left > 0) return false;
    this.#left = this.#distance();
    return true;
  }

  open(begun: SpanStart, traceparent: string | undefined, metadata?: Metadata): OpenSpan {
    const telemetry = this.#telemetry?.start(begun, { traceparent, metadata });
    if (telemetry !== undefined) return this.#alongside(telemetry, begun);
    const id = this.#id();
    const trace = traceparent === undefined ? this.#trace() : traceparent.slice(3, 35);
    const own = `00-${trace}-${id}-01`;
    const end = this.#recording(begun, { traceparent: own, parent: traceparent?.slice(36, 52) });
    return { traceparent: own, end, child: (start) => this.open(start, own) };
  }

  /** Records what OpenTelemetry samples, and keeps other calls if they fail or are slow. */
  #alongside(telemetry: TelemetrySpan, begun: SpanStart): OpenSpan {
    const { traceparent, propagated, extracted, within } = telemetry;
    const { clock } = this.#system;
    const recorded = isSampled(traceparent) ? this.#recording(begun, telemetry) : undefined;
    const at = recorded === undefined ? clock.now() : 0;
    let ended = false;
    return {
      traceparent,
      propagated,
      extracted,
      within,
      child: (start) => this.open(start, traceparent),
      end: (how = {}, thrown) => {
        if (ended) return;
        ended = true;
        telemetry.end(clean(how), () => cleanStack(thrown));
        if (recorded !== undefined) return recorded(how);
        const ms = clock.now() - at;
        // The client keeps its own.
        if (begun.kind === "client" || (how.status === undefined && ms <= SLOW)) return;
        this.keep({ ...begun, ...how, ms }, traceparent);
      },
    };
  }

  /** Returns the function that ends and keeps a span. */
  #recording(
    begun: SpanStart,
    { traceparent, parent }: Pick<EndedSpan, "traceparent" | "parent">,
  ): (how?: SpanEnd) => void {
    const { clock } = this.#system;
    const start = clock.wall();
    const at = clock.now();
    let ended = false;
    return (how) => {
      if (ended) return;
      ended = true;
      const span: EndedSpan = {
        begun,
        traceparent,
        parent,
        start,
        ms: round(clock.now() - at),
        how: how && clean(how),
      };
      if ((how !== undefined && "status" in how) || span.ms > SLOW) return this.add(complete(span));
      this.#rings.spans.add(span);
      this.#wake();
    };
  }

  /** Keeps a span that has ended, here or in a service on the edge. */
  add(span: Span): void {
    if (span.id !== undefined) this.#rings.spans.add(span);
    if (span.status !== "ok" || span.ms > SLOW) this.#rings.calls.add(span);
    this.#wake();
  }

  /** Returns the spans and calls that no earlier call has returned. */
  take(): readonly Span[] {
    const { spans, calls } = this.#rings;
    const taken = new Set([
      ...spans.since(this.#taken.spans).map(complete),
      ...calls.since(this.#taken.calls),
    ]);
    this.#taken = { spans: spans.added, calls: calls.added };
    return [...taken];
  }

  keep(
    { ms, grpc: _, isInRequest: __, ...call }: SpanStart & SpanEnd & { readonly ms: number },
    traceparent: string | undefined,
  ): void {
    this.#rings.calls.add({
      status: "ok",
      ...clean(call),
      trace: traceIdOf(traceparent) ?? "",
      start: this.#system.clock.wall() - ms,
      ms: round(ms),
    });
    this.#wake();
  }

  /** Records a log line. */
  line(line: LogLine): void {
    // The readers of these lines expect a text, but a program without types may log any value.
    const shown = typeof line.message === "string" ? line : { ...line, message: messageText(line.message) };
    const text = jsonLine(shown, { now: () => this.#system.clock.wall() });
    this.#rings.lines.add(text.length > LONGEST.line ? shortened(text) : text);
    this.#wake();
  }

  /** Records a request to the site of this process. */
  request(request: RecordedRequest): void {
    this.#rings.requests.add(request);
    this.#wake();
  }

  /**
   * Returns what was recorded, as `Debug.Recent` does.
   *
   * @param signal Ends a stream that follows.
   */
  async *recent(
    {
      what = ["calls", "spans", "lines"],
      trace,
      latest = Infinity,
      follow = false,
      interval = COLLECT,
      payloads,
    }: RecentRequest,
    signal: AbortSignal,
  ): AsyncGenerator<Recent, void> {
    const { calls, spans, lines, requests } = this.#rings;
    const before = (ring: Ring<unknown>) => Math.max(0, ring.added - latest);
    const seen = {
      calls: before(calls),
      spans: before(spans),
      lines: before(lines),
      requests: before(requests),
    };
    const news = <T>(kind: keyof typeof seen, ring: Ring<T>): readonly T[] => {
      const items = (kind === "requests" ? payloads : what.includes(kind)) ? ring.since(seen[kind]) : [];
      seen[kind] = ring.added;
      return items;
    };
    const ofTrace = (item: Span | RecordedLine | RecordedRequest) =>
      trace === undefined || item.trace === trace;
    let isFirst = true;
    for (;;) {
      this.#changed ??= Promise.withResolvers();
      const { promise } = this.#changed;
      const all = {
        calls: news("calls", calls).filter(ofTrace),
        spans: news("spans", spans).map(complete).filter(ofTrace),
        lines: news("lines", lines).map((line): RecordedLine => JSON.parse(line)).filter(ofTrace),
        requests: news("requests", requests).filter(ofTrace),
      };
      const most = Math.max(...Object.values(all).map(({ length }) => length));
      // The first item comes at once, even if it is empty: the caller's timeout ends with it.
      for (let at = 0; at < most || isFirst; at += BATCH) {
        isFirst = false;
        const part = <T>(items: readonly T[]) => items.slice(at, at + BATCH);
        yield {
          calls: part(all.calls),
          spans: part(all.spans),
          lines: part(all.lines),
          ...all.requests.length > at && { requests: part(all.requests) },
        };
      }
      if (!follow) return;
      try {
        await untilAborted(promise, signal);
        await sleep(this.#system.clock, interval, { signal, background: true });
      } catch {
        return;
      }
    }
  }

  /** Continues the streams that follow. */
  #wake(): void {
    this.#changed?.resolve();
    this.#changed = undefined;
  }

  /** A random distance between two sampled traces, so that each trace has the same chance. */
  #distance(): number {
    const share = this.#share;
    if (share === 0 || share === 1) return share === 1 ? 1 : Infinity;
    return 1 + Math.floor(Math.log(1 - this.#system.random.next()) / Math.log(1 - share));
  }

  #trace(): string {
    if (this.#digits === "") this.#digits = toHex(this.#system.entropy.fill(new Uint8Array(1_024)));
    const id = this.#digits.slice(0, 32);
    this.#digits = this.#digits.slice(32);
    return id;
  }

  /** Ids must differ, not be secret: a random prefix and a counter are cheap. */
  #id(): string {
    if (this.#prefix === "") this.#prefix = toHex(this.#system.entropy.fill(new Uint8Array(4)));
    this.#ids = (this.#ids + 1) >>> 0;
    return this.#prefix + (this.#ids || 1).toString(16).padStart(8, "0");
  }
}

/**
 * Share of new traces that is sampled: as OpenTelemetry's variables say, else all if stderr is a terminal or
 * payloads are recorded, and none elsewhere. Spans of 1 trace in 100 already cost 10 % of the CPU of small calls.
 */
function sampledShare(platform: RecorderSystem["platform"], hasPayloads: boolean): number {
  const sampler = platform.env("OTEL_TRACES_SAMPLER")?.trim().toLowerCase().replace(/^parentbased_/, "");
  if (sampler === "always_on" || sampler === "always_off") return sampler === "always_on" ? 1 : 0;
  const given = platform.env("OTEL_TRACES_SAMPLER_ARG");
  const share = given === undefined || given.trim() === "" ? NaN : Number(given);
  if (share >= 0 && share <= 1) return share;
  return sampler === "traceidratio" || platform.isTerminal || hasPayloads ? 1 : 0;
}

function complete(span: Span | EndedSpan): Span {
  if (!("begun" in span)) return span;
  const { begun, traceparent, parent, start, ms, how } = span;
  const ids = { trace: traceparent.slice(3, 35), id: traceparent.slice(36, 52) };
  const { grpc: _, isInRequest: __, ...whole } = {
    ...begun,
    ...ids,
    ...(parent === undefined ? {} : { parent }),
    start,
    ms,
    status: "ok" as const,
    ...how,
  };
  return whole;
}

function clean<T extends SpanEnd>(how: T): T {
  const { detail } = how;
  return detail === undefined ? how : { ...how, detail: redactError(detail).slice(0, LONGEST.detail) };
}

function shortened(text: string): string {
  const { time, level, message, service, trace, error, stack } = JSON.parse(text);
  return JSON.stringify({
    time,
    level,
    message: message.slice(0, LONGEST.detail),
    service,
    trace,
    error: shortenedError(error ?? { stack }, KEPT_CAUSES),
    shortened: true,
  });
}

function shortenedError(error: unknown, causes: number): object | undefined {
  const { stack, cause } = Object(error);
  if (typeof stack !== "string") return undefined;
  return { stack: shortenedStack(stack), cause: causes > 0 ? shortenedError(cause, causes - 1) : undefined };
}

/** Keeps the start of a stack, which has the message, and its end, which has the frames. */
function shortenedStack(stack: string): string {
  const isLong = stack.length > LONGEST.detail + LONGEST.frames;
  return isLong ? `${stack.slice(0, LONGEST.detail)} … ${stack.slice(-LONGEST.frames)}` : stack;
}

/** Returns the stack of a thrown error as a recorded log line has it. */
function cleanStack(thrown: unknown): string | undefined {
  if (!isError(thrown)) return undefined;
  const stack = redactError(stackOf(thrown));
  return stack.length > LONGEST.line ? shortenedStack(stack) : stack;
}

function round(ms: number): number {
  return Math.round(ms * 1_000) / 1_000;
}
