/**
 * Decides whether a failed call may be retried.
 *
 * @module
 */

import { isMisdirected, type MuonError } from "../../base/model/errors.ts";

/**
 * Whether a failed call may be retried. It may if it certainly did not run, or if the endpoint is idempotent and the
 * node was unreachable.
 *
 * @param idempotent Whether running the endpoint twice does no harm.
 *
 * @example
 * ```ts
 * mayRetry(new MuonError("unavailable", "gone", { notProcessed: true }), false); // true
 * ```
 */
export function mayRetry(error: MuonError, idempotent: boolean): boolean {
  // A dead node stays in the registry until its record expires. Another program may use its port by now.
  if (isMisdirected(error)) return true;
  if (error.status !== "unavailable" && error.status !== "resource_exhausted") return false;
  return error.notProcessed || (error.status === "unavailable" && !error.answered && idempotent);
}

/** What {@link judgeRetry} needs to know about a call. */
export interface RetryFacts {
  /** Whether running the endpoint twice does no harm. */
  readonly idempotent: boolean;
  /** Whether the call has an idempotency key, and the endpoint honours that key. */
  readonly keyed: boolean;
  /** Whether its address names a single node. */
  readonly direct: boolean;
  /** Whether the attempt went over gRPC. It is then retried after the errors that gRPC's clients retry. */
  readonly isGrpc: boolean;
}

/** Returns whether a call may be repeated after an error: at any node, only at a node that honours its key, or never. */
export function judgeRetry(
  error: MuonError,
  { idempotent, keyed, direct, isGrpc }: RetryFacts,
): "anywhere" | "with its key" | "never" {
  if (direct && isMisdirected(error)) return "never";
  if (mayRetry(error, idempotent) || (idempotent && isGrpc && isUnavailableInGrpc(error))) {
    return "anywhere";
  }
  return mayRetry(error, keyed) ? "with its key" : "never";
}

/**
 * Whether the error of a call over gRPC is an UNAVAILABLE that no handler of muon has thrown. Proxies and other libraries'
 * servers report a lost connection or a stop in this way, and gRPC's clients retry it.
 */
function isUnavailableInGrpc({ status, id }: MuonError): boolean {
  return status === "unavailable" && id === "muon.grpc";
}

/**
 * Whether a retry after an error counts against the {@link RetryBudget}. It counts if a node may have run the call, or
 * refused it because of overload. It does not count if the call reached no node, or a node that is stopping: such a
 * retry adds no load.
 */
export function usesBudget(error: MuonError): boolean {
  return !error.notProcessed || error.status === "resource_exhausted";
}

/** Share of an endpoint's calls that may be retried. */
const RETRY_SHARE = 0.1;
/** Retries that are always allowed, per ms. */
const RETRY_RATE = 0.01;
/** How long unused retries are kept, in ms. */
const RETRY_WINDOW = 10_000;

/**
 * Limits the retries of an endpoint to 10 % of its calls plus 10 per second, so that a client does not multiply the
 * load of overloaded nodes. Unused retries are kept for 10 seconds.
 *
 * Source: {@link https://finagle.github.io/blog/2016/02/08/retry-budgets/ | Finagle's retry budgets}.
 *
 * @example
 * ```ts
 * const budget = new RetryBudget(clock.now());
 * if (budget.take(stats.ok + stats.errors, clock.now())) retry();
 * ```
 */
export class RetryBudget {
  #left = RETRY_RATE * RETRY_WINDOW;
  #calls = 0;
  #at: number;

  /** @param now Time in ms on the steady clock. */
  constructor(now: number) {
    this.#at = now;
  }

  /**
   * Takes one retry.
   *
   * @param calls How many calls the endpoint has had in all.
   * @param now Time in ms on the steady clock.
   * @returns Whether it is allowed.
   */
  take(calls: number, now: number): boolean {
    const elapsed = now - this.#at;
    const earned = RETRY_SHARE * (calls - this.#calls) + RETRY_RATE * elapsed;
    if (elapsed < RETRY_WINDOW) this.#left += earned - this.#left * elapsed / RETRY_WINDOW;
    else this.#left = earned * RETRY_WINDOW / elapsed;
    this.#calls = calls;
    this.#at = now;
    if (this.#left <= 0) return false;
    this.#left--;
    return true;
  }
}
