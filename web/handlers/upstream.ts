/**
 * Passes a request or a WebSocket on to a server. It does not use `fetch`, which changes `Host`, the length and the
 * encoding. A WebSocket travels as bytes, so subprotocols, extensions, close codes and backpressure work as without a proxy.
 *
 * @module
 */

import { type IncomingMessage, request as requestHttp } from "node:http";
import { request as requestHttps } from "node:https";
import { isIP, type Socket } from "node:net";
import type { Writable } from "node:stream";
import type { ProxyAnswer } from "../../runtime/system/host.ts";
import { addBackpressure } from "../../runtime/util/tls_backpressure.ts";

/** A request for a server. */
export interface UpstreamRequest {
  /** HTTP method. */
  readonly method: string;
  /** Its headers. With `upgrade`, the response may have a tunnel. */
  readonly headers: Headers;
  /** Its body. */
  readonly body: AsyncIterable<Uint8Array> | null;
  /** Closes the connection, also after an upgrade. */
  readonly signal: AbortSignal;
  /** Authorities to trust instead of the system's, in PEM. */
  readonly ca: string | undefined;
  /** Called when the response or the tunnel has ended. @default {nothing} */
  readonly ended?: (() => void) | undefined;
}

/** How long a server has to accept or refuse a WebSocket, in ms. */
const HANDSHAKE_TIMEOUT = 30_000;
/** Headers of a response that belong to its connection. */
const HOP = new Set(["connection", "keep-alive", "trailer", "transfer-encoding"]);
/** Statuses of responses without a body. */
const NO_BODY = new Set([204, 205, 304]);

/** Sends a request. If the server refuses an upgrade, nothing else that the client sends reaches the server. */
export function sendUpstream(url: URL, options: UpstreamRequest): Promise<ProxyAnswer> {
  const { method, headers, body, signal, ca, ended = () => {} } = options;
  return new Promise((resolve, reject) => {
    const upgrades = headers.has("upgrade");
    const request = (url.protocol === "https:" ? requestHttps : requestHttp)(url, {
      method,
      headers: Object.fromEntries(headers),
      signal,
      ca,
      // The certificate must be for the node, not for `Host`.
      servername: isIP(url.hostname.replace(/^\[|\]$/g, "")) ? "" : url.hostname,
      ...(upgrades && { agent: false, timeout: HANDSHAKE_TIMEOUT }),
    });
    request.on("socket", (socket) => {
      if ("Deno" in globalThis && !request.reusedSocket) {
        socket.once("secureConnect", () => addBackpressure(socket));
      }
    });
    let responded = false;
    request.on("error", (error) => {
      // The server may have closed an idle connection just now.
      const again = request.reusedSocket && !responded && method === "GET" && !signal.aborted;
      if (again) resolve(sendUpstream(url, options));
      else reject(error);
    });
    request.on("close", () => reject(new Error("the connection closed without a response")));
    request.on("response", (response) => {
      responded = true;
      response.once("close", ended);
      const isEmpty = method === "HEAD" || NO_BODY.has(response.statusCode!);
      if (isEmpty) response.resume();
      resolve({ ...headOf(response), body: isEmpty ? null : bodyOf(response) });
    });
    if (upgrades) {
      request.on("timeout", () => request.destroy(new Error("the server does not respond")));
      request.on("upgrade", (response, socket, first) => {
        socket.pause();
        socket.once("close", ended);
        if (first.length > 0) socket.unshift(first);
        resolve({ ...headOf(response), body: null, tunnel: tunnelTo(socket, signal) });
      });
    }
    if (body === null) return void request.end();
    // Otherwise the server could read a body as the next request: that of a DELETE, or one that exceeds its length.
    Object.assign(request, { useChunkedEncodingByDefault: true, strictContentLength: true });
    void copy(body, request);
  });
}

function tunnelTo(socket: Socket, signal: AbortSignal): NonNullable<ProxyAnswer["tunnel"]> {
  socket.setTimeout(0).setNoDelay(true);
  socket.allowHalfOpen = true;
  // The reader of the tunnel sees the error.
  socket.on("error", () => {});
  signal.addEventListener("abort", () => socket.destroySoon(), { once: true });
  return (input) => {
    void copy(input, socket);
    return socket.iterator({ destroyOnReturn: false });
  };
}

/** Unlike `pipeline`, it reads on when the server has closed, so that the client still gets the server's last bytes. */
async function copy(input: AsyncIterable<Uint8Array>, output: Writable): Promise<void> {
  let resume = () => {};
  output.on("drain", () => resume()).on("close", () => resume());
  try {
    for await (const chunk of input) {
      if (!output.destroyed && !output.write(chunk)) await new Promise<void>((resolve) => resume = resolve);
    }
    output.end();
  } catch {
    output.destroy();
  }
}

function bodyOf(response: IncomingMessage): ReadableStream<Uint8Array> {
  const chunks = response[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: () => void response.destroy(),
  });
}

function headOf({ statusCode, headers }: IncomingMessage): Omit<ProxyAnswer, "body"> {
  const { "set-cookie": cookies = [], ...single } = headers;
  const kept = Object.entries(single).filter(([name]) => !HOP.has(name));
  return { status: statusCode!, headers: Object.fromEntries(kept) as Record<string, string>, cookies };
}
