/**
 * Passes spans to OpenTelemetry, if the program has registered it. Nothing is imported otherwise.
 *
 * @module
 */

import { isKey, isValue, Metadata } from "../model/metadata.ts";
import type { SpanEnd, SpanStart } from "../model/span.ts";
import { isInvented, traceIdOf, TRACEPARENT } from "../model/trace.ts";
import type { Logger } from "../system/log.ts";
import { loadPackage, rethrow } from "../system/packages.ts";
import type { Platform } from "../system/platform.ts";
import { type Attributes, SpanConventions } from "./span_conventions.ts";

/** The part of `@opentelemetry/api` that muon uses. */
interface Api {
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
  /** Its `traceparent`, whose flags say whether OpenTelemetry samples it. */
  readonly traceparent: string;
  /** Id of the span above it; `undefined`: it begins the trace. */
  readonly parent: string | undefined;
  /** What the registered propagator adds to a call or event, besides the `traceparent`; `undefined`: nothing. */
  readonly propagated: Readonly<Record<string, string>> | undefined;
  /** The keys of the metadata that the propagator has read. */
  readonly extracted: readonly string[];
  /** Runs a handler within the span, so that other instrumentation adds its spans below. */
  within<T>(work: () => T): T;
  /** Ends it. `readStack` is called only if the span gets an exception, because a stack is costly to format. */
  end(how: SpanEnd, readStack: () => string | undefined): void;
}

/** The span of a request that is no call of muon. */
export interface RequestSpan extends Pick<TelemetrySpan, "within"> {
  /** Ends it. `errorType` is set if the server has failed. */
  end(attributes: Attributes, errorType: string | undefined): void;
}

/** What a call or event carries of its trace. */
interface Carried {
  readonly traceparent: string | undefined;
  readonly metadata: Metadata | undefined;
}

/** `SpanKind` of the package. */
const KINDS = { server: 1, client: 2, producer: 3, consumer: 4 } as const;
/** `SpanStatusCode.ERROR` of the package. */
const ERROR = 2;

/** Options of {@link OpenTelemetry}. */
export interface TelemetryOptions {
  /**
   * Whether the option `withScope` gives each handler a context. Its span then keeps the values of that context, because
   * Sentry 10 stores its scopes there.
   *
   * @default {false}
   */
  readonly hasScopes?: boolean;
  /** Whether the program starts during its first request, as on the edge. @default {false} */
  readonly startsInRequest?: boolean;
}

/** Creates spans by OpenTelemetry's API. */
export class OpenTelemetry {
  readonly #api: Api;
  readonly #conventions: SpanConventions;
  readonly #hasScopes: boolean;
  /** A server passes the context of its start on to its requests, so this span is active in those that have none. */
  readonly #spanOfStart: ApiSpan | undefined;

  constructor(
    api: Api,
    conventions: SpanConventions,
    { hasScopes = false, startsInRequest = false }: TelemetryOptions = {},
  ) {
    this.#hasScopes = hasScopes;
    this.#spanOfStart = startsInRequest ? undefined : api.trace.getSpan(api.context.active());
    this.#api = api;
    this.#conventions = conventions;
  }

  /** Loads the API. */
  static async load(
    { log, platform, ...options }: TelemetryOptions & {
      readonly log: Logger;
      readonly platform: Pick<Platform, "env">;
    },
  ): Promise<OpenTelemetry | undefined> {
    try {
      const api = await loadPackage<Api>("@opentelemetry/api", {
        neededBy: "OpenTelemetry",
        load: async () => {
          try {
            return await import("@opentelemetry/api");
          } catch (error) {
            rethrow(error);
          }
        },
      });
      return new OpenTelemetry(
        api,
        new SpanConventions(platform.env("OTEL_SEMCONV_STABILITY_OPT_IN")),
        options,
      );
    } catch (error) {
      log.warn("OpenTelemetry gets no spans of muon", { error });
      return undefined;
    }
  }

  /** Starts a span below that of the request or the caller, or below the program's own active span. */
  start(begun: SpanStart, carried: Carried): TelemetrySpan {
    const { context, trace } = this.#api;
    const { name, attributes } = this.#conventions.begin(begun);
    const startIn = (parent: object): ApiSpan =>
      trace.getTracer("muon").startSpan(name, { kind: KINDS[begun.kind], attributes }, parent);
    const arrives = begun.kind === "server" || begun.kind === "consumer";
    const extracted: string[] = [];
    const from = this.#parentOf(carried, {
      arrives,
      startIn,
      read: extracted,
      isInRequest: begun.isInRequest,
    });
    const span = startIn(from);
    const inner = trace.setSpan(from, span);
    const { traceId, spanId, traceFlags } = span.spanContext();
    return {
      traceparent: `00-${traceId}-${spanId}-0${traceFlags & 3}`,
      parent: trace.getSpanContext(from)?.spanId,
      propagated: arrives || begun.store ? undefined : this.#inject(inner),
      extracted,
      within: (work) => context.with(inner, work),
      end: (how, readStack) => {
        const known = how.grpc === undefined ? begun : { ...begun, grpc: how.grpc };
        if (known.grpc?.method !== begun.grpc?.method) {
          const renamed = this.#conventions.begin(known);
          span.updateName(renamed.name);
          span.setAttributes(renamed.attributes);
        }
        const { attributes, error } = this.#conventions.end(known, how);
        span.setAttributes(attributes);
        if (error !== undefined) {
          span.setStatus({ code: ERROR, message: `${error.name}: ${error.message}` });
          // Once, where it happened.
          if (arrives) span.recordException({ ...error, stack: readStack() });
        }
        span.end();
      },
    };
  }

  /** Starts the span of a server that receives a request. */
  serve(
    { name, attributes }: { readonly name: string; readonly attributes: Attributes },
    carried: Carried,
  ): RequestSpan {
    const { context, trace } = this.#api;
    const startIn = (parent: object): ApiSpan =>
      trace.getTracer("muon").startSpan(name, { kind: KINDS.server, attributes }, parent);
    const from = this.#parentOf(carried, { arrives: true, startIn, isInRequest: true });
    const span = startIn(from);
    return {
      within: (work) => context.with(trace.setSpan(from, span), work),
      end(last, errorType) {
        span.setAttributes(errorType === undefined ? last : { ...last, "error.type": errorType });
        if (errorType !== undefined) span.setStatus({ code: ERROR });
        span.end();
      },
    };
  }

  /** Returns the context in which a span starts. `read` gets the keys that the propagator asks for. */
  #parentOf(
    { traceparent, metadata = Metadata.EMPTY }: Carried,
    { arrives, startIn, read, isInRequest }: {
      readonly isInRequest?: boolean | undefined;
      readonly arrives: boolean;
      readonly startIn: (parent: object) => ApiSpan;
      readonly read?: string[];
    },
  ): object {
    const { context, propagation, trace, ROOT_CONTEXT } = this.#api;
    let active = context.active();
    if (arrives) active = this.#hasScopes ? trace.deleteSpan(active) : ROOT_CONTEXT;
    if (trace.getSpanContext(active) !== undefined) return active;
    const decided = traceparent !== undefined && !isInvented(traceparent);
    const headers = metadata.bare.without(TRACEPARENT).toJSON();
    if (decided) headers[TRACEPARENT] = traceparent;
    const extracted = propagation.extract(active, headers, {
      keys: Object.keys,
      get: (_, key) => (read?.push(key), headers[key]),
    });
    const caller = trace.getSpanContext(extracted);
    // The span of a request takes a trace that muon has invented for one that is not sampled.
    const request = isInRequest && (decided || traceparent === undefined)
      ? this.#requestSpan(caller?.traceId ?? traceIdOf(traceparent))
      : undefined;
    if (request !== undefined) return trace.setSpan(extracted, request);
    if (traceparent === undefined || caller !== undefined) return extracted;
    const ids = idsOf(traceparent);
    // The trace keeps its id, which is in the callers' logs already. But the sampler must decide as for a new trace, and
    // the API asks it only when a span starts. That span is never ended, and so never exported.
    const traceFlags = decided ? ids.traceFlags : startIn(extracted).spanContext().traceFlags & 1;
    const traceState = headers.tracestate ? this.#api.createTraceState?.(headers.tracestate) : undefined;
    return trace.setSpanContext(extracted, { ...ids, traceFlags, traceState, isRemote: arrives });
  }

  /** Returns the span that a tracer has opened for the current request, unless it has left the trace that the caller has sent. */
  #requestSpan(sentTrace: string | undefined): ApiSpan | undefined {
    const { context, trace } = this.#api;
    const span = trace.getSpan(context.active());
    if (span === undefined || span === this.#spanOfStart) return undefined;
    const ids = span.spanContext();
    return trace.isSpanContextValid(ids) && ids.traceId === (sentTrace ?? ids.traceId) ? span : undefined;
  }

  #inject(inner: object): TelemetrySpan["propagated"] {
    const { context, propagation, ROOT_CONTEXT } = this.#api;
    const headers: Record<string, string> = {};
    // Sentry 11 accepts only the active context, which is its own copy. Without a context manager, none becomes active.
    context.with(inner, () => {
      const active = context.active();
      propagation.inject(active === ROOT_CONTEXT ? inner : active, headers);
    });
    // Most calls have no baggage and no state, so the propagator has written only the `traceparent`.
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
