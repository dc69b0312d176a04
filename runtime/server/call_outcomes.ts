/**
 * Reports how the calls of a server have ended: in the statistics, in their spans and in the log. Each call is counted
 * once, although its caller may leave before its handler ends.
 *
 * @module
 */

import { ACCOUNT } from "../model/authorization.ts";
import { CallStats } from "../model/call_stats.ts";
import { isError, isOfCall, MuonError, type Status } from "../model/errors.ts";
import { isDeliberateRefusal, REFUSED_VALUES } from "../model/own_errors.ts";
import type { SpanEnd, SpanRecorder } from "../model/span.ts";
import { TRACEPARENT } from "../model/trace.ts";
import { withCauses } from "../system/causes.ts";
import type { Clock } from "../system/clock.ts";
import { alsoReporting } from "../system/error_reports.ts";
import type { IncomingCall, RefusedCall } from "../transport/transport.ts";
import { CallLog, type LoggedCall } from "./call_log.ts";
import type { EndpointLookup } from "./endpoint_lookup.ts";
import { isOfInnerCall } from "./reply_error.ts";
import { ServerCall } from "./server_call.ts";
import type { ServerOptions } from "./server_options.ts";
import type { TableEntry } from "./table.ts";

const NO_HTTP_EXCEPTION =
  "Hono's HTTPException works only in middleware: in a method, throw a MuonError with the status";

/**
 * A call counts as over this long before its deadline, in ms: the calls that its handler makes have the same deadline,
 * and may fail slightly earlier.
 */
export const SLACK = 10;
/** Maximum length of a caller's service or endpoint name in a log line, in characters. */
const MAX_NAME = 200;

/** Options of {@link CallOutcomes}. */
export type CallOutcomesOptions = Pick<ServerOptions, "clock" | "log" | "entropy" | "recorder">;

/** How a call has succeeded, if not with one output. */
export interface Success {
  /** The number of items, if the response is a stream. */
  readonly items?: number;
  /** The name of the declared error that the response is. */
  readonly declared?: string;
}

/** A call whose handler has failed, or could not start. */
export interface Failed {
  /** What was thrown. */
  readonly error: unknown;
  /** When the call arrived, in ms on the steady clock. */
  readonly started: number;
  /** Its context; `undefined` if its input could not be decoded. */
  readonly context: ServerCall | undefined;
}

/** Counts, records and logs the calls that have ended. */
export class CallOutcomes {
  /** Counts the calls of services that are not served. */
  readonly unknown: CallStats = new CallStats();
  readonly #endpoints: EndpointLookup;
  readonly #clock: Clock;
  readonly #recorder: SpanRecorder | undefined;
  readonly #slow: number;
  readonly #log: CallLog;

  constructor(endpoints: EndpointLookup, { clock, log, entropy, recorder }: CallOutcomesOptions) {
    this.#endpoints = endpoints;
    this.#clock = clock;
    this.#recorder = recorder;
    this.#slow = recorder?.slow ?? Infinity;
    this.#log = new CallLog({ log, clock, entropy });
  }

  /** Call this just before the response is sent. */
  beforeAnswer(call: IncomingCall, context: ServerCall): void {
    // Some transports do not tell the watcher that the caller has disconnected.
    if (call.over && !context.counted && call.signal.aborted) {
      const { status, detail } = MuonError.from(call.signal.reason);
      context.ended(status, detail);
    }
    // Some hosts forget the caller's address once the response is sent, so read it before.
    if (this.#log.verbose) context.peer.address.toString();
  }

  /** Reports a successful call, unless the transport has already reported that it ended early. */
  succeeded({ stats, internal }: TableEntry, context: ServerCall, started: number, how?: Success): void {
    if (context.counted) return;
    context.counted = true;
    const now = this.#clock.now();
    const ms = now - started;
    stats.succeed(ms);
    // A stream is not slow because it lasts.
    stats.recent.add(now, "ok", how?.items === undefined ? ms : 0);
    const declared = how?.declared;
    if (declared !== undefined) stats.declared.set(declared, (stats.declared.get(declared) ?? 0) + 1);
    if (context.span !== undefined) {
      this.#endSpan(context, declared === undefined ? undefined : { detail: declared });
    } else if (ms > this.#slow && how?.items === undefined && !internal) this.#record(context, { ms });
    const log = this.#log;
    if (log.verbose) {
      log.succeeded(() => ({ ...log.fields(callerIn(context), { status: "ok", ms }), ...how }));
    }
  }

  /**
   * Reports a failed call.
   *
   * @param failed `failure`: the error as a reply, with its whole text. `errorId`: what the caller got instead of that text.
   */
  failed(
    call: IncomingCall,
    entry: TableEntry,
    failed: Failed & { readonly failure: MuonError; readonly errorId: string | undefined },
  ): void {
    const { error, started, context, failure, errorId } = failed;
    const { status, detail } = failure;
    const early = context?.counted === true;
    const isFault = CallLog.isFault(status);
    const ms = this.#clock.now() - started;
    if (context !== undefined) context.counted = true;
    if (!early) {
      entry.stats.fail(status, ms);
      const { refusals } = entry.stats;
      if (isDeliberateRefusal(failure)) refusals.set(status, (refusals.get(status) ?? 0) + 1);
      entry.stats.recent.add(started + ms, status);
      const end = { status, detail: withCauses(detail, error) };
      if (context?.span !== undefined) this.#endSpan(context, end, error);
      else if (!entry.internal) this.#record(context ?? callerOf(call), { ...end, ms });
    }
    // A call that ended early is already logged, but its handler may have failed for another reason.
    if (early && !isFault) return;
    // The caller gets `invalid_argument`, but the value is the handler's. The field `error` would call `onError`.
    const isOwnValue = REFUSED_VALUES.has(error as object);
    // A flood of one error must not hide an error of another class.
    const errorClass = (isFault || isOwnValue) && isError(error) ? ` ${classOf(error)}` : "";
    // The caller's text speaks of another service, which misleads an operator if the handler's event was refused.
    const isRefusedEvent = status === "internal" && isOfCall(error) && error.where.service === undefined;
    this.#log.failed(
      status,
      `${entry.service.name} ${entry.definition.name}${errorClass}`,
      () =>
        alsoReporting(status === "unavailable" ? error : undefined, {
          ...this.#log.fields(context === undefined ? callerOf(call) : callerIn(context), { status, ms }),
          detail: isRefusedEvent ? error.detail : detail,
          errorId,
          error: isFault || isOfInnerCall(failure) ? error : undefined,
          ...isFault && isError(error) && "getResponse" in error && { hint: NO_HTTP_EXCEPTION },
          ...isOwnValue && { stack: (error as Error).stack },
        }),
      isOwnValue ? "warn" : undefined,
    );
  }

  /** Reports a call that ended before its handler. */
  ended(context: ServerCall, reported: Status, detail: string): void {
    const now = this.#clock.now();
    const { service, endpoint, arrived = now, deadline = Infinity } = context;
    // A gRPC client cancels at its deadline without a reason, and that may arrive just before the deadline here.
    const status = reported === "canceled" && now >= deadline - SLACK ? "deadline_exceeded" : reported;
    const { stats, internal } = this.#endpoints.entry(service, endpoint)!;
    const ms = now - arrived;
    if (status === "canceled" || status === "deadline_exceeded") stats.canceled++;
    stats.fail(status, ms);
    stats.recent.add(now, status);
    // A tool that follows `Debug.Recent` always ends by canceling its call.
    if (internal && status === "canceled") return context.span?.end();
    if (context.span !== undefined) this.#endSpan(context, { status, detail });
    else this.#record(context, { status, detail, ms });
    this.#log.failed(status, `${service} ${endpoint}`, () => ({
      ...this.#log.fields(callerIn(context), { status, ms }),
      detail,
    }));
  }

  /** Reports a call whose handler has not run. */
  refused(call: RefusedCall): void {
    const endpoints = this.#endpoints;
    const { endpoint, error: { status, detail } } = call;
    const service = call.service === "" ? endpoints.serviceOf(endpoint) : call.service;
    const known = endpoints.services.get(service);
    const stats = endpoints.entry(service, endpoint)?.stats;
    if (stats !== undefined) stats.requests++;
    (stats ?? known?.unknown ?? this.unknown).fail(status);
    stats?.recent.add(this.#clock.now(), status);
    const cut = { ...call, service: service.slice(0, MAX_NAME), endpoint: endpoint.slice(0, MAX_NAME) };
    this.#record(cut, { status, detail, ms: 0 });
    // Unknown names are counted together, as callers may send any number of them.
    this.#log.failed(status, stats === undefined ? "" : `${service} ${endpoint}`, () => ({
      ...this.#log.fields(cut, { status }),
      detail,
    }));
  }

  /** Logs the failures that were counted but not logged yet. */
  flushLog(): void {
    this.#log.flush();
  }

  #endSpan({ span, values }: ServerCall, how: SpanEnd | undefined, thrown?: unknown): void {
    const payloads = this.#recorder?.payloads;
    const account = payloads && values.get(ACCOUNT);
    if (account !== undefined) payloads!.addAccount(span!, account.id);
    span!.end(how, thrown);
  }

  /** Records a call that has no span. */
  #record(call: ServerCall | LoggedCall, how: SpanEnd & { readonly ms: number }): void {
    if (this.#recorder === undefined) return;
    const { service, endpoint, peer, traceparent } = call instanceof ServerCall ? callerIn(call) : call;
    this.#recorder.keep({ kind: "server", service, endpoint, peer: peer.address, ...how }, traceparent);
  }
}

/** Returns who has made a call, and what for. */
export function callerOf(
  { head: { service, endpoint, metadata }, peer, traceparent }: IncomingCall,
): LoggedCall {
  return { service, endpoint, peer, traceparent: metadata.get(TRACEPARENT) ?? traceparent };
}

function callerIn({ service, endpoint, peer, metadata }: ServerCall): LoggedCall {
  return { service, endpoint, peer, traceparent: metadata.get(TRACEPARENT) };
}

/** Not `name`, which may come from a caller. The number of classes is limited. */
function classOf(error: Error): string {
  return Object.getPrototypeOf(error)?.constructor?.name ?? "";
}
