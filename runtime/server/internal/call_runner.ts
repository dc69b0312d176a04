/**
 * Runs the handler of a call that the server has admitted, and sends the response.
 *
 * @module
 */

import type { Marshal } from "../../codec/codec.ts";
import { isPlainJson } from "../../codec/json.ts";
import { declaredOf } from "../../base/model/declared_detail.ts";
import { isEndless } from "../../base/model/endless.ts";
import { MuonError } from "../../base/model/errors.ts";
import { ENDED_BY_STOP } from "../../base/model/http_response.ts";
import type { Clock } from "../../base/system/clock.ts";
import { unwrapAbort } from "../../base/log/causes.ts";
import { uuid } from "../../base/system/entropy.ts";
import type { IncomingCall } from "../../transport/transport.ts";
import { EMPTY } from "../../base/util/bytes.ts";
import { isPromise, isStream } from "../../base/util/async.ts";
import {
  type CallOutcomes,
  type CallSuccessDetails,
  DEADLINE_TOLERANCE,
  type FailedHandlerCall,
} from "./call_outcomes.ts";
import { joinSpan, spanOf } from "./call_span.ts";
import type { FoundEndpoint } from "./endpoint_lookup.ts";
import { reportHandlerStart } from "./handler_start.ts";
import { RECHECKS, repeatGuards, stopCall, withEndedPermission } from "./rechecks.ts";
import { withoutForeignText } from "./foreign_error.ts";
import { asReply, attachDetailTypes, isOfInnerCall } from "./reply_error.ts";
import type { RunningStream, RunningStreams } from "../running_streams.ts";
import { type Carrier, ServerCall, type ServerCallHost } from "../server_call.ts";
import type { ServerOptions } from "./server_options.ts";
import { decodedStream, meansOneInput, onlyItem, singleInput } from "./stream_input.ts";
import { checkOutputSize, sendStream, unencodableOutputError } from "./stream_output.ts";
import type { TableEntry } from "./table.ts";
import { readUploadInput } from "./upload_input.ts";

/** Runs the handlers of a server, and counts those that have not ended. */
export class CallRunner {
  /**
   * Number of calls whose handler has not ended, except calls of `Debug` endpoints. A call counts even if its caller
   * has disconnected.
   */
  running = 0;
  readonly #options: ServerOptions;
  readonly #outcomes: CallOutcomes;
  readonly #streams: RunningStreams | undefined;
  readonly #host: ServerCallHost;

  constructor(options: ServerOptions, outcomes: CallOutcomes) {
    const { clock, outgoing, log, entropy } = options;
    this.#options = options;
    this.#outcomes = outcomes;
    this.#streams = options.streams;
    this.#host = {
      clock,
      platform: options.platform ?? {},
      outgoing,
      log,
      entropy,
      ended: (context, status, detail) => outcomes.ended(context, status, detail),
      // If the server has no stop signal, create a new signal each time, because requests on the edge must not share a
      // signal.
      get stopping() {
        return options.stopping ?? new AbortController().signal;
      },
    };
  }

  /** Starts the handler of a call. Its output or its error ends the call. */
  start(call: IncomingCall, found: FoundEndpoint): void {
    const { entry } = found;
    const marshal = call.marshal ?? found.marshal;
    if (!entry.internal) this.running++;
    const { stats } = entry;
    stats.requests++;
    stats.inflight++;
    const startedAt = call.arrived ?? this.#options.clock.now();
    if (entry.upload !== undefined) {
      const { clock, bodyTimeout } = this.#options;
      return void readUploadInput(call, { upload: entry.upload, marshal, clock, bodyTimeout }).then(
        (uploadInput) =>
          this.#run(call, entry, { marshal, started: startedAt, body: undefined, uploadInput }),
        (error) => this.#failCall(call, entry, { error, started: startedAt, context: undefined }),
      );
    }
    const { fields } = call;
    if (fields !== undefined && isPlainJson(marshal)) {
      // Pass an input from a URL straight to the handler, because it is already a value. Codecs other than plain JSON
      // get it as bytes.
      const { encode, text } = marshal;
      return this.#run(call, entry, {
        marshal: { encode, text, decode: () => fields },
        started: startedAt,
        body: EMPTY,
      });
    }
    const { body } = call;
    if (body === undefined && meansOneInput(call, entry.definition.kind)) {
      onlyItem(call, entry.definition.name).then(
        (item) => this.#run(call, entry, { marshal, started: startedAt, body: item }),
        (error) => this.#failCall(call, entry, { error, started: startedAt, context: undefined }),
      );
    } else {
      this.#run(call, entry, { marshal, started: startedAt, body });
    }
  }

  #run(
    call: IncomingCall,
    entry: TableEntry,
    { marshal: untappedMarshal, started, body, uploadInput }: {
      readonly marshal: Marshal;
      readonly started: number;
      readonly body: Uint8Array | undefined;
      /** The finished input of a method that takes an upload. */
      readonly uploadInput?: object;
    },
  ): void {
    const { head } = call;
    const { clock, recorder } = this.#options;
    if (isEndless(entry.definition.metadata)) this.#streams?.add(call, endlessStreamOf(call, entry));
    const tap = entry.internal ? undefined : recorder?.payloads?.tap(untappedMarshal, head.endpoint);
    const marshal: Marshal = tap ?? untappedMarshal;
    let context: ServerCall | undefined;
    let output: unknown;
    try {
      context = new ServerCall(this.#host, {
        service: entry.service,
        definition: entry.definition,
        endpoint: head.endpoint,
        kind: entry.definition.kind,
        input: body === undefined
          ? uploadInput ?? decodedStream(call, marshal)
          : singleInput(marshal.decode(body), entry.definition.kind),
        metadata: head.metadata,
        carrier: call.over && call.signal.aborted ? carrierWithDelayedAbort(call, clock) : call,
      });
      call.watcher = context;
      if (recorder !== undefined && !entry.internal) joinSpan(context, spanOf(call, { recorder, entry }));
      const { span } = context;
      if (span !== undefined) tap?.keepFor(span);
      output = span?.within === undefined ? entry.handle(context) : span.within(() => entry.handle(context!));
    } catch (error) {
      return this.#failCall(call, entry, { error, started, context });
    }
    if (isPromise(output)) {
      const callContext = context;
      // Start repeating the guards' checks now, because a handler may read a stream for a long time before it returns.
      // Start even if no check is registered, because the guards may not have run yet.
      if (body === undefined || context.kind === "server") {
        const { cancel } = repeatGuards(this.#options.clock, call, context);
        output.then(cancel, cancel);
      }
      output.then(
        (value) => this.#respond(call, entry, { marshal, started, context: callContext, output: value }),
        (error) => this.#failCall(call, entry, { error, started, context: callContext }),
      );
    } else {
      this.#respond(call, entry, { marshal, started, context, output });
    }
  }

  #respond(call: IncomingCall, entry: TableEntry, result: HandlerResult): void {
    const { marshal, started, context, output } = result;
    if (isStream(output)) {
      // The stream runs in the async context that interceptors set for the handler.
      const { streamContext } = context;
      if (streamContext === undefined) void this.#respondWithStream(call, entry, result);
      else void streamContext(() => this.#respondWithStream(call, entry, result));
      return;
    }
    this.#streams?.delete(call);
    let body: Uint8Array | string;
    try {
      // If both the codec and the transport support text, this avoids a conversion to bytes and back.
      body = (call.replyText === undefined ? undefined : marshal.text?.(output)) ??
        marshal.encodeToSend?.(output) ?? marshal.encode(output);
    } catch (error) {
      return this.#failCall(call, entry, {
        error: unencodableOutputError(entry.definition.name, error),
        started,
        context,
      });
    }
    try {
      checkOutputSize(output, body, this.#outputLimitOf(entry));
    } catch (error) {
      return this.#failCall(call, entry, { error, started, context });
    }
    this.#outcomes.beforeAnswer(call, context);
    context.sendHeader(call);
    if (typeof body === "string") call.replyText!(body, context.trailer);
    else call.reply(body, context.trailer);
    this.#finishSuccessfully(entry, context, started);
  }

  async #respondWithStream(call: IncomingCall, entry: TableEntry, result: HandlerResult): Promise<void> {
    const { marshal, started, context, output } = result;
    const checks = context.values.get(RECHECKS).length > 0
      ? repeatGuards(this.#options.clock, call, context)
      : undefined;
    if (!entry.internal) this.#streams?.add(call, runningStreamOf(entry));
    try {
      const sentItems = await sendStream(call, {
        context,
        marshal,
        output: output as AsyncIterable<unknown>,
        maxMessage: this.#outputLimitOf(entry),
      });
      this.#outcomes.beforeAnswer(call, context);
      context.sendHeader(call);
      call.end(context.hasSeenStop ? context.trailer.with({ [ENDED_BY_STOP]: "true" }) : context.trailer);
      this.#finishSuccessfully(entry, context, started, { items: sentItems });
    } catch (thrown) {
      const error = checks === undefined ? thrown : withEndedPermission(thrown);
      this.#failCall(call, entry, { error, started, context });
    } finally {
      checks?.cancel();
      this.#streams?.delete(call);
    }
  }

  /** muon's own endpoints have no limit, so that tools can inspect a service with a low one. */
  #outputLimitOf({ internal }: TableEntry): number {
    return internal ? Infinity : this.#options.maxMessage ?? Infinity;
  }

  #finishSuccessfully(
    entry: TableEntry,
    context: ServerCall,
    started: number,
    success?: CallSuccessDetails,
  ): void {
    this.#onHandlerEnded(entry);
    this.#outcomes.succeeded(entry, context, started, success);
  }

  #failCall(
    call: IncomingCall,
    entry: TableEntry,
    { error: thrown, started, context }: FailedHandlerCall,
  ): void {
    this.#streams?.delete(call);
    const { clock, recorder, entropy } = this.#options;
    const isOver = call.over ||
      (call.deadline !== undefined && clock.now() >= call.deadline - DEADLINE_TOLERANCE);
    const service = entry.service.name;
    const error = isOver && context !== undefined ? unwrapAbort(thrown, context.signal) : thrown;
    const failure = asReply(error, { entry, over: isOver });
    const declaredErrorType = declaredOf(failure)?.type;
    if (declaredErrorType !== undefined && context !== undefined) {
      if (context.span !== undefined) recorder?.payloads?.add(context.span, "output", declaredOf(failure));
      this.#outcomes.beforeAnswer(call, context);
      context.sendHeader(call);
      call.fail(failure, context.trailer);
      return this.#finishSuccessfully(entry, context, started, { declared: declaredErrorType });
    }
    this.#onHandlerEnded(entry);
    const isHidden = failure.status === "internal" && !isOfInnerCall(failure) &&
      !(error instanceof MuonError) &&
      call.hidesUnknownErrors === true;
    const errorId = isHidden ? uuid(entropy) : undefined;
    const reply = isHidden
      ? new MuonError("internal", `internal error ${errorId}`, { id: service, cause: error })
      : withoutForeignText(failure, error);
    if (failure.status === "unauthenticated" && context !== undefined) reportHandlerStart(context);
    if (context !== undefined) this.#outcomes.beforeAnswer(call, context);
    this.#outcomes.failed(call, entry, { error, started, context, failure, errorId });
    context?.sendHeader(call);
    try {
      attachDetailTypes(reply, entry.definition);
      call.fail(reply, context?.trailer);
    } catch (cause) {
      // The error's details throw when they are read: send the error without them.
      call.fail(new MuonError(reply.status, reply.detail, { id: reply.id, code: reply.code, cause }));
    }
  }

  /** Updates the counts of running calls when a handler has ended. */
  #onHandlerEnded({ stats, internal }: TableEntry): void {
    stats.inflight--;
    if (internal) return;
    this.running--;
    this.#options.queue?.ended(stats);
  }
}

/**
 * Returns the carrier for a call that has ended while it waited in the queue. The carrier's signal is aborted only
 * after the handler has started, because a handler that waits for the abort event would otherwise never end.
 */
function carrierWithDelayedAbort(
  { peer, deadline, arrived, traceparent, signal }: IncomingCall,
  clock: Clock,
): Carrier {
  const delayedAbort = new AbortController();
  clock.after(0, () => delayedAbort.abort(signal.reason));
  return { peer, deadline, arrived, traceparent, signal: delayedAbort.signal };
}

function runningStreamOf({ service, definition }: TableEntry): RunningStream {
  return { service: service.name, endpoint: definition.name };
}

function endlessStreamOf(call: IncomingCall, entry: TableEntry): RunningStream {
  return {
    ...runningStreamOf(entry),
    end(error) {
      // Report the call as canceled, so that the log and the metrics do not show a failure at each deployment.
      if (!call.over) call.watcher?.ended("canceled", error.detail);
      stopCall(call, error);
    },
  };
}

/** What a handler returned, and what is needed to send it. */
interface HandlerResult {
  readonly marshal: Marshal;
  readonly started: number;
  readonly context: ServerCall;
  readonly output: unknown;
}
