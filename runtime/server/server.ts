/**
 * Server: receives calls from transports, runs their handlers, and sends the responses.
 *
 * @module
 */

import { wrongNamespace } from "../model/peer_namespace.ts";
import { captureContext } from "../system/async_context.ts";
import type { CallStats } from "../model/call_stats.ts";
import type { Codecs } from "../codec/codecs.ts";
import type { Marshal } from "../codec/codec.ts";
import { type Clock, outsideOfTime, type Timer } from "../system/clock.ts";
import { declaredOf } from "../model/declared_detail.ts";
import type { ServiceDefinition } from "../model/definition.ts";
import { isEndless } from "../model/endless.ts";
import { type Entropy, uuid } from "../system/entropy.ts";
import { MuonError } from "../model/errors.ts";
import { isPromise, isStream } from "../util/async.ts";
import type { Interceptor } from "../model/interceptor.ts";
import type { Logger } from "../system/log.ts";
import type { Platform, RunInContext } from "../system/platform.ts";
import type { SpanRecorder } from "../model/span.ts";
import type { CallHandler, IncomingCall, RefusedCall } from "../transport/transport.ts";
import { callerOf, CallOutcomes, type Failed, SLACK, type Success } from "./call_outcomes.ts";
import { joinSpan, spanOf } from "./call_span.ts";
import type { DebugInfo } from "./debug.ts";
import { EndpointLookup, type FoundEndpoint, type LoadProtobuf } from "./endpoint_lookup.ts";
import { reportHandlerStart } from "./handler_start.ts";
import { asksForOptions, replyWithOptions } from "./method_options.ts";
import type { CallQueue } from "./overload/call_queue.ts";
import { RECHECKS, repeatCheck, stopCall, withEndedPermission } from "./rechecks.ts";
import { asReply, isOfInnerCall, typeDetails } from "./reply_error.ts";
import type { RunningStream, RunningStreams } from "./running_streams.ts";
import { type Carrier, type Outgoing, ServerCall, type ServerCallHost } from "./server_call.ts";
import { decodedStream, meansOneInput, onlyItem, singleInput } from "./stream_input.ts";
import { sendStream, unencodable } from "./stream_output.ts";
import { type ServiceEntry, serviceEntry, type TableEntry } from "./table.ts";
import { withoutAddresses } from "../rest/without_addresses.ts";
import { ENDED_BY_STOP } from "../model/http_response.ts";

/** Options of {@link createServer}. */
export interface ServerOptions {
  /** Clock. */
  readonly clock: Clock;
  /** Captures async contexts. Calls run in the one in which the server was created. @default {none} */
  readonly platform?: Pick<Platform, "captureContext">;
  /** Decode inputs and encode outputs. */
  readonly codecs: Codecs;
  /** Makes the calls of handlers, and publishes their events. */
  readonly outgoing: Outgoing;
  /** Log. */
  readonly log: Logger;
  /** Run around every handler, outermost first. @default {[]} */
  readonly interceptors?: readonly Interceptor[];
  /** Runs each call, with the logging of its error, in a new async context. @default {none} */
  readonly inScope?: RunInContext | undefined;
  /** Maximum number of concurrent calls over all transports. Further calls are refused. @default {Infinity} */
  readonly maxConcurrentCalls?: number;
  /** Returns why a call may reach no endpoint of its service, not even one of `Debug`. @default {all calls may} */
  readonly refusalOf?:
    | ((call: IncomingCall, service: ServiceDefinition) => MuonError | undefined)
    | undefined;
  /** Holds calls while the thread is busy. @default {each call starts when it arrives} */
  readonly queue?: Pick<CallQueue, "submit" | "ended"> | undefined;
  /** As {@link CallHandler.namespace}. */
  readonly namespace?: string | undefined;
  /** What the `Debug` endpoints report about the process. */
  readonly debug: DebugInfo;
  /** Records the calls of sampled traces, and those that fail or are slow. @default {nothing is recorded} */
  readonly recorder?: SpanRecorder | undefined;
  /** Aborted when the service stops. @default {never} */
  readonly stopping?: AbortSignal;
  /** Learns of the streams, for the stop. @default {the server never stops} */
  readonly streams?: RunningStreams;
  /** Random numbers for trace ids, and for the ids of errors whose text is only in the log. */
  readonly entropy: Entropy;
}

/** Handles the calls of transports. */
export interface Server {
  /** Handles a call. Pass this function to transports. */
  readonly accept: CallHandler;
  /** Services that are served. */
  readonly services: readonly ServiceEntry[];
  /** Counts the calls of services that are not served. */
  readonly unknown: CallStats;
  /** What the `Debug` endpoints report about the process. */
  readonly debug: DebugInfo;
  /** Number of calls whose handler has not ended, without those of `Debug` endpoints. */
  readonly inflight: number;
  /**
   * Adds a service.
   *
   * @throws {TypeError} If a service with this name and handler was already added, or the implementation lacks a member.
   */
  handle(definition: ServiceDefinition, implementation: object): void;
  /** Logs the failures that were counted but not logged yet. Call it when the service stops. */
  flushLog(): void;
}

/**
 * Creates a server. It does not listen on a port: transports pass calls to it.
 *
 * @throws {RangeError} If `maxConcurrentCalls` is less than 1.
 *
 * @example
 * ```ts
 * const server = createServer({ clock, codecs, outgoing, log, debug });
 * server.handle(definition, { hello: ({ name }) => ({ greeting: `Hello ${name}` }) });
 * host.mount(transport.protocol(server.accept));
 * ```
 */
export function createServer(options: ServerOptions): Server {
  return createServerWith(options, () => import("../protobuf/protobuf.ts"));
}

/** As {@link createServer}, for a bundle that may leave out protobuf. */
export function createServerWith(options: ServerOptions, loadProtobuf: LoadProtobuf): Server {
  const { clock, log, platform = {}, recorder, inScope, queue, streams } = options;
  const maxConcurrentCalls = options.maxConcurrentCalls ?? Infinity;
  if (!(maxConcurrentCalls >= 1)) {
    throw new RangeError(`maxConcurrentCalls must be from 1: the current value is ${maxConcurrentCalls}`);
  }
  const endpoints = new EndpointLookup(options, () => outsideOfTime(clock, loadProtobuf()));
  const { services } = endpoints;
  const outcomes = new CallOutcomes(endpoints, options);
  const inOwnContext = captureContext(platform);
  const host: ServerCallHost = {
    clock,
    outgoing: options.outgoing,
    log,
    entropy: options.entropy,
    ended: (context, status, detail) => outcomes.ended(context, status, detail),
    // A new signal each time: on the edge, requests must not share one.
    get stopping() {
      return options.stopping ?? new AbortController().signal;
    },
  };

  /** Calls whose handler has not ended, of all endpoints. They count even if the caller has disconnected. */
  let running = 0;

  function accept(call: IncomingCall): void {
    if (asksForOptions(call)) return tellOptions(call);
    const stray = wrongNamespace(call.head.namespaces, options.namespace);
    if (stray !== undefined) return refuse(call, stray);
    let found: FoundEndpoint | undefined;
    try {
      found = endpoints.find(call);
    } catch (error) {
      return refuse(call, error as MuonError);
    }
    if (found === undefined) {
      endpoints.loadProtobuf().then(() => accept(call), (error) => refuse(call, MuonError.from(error)));
      return;
    }
    const { internal, stats, service } = found.entry;
    const barred = options.refusalOf?.(call, service);
    if (barred !== undefined) return refuse(call, barred);
    if (queue === undefined || internal) return begin(call, found);
    queue.submit(
      call,
      stats,
      (refusal) => refusal === undefined ? begin(call, found) : refuse(call, refusal),
    );
  }

  function tellOptions(call: IncomingCall): void {
    const service = services.get(call.head.service)?.definition;
    const refusal = wrongNamespace(call.head.namespaces, options.namespace) ??
      (service && options.refusalOf?.(call, service));
    replyWithOptions(call, refusal === undefined ? service : undefined);
  }

  function begin(call: IncomingCall, found: FoundEndpoint): void {
    const { entry } = found;
    const marshal = call.marshal ?? found.marshal;
    if (!entry.internal) {
      if (running >= maxConcurrentCalls) return refuse(call, busy());
      running++;
    }
    const { stats } = entry;
    stats.requests++;
    stats.inflight++;
    const started = call.arrived ?? clock.now();
    const { body } = call;
    if (body === undefined && meansOneInput(call, entry.definition.kind)) {
      onlyItem(call, entry.definition.name).then(
        (item) => run(call, entry, { marshal, started, body: item }),
        (error) => fail(call, entry, { error, started, context: undefined }),
      );
    } else {
      run(call, entry, { marshal, started, body });
    }
  }

  function run(
    call: IncomingCall,
    entry: TableEntry,
    { marshal: plain, started, body }: {
      readonly marshal: Marshal;
      readonly started: number;
      readonly body: Uint8Array | undefined;
    },
  ): void {
    const { head } = call;
    if (isEndless(entry.definition.metadata)) streams?.add(call, endlessStreamOf(call, entry));
    const tap = entry.internal ? undefined : recorder?.payloads?.tap(plain, head.endpoint);
    const marshal: Marshal = tap ?? plain;
    let context: ServerCall | undefined;
    let output: unknown;
    try {
      context = new ServerCall(host, {
        service: entry.service,
        definition: entry.definition,
        endpoint: head.endpoint,
        kind: entry.definition.kind,
        input: body === undefined
          ? decodedStream(call, marshal)
          : singleInput(marshal.decode(body), entry.definition.kind),
        metadata: head.metadata,
        carrier: call.over && call.signal.aborted ? endingSoon(call, clock) : call,
      });
      call.watcher = context;
      if (recorder !== undefined && !entry.internal) joinSpan(context, spanOf(call, { recorder, entry }));
      const { span } = context;
      if (span !== undefined) tap?.keepFor(span);
      output = span?.within === undefined ? entry.handle(context) : span.within(() => entry.handle(context!));
    } catch (error) {
      return fail(call, entry, { error, started, context });
    }
    if (isPromise(output)) {
      const bound = context;
      // A handler may read a stream for long before it returns, and its guards may not have run yet.
      if (body === undefined || context.kind === "server") {
        const { cancel } = repeatGuards(call, context);
        output.then(cancel, cancel);
      }
      output.then(
        (value) => answer(call, entry, { marshal, started, context: bound, output: value }),
        (error) => fail(call, entry, { error, started, context: bound }),
      );
    } else {
      answer(call, entry, { marshal, started, context, output });
    }
  }

  function answer(call: IncomingCall, entry: TableEntry, answered: Answered): void {
    const { marshal, started, context, output } = answered;
    if (isStream(output)) {
      // The stream runs in the async context that interceptors set for the handler.
      const { streamContext } = context;
      if (streamContext === undefined) void stream(call, entry, answered);
      else void streamContext(stream, call, entry, answered);
      return;
    }
    streams?.delete(call);
    let body: Uint8Array | string;
    try {
      // If both the codec and the transport support text, this avoids a conversion to bytes and back.
      body = (call.replyText === undefined ? undefined : marshal.text?.(output)) ??
        marshal.encodeToSend?.(output) ?? marshal.encode(output);
    } catch (error) {
      return fail(call, entry, { error: unencodable(entry.definition.name, error), started, context });
    }
    outcomes.beforeAnswer(call, context);
    context.sendHeader(call);
    if (typeof body === "string") call.replyText!(body, context.trailer);
    else call.reply(body, context.trailer);
    done(entry, context, started);
  }

  async function stream(call: IncomingCall, entry: TableEntry, answered: Answered): Promise<void> {
    const { marshal, started, context, output } = answered;
    const checks = context.values.get(RECHECKS).length > 0 ? repeatGuards(call, context) : undefined;
    if (!entry.internal) streams?.add(call, nameOf(entry));
    try {
      const sent = await sendStream(call, { context, marshal, output: output as AsyncIterable<unknown> });
      outcomes.beforeAnswer(call, context);
      context.sendHeader(call);
      call.end(context.hasSeenStop ? context.trailer.with({ [ENDED_BY_STOP]: "true" }) : context.trailer);
      done(entry, context, started, { items: sent });
    } catch (thrown) {
      const error = checks === undefined ? thrown : withEndedPermission(thrown);
      fail(call, entry, { error, started, context });
    } finally {
      checks?.cancel();
      streams?.delete(call);
    }
  }

  /** Ends a call when one of its guards no longer admits the caller. */
  function repeatGuards(call: IncomingCall, { values }: ServerCall): Pick<Timer, "cancel"> {
    const checks = repeatCheck(clock, async () => {
      // A handler that ignores its signal may never end.
      if (call.over) return checks.cancel();
      for (const check of values.get(RECHECKS)) await check();
    }, (error) => stopCall(call, error));
    return checks;
  }

  function done(entry: TableEntry, context: ServerCall, started: number, how?: Success): void {
    leave(entry);
    outcomes.succeeded(entry, context, started, how);
  }

  function fail(call: IncomingCall, entry: TableEntry, { error, started, context }: Failed): void {
    streams?.delete(call);
    const over = call.over || (call.deadline !== undefined && clock.now() >= call.deadline - SLACK);
    const service = entry.service.name;
    const failure = asReply(error, { entry, over });
    const declared = declaredOf(failure)?.type;
    if (declared !== undefined && context !== undefined) {
      if (context.span !== undefined) recorder?.payloads?.add(context.span, "output", declaredOf(failure));
      outcomes.beforeAnswer(call, context);
      context.sendHeader(call);
      call.fail(failure, context.trailer);
      return done(entry, context, started, { declared });
    }
    leave(entry);
    const isHidden = failure.status === "internal" && !isOfInnerCall(failure) &&
      !(error instanceof MuonError) &&
      call.hidesUnknownErrors === true;
    const errorId = isHidden ? uuid(options.entropy) : undefined;
    let reply = isHidden
      ? new MuonError("internal", `internal error ${errorId}`, { id: service, cause: error })
      : failure;
    if (call.isPublic === true) reply = withoutAddresses(reply, service);
    else if (failure.status === "unauthenticated" && context !== undefined) reportHandlerStart(context);
    if (context !== undefined) outcomes.beforeAnswer(call, context);
    outcomes.failed(call, entry, { error, started, context, failure, errorId });
    context?.sendHeader(call);
    try {
      typeDetails(reply, entry.definition);
      call.fail(reply, context?.trailer);
    } catch (cause) {
      // The error's details throw when they are read: send the error without them.
      call.fail(new MuonError(reply.status, reply.detail, { id: reply.id, code: reply.code, cause }));
    }
  }

  /** Called when a handler has ended. */
  function leave({ stats, internal }: TableEntry): void {
    stats.inflight--;
    if (internal) return;
    running--;
    queue?.ended(stats);
  }

  /** Refuses a call before its handler runs. */
  function refuse(call: IncomingCall, error: MuonError): void {
    outcomes.refused({ ...callerOf(call), error });
    call.fail(error);
  }

  function busy(): MuonError {
    return new MuonError(
      "resource_exhausted",
      `This node has as many calls in progress as it accepts: ${maxConcurrentCalls} (maxConcurrentCalls)`,
      { id: "muon.server", notProcessed: true },
    );
  }

  return {
    accept: Object.assign(
      inScope === undefined
        ? (call: IncomingCall) => call.ownContext === true ? accept(call) : inOwnContext(accept, call)
        : (call: IncomingCall) => asksForOptions(call) ? tellOptions(call) : inScope(accept, call),
      {
        serves: (service: string, handler?: string) => endpoints.serves(service, handler),
        takesStream: (service: string, endpoint: string) => endpoints.takesStream(service, endpoint),
        honoursKeys: (service: string, endpoint: string) => endpoints.honoursKeys(service, endpoint),
        refused: (call: RefusedCall) => outcomes.refused(call),
        namespace: options.namespace,
      },
    ),
    debug: options.debug,
    unknown: outcomes.unknown,
    flushLog: () => outcomes.flushLog(),
    get inflight() {
      return running;
    },
    get services() {
      return [...services.values()];
    },
    handle(definition, implementation) {
      const entry = serviceEntry(definition, implementation, {
        interceptors: options.interceptors ?? [],
        platform,
      });
      endpoints.add(entry);
    },
  };
}

/**
 * Returns the carrier of a call that has ended while it waited. Its signal is aborted only after the handler has started,
 * because a handler that listens for that event would otherwise never end.
 */
function endingSoon({ peer, deadline, arrived, traceparent, signal }: IncomingCall, clock: Clock): Carrier {
  const later = new AbortController();
  clock.after(0, () => later.abort(signal.reason));
  return { peer, deadline, arrived, traceparent, signal: later.signal };
}

function nameOf({ service, definition }: TableEntry): RunningStream {
  return { service: service.name, endpoint: definition.name };
}

function endlessStreamOf(call: IncomingCall, entry: TableEntry): RunningStream {
  return {
    ...nameOf(entry),
    end(error) {
      // The log and the metrics must not show a failure at each deployment.
      if (!call.over) call.watcher?.ended("canceled", error.detail);
      stopCall(call, error);
    },
  };
}

/** What a handler returned, and what is needed to send it. */
interface Answered {
  readonly marshal: Marshal;
  readonly started: number;
  readonly context: ServerCall;
  readonly output: unknown;
}
