/**
 * A call that a server handles. One object is both the handler's context and the interceptors' invocation, which saves
 * allocations. What few handlers need is created when it is first read.
 *
 * @module
 */

import type {
  CallOptions,
  Client,
  ClientOptions,
  PublishOptions,
  Receipt,
  UntypedCall,
} from "../base/model/call.ts";
import type { Clock } from "../base/system/clock.ts";
import { type Context, type Topic, Values } from "../base/model/context.ts";
import type { ReadOptions, StoredEvent } from "../base/model/event.ts";
import type {
  EndpointDefinition,
  ServiceDefinition,
  SubscriptionDefinition,
} from "../base/model/definition.ts";
import type { Kind } from "../base/model/endpoint.ts";
import type { Entropy } from "../base/system/entropy.ts";
import type { MuonError, Status } from "../base/model/errors.ts";
import type { Peer } from "../base/http/host.ts";
import { checkStatus, CHOSEN_STATUS, withDownloadLength } from "../base/model/http_response.ts";
import { HTTP_DOWNLOAD } from "../base/model/http_route.ts";
import type { Handler, Invocation } from "../base/model/interceptor.ts";
import type { Logger } from "../base/log/log.ts";
import { FENCE, isReservedHeader, Metadata, type MetadataInit, withHeaders } from "../base/model/metadata.ts";
import { checkNames } from "../base/model/policy.ts";
import type { Resource } from "../base/model/resource.ts";
import { signalInContext } from "../base/system/async_context.ts";
import type { Platform, RunInContext } from "../base/system/platform.ts";
import type { StandardSchemaV1 } from "../base/schema/schema.ts";
import type { OpenSpan } from "../base/model/span.ts";
import type { CallWatcher, IncomingCall } from "../transport/transport.ts";
import type { CallParent, SignalCalls } from "../client/client.ts";
import type { Detachment, DetachmentOptions } from "../client/detachment.ts";
import { fitsBinary, newTraceparent, type Traced, traceIdOf, TRACEPARENT } from "../base/model/trace.ts";
import { declaredError } from "./internal/declared_error.ts";

/** What the calls that a handler makes inherit from the call that it handles. */
export type Parent = CallParent;

/** Makes calls and publishes events for a handler. */
export interface Outgoing {
  /** Creates a typed client. */
  clientFrom<T>(parent: Parent, client: {
    readonly service: string | ServiceDefinition<T>;
    readonly options: ClientOptions | undefined;
  }): Client<T>;
  /** Makes an untyped call. */
  callFrom<T>(parent: Parent, call: {
    readonly service: string;
    readonly endpoint: string;
    readonly input: unknown;
    readonly options: CallOptions | undefined;
  }): UntypedCall<T>;
  /** Publishes an event. */
  publish(
    topic: string | Topic,
    event: unknown,
    options: PublishOptions & { parent: Parent },
  ): Promise<Receipt>;
  /** Deletes an event that is not due yet. */
  cancelEvent(topic: string | Pick<Topic, "name">, id: string, context: Context): Promise<boolean>;
  /** Reads events that the broker keeps. */
  read(topic: string | Topic, options: ReadOptions, context: Context): AsyncIterable<StoredEvent<never>>;
  /** Returns a resource, as the handler with this context gets it. */
  use<T>(resource: Resource<T>, context: Context): T;
  /** Returns the variables and bindings of the platform. */
  environment(context: Context): Readonly<Record<string, unknown>>;
  /** Keeps the service running until some work has ended. It must not reject. */
  waitUntil(work: Promise<unknown>, context: Context): void;
  /** Begins the lifetime of a detached context. */
  detachment(options: DetachmentOptions, context: Context): Detachment;
}

/** What a {@link ServerCall} needs from its server. */
export interface ServerCallHost {
  /** Clock. */
  readonly clock: Clock;
  /** Provides the async contexts. */
  readonly platform: Pick<Platform, "captureContext" | "endsContexts">;
  /** Makes the handler's calls, and publishes its events. */
  readonly outgoing: Outgoing;
  /** Log. */
  readonly log: Logger;
  /** Random numbers for trace ids. */
  readonly entropy: Entropy;
  /** Called when a call ends before it has a response. */
  ended?(call: ServerCall, status: Status, detail: string): void;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
}

/** A subscription, as one handler in this process serves it. */
export interface ServedSubscription extends SubscriptionDefinition {
  /** Gets each event before all interceptors, which `next` runs. An interceptor may set it at any time. */
  beforeInterceptors?: { handle(call: Invocation, next: Handler): unknown } | undefined;
}

/** What identifies the event that a handler gets. */
export interface EventIdentity {
  /** As {@link Context.eventId}. */
  readonly id: string;
  /** As {@link Context.uniqueEventId}. */
  readonly uniqueId: string | undefined;
  /** As {@link Context.eventAttempt}. */
  readonly attempt: number;
  /** As {@link Context.eventKey}. */
  readonly key: string | undefined;
  /** As {@link Context.eventHeaders}. */
  readonly headers: Readonly<Record<string, string>>;
  /** As {@link Context.eventTime}. */
  readonly time?: number | undefined;
  /** As {@link ServerCall.eventNotBefore}. */
  readonly notBefore: number | undefined;
}

/** What the transport or broker knows about a call or event. */
export interface Carrier extends Pick<Parent, "repeater" | "revocation"> {
  /** Who sent it. */
  readonly peer: Peer;
  /** Its deadline, in ms on the steady clock; `undefined`: none. */
  readonly deadline: number | undefined;
  /** Aborted when it ends early. Created when it is first read. */
  readonly signal: AbortSignal;
  /** When it arrived, in ms on the steady clock. */
  readonly arrived?: number;
  /** What identifies the event; `undefined` for a call. */
  readonly event?: EventIdentity | undefined;
  /** As {@link ServerCall.cause}. */
  readonly cause?: string | undefined;
  /** Its `traceparent`, if its metadata has none and the sender derives the same. */
  readonly traceparent?: string | undefined;
  /** Writes that trace in binary, as {@link Traced.writeTrace}. */
  writeTrace?(into: Uint8Array): boolean;
}

const ALWAYS_FORWARDED: readonly string[] = [TRACEPARENT, "tracestate", "baggage", FENCE];

/** A spread copies a field under a symbol, while JSON and the log leave that field out. */
export const ORIGINAL: unique symbol = Symbol("muon.server.call");

/** Leads from a copy to its call. The field is private, so that a printed copy does not show the input that it has replaced. */
class CallReference {
  readonly #call: ServerCall;

  constructor(call: ServerCall) {
    this.#call = call;
  }

  read(): ServerCall {
    return this.#call;
  }
}

/** The context of a handler, and the invocation that interceptors get. */
export class ServerCall implements CallWatcher, Context, Invocation, Parent, Traced {
  readonly [ORIGINAL]: CallReference = new CallReference(this);
  readonly side = "server";
  readonly attempt = 0;
  readonly node: undefined = undefined;
  readonly kind: Kind | "event" | undefined;
  readonly service: string;
  readonly endpoint: string;
  readonly definition: EndpointDefinition | undefined;
  /** The subscription that handles the event; `undefined` for a call. */
  readonly subscription: ServedSubscription | undefined;
  input: unknown;
  /** Runs functions in the handler's async context. Set when the handler returns a stream. */
  streamContext: RunInContext | undefined = undefined;
  calls: SignalCalls | undefined = undefined;
  /** Set by the server, if the trace is sampled. */
  span: OpenSpan | undefined = undefined;
  /** Whether the statistics already include the result of this call. */
  counted = false;
  /** The caller's metadata, or the metadata that an interceptor set instead. */
  #given: Metadata;
  /** The same, always with a trace. */
  #metadata: Metadata | undefined;
  #traceparent: string | undefined;
  readonly #host: ServerCallHost;
  readonly #carrier: Carrier;
  #signal: AbortSignal | undefined;
  #watchesStop = false;
  readonly #service: ServiceDefinition;
  /** Whether an interceptor has set another trace or span. The handler's calls then belong to that. */
  #retraced = false;
  #values: Values | undefined;
  #forwarded: Metadata | undefined;
  /** Headers of the response; `undefined` once they are sent. */
  #header: Metadata | undefined = Metadata.EMPTY;
  #trailer: Metadata = Metadata.EMPTY;

  /**
   * @param host What the call needs from its server.
   * @param what The endpoint, the input, and what the transport or broker knows.
   */
  constructor(
    host: ServerCallHost,
    what: {
      readonly service: ServiceDefinition;
      /** Definition of the endpoint; `undefined` for an event. */
      readonly definition?: EndpointDefinition | undefined;
      /** The subscription, for an event. */
      readonly subscription?: ServedSubscription | undefined;
      readonly endpoint: string;
      readonly kind: Kind | "event" | undefined;
      readonly input: unknown;
      readonly metadata: Metadata;
      readonly carrier: Carrier;
    },
  ) {
    this.#host = host;
    this.#carrier = what.carrier;
    this.#service = what.service;
    this.kind = what.kind;
    this.service = what.service.name;
    this.endpoint = what.endpoint;
    this.definition = what.definition;
    this.subscription = what.subscription;
    this.input = what.input;
    this.#given = what.metadata;
  }

  ended(status: Status, detail: string): void {
    if (this.counted) return;
    this.counted = true;
    this.#host.ended?.(this, status, detail);
  }

  get metadata(): Metadata {
    return this.#metadata ??= this.#given.traced(this);
  }

  set metadata(metadata: Metadata) {
    if (this.span !== undefined && metadata.get(TRACEPARENT) !== this.metadata.get(TRACEPARENT)) {
      this.#retraced = true;
    }
    this.#given = metadata;
    this.#metadata = this.#forwarded = undefined;
  }

  /** The trace, if the metadata has none. */
  get traceparent(): string {
    return this.#traceparent ??= this.#carrier.traceparent ?? this.span?.traceparent ??
      newTraceparent(this.#host.entropy);
  }

  /** Writes it in binary, if the transport has it in this form. Returns whether it did. */
  writeTrace(into: Uint8Array): boolean {
    return this.#traceparent === undefined && this.#carrier.writeTrace?.(into) === true;
  }

  get traceId(): string {
    return traceIdOf(this.metadata.get(TRACEPARENT))!;
  }

  get context(): Context {
    return this;
  }

  get invocation(): Invocation {
    return this;
  }

  /** When the call arrived, in ms on the steady clock; `undefined`: unknown. */
  get arrived(): number | undefined {
    return this.#carrier.arrived;
  }

  get peer(): Peer {
    return this.#carrier.peer;
  }

  /** Its listeners run in the handler's async context, because another call may abort it, as a logout does. */
  get signal(): AbortSignal {
    return this.#signal ??= signalInContext(this.#carrier.signal, this.#host.platform);
  }

  get repeater(): Parent["repeater"] {
    return this.#carrier.repeater;
  }

  /**
   * What identifies a step or a run of a job, and is the same if that is repeated. It is the cause of the workflow runs
   * that the handler starts.
   */
  get cause(): string | undefined {
    return this.#carrier.cause;
  }

  get revocation(): MuonError | undefined {
    return this.#carrier.revocation;
  }

  get stopping(): AbortSignal {
    this.#watchesStop = true;
    return this.#host.stopping;
  }

  /** Whether the service stops, and the handler has asked for the signal that says so. */
  get hasSeenStop(): boolean {
    return this.#watchesStop && this.#host.stopping.aborted;
  }

  get eventId(): string | undefined {
    return this.#carrier.event?.id;
  }

  get eventAttempt(): number | undefined {
    return this.#carrier.event?.attempt;
  }

  get eventKey(): string | undefined {
    return this.#carrier.event?.key;
  }

  get eventHeaders(): Readonly<Record<string, string>> | undefined {
    return this.#carrier.event?.headers;
  }

  get eventTime(): number | undefined {
    return this.#carrier.event?.time;
  }

  get uniqueEventId(): string | undefined {
    return this.#carrier.event?.uniqueId;
  }

  /**
   * A time before which the event cannot have been handled, in ms since the epoch: when a timer was due, or when another
   * program's record was written. `undefined`: none is known.
   */
  get eventNotBefore(): number | undefined {
    return this.#carrier.event?.notBefore;
  }

  get deadline(): number | undefined {
    return this.#carrier.deadline;
  }

  get values(): Values {
    return this.#values ??= new Values();
  }

  get log(): Logger {
    const { service, endpoint, kind, traceId: trace } = this;
    return this.#host.log.with({ service, [kind === "event" ? "topic" : "method"]: endpoint, trace });
  }

  get env(): Readonly<Record<string, unknown>> {
    return this.#host.outgoing.environment(this);
  }

  waitUntil(work: PromiseLike<unknown>): void {
    const logged = Promise.resolve(work).catch((error) =>
      this.log.error("the work of waitUntil failed", { error })
    );
    this.#host.outgoing.waitUntil(logged, this);
  }

  /** A getter, as is {@link error}, so that a handler can take it from its context. */
  get detach(): Context["detach"] {
    return (options) => {
      checkNames(options, { names: ["timeout"], of: "detach" });
      return this.#detached(options?.timeout);
    };
  }

  #detached(timeout: number | undefined): Context {
    const { peer, definition, subscription, endpoint, kind, input, metadata } = this;
    const life = this.#host.outgoing.detachment({ timeout, waitUntil: (work) => this.waitUntil(work) }, this);
    const { event, repeater, cause } = this.#carrier;
    const carrier = { peer, event, repeater, cause, deadline: life.deadline, signal: life.signal };
    const what = {
      service: this.#service,
      definition,
      subscription,
      endpoint,
      kind,
      input,
      metadata,
      carrier,
    };
    const detached = new ServerCall(this.#host, what);
    detached.#values = this.values;
    detached.#retraced = this.#retraced;
    const { publish, cancelEvent } = ServerCall.prototype;
    return Object.assign(
      detached,
      {
        span: this.span,
        calls: life,
        setHeader: (header) => this.setHeader(header),
        setTrailer: (trailer) => this.setTrailer(trailer),
        publish: (topic, event, options) => life.during(publish.call(detached, topic, event, options)),
        cancelEvent: (topic, id) => life.during(cancelEvent.call(detached, topic, id)),
        use: (resource) => {
          const used = this.#host.outgoing.use(resource, detached);
          if (resource.bind !== undefined) life.handOut(used);
          return used;
        },
      } satisfies Partial<ServerCall>,
    );
  }

  /** Returns a call of the same caller to another endpoint of the service, with the same metadata and deadline. */
  toOther(
    definition: EndpointDefinition,
    { input, values }: { readonly input: unknown; readonly values: Values },
  ): ServerCall {
    const { name: endpoint, kind } = definition;
    const what = { service: this.#service, definition, endpoint, kind, input, metadata: this.metadata };
    const other = new ServerCall(this.#host, { ...what, carrier: this.#carrier });
    other.#values = values;
    other.span = this.span;
    return other;
  }

  /** As `Throws.error`. */
  get error(): (type: string, data?: unknown) => MuonError {
    return (type, data) =>
      declaredError({ type, data }, { service: this.service, endpoint: this.definition });
  }

  /** Headers of the response that are not sent yet. */
  get header(): Metadata {
    return this.#header ?? Metadata.EMPTY;
  }

  /** Metadata that the caller gets with the response. */
  get trailer(): Metadata {
    return this.#trailer;
  }

  get forwarded(): Metadata {
    if (this.#forwarded === undefined) {
      const { metadata, span } = this;
      const own = span === undefined || this.#retraced
        ? metadata
        : metadata.with({ [TRACEPARENT]: span.traceparent });
      this.#forwarded = forwarded(own, this.#service.forward);
    }
    return this.#forwarded;
  }

  remaining(): number {
    const deadline = this.deadline;
    return deadline === undefined ? Infinity : Math.max(0, deadline - this.#host.clock.now());
  }

  setHeader(metadata: MetadataInit): void {
    if (this.#header === undefined) {
      throw new TypeError(
        `The headers of ${this.endpoint} have been sent: call setHeader before the first output, or use setTrailer`,
      );
    }
    const given = withHeaders(this.#header, metadata);
    const header = this.definition?.metadata?.[HTTP_DOWNLOAD] === "true" ? withDownloadLength(given) : given;
    for (const [key] of header) {
      if (isReservedHeader(key)) {
        throw new TypeError(`Cannot set header "${key}": a protocol reserves this name`);
      }
    }
    this.#header = header;
  }

  setHttpStatus(status: number): void {
    checkStatus(status, "setHttpStatus");
    this.setHeader({ [CHOSEN_STATUS]: String(status) });
  }

  /** Passes the headers to the transport, once. */
  sendHeader(call: IncomingCall): void {
    const header = this.#header;
    this.#header = undefined;
    if (header === undefined || header === Metadata.EMPTY) return;
    if (call.header === undefined) this.#trailer = header.with(this.#trailer);
    else call.header(header);
  }

  setTrailer(metadata: MetadataInit): void {
    this.#trailer = this.#trailer.with(metadata);
  }

  client<T>(service: string | ServiceDefinition<T>, options?: ClientOptions): Client<T> {
    return this.#host.outgoing.clientFrom<T>(this, { service, options });
  }

  call<T = unknown>(
    service: string,
    endpoint: string,
    input?: unknown,
    options?: CallOptions,
  ): UntypedCall<T> {
    return this.#host.outgoing.callFrom<T>(this, { service, endpoint, input, options });
  }

  publish<S extends StandardSchemaV1>(
    topic: Topic<S> | string,
    event: unknown,
    options: PublishOptions = {},
  ): Promise<Receipt> {
    return this.#host.outgoing.publish(topic as string | Topic, event, { ...options, parent: this });
  }

  cancelEvent(topic: string | Pick<Topic, "name">, id: string): Promise<boolean> {
    return this.#host.outgoing.cancelEvent(topic, id, this);
  }

  use<T>(resource: Resource<T>): T {
    return this.#host.outgoing.use(resource, this);
  }

  read<S extends StandardSchemaV1>(
    topic: Topic<S> | string,
    options: ReadOptions = {},
  ): AsyncIterable<StoredEvent<never>> {
    const { signal } = options;
    return this.#host.outgoing.read(topic as string | Topic, {
      ...options,
      signal: signal === undefined ? this.signal : AbortSignal.any([this.signal, signal]),
    }, this);
  }
}

function forwarded(metadata: Metadata, declared: readonly string[]): Metadata {
  const { bare } = metadata;
  if (bare.size === 0) return metadata;
  const flowing = new Map<string, string>();
  for (const keys of [ALWAYS_FORWARDED, declared]) {
    for (const key of keys) {
      const value = bare.get(key);
      if (value !== undefined) flowing.set(key.toLowerCase(), value);
    }
  }
  let { trace } = metadata;
  const traceparent = flowing.get(TRACEPARENT);
  if (traceparent !== undefined && fitsBinary(traceparent) && !flowing.has("tracestate")) {
    // Calls are cheaper if the trace is separate from the other metadata.
    flowing.delete(TRACEPARENT);
    trace = { traceparent };
  }
  const rest = Metadata.trusted(flowing);
  return trace === undefined ? rest : rest.traced(trace);
}
