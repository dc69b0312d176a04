/**
 * A rate limiter with a token bucket for each client, local to this process. Algorithm: the generic cell rate
 * algorithm, ITU-T I.371.
 *
 * @module
 */

import type { ErrorReason } from "../model/error_reason.ts";
import { type ErrorDetail, MuonError, withReason } from "../model/errors.ts";
import type { Clock } from "../system/clock.ts";

/** A rate: a number of requests per period. */
export interface Rate {
  /** Requests in each period. */
  readonly requests: number;
  /** Length of the period, in ms. */
  readonly period: number;
  /** Requests that a client may send at once after a pause. @default {`requests`} */
  readonly burst?: number;
}

const PERIOD_MS_BY_UNIT: Readonly<Record<string, number>> = {
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/** Reads a rate such as `50/s`, `1000/d` or `10/5m`. Returns `undefined` for any other text. */
export function readRate(text: string): Rate | undefined {
  const [, requests, units = "1", unit] = /^([1-9]\d{0,8})\/([1-9]\d{0,3})?([smhd])$/.exec(text) ?? [];
  if (unit === undefined) return undefined;
  return { requests: Number(requests), period: Number(units) * PERIOD_MS_BY_UNIT[unit]! };
}

/** Maximum number of clients that are tracked. Above the limit, clients with a full bucket are dropped first. */
const MAX_CLIENTS = 100_000;

/** Returns an error detail that tells the caller to retry after `wait` ms. */
export function retryInfo(wait: number): ErrorDetail {
  return { type: "google.rpc.RetryInfo", value: { retryDelay: `${(Math.ceil(wait) / 1_000).toFixed(3)}s` } };
}

/** Limits the request rate of each client. */
export class RateLimit {
  readonly #clock: Clock;
  readonly #id: string;
  readonly #reason: ErrorReason | undefined;
  /** For each client, when its bucket is full again, in ms on the monotonic clock. The oldest entries come first. */
  readonly #fullAt = new Map<string, number>();

  /** @param options `id` and `reason` are set on the errors that the limiter throws. */
  constructor(
    { clock, id, reason }: {
      readonly clock: Clock;
      readonly id: string;
      readonly reason?: ErrorReason | undefined;
    },
  ) {
    this.#id = id;
    this.#reason = reason;
    this.#clock = clock;
  }

  /**
   * Counts a request against the rate that the client has now.
   *
   * @throws {MuonError} `resource_exhausted` if the client has sent too many requests. The error says when to try
   *   again.
   */
  take(client: string, { requests, period, burst = requests }: Rate): void {
    const now = this.#clock.now();
    // Count what a client has used under a lower rate as one full burst at most, so that a raised rate applies at once.
    const latestFullAt = now + (burst + 1) * period / requests;
    if (this.#fullAt.get(client)! > latestFullAt) this.#fullAt.set(client, latestFullAt - period / requests);
    const nextFullAt = Math.max(this.#fullAt.get(client) ?? 0, now) + period / requests;
    const waitMs = nextFullAt - now - burst * period / requests;
    // Allow a small tolerance, because rounding errors add up over a burst, and grow with the clock's value.
    if (waitMs > Math.min(0.1, period / requests / 2)) {
      const error = new MuonError(
        "resource_exhausted",
        `more than ${requests} requests in ${period / 1_000} s`,
        {
          id: this.#id,
          details: [retryInfo(waitMs)],
        },
      );
      throw withReason(error, this.#reason);
    }
    this.#fullAt.delete(client);
    this.#fullAt.set(client, nextFullAt);
    if (this.#fullAt.size > MAX_CLIENTS) this.#evictClients(now);
  }

  #evictClients(now: number): void {
    for (const [client, fullAt] of this.#fullAt) if (fullAt <= now) this.#fullAt.delete(client);
    for (const client of this.#fullAt.keys()) {
      // Drop a tenth of the clients at once. Otherwise each new client would cost a pass over all clients.
      if (this.#fullAt.size <= 0.9 * MAX_CLIENTS) break;
      this.#fullAt.delete(client);
    }
  }
}
