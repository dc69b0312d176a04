/**
 * Logs calls: those that failed, and at level `debug` also those that succeeded, and requests that nothing serves.
 *
 * @module
 */

import type { Clock, Timer } from "../../base/system/clock.ts";
import type { Entropy } from "../../base/system/entropy.ts";
import type { Peer, RequestHead } from "../../base/http/host.ts";
import type { Status } from "../../base/model/errors.ts";
import { newTraceparent, traceIdOf } from "../../base/model/trace.ts";
import { type LogFields, type Logger, type LogLevel, mayWrite, roundMs, writes } from "../../base/log/log.ts";

/**
 * The log level for each status.
 * Source: `DefaultServerCodeToLevel` of
 * {@link https://github.com/grpc-ecosystem/go-grpc-middleware/blob/main/interceptors/logging/options.go | go-grpc-middleware}.
 */
const LOG_LEVEL_BY_STATUS: Readonly<Record<Status, Exclude<LogLevel, "debug">>> = {
  canceled: "info",
  invalid_argument: "info",
  not_found: "info",
  already_exists: "info",
  unauthenticated: "info",
  deadline_exceeded: "warn",
  permission_denied: "warn",
  resource_exhausted: "warn",
  failed_precondition: "warn",
  aborted: "warn",
  out_of_range: "warn",
  unavailable: "warn",
  unknown: "error",
  unimplemented: "error",
  internal: "error",
  data_loss: "error",
};

/**
 * Number of failures of one kind that are logged in a burst, however fast they occur. After that, one failure per
 * second is logged.
 */
const MAX_LOG_BURST = 100;
/** Interval at which the suppressed failures are logged as a summary, in ms. */
const SUMMARY_INTERVAL = 10_000;

/** The rate limit for logging the failures of one endpoint with one status. */
interface FailureLogState {
  /** Number of failures that may be logged now: the tokens of a token bucket. */
  lines: number;
  /** When `lines` was last refilled, in ms on the monotonic clock. */
  refilledAt: number;
  /** Failures since the last summary that were not logged. */
  unloggedCount: number;
  /** When the first unlogged failure happened, in ms on the monotonic clock. */
  firstUnloggedAt: number;
  last: LogFields;
  timer: Timer | undefined;
}

/** The fields that every log line about a call has. */
export interface LoggedCall {
  /** Service that is called. */
  readonly service: string;
  /** Endpoint that is called. */
  readonly endpoint: string;
  /** The caller. */
  readonly peer: Peer;
  /** The call's `traceparent`, if it has one. */
  readonly traceparent?: string | undefined;
}

/** Logs calls. If many calls fail in the same way, it logs a summary, so that the log cannot fill a disk. */
export class CallLog {
  /** Whether successful calls may be logged. It is decided once, so that logging costs nothing when it is off. */
  readonly verbose: boolean;
  readonly #log: Logger;
  readonly #clock: Clock;
  readonly #entropy: Entropy;
  readonly #failureStates = new Map<string, FailureLogState>();

  /** @param options `entropy` creates trace ids for calls that have none. */
  constructor(
    { log, clock, entropy }: { readonly log: Logger; readonly clock: Clock; readonly entropy: Entropy },
  ) {
    this.#log = log;
    this.#clock = clock;
    this.#entropy = entropy;
    this.verbose = mayWrite(log, "debug");
  }

  /** Whether failures of this status are errors of the service itself. */
  static isFault(status: Status): boolean {
    return LOG_LEVEL_BY_STATUS[status] === "error";
  }

  /** Returns the fields of a log line. `ms`: how long the call took. */
  fields(
    { service, endpoint, peer, traceparent }: LoggedCall,
    { status, ms }: { readonly status: Status | "ok"; readonly ms?: number },
  ): LogFields {
    return {
      service,
      method: endpoint,
      status,
      ms: ms === undefined ? undefined : roundMs(ms),
      peer: peer.address,
      identity: peer.identity,
      trace: traceIdOf(traceparent) ?? traceIdOf(newTraceparent(this.#entropy)),
    };
  }

  /** Logs a call that succeeded. */
  succeeded(fields: () => LogFields): void {
    if (writes(this.#log, "debug")) this.#log.debug("call succeeded", fields());
  }

  /**
   * Logs a call that failed.
   *
   * @param status Status of the error.
   * @param endpoint Failures with the same status and endpoint are counted together. The caller must keep the number of
   *   different names bounded.
   * @param fields Returns the fields of the log line.
   */
  failed(status: Status, endpoint: string, fields: () => LogFields): void {
    const level = LOG_LEVEL_BY_STATUS[status];
    if (!writes(this.#log, level)) return;
    const now = this.#clock.now();
    const key = `${status} ${endpoint}`;
    let state = this.#failureStates.get(key);
    if (state === undefined) {
      state = {
        lines: MAX_LOG_BURST,
        refilledAt: now,
        unloggedCount: 0,
        firstUnloggedAt: now,
        last: {},
        timer: undefined,
      };
      this.#failureStates.set(key, state);
    }
    state.lines = Math.min(MAX_LOG_BURST, state.lines + (now - state.refilledAt) / 1_000);
    state.refilledAt = now;
    if (state.lines >= 1) {
      state.lines--;
      return this.#log[level](status === "canceled" ? "call canceled" : "call failed", fields());
    }
    if (state.unloggedCount++ === 0) {
      state.firstUnloggedAt = now;
      state.last = fields();
      state.timer = this.#clock.after(SUMMARY_INTERVAL, () => this.#logSummary(status, state));
    } else if (now - state.firstUnloggedAt > SUMMARY_INTERVAL) {
      // Log the overdue summary here, because on the edge a timer ends with the request that set it, and may never
      // fire.
      this.#logSummary(status, state);
    }
  }

  /** Logs the summary of all failures that were not logged yet. */
  flush(): void {
    for (const [key, state] of this.#failureStates) this.#logSummary(key.split(" ", 1)[0] as Status, state);
  }

  #logSummary(status: Status, state: FailureLogState): void {
    state.timer?.cancel();
    state.timer = undefined;
    const { unloggedCount: calls, last } = state;
    if (calls === 0) return;
    state.unloggedCount = 0;
    const { service, method, detail } = last;
    this.#log[LOG_LEVEL_BY_STATUS[status]]("more calls failed in the same way", {
      service,
      method,
      status,
      calls,
      detail,
    });
  }
}

/**
 * Returns a function that logs requests that got a 404. It uses the level `debug`, because scanners send many such
 * requests. The query string is left out, because it may contain secrets.
 */
export function notFoundLogger(log: Logger): (request: Pick<RequestHead, "method" | "path">) => void {
  return ({ method, path }) => log.debug("nothing is served here", { method, path: path.split("?", 1)[0] });
}
