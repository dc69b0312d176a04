/**
 * The `fetch` of one client of a remote Deno KV. A silent client is replaced, and its successor must not get the dead connections
 * that the runtime still has in its pool. Node drops idle connections within seconds.
 *
 * @module
 */

import { machineClock } from "./clock.ts";

/** Longer than Bun keeps an idle connection, in ms. */
const BUN_IDLE = 360_000;
/** A little less than the silence after which the store opens a further client, in ms. */
const SUSPICIOUS = 4_000;

/** Bun has only one pool. Until when each address goes without it, on the steady clock. */
const UNPOOLED = new Map<string, number>();

/** The requests of one client. */
export interface KvFetcher {
  /** The package's option `fetcher`. */
  readonly fetch: (url: string, init: RequestInit) => Promise<Response>;
  /** Ends the requests, which would keep the process alive. */
  close(): void;
}

/** Returns the `fetch` for a new client of an address. */
export function kvFetcher(address: string): KvFetcher {
  const { Deno: deno } = globalThis as {
    readonly Deno?: { createHttpClient?(options: object): { close(): void } };
  };
  const client = deno?.createHttpClient?.({});
  const waiting = new Set<AbortController>();
  const avoidPool = (): unknown => UNPOOLED.set(address, machineClock.now() + BUN_IDLE);
  let isClosed = false;
  return {
    async fetch(url, init): Promise<Response> {
      // The package repeats some requests for a minute.
      if (isClosed) throw new Error("the client is closed");
      const request = new AbortController();
      const pooling = machineClock.now() < (UNPOOLED.get(address) ?? 0) && { keepalive: false };
      const timer = machineClock.after(SUSPICIOUS, avoidPool);
      waiting.add(request);
      try {
        return await fetch(
          url,
          { ...init, ...client && { client }, ...pooling, signal: request.signal } as RequestInit,
        );
      } finally {
        timer.cancel();
        waiting.delete(request);
      }
    },
    close(): void {
      isClosed = true;
      if (waiting.size > 0) avoidPool();
      for (const request of waiting) request.abort();
      client?.close();
    },
  };
}
