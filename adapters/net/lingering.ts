/**
 * Handles requests whose response is sent while their body is still arriving. Closing a socket with unread bytes resets
 * the connection, and the client, or a proxy, then loses the response. So the rest of the body is read and discarded
 * first. Source: {@link https://www.rfc-editor.org/rfc/rfc9112#section-9.6 | RFC 9112, tear-down}.
 *
 * @module
 */

import type { ServerResponse } from "node:http";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { LINGER } from "../web/bounds.ts";

/**
 * Keeps the connection open for reading after a response, until the whole request has arrived or {@link LINGER} has
 * passed.
 */
export function lingerAfter(response: ServerResponse, clock: Clock): void {
  // Prepend the listener, so that it runs before the listener of `node:http`, which closes a connection without
  // keep-alive.
  response.prependOnceListener("finish", () => {
    const message = response.req;
    const { socket } = message;
    if (message.complete || socket.destroyed) return;
    const { destroySoon } = socket;
    socket.destroySoon = () => void socket.end();
    setImmediate(() => socket.destroySoon = destroySoon);
    const timer = clock.after(LINGER, () => socket.destroy());
    const onClose = (): void => {
      timer.cancel();
      // `node:http` has forgotten the request, so a reader of its body would wait forever.
      if (!message.complete) message.destroy();
    };
    socket.once("close", onClose);
    message.once("end", () => {
      timer.cancel();
      socket.off("close", onClose);
      if (socket.writableEnded) destroySoon.call(socket);
    });
  });
}
