/**
 * Obtains the access token of a process, and renews it before it expires.
 *
 * @module
 */

import type { ResourceContext } from "../model/resource.ts";

/** A token, and its lifetime in ms. */
type IssuedToken = { readonly token: string; readonly ttl: number };

/** Holds the current token. */
interface TokenHolder {
  current?: { readonly token: string; readonly renewAt: number; readonly expires: number } | undefined;
}

/** Minimum time between two requests for a token, in ms. It protects the provider from a process with a wrong secret. */
const MIN_REQUEST_INTERVAL = 1_000;

/** Requests a token when it is first needed, and renews the token in the background after half of its lifetime. */
export class TokenSource {
  readonly #context: Pick<ResourceContext, "system" | "log">;
  readonly #request: () => Promise<IssuedToken>;
  readonly #holder: TokenHolder;
  #latestRenewal: Promise<string> | undefined;
  #nextRequestAt = -Infinity;

  /** @param key A cache key. On the edge, later requests that use the same key share the token. */
  constructor(
    context: Pick<ResourceContext, "system" | "log" | "isolate">,
    request: () => Promise<IssuedToken>,
    key?: unknown,
  ) {
    const memory = key === undefined ? undefined : context.isolate?.memory;
    this.#holder = memory?.get(key) ?? {};
    memory?.set(key, this.#holder);
    this.#context = context;
    this.#request = request;
  }

  /** Returns a token. This method waits for the provider only if there is no valid token. */
  get(): string | Promise<string> {
    const now = this.#context.system.clock.now();
    const { current } = this.#holder;
    if (now >= this.#nextRequestAt && (current === undefined || now >= current.renewAt)) {
      this.#latestRenewal = this.#renewToken(now);
      this.#latestRenewal.catch((error) =>
        this.#context.log.warn("cannot get a token for this process", { error })
      );
      // On Workers, wait for the renewal, because background work would be canceled when this request ends.
      if (
        current !== undefined && now < current.expires && this.#context.system.platform?.runtime === "workers"
      ) {
        return this.#latestRenewal.catch(() => current.token);
      }
    }
    return current !== undefined && now < current.expires ? current.token : this.#latestRenewal!;
  }

  /** Reports that a service refused the token, so that the next use renews it. */
  refused(): void {
    this.#holder.current &&= { ...this.#holder.current, renewAt: -Infinity };
  }

  async #renewToken(now: number): Promise<string> {
    this.#nextRequestAt = Infinity;
    try {
      const { token, ttl } = await this.#request();
      this.#holder.current = { token, renewAt: now + ttl / 2, expires: now + ttl };
      return token;
    } finally {
      this.#nextRequestAt = this.#context.system.clock.now() + MIN_REQUEST_INTERVAL;
    }
  }
}
