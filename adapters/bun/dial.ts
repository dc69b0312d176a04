/**
 * Dials WebSockets with Bun's own client, which uses less CPU than npm `ws`.
 *
 * @module
 */

import { nodeTlsOptions } from "../../runtime/base/system/tls_options.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { MessageSocket } from "../../runtime/base/http/host.ts";
import type { DialWebSocketOptions } from "../../runtime/base/system/platform.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { endOfTurn } from "../machine/event_loop.ts";
import { badAnswer, noConnection, noSubprotocol } from "../web/dial_error.ts";
import { BunWebSocket } from "./api.ts";
import { WebMessageSocket } from "../web/web_socket.ts";

/**
 * Dials a WebSocket.
 *
 * @throws {MuonError} `unavailable`, if no server responds or it opens no WebSocket; `unimplemented`, if the server
 * does not accept the subprotocol. Both have `notProcessed`.
 * @throws The signal's reason, if it is aborted first.
 */
export function dialBun(
  url: string,
  { clock, ...options }: DialWebSocketOptions & { readonly clock: Clock },
): Promise<MessageSocket> {
  const { protocol, signal, maxMessage = LIMITS.maxMessage } = options;
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason);
    const socket = new BunWebSocket(url, {
      protocols: protocol === "" ? [] : [protocol],
      perMessageDeflate: false,
      headers: { ...options.headers },
      ...(options.tls === undefined ? {} : { tls: nodeTlsOptions(new URL(url).hostname, options.tls) }),
    });
    const settle = () => {
      signal?.removeEventListener("abort", abort);
      socket.onopen = socket.onerror = socket.onclose = null;
    };
    const fail = (error: unknown) => {
      settle();
      reject(error);
      terminate();
    };
    const terminate = () => socket.terminate();
    const abort = () => fail(signal!.reason);
    signal?.addEventListener("abort", abort, { once: true });
    socket.onopen = () => {
      if (socket.protocol !== protocol) return fail(noSubprotocol(url, protocol));
      settle();
      resolve(new WebMessageSocket(socket, { protocol, maxMessage, clock, endOfTurn, terminate }));
    };
    socket.onerror = (event) => {
      const { message, error } = event as ErrorEvent;
      const status = Number(/status code: (\d+)/.exec(message)?.[1] ?? 0);
      if (status > 0) return fail(badAnswer(url, { protocol, status, body: "" }));
      fail(noConnection(url, error ?? new Error(message)));
    };
    socket.onclose = ({ reason }) =>
      fail(noConnection(url, new Error(reason || "the connection was closed")));
  });
}
