/**
 * Keeps the token of a process fresh.
 *
 * @module
 */

import type { ResourceContext } from "../model/resource.ts";

/** A token, and its lifetime in ms. */
type IssuedToken = { readonly token: string; readonly ttl: number };

/** Minimum time between two requests for a token, in ms. It protects the provider from a process with a wrong secret. */
const PAUSE = 1_000;

/** Gets a token when it is first needed, and a new one in the background after half of its lifetime. */
export class TokenSource {
  readonly #context: Pick<ResourceContext, "system" | "log">;
  readonly #request: () => Promise<IssuedToken>;
  #current: { readonly token: string; readonly renewAt: number; readonly expires: number } | undefined;
  #latest: Promise<string> | undefined;
  #nextRequest = -Infinity;

  constructor(context: Pick<ResourceContext, "system" | "log">, request: () => Promise<IssuedToken>) {
    this.#context = context;
    this.#request = request;
  }

  /** Returns a token. It waits for the provider only if there is no valid one. */
  get(): string | Promise<string> {
    const now = this.#context.system.clock.now();
    const current = this.#current;
    if (now >= this.#nextRequest && (current === undefined || now >= current.renewAt)) {
      this.#latest = this.#renew(now);
      this.#latest.catch((error) => this.#context.log.warn("cannot get a token for this process", { error }));
    }
    return current !== undefined && now < current.expires ? current.token : this.#latest!;
  }

  /** Reports that a service refused the token, so that the next use renews it. */
  refused(): void {
    this.#current &&= { ...this.#current, renewAt: -Infinity };
  }

  async #renew(now: number): Promise<string> {
    this.#nextRequest = Infinity;
    try {
      const { token, ttl } = await this.#request();
      this.#current = { token, renewAt: now + ttl / 2, expires: now + ttl };
      return token;
    } finally {
      this.#nextRequest = this.#context.system.clock.now() + PAUSE;
    }
  }
}
