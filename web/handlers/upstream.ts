/**
 * Forwards a request or a WebSocket to an upstream server. It does not use `fetch`, which changes `Host`, the length
 * and the encoding. A WebSocket is forwarded as raw bytes, so subprotocols, extensions, close codes and backpressure
 * work as without a proxy.
 *
 * @module
 */

import { type IncomingMessage, request as requestHttp } from "node:http";
import { request as requestHttps } from "node:https";
import { isIP, type Socket } from "node:net";
import type { Writable } from "node:stream";
import type { ProxyAnswer } from "../../runtime/base/http/host.ts";
import { addBackpressure } from "../../runtime/base/util/tls_backpressure.ts";

/** A request to an upstream server. */
export interface UpstreamRequest {
  /** HTTP method. */
  readonly method: string;
  /** The request's headers. If they include `upgrade`, the response may have a tunnel. */
  readonly headers: Headers;
  /** Its body. */
  readonly body: AsyncIterable<Uint8Array> | null;
  /** Closes the connection, also after an upgrade. */
  readonly signal: AbortSignal;
  /** The certificate authorities to trust instead of the system's, in PEM. */
  readonly ca: string | undefined;
  /** Called when the response or the tunnel has ended. @default {nothing} */
  readonly onEnd?: (() => void) | undefined;
}

/** How long a server has to accept or refuse a WebSocket, in ms. */
const HANDSHAKE_TIMEOUT = 30_000;
/** The hop-by-hop headers of a response, which are not forwarded. */
const HOP_BY_HOP_HEADERS = new Set(["connection", "keep-alive", "trailer", "transfer-encoding"]);
/** Statuses of responses without a body. */
const BODILESS_STATUSES = new Set([204, 205, 304]);

/** Sends a request. If the server refuses an upgrade, nothing else that the client sends reaches the server. */
export function sendUpstream(url: URL, options: UpstreamRequest): Promise<ProxyAnswer> {
  const { method, headers, body, signal, ca, onEnd = () => {} } = options;
  return new Promise((resolve, reject) => {
    const isUpgrade = headers.has("upgrade");
    const request = (url.protocol === "https:" ? requestHttps : requestHttp)(url, {
      method,
      headers: Object.fromEntries(headers),
      signal,
      ca,
      // Verify the certificate against the node's name, not against the `Host` header.
      servername: isIP(url.hostname.replace(/^\[|\]$/g, "")) ? "" : url.hostname,
      ...(isUpgrade && { agent: false, timeout: HANDSHAKE_TIMEOUT }),
    });
    request.on("socket", (socket) => {
      if ("Deno" in globalThis && !request.reusedSocket) {
        socket.once("secureConnect", () => addBackpressure(socket));
      }
    });
    let hasResponded = false;
    request.on("error", (error) => {
      // Retry a `GET` that failed on a reused connection, because the server may have just closed that idle connection.
      const shouldRetry = request.reusedSocket && !hasResponded && method === "GET" && !signal.aborted;
      if (shouldRetry) resolve(sendUpstream(url, options));
      else reject(error);
    });
    request.on("close", () => reject(new Error("the connection closed without a response")));
    request.on("response", (response) => {
      hasResponded = true;
      response.once("close", onEnd);
      const isEmpty = method === "HEAD" || BODILESS_STATUSES.has(response.statusCode!);
      if (isEmpty) response.resume();
      resolve({ ...headOf(response), body: isEmpty ? null : bodyOf(response) });
    });
    if (isUpgrade) {
      request.on("timeout", () => request.destroy(new Error("the server does not respond")));
      request.on("upgrade", (response, socket, initialBytes) => {
        socket.pause();
        socket.once("close", onEnd);
        if (initialBytes.length > 0) socket.unshift(initialBytes);
        resolve({ ...headOf(response), body: null, tunnel: tunnelTo(socket, signal) });
      });
    }
    if (body === null) return void request.end();
    // Force chunked encoding and a strict length. Otherwise the server could read a body as the next request: the body
    // of a DELETE, or a body that exceeds its `content-length`.
    Object.assign(request, { useChunkedEncodingByDefault: true, strictContentLength: true });
    void copyStream(body, request);
  });
}

function tunnelTo(socket: Socket, signal: AbortSignal): NonNullable<ProxyAnswer["tunnel"]> {
  socket.setTimeout(0).setNoDelay(true);
  socket.allowHalfOpen = true;
  // Ignore the error here, because the reader of the tunnel gets it.
  socket.on("error", () => {});
  signal.addEventListener("abort", () => socket.destroySoon(), { once: true });
  return (input) => {
    void copyStream(input, socket);
    return socket.iterator({ destroyOnReturn: false });
  };
}

/**
 * Copies the input to the output. Unlike `pipeline`, it keeps reading after the server has closed, so that the client
 * still gets the server's last bytes.
 */
async function copyStream(input: AsyncIterable<Uint8Array>, output: Writable): Promise<void> {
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
  const { "set-cookie": cookies = [], ...otherHeaders } = headers;
  const forwardedHeaders = Object.entries(otherHeaders).filter(([name]) => !HOP_BY_HOP_HEADERS.has(name));
  return {
    status: statusCode!,
    headers: Object.fromEntries(forwardedHeaders) as Record<string, string>,
    cookies,
  };
}
