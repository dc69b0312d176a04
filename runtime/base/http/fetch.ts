/**
 * Chooses the `fetch` that a transport uses, and interprets its errors.
 *
 * @module
 */

import { isError, textOf } from "../model/errors.ts";
import type { PeerTlsOptions, Platform } from "../system/platform.ts";

/**
 * Returns the `fetch` of the runtime's adapter, which is created at the first request. If the adapter has none, as on
 * the edge, returns the runtime's own.
 *
 * @param platform The runtime's adapter.
 * @param tls Keys and certificates of the client.
 *
 * @example
 * ```ts
 * const fetch = fetchOf(system.platform, { ca });
 * await fetch("https://10.0.0.1:8443/");
 * ```
 */
export function fetchOf(
  platform: Pick<Platform, "fetchWith" | "socketFetchWith">,
  tls: PeerTlsOptions = {},
): typeof globalThis.fetch {
  if (platform.fetchWith === undefined) {
    return async (input, init) => keepAbortable(await globalThis.fetch(input, init));
  }
  let made: typeof globalThis.fetch | undefined;
  let cert: string | undefined;
  let ca: string | undefined;
  return (input, init?: RequestInit & { readonly unix?: string }) => {
    // Bun's `fetch` has the same option.
    if (init?.unix !== undefined && platform.socketFetchWith) {
      return platform.socketFetchWith(init.unix, tls)(input, init);
    }
    // Certificates may be renewed while the process runs.
    if (made === undefined || cert !== tls.cert || ca !== tls.ca) {
      made = platform.fetchWith!(tls);
      ({ cert, ca } = tls);
    }
    return made(input, init);
  };
}

/**
 * As {@link fetchOf}, but its requests wait for those of no other `fetch`. The platform must have `separateFetchWith`.
 *
 * @param sockets Most connections to an address.
 */
export function separateFetchOf(
  platform: Pick<Platform, "separateFetchWith">,
  tls: PeerTlsOptions | undefined,
  sockets: number,
): typeof globalThis.fetch {
  return fetchOf({ fetchWith: (current) => platform.separateFetchWith!(current, sockets) }, tls);
}

/** Adds `serverNames` to TLS options. Certificates are renewed in place, so the result inherits them and has no copy. */
export function withServerNames(
  tls: PeerTlsOptions | undefined,
  serverNames: readonly string[],
  { only = false } = {},
): PeerTlsOptions {
  return Object.create(tls ?? null, {
    serverNames: { value: serverNames },
    onlyServerNames: { value: only },
  });
}

/** The key of `--tls_server_name` in TLS options. Plugins get the same options for their servers, and ignore a symbol. */
export const NODE_NAME: unique symbol = /* @__PURE__ */ Symbol.for("muon.tls.nodeName");

/** Returns TLS options that accept only the name of `--tls_server_name`; `undefined` if that flag is not set. */
export function withNodeName(tls: PeerTlsOptions | undefined): PeerTlsOptions | undefined {
  const name = (tls as { readonly [NODE_NAME]?: string } | undefined)?.[NODE_NAME];
  return name === undefined ? undefined : withServerNames(tls, [name], { only: true });
}

const responses = new WeakMap<ReadableStream, Response>();

/**
 * Keeps a streamed response in memory as long as its body. Deno ignores the request's signal once the `Response` is
 * collected, and the server would never learn that its reader has left.
 */
export function keepAbortable(response: Response): Response {
  // Reading `body` is slow on Deno, so other responses are spared.
  if (!response.headers.has("content-length") && response.body !== null) {
    responses.set(response.body, response);
  }
  return response;
}

/** Error codes of the runtimes for a connection that could not be opened. */
const NO_CONNECTION: ReadonlySet<unknown> = new Set([
  "ECONNREFUSED",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "ENOTFOUND",
  "EAI_AGAIN",
  "EADDRNOTAVAIL",
  "UND_ERR_CONNECT_TIMEOUT",
  "ConnectionRefused",
  "FailedToOpenSocket",
]);

/**
 * Whether a request failed because no connection was opened, so that nothing was sent.
 *
 * @param error The error that `fetch` threw.
 */
export function neverConnected(error: unknown): boolean {
  if (!isError(error)) return false;
  // Node collects the errors of all addresses of a host name.
  if (error instanceof AggregateError) return error.errors.some(neverConnected);
  const { code, syscall } = error as { readonly code?: unknown; readonly syscall?: unknown };
  if (NO_CONNECTION.has(code) || syscall === "connect") return true;
  // Deno reports this only as text, in the cause. So do the others for a port without TLS.
  return /client error \(Connect\)|TLS handshake failed|wrong version number|packet length too long/.test(
    error.message,
  ) || neverConnected(error.cause);
}

/** Returns the text of an error of `fetch`. Node's only says "fetch failed", and has the reason in its cause. */
export function whyFetchFailed(error: unknown): string {
  if (!isError(error)) return textOf(error);
  return isError(error.cause) ? `${error.message}: ${error.cause.message}` : error.message;
}
