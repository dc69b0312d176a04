/**
 * Deno's `fetch` with custom authorities and certificates, and with connections that can be dropped.
 *
 * @module
 */

import { isError } from "../../runtime/base/model/errors.ts";
import { keepAbortable } from "../../runtime/base/http/fetch.ts";
import type { DialTlsOptions } from "../../runtime/base/system/platform.ts";

/** Cached by certificates, so that connections are reused. */
const pools = new Map<string, Pool>();

/**
 * Creates a `fetch` with its own keys and certificates. Deno adds the authorities to the system's.
 *
 * @param tls `ca`: authorities to trust in addition to the system's. `cert` and `key`: identify this client.
 */
export function fetchWithDeno({ ca, cert, key }: DialTlsOptions): typeof globalThis.fetch {
  const name = JSON.stringify([ca, cert, key]);
  let pool = pools.get(name);
  if (pool === undefined) {
    pool = new Pool({
      ...(ca === undefined ? {} : { caCerts: [ca] }),
      ...(cert === undefined || key === undefined ? {} : { cert, key }),
    });
    pools.set(name, pool);
  }
  const { fetch } = pool;
  return fetch;
}

/** Lets all further requests open new connections. Deno cannot close only those to one origin. */
export function dropIdleConnections(): void {
  for (const pool of pools.values()) pool.renew();
}

/** An HTTP client and its connections. */
class Pool {
  readonly #options: Deno.CreateHttpClientOptions;
  #client: Deno.HttpClient | undefined;

  constructor(options: Deno.CreateHttpClientOptions) {
    this.#options = options;
  }

  readonly fetch = async (input: string | URL | Request, init?: RequestInit): Promise<Response> => {
    try {
      return await this.#fetch(input, init);
    } catch (error) {
      // The server may have processed it: only idempotent requests are sent again.
      if (!wasLost(error) || !mayRunTwice(input, init) || init?.signal?.aborted) throw error;
      return await this.#fetch(input, init);
    }
  };

  async #fetch(input: string | URL | Request, init: RequestInit | undefined): Promise<Response> {
    const client = this.#client ??= createDirectClient(this.#options);
    const own: RequestInit & { readonly client: Deno.HttpClient } = { ...init, client };
    try {
      return keepAbortable(await fetch(input, own));
    } catch (error) {
      // A server that restarts closes its idle connections, too. Each of them would fail one or two more requests, as
      // Deno retries on the next one. So use a new client. Requests in flight on the old one continue.
      if (client === this.#client && wasLost(error)) this.renew();
      throw error;
    }
  }

  /** Gives up the client. The next request creates another. */
  renew(): void {
    this.#client?.close();
    this.#client = undefined;
  }
}

/**
 * Creates a client that uses no proxy, whatever `HTTP_PROXY` says. Deno has no option for that, and reads the variables
 * when a client is created. Without permission to set `NO_PROXY`, the proxy is used.
 */
function createDirectClient(options: Deno.CreateHttpClientOptions): Deno.HttpClient {
  const name = "NO_PROXY";
  if (Deno.permissions.querySync({ name: "env", variable: name }).state !== "granted") {
    return Deno.createHttpClient(options);
  }
  const before = Deno.env.get(name);
  Deno.env.set(name, "*,0.0.0.0/0,::/0");
  try {
    return Deno.createHttpClient(options);
  } finally {
    if (before === undefined) Deno.env.delete(name);
    else Deno.env.set(name, before);
  }
}

/** Whether a request failed on an existing connection. */
function wasLost(error: unknown): boolean {
  return error instanceof TypeError && isError(error.cause) &&
    /\(SendRequest\)/.test(error.cause.message);
}

/** Whether a request is idempotent. Source: RFC 9110 §9.2.2. */
function mayRunTwice(input: string | URL | Request, init: RequestInit | undefined): boolean {
  return !(input instanceof Request) && (init?.body ?? undefined) === undefined &&
    /^(?:GET|HEAD|OPTIONS|PUT|DELETE|TRACE)$/.test(init?.method ?? "GET");
}
