/**
 * Tracks the origins for which muon uses `node:http` instead of Bun's `fetch`. That `fetch` has a single connection
 * pool, and no way to close its connections. If a NAT has dropped the connections to an origin, each dead connection
 * would make a request fail. So `node:http` serves the origin until Bun has closed the dead connections itself.
 *
 * @module
 */

import type { Clock } from "../../runtime/base/system/clock.ts";

/** How long an origin is avoided, in ms. If Bun keeps a dead connection for longer, the origin is avoided again. */
const AVOID_DURATION = 360_000;

/** The origins for which Bun's own `fetch` is not used. */
export class AvoidedOrigins {
  readonly #clock: Clock;
  readonly #origins = new Set<string>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Stops using Bun's `fetch` for the origin of `url`, for {@link AVOID_DURATION} ms. */
  add(url: string): void {
    const { origin } = new URL(url);
    if (this.#origins.has(origin)) return;
    this.#origins.add(origin);
    this.#clock.after(AVOID_DURATION, () => this.#origins.delete(origin));
  }

  /** Whether a request goes to an avoided origin. */
  has(input: string | URL | Request): boolean {
    return this.#origins.size > 0 &&
      this.#origins.has(new URL(input instanceof Request ? input.url : input).origin);
  }
}
