/**
 * Passes spans to OpenTelemetry, if the program has registered it. Nothing is imported otherwise.
 *
 * @module
 */

import { isKey, isValue, Metadata } from "../base/model/metadata.ts";
import type { SpanEnd, SpanStart } from "../base/model/span.ts";
import { isSyntheticTrace, traceIdOf, TRACEPARENT } from "../base/model/trace.ts";
import type { Logger } from "../base/log/log.ts";
import { loadPackage, rethrow } from "../base/system/packages.ts";
import { type Attributes, spanAtEnd, spanAtStart } from "./internal/span_conventions.ts";

/** The part of `@opentelemetry/api` that muon uses. */
interface OpenTelemetryApi {
  readonly ROOT_CONTEXT: object;
  readonly context: {
    active(): object;
    with<T>(context: object, work: () => T): T;
  };
  readonly propagation: {
    extract(context: object, carrier: object, getter: {
      keys(carrier: object): string[];
      get(carrier: object, key: string): string | undefined;
    }): object;
    inject(context: object, carrier: object): void;
  };
  readonly trace: {
    getTracer(name: string): { startSpan(name: string, options: object, context: object): ApiSpan };
    getSpan(context: object): ApiSpan | undefined;
    getSpanContext(context: object): SpanIds | undefined;
    isSpanContextValid(ids: SpanIds): boolean;
    deleteSpan(context: object): object;
    setSpan(context: object, span: ApiSpan): object;
    setSpanContext(context: object, ids: SpanIds & { readonly isRemote: boolean }): object;
  };
  createTraceState?(text: string): object;
}

interface SpanIds {
  readonly traceId: string;
  readonly spanId: string;
  readonly traceFlags: number;
  readonly traceState?: object | undefined;
}

interface ApiSpan {
  spanContext(): SpanIds;
  updateName(name: string): unknown;
  setAttributes(attributes: Attributes): unknown;
  setStatus(status: { readonly code: number; readonly message?: string }): unknown;
  recordException(
    exception: { readonly name: string; readonly message: string; readonly stack: string | undefined },
  ): unknown;
  end(): void;
}

/** A span of OpenTelemetry. */
export interface TelemetrySpan {
  /** The `traceparent` of the span. Its flags say whether OpenTelemetry samples the span. */
  readonly traceparent: string;
  /** The id of the parent span, or `undefined` if this span begins the trace. */
  readonly parent: string | undefined;
  /**
   * The metadata that the registered propagator adds to a call or event besides the `traceparent`, or `undefined` if it
   * adds none.
   */
  readonly propagated: Readonly<Record<string, string>> | undefined;
  /** Runs a handler with this span as the active span, so that the spans of other instrumentation become its children. */
  within<T>(work: () => T): T;
  /** Ends the span. `readStack` is called only if an exception is recorded, because formatting a stack is expensive. */
  end(spanEnd: SpanEnd, readStack: () => string | undefined): void;
}

/** The span of an HTTP request that is not a muon call. */
export interface RequestSpan extends Pick<TelemetrySpan, "within"> {
  /** Ends the span. `errorType` is set if the server has failed. */
  end(attributes: Attributes, errorType: string | undefined): void;
}

/** The trace context that a call or event carries. */
interface CarriedTrace {
  readonly traceparent: string | undefined;
  readonly metadata: Metadata | undefined;
}

/** The values of `SpanKind` in `@opentelemetry/api`. */
const SPAN_KINDS = { server: 1, client: 2, producer: 3, consumer: 4 } as const;
/** The value of `SpanStatusCode.ERROR` in `@opentelemetry/api`. */
const STATUS_CODE_ERROR = 2;

/** Options of {@link OpenTelemetry}. */
export interface TelemetryOptions {
  /**
   * Whether the option `withScope` gives each handler its own context. The handler's span then keeps the values of that
   * context, because Sentry 10 stores its scopes there.
   *
   * @default {false}
   */
  readonly hasScopes?: boolean;
  /** Whether the program starts during its first request, as on the edge. @default {false} */
  readonly startsInRequest?: boolean;
}

/** Creates spans through OpenTelemetry's API. */
export class OpenTelemetry {
  readonly #api: OpenTelemetryApi;
  readonly #hasScopes: boolean;
  /**
   * The span that was active when the program started. It must not be taken for a request's span: a server passes the
   * context of its start on to its requests, so this span is active in requests that have no span of their own.
   */
  readonly #startupSpan: ApiSpan | undefined;

  constructor(
    api: OpenTelemetryApi,
    { hasScopes = false, startsInRequest = false }: TelemetryOptions = {},
  ) {
    this.#hasScopes = hasScopes;
    this.#startupSpan = startsInRequest ? undefined : api.trace.getSpan(api.context.active());
    this.#api = api;
  }

  /** Loads `@opentelemetry/api`. If that fails, logs a warning and returns `undefined`. */
  static async load(
    { log, ...options }: TelemetryOptions & { readonly log: Logger },
  ): Promise<OpenTelemetry | undefined> {
    try {
      const api = await loadPackage<OpenTelemetryApi>("@opentelemetry/api", {
        neededBy: "OpenTelemetry",
        load: async () => {
          try {
            return await import("@opentelemetry/api");
          } catch (error) {
            rethrow(error);
          }
        },
      });
      return new OpenTelemetry(api, options);
    } catch (error) {
      log.warn("OpenTelemetry gets no spans of muon", { error });
      return undefined;
    }
  }

  /** Starts a span. Its parent is the span of the HTTP request or of the caller, or else the program's own active span. */
  start(spanStart: SpanStart, carried: CarriedTrace): TelemetrySpan {
    const { context, trace } = this.#api;
    const { name, attributes } = spanAtStart(spanStart);
    const startSpanUnder = (parent: object): ApiSpan =>
      trace.getTracer("muon").startSpan(name, { kind: SPAN_KINDS[spanStart.kind], attributes }, parent);
    const isIncoming = spanStart.kind === "server" || spanStart.kind === "consumer";
    const parentContext = this.#parentOf(carried, {
      arrives: isIncoming,
      startIn: startSpanUnder,
      isInRequest: spanStart.isInRequest,
    });
    const span = startSpanUnder(parentContext);
    const spanContext = trace.setSpan(parentContext, span);
    const { traceId, spanId, traceFlags } = span.spanContext();
    return {
      traceparent: `00-${traceId}-${spanId}-0${traceFlags & 3}`,
      parent: trace.getSpanContext(parentContext)?.spanId,
      propagated: isIncoming || spanStart.store ? undefined : this.#propagatedMetadataOf(spanContext),
      within: (work) => context.with(spanContext, work),
      end: (spanEnd, readStack) => {
        const finalStart = spanEnd.grpc === undefined ? spanStart : { ...spanStart, grpc: spanEnd.grpc };
        if (finalStart.grpc?.method !== spanStart.grpc?.method) {
          const conventionalStart = spanAtStart(finalStart);
          span.updateName(conventionalStart.name);
          span.setAttributes(conventionalStart.attributes);
        }
        const { attributes, error } = spanAtEnd(finalStart, spanEnd);
        span.setAttributes(attributes);
        if (error !== undefined) {
          span.setStatus({ code: STATUS_CODE_ERROR, message: `${error.name}: ${error.message}` });
          // Record the exception only once: in the span of the handler where it happened.
          if (isIncoming) span.recordException({ ...error, stack: readStack() });
        }
        span.end();
      },
    };
  }

  /** Starts a server span for an incoming HTTP request. */
  serve(
    { name, attributes }: { readonly name: string; readonly attributes: Attributes },
    carried: CarriedTrace,
  ): RequestSpan {
    const { context, trace } = this.#api;
    const startSpanUnder = (parent: object): ApiSpan =>
      trace.getTracer("muon").startSpan(name, { kind: SPAN_KINDS.server, attributes }, parent);
    const parentContext = this.#parentOf(carried, {
      arrives: true,
      startIn: startSpanUnder,
      isInRequest: true,
    });
    const span = startSpanUnder(parentContext);
    return {
      within: (work) => context.with(trace.setSpan(parentContext, span), work),
      end(finalAttributes, errorType) {
        span.setAttributes(
          errorType === undefined ? finalAttributes : { ...finalAttributes, "error.type": errorType },
        );
        if (errorType !== undefined) span.setStatus({ code: STATUS_CODE_ERROR });
        span.end();
      },
    };
  }

  /** Returns the parent context for a new span. */
  #parentOf(
    { traceparent, metadata = Metadata.EMPTY }: CarriedTrace,
    { arrives: isIncoming, startIn: startSpanUnder, isInRequest }: {
      readonly isInRequest?: boolean | undefined;
      readonly arrives: boolean;
      readonly startIn: (parent: object) => ApiSpan;
    },
  ): object {
    const { context, propagation, trace, ROOT_CONTEXT } = this.#api;
    let activeContext = context.active();
    if (isIncoming) activeContext = this.#hasScopes ? trace.deleteSpan(activeContext) : ROOT_CONTEXT;
    if (trace.getSpanContext(activeContext) !== undefined) return activeContext;
    const hasSamplingDecision = traceparent !== undefined && !isSyntheticTrace(traceparent);
    const headers = metadata.bare.without(TRACEPARENT).toJSON();
    if (hasSamplingDecision) headers[TRACEPARENT] = traceparent;
    const extractedContext = propagation.extract(activeContext, headers, {
      keys: Object.keys,
      get: (_, key) => headers[key],
    });
    const callerSpanContext = trace.getSpanContext(extractedContext);
    // Do not use the request's span as the parent of a synthetic trace, which has an id but no sampling decision. That
    // span was started as if the trace were not sampled.
    const request = isInRequest && (hasSamplingDecision || traceparent === undefined)
      ? this.#requestSpan(callerSpanContext?.traceId ?? traceIdOf(traceparent))
      : undefined;
    if (request !== undefined) return trace.setSpan(extractedContext, request);
    if (traceparent === undefined || callerSpanContext !== undefined) return extractedContext;
    const ids = idsOf(traceparent);
    // For a synthetic trace, keep the trace id, which is already in the callers' logs, but let the sampler decide as
    // for a new trace. The API consults the sampler only when a span starts, so start a throwaway span. It is never
    // ended, and so never exported.
    const traceFlags = hasSamplingDecision
      ? ids.traceFlags
      : startSpanUnder(extractedContext).spanContext().traceFlags & 1;
    const traceState = headers.tracestate ? this.#api.createTraceState?.(headers.tracestate) : undefined;
    return trace.setSpanContext(extractedContext, { ...ids, traceFlags, traceState, isRemote: isIncoming });
  }

  /**
   * Returns the span that a tracer has opened for the current HTTP request, unless that span is in another trace than
   * the one that the caller has sent.
   */
  #requestSpan(sentTrace: string | undefined): ApiSpan | undefined {
    const { context, trace } = this.#api;
    const span = trace.getSpan(context.active());
    if (span === undefined || span === this.#startupSpan) return undefined;
    const ids = span.spanContext();
    return trace.isSpanContextValid(ids) && ids.traceId === (sentTrace ?? ids.traceId) ? span : undefined;
  }

  #propagatedMetadataOf(spanContext: object): TelemetrySpan["propagated"] {
    const { context, propagation, ROOT_CONTEXT } = this.#api;
    const headers: Record<string, string> = {};
    // Inject the active context, because Sentry 11 copies a context when it becomes active, and accepts only that
    // copy. Without a context manager no context becomes active, so `spanContext` is used directly.
    context.with(spanContext, () => {
      const activeContext = context.active();
      propagation.inject(activeContext === ROOT_CONTEXT ? spanContext : activeContext, headers);
    });
    // Return early in the common case: most calls have no baggage and no trace state, so the propagator has written
    // only the `traceparent`.
    if (Object.keys(headers).every((key) => key === TRACEPARENT)) return undefined;
    return Object.fromEntries(
      Object.entries(headers).map(([key, value]): [string, string] => [key.toLowerCase(), value])
        .filter(([key, value]) => key !== TRACEPARENT && isKey(key) && isValue(value)),
    );
  }
}

function idsOf(traceparent: string): SpanIds {
  return {
    traceId: traceparent.slice(3, 35),
    spanId: traceparent.slice(36, 52),
    traceFlags: Number.parseInt(traceparent.slice(53, 55), 16),
  };
}
