/**
 * The `fetch` of one client of a remote Deno KV. A client that gets no responses is replaced, and the new client must
 * not reuse the dead connections in the runtime's pool. Node needs no workaround, because it drops idle connections
 * within seconds.
 *
 * @module
 */

import { machineClock } from "./clock.ts";

/** How long an address bypasses the connection pool, in ms. This is longer than Bun keeps an idle connection. */
const POOL_BYPASS_DURATION = 360_000;
/**
 * A request that takes this long suggests dead connections in the pool, in ms. This is a little less than the time
 * without a response after which the store opens another client.
 */
const SLOW_REQUEST_THRESHOLD = 4_000;

/**
 * For each address, the time on the monotonic clock until which its requests bypass the connection pool. Bun needs this
 * because it has only one pool.
 */
const BYPASS_DEADLINE_BY_ADDRESS = new Map<string, number>();

/** Sends the HTTP requests of one Deno KV client. */
export interface KvFetcher {
  /** The function to pass as the option `fetcher` of the KV client package. */
  readonly fetch: (url: string, init: RequestInit) => Promise<Response>;
  /** Aborts the pending requests, which would otherwise keep the process alive. */
  close(): void;
}

/** Returns the `fetch` for a new client of an address. */
export function kvFetcher(address: string): KvFetcher {
  const { Deno: deno } = globalThis as {
    readonly Deno?: { createHttpClient?(options: object): { close(): void } };
  };
  const client = deno?.createHttpClient?.({});
  const pendingRequests = new Set<AbortController>();
  const avoidPool = (): unknown =>
    BYPASS_DEADLINE_BY_ADDRESS.set(address, machineClock.now() + POOL_BYPASS_DURATION);
  let isClosed = false;
  return {
    async fetch(url, init): Promise<Response> {
      // Fail after `close`, because the KV client package keeps retrying some requests for a minute.
      if (isClosed) throw new Error("the client is closed");
      const request = new AbortController();
      const poolOptions = machineClock.now() < (BYPASS_DEADLINE_BY_ADDRESS.get(address) ?? 0) &&
        { keepalive: false };
      const timer = machineClock.after(SLOW_REQUEST_THRESHOLD, avoidPool);
      pendingRequests.add(request);
      try {
        return await fetch(
          url,
          { ...init, ...client && { client }, ...poolOptions, signal: request.signal } as RequestInit,
        );
      } finally {
        timer.cancel();
        pendingRequests.delete(request);
      }
    },
    close(): void {
      isClosed = true;
      if (pendingRequests.size > 0) avoidPool();
      for (const request of pendingRequests) request.abort();
      client?.close();
    },
  };
}
