/**
 * Dials WebSockets with npm `ws`, on Node and on Deno. Deno's own client keeps Nagle's algorithm on, which delays small
 * batches.
 *
 * @module
 */

import type { Socket } from "node:net";
import { nodeTlsOptions } from "../../runtime/base/system/tls_options.ts";
import type { MessageSocket } from "../../runtime/base/http/host.ts";
import type { DialWebSocketOptions } from "../../runtime/base/system/platform.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { badAnswer, noConnection, noSubprotocol } from "../web/dial_error.ts";
import { importWs } from "./import_ws.ts";
import { WsSocket } from "./ws_socket.ts";

/**
 * Dials a WebSocket.
 *
 * @throws {MuonError} `unavailable`, if no server responds or it opens no WebSocket; `unimplemented`, if the server
 * does not accept the subprotocol. Both have `notProcessed`.
 * @throws The signal's reason, if it is aborted first.
 */
export async function dialWs(url: string, options: DialWebSocketOptions): Promise<MessageSocket> {
  const { protocol, signal, maxMessage = LIMITS.maxMessage } = options;
  const { WebSocket } = await importWs();
  return await new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason);
    const socket = new WebSocket(url, protocol === "" ? [] : [protocol], {
      perMessageDeflate: false,
      maxPayload: maxMessage,
      headers: { ...options.headers },
      // The types of `ws` have a wrong signature for `checkServerIdentity`.
      ...(options.tls === undefined ? {} : nodeTlsOptions(new URL(url).hostname, options.tls) as object),
    });
    const settle = () => {
      signal?.removeEventListener("abort", abort);
      socket.off("open", opened);
    };
    const fail = (error: unknown) => {
      settle();
      reject(error);
    };
    const abort = () => {
      fail(signal!.reason);
      socket.terminate();
    };
    const opened = () => {
      settle();
      socket.off("error", failed);
      resolve(new WsSocket(socket, { copies: true, maxMessage, connection }));
    };
    const failed = (error: Error) => {
      // `ws` also reports the end of an aborted attempt. The promise is already settled then.
      fail(
        /subprotocol/.test(error.message) ? noSubprotocol(url, protocol, error) : noConnection(url, error),
      );
    };
    let connection: Socket | undefined;
    // Bun's built-in `ws` has no socket of `node:net`.
    socket.once("upgrade", (response) => connection = response.socket ?? undefined);
    signal?.addEventListener("abort", abort, { once: true });
    socket.once("open", opened);
    socket.on("error", failed);
    socket.on("unexpected-response", (_request, response) => {
      const parts: Uint8Array[] = [];
      const give = () => {
        socket.terminate();
        fail(
          badAnswer(url, {
            protocol,
            status: response.statusCode ?? 0,
            body: Buffer.concat(parts).toString(),
          }),
        );
      };
      let length = 0;
      response.on("data", (part: Uint8Array) => {
        parts.push(part);
        length += part.length;
        if (length > 4096) give();
      });
      response.on("end", give);
      response.on("error", give);
    });
  });
}
