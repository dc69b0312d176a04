/**
 * Records the latest calls, events and log lines of a process in memory. `Debug.Recent` returns them.
 *
 * @module
 */

import { isError } from "../base/model/errors.ts";
import type { Metadata } from "../base/model/metadata.ts";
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
} from "../base/model/span.ts";
import { isSampled, traceIdOf } from "../base/model/trace.ts";
import { importApart } from "../base/system/async_context.ts";
import { sleep } from "../base/system/clock.ts";
import { jsonLine, type Logger, type LogLine, messageText } from "../base/log/log.ts";
import { hasTelemetry } from "../base/system/packages.ts";
import type { System } from "../base/system/platform.ts";
import { redact, stackOf } from "../base/log/redact.ts";
import { matchesSearch, searchSpans } from "./span_search.ts";
import { untilAborted } from "../base/util/async.ts";
import { toHex } from "../base/util/bytes.ts";
import { RingBuffer } from "../base/util/ring.ts";
import type { OpenTelemetry, TelemetryOptions, TelemetrySpan } from "./open_telemetry.ts";
import type { Payloads } from "./payloads.ts";

/** How many records of each kind are retained. */
const CAPACITY = { calls: 256, spans: 10_000, lines: 1_000, requests: 300 } as const;
/** The duration in ms above which a call is recorded even if its trace is not sampled. */
const SLOW_THRESHOLD = 500;
/**
 * The maximum number of records of each kind in one item of the stream, so that the item stays below the size limit of
 * a message.
 */
const MAX_RECORDS_PER_ITEM = 200;
/** Default of {@link RecentRequest.interval}, in ms. */
const DEFAULT_INTERVAL = 100;
/**
 * Maximum lengths in characters: of an error message, of a log line, and of the end of a stack that is kept when a log
 * line is shortened.
 */
const MAX_LENGTH = { detail: 500, line: 8_000, frames: 1_800 } as const;
/** How many nested causes of an error are kept when a log line is shortened. */
const MAX_CAUSES = 2;

/** Returns OpenTelemetry, if the program has registered a tracer there. Loads nothing otherwise. */
export async function registeredTelemetry(
  loadOptions: Parameters<typeof OpenTelemetry.load>[0],
): Promise<OpenTelemetry | undefined> {
  if (!hasTelemetry()) return undefined;
  return await (await importApart(() => import("./open_telemetry.ts"))).OpenTelemetry.load(loadOptions);
}

/** What {@link Recorder} needs of the system. */
export type RecorderSystem = Pick<System, "clock" | "random" | "entropy" | "platform">;

/**
 * The raw parts of a {@link Span} that has ended. They are combined only when the span is read, because most spans are
 * never read.
 */
interface EndedSpan extends Pick<Span, "start" | "ms"> {
  readonly begun: SpanStart;
  readonly traceparent: string;
  readonly parent: string | undefined;
  readonly spanEnd: SpanEnd | undefined;
}

/** Records spans and log lines. Each service and each mesh has its own recorder. */
export class Recorder implements SpanRecorder {
  readonly slow = SLOW_THRESHOLD;
  readonly payloads: Payloads | undefined;
  readonly #system: RecorderSystem;
  readonly #ringBuffers = {
    calls: new RingBuffer<Span>(CAPACITY.calls),
    spans: new RingBuffer<Span | EndedSpan>(CAPACITY.spans),
    /** The log lines, stored as JSON because their field values may change later. */
    lines: new RingBuffer<string>(CAPACITY.lines),
    requests: new RingBuffer<RecordedRequest>(CAPACITY.requests),
  };
  readonly #sampleRate: number;
  /**
   * The number of new traces until the next one is sampled. Counting down is cheaper than drawing a random number for
   * each trace.
   */
  #tracesUntilSample: number;
  #takenCounts = { spans: 0, calls: 0 };
  #spanIdCounter = 0;
  #spanIdPrefix = "";
  /** A buffer of random hex digits for trace ids. Generating many digits at once is cheaper. */
  #randomDigits = "";
  #whenChanged: PromiseWithResolvers<void> | undefined;
  #telemetry: OpenTelemetry | undefined;

  constructor(system: RecorderSystem, payloads?: Payloads) {
    this.payloads = payloads;
    this.#system = system;
    this.#sampleRate = sampleRateOf(system.platform, payloads !== undefined);
    this.#tracesUntilSample = this.#sampleRate === 1 ? 1 : -1;
  }

  /** From now on, passes spans to OpenTelemetry, too, if the program has registered a tracer there. */
  async useTelemetry(log: Logger, options?: TelemetryOptions): Promise<void> {
    this.#telemetry = await registeredTelemetry({ ...options, log });
  }

  samples(sampled?: boolean): boolean {
    // Always open a span, because OpenTelemetry has its own sampler.
    if (this.#telemetry !== undefined) return true;
    // During development, record each call, even if the caller has not sampled its trace.
    if (sampled !== undefined) return sampled || this.payloads !== undefined && this.#sampleRate === 1;
    if (this.#tracesUntilSample < 0) this.#tracesUntilSample = this.#nextSampleGap();
    if (--this.#tracesUntilSample > 0) return false;
    this.#tracesUntilSample = this.#nextSampleGap();
    return true;
  }

  open(spanStart: SpanStart, traceparent: string | undefined, metadata?: Metadata): OpenSpan {
    const telemetrySpan = this.#telemetry?.start(spanStart, { traceparent, metadata });
    if (telemetrySpan !== undefined) return this.#wrapTelemetrySpan(telemetrySpan, spanStart);
    const id = this.#newSpanId();
    const traceId = traceparent === undefined ? this.#newTraceId() : traceparent.slice(3, 35);
    const ownTraceparent = `00-${traceId}-${id}-01`;
    const endSpan = this.#startRecording(spanStart, {
      traceparent: ownTraceparent,
      parent: traceparent?.slice(36, 52),
    });
    return { traceparent: ownTraceparent, end: endSpan, child: (start) => this.open(start, ownTraceparent) };
  }

  /**
   * Wraps a span of OpenTelemetry. If OpenTelemetry samples the span, it is recorded here, too. Otherwise the call is
   * recorded only if it fails or is slow.
   */
  #wrapTelemetrySpan(telemetry: TelemetrySpan, spanStart: SpanStart): OpenSpan {
    const { traceparent, propagated, within } = telemetry;
    const { clock } = this.#system;
    const endRecording = isSampled(traceparent) ? this.#startRecording(spanStart, telemetry) : undefined;
    const startedAt = endRecording === undefined ? clock.now() : 0;
    let hasEnded = false;
    return {
      traceparent,
      propagated,
      within,
      child: (start) => this.open(start, traceparent),
      end: (spanEnd = {}, thrown) => {
        if (hasEnded) return;
        hasEnded = true;
        telemetry.end(withRedactedDetail(spanEnd), () => redactedStackOf(thrown));
        if (endRecording !== undefined) return endRecording(spanEnd);
        const durationMs = clock.now() - startedAt;
        // Skip client spans, because the client records its own failed and slow calls.
        if (spanStart.kind === "client" || (spanEnd.status === undefined && durationMs <= SLOW_THRESHOLD)) {
          return;
        }
        this.keep({ ...spanStart, ...spanEnd, ms: durationMs }, traceparent);
      },
    };
  }

  /** Starts timing a span, and returns the function that ends and stores it. */
  #startRecording(
    spanStart: SpanStart,
    { traceparent, parent }: Pick<EndedSpan, "traceparent" | "parent">,
  ): (spanEnd?: SpanEnd) => void {
    const { clock } = this.#system;
    const start = clock.wall();
    const startedAt = clock.now();
    let hasEnded = false;
    return (spanEnd) => {
      if (hasEnded) return;
      hasEnded = true;
      const span: EndedSpan = {
        begun: spanStart,
        traceparent,
        parent,
        start,
        ms: roundToMicroseconds(clock.now() - startedAt),
        spanEnd: spanEnd && withRedactedDetail(spanEnd),
      };
      if ((spanEnd !== undefined && "status" in spanEnd) || span.ms > SLOW_THRESHOLD) {
        return this.add(toSpan(span));
      }
      this.#ringBuffers.spans.add(span);
      this.#wakeWaitingStreams();
    };
  }

  /** Stores a span that has ended, in this process or in a service on the edge. */
  add(span: Span): void {
    if (span.id !== undefined) this.#ringBuffers.spans.add(span);
    if (span.status !== "ok" || span.ms > SLOW_THRESHOLD) {
      this.#ringBuffers.calls.add(span);
      this.payloads?.retain(span, CAPACITY.calls);
    }
    this.#wakeWaitingStreams();
  }

  /** Returns the spans and calls that were recorded since this method was last called. */
  take(): readonly Span[] {
    const { spans, calls } = this.#ringBuffers;
    const takenSpans = new Set([
      ...spans.since(this.#takenCounts.spans).map(toSpan),
      ...calls.since(this.#takenCounts.calls),
    ]);
    this.#takenCounts = { spans: spans.added, calls: calls.added };
    return [...takenSpans];
  }

  keep(
    { ms, grpc: _, isInRequest: __, ...call }: SpanStart & SpanEnd & { readonly ms: number },
    traceparent: string | undefined,
  ): void {
    this.#ringBuffers.calls.add({
      status: "ok",
      ...withRedactedDetail(call),
      trace: traceIdOf(traceparent) ?? "",
      start: this.#system.clock.wall() - ms,
      ms: roundToMicroseconds(ms),
    });
    this.#wakeWaitingStreams();
  }

  /** Records a log line. */
  line(line: LogLine): void {
    // Convert the message to a string: readers expect one, but a program without types may log any value.
    const normalizedLine = typeof line.message === "string"
      ? line
      : { ...line, message: messageText(line.message) };
    const lineJson = jsonLine(normalizedLine, { now: () => this.#system.clock.wall() });
    this.#ringBuffers.lines.add(lineJson.length > MAX_LENGTH.line ? shortenedLine(lineJson) : lineJson);
    this.#wakeWaitingStreams();
  }

  /** Records a request to the site of this process. */
  request(request: RecordedRequest): void {
    this.#ringBuffers.requests.add(request);
    this.#wakeWaitingStreams();
  }

  /**
   * Returns what was recorded, as `Debug.Recent` does.
   *
   * @param signal Ends the stream if the request has `follow`.
   */
  async *recent(
    {
      what = ["calls", "spans", "lines"],
      trace,
      search,
      latest = Infinity,
      follow = false,
      interval = DEFAULT_INTERVAL,
      payloads,
    }: RecentRequest,
    signal: AbortSignal,
  ): AsyncGenerator<Recent, void> {
    const { calls, spans, lines, requests } = this.#ringBuffers;
    const firstIndexOf = (ring: RingBuffer<unknown>) => Math.max(0, ring.added - latest);
    const seenCounts = {
      calls: firstIndexOf(calls),
      spans: firstIndexOf(spans),
      lines: firstIndexOf(lines),
      requests: firstIndexOf(requests),
    };
    const takeNewRecords = <T>(kind: keyof typeof seenCounts, ring: RingBuffer<T>): readonly T[] => {
      const items = (kind === "requests" ? payloads : what.includes(kind))
        ? ring.since(seenCounts[kind])
        : [];
      seenCounts[kind] = ring.added;
      return items;
    };
    const belongsToTrace = (item: Span | RecordedLine | RecordedRequest) =>
      trace === undefined || item.trace === trace;
    const selectSpans = (stored: readonly (Span | EndedSpan)[]): readonly Span[] => {
      if (search === undefined) return stored.map(toSpan).filter(belongsToTrace);
      // Filter before the parts are combined, because a page repeats its search. A span in parts has not failed.
      const matching = stored.filter((span) => matchesSearch("begun" in span ? span.begun : span, search));
      return searchSpans(matching.map(toSpan).filter(belongsToTrace), search).flat();
    };
    let isFirst = true;
    for (;;) {
      this.#whenChanged ??= Promise.withResolvers();
      const { promise } = this.#whenChanged;
      const newRecords = {
        calls: selectSpans(takeNewRecords("calls", calls)),
        spans: selectSpans(takeNewRecords("spans", spans)),
        lines: takeNewRecords("lines", lines).map((line): RecordedLine => JSON.parse(line)).filter(
          belongsToTrace,
        ),
        requests: takeNewRecords("requests", requests).filter(belongsToTrace),
      };
      const maxCount = Math.max(...Object.values(newRecords).map(({ length }) => length));
      // Send the first item at once, even if it is empty, because the caller's timeout runs until the first item
      // arrives.
      for (let offset = 0; offset < maxCount || isFirst; offset += MAX_RECORDS_PER_ITEM) {
        isFirst = false;
        const batchOf = <T>(items: readonly T[]) => items.slice(offset, offset + MAX_RECORDS_PER_ITEM);
        yield {
          calls: batchOf(newRecords.calls),
          spans: batchOf(newRecords.spans),
          lines: batchOf(newRecords.lines),
          ...newRecords.requests.length > offset && { requests: batchOf(newRecords.requests) },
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

  /** Wakes the streams that wait for new records. */
  #wakeWaitingStreams(): void {
    this.#whenChanged?.resolve();
    this.#whenChanged = undefined;
  }

  /** Returns a random number of traces until the next sampled trace, distributed so that each trace has the same chance. */
  #nextSampleGap(): number {
    const sampleRate = this.#sampleRate;
    if (sampleRate === 0 || sampleRate === 1) return sampleRate === 1 ? 1 : Infinity;
    return 1 + Math.floor(Math.log(1 - this.#system.random.next()) / Math.log(1 - sampleRate));
  }

  #newTraceId(): string {
    if (this.#randomDigits === "") {
      this.#randomDigits = toHex(this.#system.entropy.fill(new Uint8Array(1_024)));
    }
    const id = this.#randomDigits.slice(0, 32);
    this.#randomDigits = this.#randomDigits.slice(32);
    return id;
  }

  /**
   * Returns a new span id. Ids must be unique but need not be secret, so a random prefix and a counter are enough, and
   * cheap.
   */
  #newSpanId(): string {
    if (this.#spanIdPrefix === "") this.#spanIdPrefix = toHex(this.#system.entropy.fill(new Uint8Array(4)));
    this.#spanIdCounter = (this.#spanIdCounter + 1) >>> 0;
    return this.#spanIdPrefix + (this.#spanIdCounter || 1).toString(16).padStart(8, "0");
  }
}

/**
 * Returns the fraction of new traces that are sampled. OpenTelemetry's variables decide if they are set. Otherwise all
 * traces are sampled if stderr is a terminal or payloads are recorded, and none elsewhere, because sampling even 1
 * trace in 100 costs 10 % of the CPU time of small calls.
 */
function sampleRateOf(platform: RecorderSystem["platform"], hasPayloads: boolean): number {
  const samplerName = platform.env("OTEL_TRACES_SAMPLER")?.trim().toLowerCase().replace(/^parentbased_/, "");
  if (samplerName === "always_on" || samplerName === "always_off") return samplerName === "always_on" ? 1 : 0;
  const samplerArgument = platform.env("OTEL_TRACES_SAMPLER_ARG");
  const sampleRate = samplerArgument === undefined || samplerArgument.trim() === ""
    ? NaN
    : Number(samplerArgument);
  if (sampleRate >= 0 && sampleRate <= 1) return sampleRate;
  return samplerName === "traceidratio" || platform.isTerminal || hasPayloads ? 1 : 0;
}

function toSpan(span: Span | EndedSpan): Span {
  if (!("begun" in span)) return span;
  const { begun: spanStart, traceparent, parent, start, ms, spanEnd } = span;
  const ids = { trace: traceparent.slice(3, 35), id: traceparent.slice(36, 52) };
  const { grpc: _, isInRequest: __, ...fullSpan } = {
    ...spanStart,
    ...ids,
    ...(parent === undefined ? {} : { parent }),
    start,
    ms,
    status: "ok" as const,
    ...spanEnd,
  };
  return fullSpan;
}

function withRedactedDetail<T extends SpanEnd>(spanEnd: T): T {
  const { detail } = spanEnd;
  return detail === undefined ? spanEnd : { ...spanEnd, detail: redact(detail).slice(0, MAX_LENGTH.detail) };
}

function shortenedLine(text: string): string {
  const { time, level, message, service, trace, error, stack } = JSON.parse(text);
  return JSON.stringify({
    time,
    level,
    message: message.slice(0, MAX_LENGTH.detail),
    service,
    trace,
    error: shortenedError(error ?? { stack }, MAX_CAUSES),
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
  const isLong = stack.length > MAX_LENGTH.detail + MAX_LENGTH.frames;
  return isLong ? `${stack.slice(0, MAX_LENGTH.detail)} … ${stack.slice(-MAX_LENGTH.frames)}` : stack;
}

/** Returns the stack of a thrown error, redacted and shortened as in a recorded log line. */
function redactedStackOf(thrown: unknown): string | undefined {
  if (!isError(thrown)) return undefined;
  const stack = redact(stackOf(thrown));
  return stack.length > MAX_LENGTH.line ? shortenedStack(stack) : stack;
}

function roundToMicroseconds(ms: number): number {
  return Math.round(ms * 1_000) / 1_000;
}
