/**
 * Statistics and logs of the calls that a client makes.
 *
 * @module
 */

import { CallStats } from "../../base/model/call_stats.ts";
import { declaredOf } from "../../base/model/declared_detail.ts";
import { isDebug } from "../../base/model/definition.ts";
import type { MuonError } from "../../base/model/errors.ts";
import type { Node } from "../../base/model/record/record.ts";
import type { SpanRecorder } from "../../base/model/span.ts";
import { StatsTable } from "../../base/model/stats_table.ts";
import { Senders } from "../../base/model/senders.ts";
import { isSampled, traceIdOf } from "../../base/model/trace.ts";
import type { Clock } from "../../base/system/clock.ts";
import { type Logger, mayWrite, roundMs, writes } from "../../base/log/log.ts";
import { RetryBudget, usesBudget } from "./retries.ts";

/** An outgoing call that has failed, or whose latest attempt has failed. */
export interface MadeCall {
  /** Name of the service. */
  readonly service: string;
  /** Name of the endpoint on the wire. */
  readonly endpoint: string;
  /** The service whose handler made the call. @default {no handler made it} */
  readonly from?: string | undefined;
  /** Whether a record or a definition contains the endpoint. */
  readonly listed: boolean;
  /** When the call began, in ms on the monotonic clock. */
  readonly startedAt: number;
  /** Number of the last attempt, from 1. */
  readonly attempt: number;
  /** Node of the last attempt. */
  readonly node: Node | undefined;
  /** The call's `traceparent`, if it is known. */
  readonly traceparent: string | undefined;
}

/** Statistics of an endpoint that the client calls. */
export class MadeStats extends CallStats {
  /** Number of retries: all attempts except the first of each call. */
  retries = 0;
  readonly service: string;
  readonly endpoint: string;
  /** The services that made the calls. */
  readonly senders: Senders = new Senders();

  readonly #budget: RetryBudget;

  /**
   * @param name Service and endpoint, with a space between them.
   * @param now Time in ms on the monotonic clock.
   */
  constructor(name: string, now: number) {
    super();
    this.#budget = new RetryBudget(now);
    const [service = "", endpoint = service] = name.split(" ");
    this.service = service;
    this.endpoint = endpoint;
  }

  /** Takes a retry from the endpoint's budget. Returns `false` if the budget is used up. */
  takeRetry(now: number): boolean {
    return this.#budget.take(this.ok + this.errors, now);
  }
}

/** Counts the calls of a client, and logs failed calls at level `debug`. */
export class MadeCalls {
  readonly #stats: StatsTable<MadeStats>;
  readonly #clock: Clock;
  readonly #log: Logger | undefined;
  readonly #recorder: SpanRecorder | undefined;

  constructor({ log, clock, recorder }: {
    readonly log: Logger;
    readonly clock: Clock;
    readonly recorder?: SpanRecorder | undefined;
  }) {
    this.#recorder = recorder;
    this.#stats = new StatsTable((name) => new MadeStats(name, clock.now()));
    this.#clock = clock;
    this.#log = mayWrite(log, "debug") ? log : undefined;
  }

  /** Whether lines at level `debug` may be logged. */
  get verbose(): boolean {
    return this.#log !== undefined;
  }

  /** Statistics of all endpoints. */
  get stats(): Iterable<MadeStats> {
    return this.#stats.values();
  }

  /**
   * Returns the statistics of an endpoint.
   *
   * @param listed Whether the endpoint is known to exist: a record or a definition contains it, or it has responded.
   */
  of({ service, endpoint, listed }: Pick<MadeCall, "service" | "endpoint" | "listed">): MadeStats {
    return this.#stats.of(`${service} ${endpoint}`, listed);
  }

  /**
   * Counts and logs a retry after an error. Returns `false` if the retry must not be made, because too many calls to
   * the endpoint fail.
   *
   * @param isStranded Whether the call has abandoned a silent connection. Such a retry is always allowed, because the
   *   call could have kept waiting instead of failing.
   */
  retry(call: MadeCall, error: MuonError, isStranded = false): boolean {
    const stats = this.of(call);
    if (!isStranded && usesBudget(error) && !stats.takeRetry(this.#clock.now())) {
      this.#logDebug("outgoing call is not retried: too many calls fail", call, error);
      return false;
    }
    stats.retries++;
    this.#logDebug("outgoing call is made again", call, error);
    return true;
  }

  /** Counts and records a call that failed and is not retried. A declared error counts as a success. */
  fail(call: MadeCall, error: MuonError): void {
    const { service, endpoint, traceparent } = call;
    const { status, detail, where: { node, attempts } = {} } = error;
    const durationMs = this.#clock.now() - call.startedAt;
    const isDeclared = declaredOf(error) !== undefined;
    const stats = this.of(isDeclared ? { ...call, listed: true } : call);
    stats.senders.count(call.from, isDeclared ? undefined : status);
    if (isDeclared) return stats.succeed(durationMs);
    stats.fail(status, durationMs);
    this.#logDebug("outgoing call failed", call, error);
    // Record the failure only if the trace is not sampled. A call of a sampled trace has a span, which already records
    // the error.
    if (this.#recorder === undefined || isDebug(endpoint)) return;
    if (traceparent !== undefined && isSampled(traceparent)) return;
    const optionalFields = {
      ...(call.from === undefined ? {} : { from: call.from }),
      ...(node === undefined ? {} : { node }),
      ...(attempts === undefined ? {} : { attempts }),
    };
    this.#recorder.keep(
      { kind: "client", service, endpoint, status, detail, ms: durationMs, ...optionalFields },
      traceparent,
    );
  }

  #logDebug(message: string, call: MadeCall, { status, detail }: MuonError): void {
    if (this.#log === undefined || !writes(this.#log, "debug")) return;
    const { service, endpoint, startedAt, attempt, node, traceparent } = call;
    this.#log.debug(message, {
      service,
      method: endpoint,
      status,
      ms: roundMs(this.#clock.now() - startedAt),
      attempts: attempt,
      node: node?.id,
      address: node?.address,
      trace: traceIdOf(traceparent),
      detail,
    });
  }
}
