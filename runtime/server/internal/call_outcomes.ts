/**
 * Reports how the calls of a server have ended: in the statistics, in their spans and in the log. Each call is counted
 * once, even if its caller disconnects before its handler ends.
 *
 * @module
 */

import { ACCOUNT } from "../guard.ts";
import { CallStats } from "../../base/model/call_stats.ts";
import { isError, isOfCall, MuonError, type Status } from "../../base/model/errors.ts";
import { isDeliberateRefusal } from "../../base/model/own_errors.ts";
import type { SpanEnd, SpanRecorder } from "../../base/model/span.ts";
import { TRACEPARENT } from "../../base/model/trace.ts";
import { withCauses } from "../../base/log/causes.ts";
import type { Clock } from "../../base/system/clock.ts";
import { attachUnloggedError } from "../../base/log/error_reports.ts";
import type { IncomingCall, RefusedCall } from "../../transport/transport.ts";
import { CallLog, type LoggedCall } from "./call_log.ts";
import type { EndpointLookup } from "./endpoint_lookup.ts";
import { isOfInnerCall } from "./reply_error.ts";
import { ServerCall } from "../server_call.ts";
import type { ServerOptions } from "./server_options.ts";
import type { TableEntry } from "./table.ts";

const HTTP_EXCEPTION_HINT =
  "Hono's HTTPException works only in middleware: in a method, throw a MuonError with the status";

/**
 * A call counts as timed out this long before its deadline, in ms. The calls that its handler makes have the same
 * deadline, and may fail slightly earlier.
 */
export const DEADLINE_TOLERANCE = 10;
/** Maximum length of a caller's service or endpoint name in a log line, in characters. */
const MAX_NAME_LENGTH = 200;

/** Options of {@link CallOutcomes}. */
export type CallOutcomesOptions = Pick<ServerOptions, "clock" | "log" | "entropy" | "recorder">;

/** Details of a successful call whose response is not a single output. */
export interface CallSuccessDetails {
  /** The number of items, if the response is a stream. */
  readonly items?: number;
  /** The name of the declared error, if the handler responded with one. */
  readonly declared?: string;
}

/** A call whose handler has failed, or could not start. */
export interface FailedHandlerCall {
  /** What was thrown. */
  readonly error: unknown;
  /** When the call arrived, in ms on the monotonic clock. */
  readonly started: number;
  /** The context of the call; `undefined` if its input could not be decoded. */
  readonly context: ServerCall | undefined;
}

/** Counts, records and logs the calls that have ended. */
export class CallOutcomes {
  /** Counts the calls of services that are not served. */
  readonly unknown: CallStats = new CallStats();
  readonly #endpoints: EndpointLookup;
  readonly #clock: Clock;
  readonly #recorder: SpanRecorder | undefined;
  readonly #slowCallThreshold: number;
  readonly #log: CallLog;

  constructor(endpoints: EndpointLookup, { clock, log, entropy, recorder }: CallOutcomesOptions) {
    this.#endpoints = endpoints;
    this.#clock = clock;
    this.#recorder = recorder;
    this.#slowCallThreshold = recorder?.slow ?? Infinity;
    this.#log = new CallLog({ log, clock, entropy });
  }

  /** Call this just before the response is sent. */
  beforeAnswer(call: IncomingCall, context: ServerCall): void {
    // Check the signal here, because some transports do not notify the call's watcher that the caller has disconnected.
    if (call.over && !context.counted && call.signal.aborted) {
      const { status, detail } = MuonError.from(call.signal.reason);
      context.ended(status, detail);
    }
    // Read the caller's address for the log now, because some hosts forget it once the response is sent.
    if (this.#log.verbose) context.peer.address.toString();
  }

  /** Reports a successful call, unless the transport has already reported that it ended early. */
  succeeded(
    { stats, internal }: TableEntry,
    context: ServerCall,
    started: number,
    success?: CallSuccessDetails,
  ): void {
    if (context.counted) return;
    context.counted = true;
    const now = this.#clock.now();
    const durationMs = now - started;
    stats.succeed(durationMs);
    // Record a duration of 0 for a stream, because a long-lived stream is not a slow call.
    stats.recent.add(now, "ok", success?.items === undefined ? durationMs : 0);
    const declaredErrorName = success?.declared;
    if (declaredErrorName !== undefined) {
      stats.declared.set(declaredErrorName, (stats.declared.get(declaredErrorName) ?? 0) + 1);
    }
    if (context.span !== undefined) {
      this.#endSpan(context, declaredErrorName === undefined ? undefined : { detail: declaredErrorName });
    } else if (durationMs > this.#slowCallThreshold && success?.items === undefined && !internal) {
      this.#record(context, { ms: durationMs });
    }
    const log = this.#log;
    if (log.verbose) {
      log.succeeded(() => ({
        ...log.fields(loggedCallOfContext(context), { status: "ok", ms: durationMs }),
        ...success,
      }));
    }
  }

  /**
   * Reports a failed call.
   *
   * @param failed `failure`: the error converted to a response, with its full text. `errorId`: the id that the caller
   *   got instead of that text, if the text was hidden.
   */
  failed(
    call: IncomingCall,
    entry: TableEntry,
    failed: FailedHandlerCall & { readonly failure: MuonError; readonly errorId: string | undefined },
  ): void {
    const { error, started, context, failure, errorId } = failed;
    const { status, detail } = failure;
    const hasEndedEarly = context?.counted === true;
    const isFault = CallLog.isFault(status);
    const durationMs = this.#clock.now() - started;
    if (context !== undefined) context.counted = true;
    if (!hasEndedEarly) {
      entry.stats.fail(status, durationMs);
      const { refusals } = entry.stats;
      if (isDeliberateRefusal(failure)) refusals.set(status, (refusals.get(status) ?? 0) + 1);
      entry.stats.recent.add(started + durationMs, status);
      const spanEnd = { status, detail: withCauses(detail, error) };
      if (context?.span !== undefined) this.#endSpan(context, spanEnd, error);
      else if (!entry.internal) this.#record(context ?? callerOf(call), { ...spanEnd, ms: durationMs });
    }
    // A call that ended early is already logged. Log it again only if its handler has failed with a fault of the
    // service itself.
    if (hasEndedEarly && !isFault) return;
    // Rate-limit the log for each error class separately, so that a flood of one error does not hide an error of
    // another class.
    const errorClass = isFault && isError(error) ? ` ${classOf(error)}` : "";
    // If an event that the handler published was refused, log the original text. The text for the caller blames another
    // service, which would mislead an operator.
    const isRefusedEvent = status === "internal" && isOfCall(error) && error.where.service === undefined;
    this.#log.failed(
      status,
      `${entry.service.name} ${entry.definition.name}${errorClass}`,
      () =>
        attachUnloggedError(status === "unavailable" ? error : undefined, {
          ...this.#log.fields(context === undefined ? callerOf(call) : loggedCallOfContext(context), {
            status,
            ms: durationMs,
          }),
          detail: isRefusedEvent ? error.detail : detail,
          errorId,
          error: isFault || isOfInnerCall(failure) ? error : undefined,
          ...isFault && isError(error) && "getResponse" in error && { hint: HTTP_EXCEPTION_HINT },
        }),
    );
  }

  /** Reports a call that has ended while its handler still runs, for example because it was canceled. */
  ended(context: ServerCall, reportedStatus: Status, detail: string): void {
    const now = this.#clock.now();
    const { service, endpoint, arrived = now, deadline = Infinity } = context;
    // Count a cancellation just before the deadline as a timeout. A gRPC client cancels at its deadline without giving
    // a reason, and that may arrive just before the server's deadline.
    const status = reportedStatus === "canceled" && now >= deadline - DEADLINE_TOLERANCE
      ? "deadline_exceeded"
      : reportedStatus;
    const { stats, internal } = this.#endpoints.entry(service, endpoint)!;
    const durationMs = now - arrived;
    if (status === "canceled" || status === "deadline_exceeded") stats.canceled++;
    stats.fail(status, durationMs);
    stats.recent.add(now, status);
    // Do not log or record a canceled `Debug` call as an error: a tool that follows `Debug.Recent` always ends by
    // canceling its call.
    if (internal && status === "canceled") return context.span?.end();
    if (context.span !== undefined) this.#endSpan(context, { status, detail });
    else this.#record(context, { status, detail, ms: durationMs });
    this.#log.failed(status, `${service} ${endpoint}`, () => ({
      ...this.#log.fields(loggedCallOfContext(context), { status, ms: durationMs }),
      detail,
    }));
  }

  /** Reports a call whose handler has not run. */
  refused(call: RefusedCall): void {
    const endpoints = this.#endpoints;
    const { endpoint, error: { status, detail } } = call;
    const service = call.service === "" ? endpoints.serviceOf(endpoint) : call.service;
    const serviceEntry = endpoints.services.get(service);
    const stats = endpoints.entry(service, endpoint)?.stats;
    if (stats !== undefined) stats.requests++;
    (stats ?? serviceEntry?.unknown ?? this.unknown).fail(status);
    stats?.recent.add(this.#clock.now(), status);
    const truncatedCall = {
      ...call,
      service: service.slice(0, MAX_NAME_LENGTH),
      endpoint: endpoint.slice(0, MAX_NAME_LENGTH),
    };
    this.#record(truncatedCall, { status, detail, ms: 0 });
    // All unknown names share one log limit, because callers may send any number of different names.
    this.#log.failed(status, stats === undefined ? "" : `${service} ${endpoint}`, () => ({
      ...this.#log.fields(truncatedCall, { status }),
      detail,
    }));
  }

  /** Logs the failures that were counted but not logged yet. */
  flushLog(): void {
    this.#log.flush();
  }

  #endSpan({ span, values }: ServerCall, outcome: SpanEnd | undefined, thrown?: unknown): void {
    const payloads = this.#recorder?.payloads;
    const account = payloads && values.get(ACCOUNT);
    if (account !== undefined) payloads!.addAccount(span!, account.id);
    span!.end(outcome, thrown);
  }

  /** Records a call that has no span. */
  #record(call: ServerCall | LoggedCall, outcome: SpanEnd & { readonly ms: number }): void {
    if (this.#recorder === undefined) return;
    const { service, endpoint, peer, traceparent } = call instanceof ServerCall
      ? loggedCallOfContext(call)
      : call;
    this.#recorder.keep({ kind: "server", service, endpoint, peer: peer.address, ...outcome }, traceparent);
  }
}

/** Returns the caller, the called endpoint and the trace of a call, for the log. */
export function callerOf(
  { head: { service, endpoint, metadata }, peer, traceparent }: IncomingCall,
): LoggedCall {
  return { service, endpoint, peer, traceparent: metadata.get(TRACEPARENT) ?? traceparent };
}

function loggedCallOfContext({ service, endpoint, peer, metadata }: ServerCall): LoggedCall {
  return { service, endpoint, peer, traceparent: metadata.get(TRACEPARENT) };
}

/**
 * Returns the name of an error's class. It does not use `error.name`, which may come from a caller, because the number
 * of different results must be bounded.
 */
function classOf(error: Error): string {
  return Object.getPrototypeOf(error)?.constructor?.name ?? "";
}
