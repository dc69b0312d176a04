/**
 * Passes a WebSocket on to a server, as bytes. So subprotocols, extensions, close codes and backpressure work as they do
 * without a proxy.
 *
 * @module
 */

import { type IncomingMessage, request as requestHttp } from "node:http";
import { request as requestHttps } from "node:https";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import type { ProxyAnswer } from "../../../rest.ts";

/** A server's response. It has a `tunnel` if the server has accepted a WebSocket. */
export type Upstream = Pick<Response, "status" | "headers"> & Pick<ProxyAnswer, "body" | "tunnel">;

/** How long a server has to accept or refuse, in ms. */
const HANDSHAKE_TIMEOUT = 30_000;

/**
 * Sends an upgrade request. If the server refuses it, nothing else that the client sends reaches the server.
 *
 * @param options `signal` closes the connection, also after the upgrade.
 */
export function openTunnel(
  url: string,
  { headers, signal }: { readonly headers: Headers; readonly signal: AbortSignal },
): Promise<Upstream> {
  return new Promise((resolve, reject) => {
    const request = (url.startsWith("https:") ? requestHttps : requestHttp)(url, {
      headers: { ...Object.fromEntries(headers), connection: "Upgrade", upgrade: "websocket" },
      agent: false,
      timeout: HANDSHAKE_TIMEOUT,
      signal,
    });
    request.on("error", reject);
    request.on("timeout", () => request.destroy(new Error("the server does not respond")));
    request.on("response", (response) => {
      resolve({ ...headOf(response), body: Readable.toWeb(response) as ReadableStream<Uint8Array> });
    });
    request.on("upgrade", (response, socket, first) => {
      socket.setTimeout(0).setNoDelay(true).pause();
      // The reader of the tunnel sees the error.
      socket.on("error", () => {});
      if (first.length > 0) socket.unshift(first);
      signal.addEventListener("abort", () => socket.destroySoon(), { once: true });
      resolve({
        ...headOf(response),
        body: null,
        tunnel(input) {
          pipeline(input, socket).catch(() => {});
          return socket;
        },
      });
    });
    request.end();
  });
}

function headOf({ statusCode, rawHeaders }: IncomingMessage): Pick<Upstream, "status" | "headers"> {
  const headers = new Headers();
  for (let at = 0; at < rawHeaders.length; at += 2) headers.append(rawHeaders[at]!, rawHeaders[at + 1]!);
  return { status: statusCode!, headers };
}
