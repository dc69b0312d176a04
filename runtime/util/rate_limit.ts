/**
 * A token bucket for each client, in this process alone. Algorithm: the generic cell rate algorithm, ITU-T I.371.
 *
 * @module
 */

import type { ErrorReason } from "../model/error_reason.ts";
import { type ErrorDetail, MuonError, withReason } from "../model/errors.ts";
import type { Clock } from "../system/clock.ts";

/** A rate: so many requests in so many ms. */
export interface Rate {
  /** Requests in each period. */
  readonly requests: number;
  /** Length of the period, in ms. */
  readonly period: number;
  /** Requests that a client may send at once after a pause. @default {`requests`} */
  readonly burst?: number;
}

/** Most clients that are remembered. Beyond, those that have all their tokens are forgotten first. */
const MAX_CLIENTS = 100_000;

/** Returns the detail of an error that tells its caller to wait for so many ms. */
export function retryInfo(wait: number): ErrorDetail {
  return { type: "google.rpc.RetryInfo", value: { retryDelay: `${(Math.ceil(wait) / 1_000).toFixed(3)}s` } };
}

/** Counts the requests of each client. */
export class RateLimit {
  readonly #rate: Rate;
  readonly #clock: Clock;
  readonly #id: string;
  readonly #reason: ErrorReason | undefined;
  /** When each client has all its tokens again, in ms on the steady clock. The oldest entries come first. */
  readonly #fullAt = new Map<string, number>();

  /** @param options `id` and `reason` are those of its errors. */
  constructor(
    rate: Rate,
    { clock, id, reason }: {
      readonly clock: Clock;
      readonly id: string;
      readonly reason?: ErrorReason | undefined;
    },
  ) {
    this.#id = id;
    this.#reason = reason;
    this.#rate = rate;
    this.#clock = clock;
  }

  /**
   * Counts a request.
   *
   * @throws {MuonError} `resource_exhausted` if the client has sent too many. It says when to try again.
   */
  take(client: string): void {
    const { requests, period, burst = requests } = this.#rate;
    const now = this.#clock.now();
    const next = Math.max(this.#fullAt.get(client) ?? 0, now) + period / requests;
    const wait = next - now - burst * period / requests;
    // Rounding errors add up over a burst, and grow with the clock.
    if (wait > Math.min(0.1, period / requests / 2)) {
      const error = new MuonError(
        "resource_exhausted",
        `more than ${requests} requests in ${period / 1_000} s`,
        {
          id: this.#id,
          details: [retryInfo(wait)],
        },
      );
      throw withReason(error, this.#reason);
    }
    this.#fullAt.delete(client);
    this.#fullAt.set(client, next);
    if (this.#fullAt.size > MAX_CLIENTS) this.#forget(now);
  }

  #forget(now: number): void {
    for (const [client, fullAt] of this.#fullAt) if (fullAt <= now) this.#fullAt.delete(client);
    for (const client of this.#fullAt.keys()) {
      // A tenth at once, or each further client would cost a pass over all.
      if (this.#fullAt.size <= 0.9 * MAX_CLIENTS) break;
      this.#fullAt.delete(client);
    }
  }
}
