/**
 * Bun's `fetch` has one pool of connections, and no way to close them. If a NAT has forgotten those to an origin, each
 * would cost a request. So `node:http` serves that origin until Bun has closed them itself.
 *
 * @module
 */

import type { Clock } from "../../runtime/system/clock.ts";

/** How long an origin is avoided, in ms. If Bun keeps a dead connection for longer, the origin is avoided again. */
const AVOIDED = 360_000;

/** The origins for which Bun's own `fetch` is not used. */
export class AvoidedOrigins {
  readonly #clock: Clock;
  readonly #origins = new Set<string>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Avoids an origin for a while. */
  add(url: string): void {
    const { origin } = new URL(url);
    if (this.#origins.has(origin)) return;
    this.#origins.add(origin);
    this.#clock.after(AVOIDED, () => this.#origins.delete(origin));
  }

  /** Whether a request goes to one of them. */
  has(input: string | URL | Request): boolean {
    return this.#origins.size > 0 &&
      this.#origins.has(new URL(input instanceof Request ? input.url : input).origin);
  }
}
