/**
 * Logs calls: those that failed, and at level `debug` also those that succeeded.
 *
 * @module
 */

import type { Clock, Timer } from "../system/clock.ts";
import type { Entropy } from "../system/entropy.ts";
import type { Peer } from "../system/host.ts";
import type { Status } from "../model/errors.ts";
import { newTraceparent, traceIdOf } from "../model/trace.ts";
import { type LogFields, type Logger, type LogLevel, mayWrite, roundMs, writes } from "../system/log.ts";

/**
 * The log level for each status.
 * Source: `DefaultServerCodeToLevel` of
 * {@link https://github.com/grpc-ecosystem/go-grpc-middleware/blob/main/interceptors/logging/options.go | go-grpc-middleware}.
 */
const LEVELS: Readonly<Record<Status, Exclude<LogLevel, "debug">>> = {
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

/** This many failures of one kind are logged, however fast they occur. After that, one per second is logged. */
const BURST = 100;
/** How often the other failures are logged as a summary, in ms. */
const SUMMARY = 10_000;

/** Failures of one endpoint with one status. */
interface Kind {
  /** Number of failures that may be logged now. */
  lines: number;
  /** When `lines` was updated. */
  at: number;
  /** Failures since the last summary that were not logged. */
  unlogged: number;
  /** When the first of them happened. */
  since: number;
  last: LogFields;
  timer: Timer | undefined;
}

/** What every log line about a call has. */
export interface LoggedCall {
  /** Service that is called. */
  readonly service: string;
  /** Endpoint that is called. */
  readonly endpoint: string;
  /** Who called. */
  readonly peer: Peer;
  /** Its `traceparent`, if it has one. */
  readonly traceparent?: string | undefined;
}

/** Logs calls. If many calls fail in the same way, it logs a summary, so that the log cannot fill a disk. */
export class CallLog {
  /** Whether successful calls may be logged. Decided once, so that logging costs nothing if they are not. */
  readonly verbose: boolean;
  readonly #log: Logger;
  readonly #clock: Clock;
  readonly #entropy: Entropy;
  readonly #kinds = new Map<string, Kind>();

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
    return LEVELS[status] === "error";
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
   * @param endpoint Failures with the same status and endpoint are counted together. The number of names must be
   * limited.
   * @param fields Returns the fields of the log line.
   */
  failed(status: Status, endpoint: string, fields: () => LogFields, level: LogLevel = LEVELS[status]): void {
    if (!writes(this.#log, level)) return;
    const now = this.#clock.now();
    const key = `${status} ${endpoint}`;
    let kind = this.#kinds.get(key);
    if (kind === undefined) {
      kind = { lines: BURST, at: now, unlogged: 0, since: now, last: {}, timer: undefined };
      this.#kinds.set(key, kind);
    }
    kind.lines = Math.min(BURST, kind.lines + (now - kind.at) / 1_000);
    kind.at = now;
    if (kind.lines >= 1) {
      kind.lines--;
      return this.#log[level](status === "canceled" ? "call canceled" : "call failed", fields());
    }
    if (kind.unlogged++ === 0) {
      kind.since = now;
      kind.last = fields();
      kind.timer = this.#clock.after(SUMMARY, () => this.#sumUp(status, kind));
    } else if (now - kind.since > SUMMARY) {
      // On the edge, a timer ends with the request that set it, and may never fire.
      this.#sumUp(status, kind);
    }
  }

  /** Logs the summary of all failures that were not logged yet. */
  flush(): void {
    for (const [key, kind] of this.#kinds) this.#sumUp(key.split(" ", 1)[0] as Status, kind);
  }

  #sumUp(status: Status, kind: Kind): void {
    kind.timer?.cancel();
    kind.timer = undefined;
    const { unlogged: calls, last } = kind;
    if (calls === 0) return;
    kind.unlogged = 0;
    const { service, method, detail } = last;
    this.#log[LEVELS[status]]("more calls failed in the same way", {
      service,
      method,
      status,
      calls,
      detail,
    });
  }
}
