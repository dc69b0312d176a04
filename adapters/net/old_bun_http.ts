/**
 * Completes the server of `node:http` on Bun before 1.4.3. On a socket of `node:net`, that server ignores
 * `joinDuplicateHeaders`, loses the head of a request with many headers, fails at a pipelined request, and in 1.4.0
 * stays open after `connection: close`.
 *
 * @module
 */

import type { IncomingMessage, Server, ServerOptions, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import process from "node:process";

/** A connection with more unanswered requests is closed, to bound memory. */
const MAX_PIPELINED = 1_024;

type Listener = (message: IncomingMessage, response: ServerResponse) => void;

/** The HTTP parser of a connection. Its class has the indexes of its callbacks. */
interface Parser {
  readonly constructor: Record<"kOnHeaders" | "kOnHeadersComplete" | "kOnMessageComplete", number>;
  [callback: number]: (...args: unknown[]) => unknown;
}

/** Creates a server that passes the requests of a connection to the listeners, one request at a time. */
export function createOldBunServer(
  options: ServerOptions,
  { request, checkContinue }: { readonly request: Listener; readonly checkContinue: Listener },
): Server {
  const http = process.getBuiltinModule("node:http");
  const { AsyncLocalStorage } = process.getBuiltinModule("node:async_hooks");
  /** For each connection, the functions that start its requests. The first request is running. */
  const queues = new WeakMap<Socket, (() => void)[]>();

  class JoiningMessage extends http.IncomingMessage {
    readonly joinDuplicateHeaders = options.joinDuplicateHeaders;
  }

  class WaitingResponse extends http.ServerResponse {
    /** Bun calls this at once, which would throw while an earlier response has the socket. */
    override assignSocket(): void {}
  }

  const inTurn = (listener: Listener): Listener => (message, response) => {
    const { socket } = message;
    const queue = queues.get(socket) ?? [];
    queues.set(socket, queue);
    if (queue.length >= MAX_PIPELINED) return void socket.destroy();
    response.once("finish", () => {
      const saysClose = /\bclose\b/i.test(String(response.getHeader("connection")));
      if (!response.shouldKeepAlive || saysClose) return socket.destroySoon();
      queue.shift();
      if (socket.writable) queue[0]?.();
    });
    // Otherwise the request would inherit the async context of the previous response.
    const inOwnContext = AsyncLocalStorage.snapshot();
    queue.push(() => {
      http.ServerResponse.prototype.assignSocket.call(response, socket);
      inOwnContext(listener, message, response);
    });
    if (queue.length === 1) queue[0]!();
  };

  const classes = { IncomingMessage: JoiningMessage, ServerResponse: WaitingResponse } as ServerOptions;
  return http.createServer({ ...options, ...classes }, inTurn(request))
    .on("checkContinue", inTurn(checkContinue))
    .on("connection", (socket) => collectHeaders((socket as Socket & { parser: Parser }).parser));
}

/** The parser passes a head with 32 or more headers in parts, to a callback that Bun does not set. */
function collectHeaders(parser: Parser): void {
  const { kOnHeaders, kOnHeadersComplete, kOnMessageComplete } = parser.constructor;
  const onHead = parser[kOnHeadersComplete]!;
  const onEnd = parser[kOnMessageComplete]!;
  let collected = { headers: [] as string[], url: "" };
  parser[kOnHeaders] = (headers, url) => {
    collected.headers.push(...headers as string[]);
    collected.url += url;
  };
  parser[kOnHeadersComplete] = (...args) => {
    const [major, minor, headers, method, url, ...rest] = args;
    return onHead(major, minor, headers ?? collected.headers, method, url ?? collected.url, ...rest);
  };
  parser[kOnMessageComplete] = () => {
    // Trailers are collected too, and must not become headers of the next request.
    collected = { headers: [], url: "" };
    return onEnd();
  };
}
