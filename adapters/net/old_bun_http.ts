/**
 * Works around the faults of the `node:http` server on Bun before 1.4.3. On a `node:net` socket, that server ignores
 * `joinDuplicateHeaders`, loses the head of a request with many headers, fails at a pipelined request, and in 1.4.0
 * stays open after `connection: close`.
 *
 * @module
 */

import type { IncomingMessage, Server, ServerOptions, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import process from "node:process";

/** The maximum number of pipelined requests that wait for a response. A connection with more is closed, to bound memory. */
const MAX_PIPELINED = 1_024;

type RequestListener = (message: IncomingMessage, response: ServerResponse) => void;

/** The HTTP parser of a connection. Its callbacks are stored under numeric keys, which are static members of its class. */
interface HttpParser {
  readonly constructor: Record<"kOnHeaders" | "kOnHeadersComplete" | "kOnMessageComplete", number>;
  [callback: number]: (...args: unknown[]) => unknown;
}

/** Creates a server that passes the requests of a connection to the listeners, one request at a time. */
export function createOldBunServer(
  options: ServerOptions,
  { request, checkContinue }: { readonly request: RequestListener; readonly checkContinue: RequestListener },
): Server {
  const http = process.getBuiltinModule("node:http");
  const { AsyncLocalStorage } = process.getBuiltinModule("node:async_hooks");
  /** For each connection, the functions that start its requests. The first request is running. */
  const queuesBySocket = new WeakMap<Socket, (() => void)[]>();

  class HeaderJoiningMessage extends http.IncomingMessage {
    readonly joinDuplicateHeaders = options.joinDuplicateHeaders;
  }

  class QueuedResponse extends http.ServerResponse {
    /**
     * Does nothing. Bun calls this method as soon as a request arrives, and the original would throw while an earlier
     * response still uses the socket.
     */
    override assignSocket(): void {}
  }

  const oneAtATime = (listener: RequestListener): RequestListener => (message, response) => {
    const { socket } = message;
    const queue = queuesBySocket.get(socket) ?? [];
    queuesBySocket.set(socket, queue);
    if (queue.length >= MAX_PIPELINED) return void socket.destroy();
    response.once("finish", () => {
      const hasCloseHeader = /\bclose\b/i.test(String(response.getHeader("connection")));
      if (!response.shouldKeepAlive || hasCloseHeader) return socket.destroySoon();
      queue.shift();
      if (socket.writable) queue[0]?.();
    });
    // Capture the async context, because a queued request would otherwise inherit the context of the previous response.
    const runInRequestContext = AsyncLocalStorage.snapshot();
    queue.push(() => {
      http.ServerResponse.prototype.assignSocket.call(response, socket);
      runInRequestContext(listener, message, response);
    });
    if (queue.length === 1) queue[0]!();
  };

  const messageClassOptions = {
    IncomingMessage: HeaderJoiningMessage,
    ServerResponse: QueuedResponse,
  } as ServerOptions;
  return http.createServer({ ...options, ...messageClassOptions }, oneAtATime(request))
    .on("checkContinue", oneAtATime(checkContinue))
    .on("connection", (socket) => collectHeaders((socket as Socket & { parser: HttpParser }).parser));
}

/**
 * Collects the headers of a request with 32 or more headers. The parser passes those in parts, to a callback that Bun
 * does not set.
 */
function collectHeaders(parser: HttpParser): void {
  const { kOnHeaders, kOnHeadersComplete, kOnMessageComplete } = parser.constructor;
  const onHead = parser[kOnHeadersComplete]!;
  const onEnd = parser[kOnMessageComplete]!;
  let collectedHead = { headers: [] as string[], url: "" };
  parser[kOnHeaders] = (headers, url) => {
    collectedHead.headers.push(...headers as string[]);
    collectedHead.url += url;
  };
  parser[kOnHeadersComplete] = (...args) => {
    const [major, minor, headers, method, url, ...otherArgs] = args;
    return onHead(
      major,
      minor,
      headers ?? collectedHead.headers,
      method,
      url ?? collectedHead.url,
      ...otherArgs,
    );
  };
  parser[kOnMessageComplete] = () => {
    // Reset the collected headers: they also include trailers, which must not become headers of the next request.
    collectedHead = { headers: [], url: "" };
    return onEnd();
  };
}
