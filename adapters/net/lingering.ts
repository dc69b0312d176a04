/**
 * Ends requests whose response is sent while their body still arrives. Closing a socket with unread bytes resets the
 * connection, and the client, or a proxy, then loses the response. So the rest of the body is read and ignored.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9112#section-9.6 | RFC 9112, tear-down}.
 *
 * @module
 */

import type { ServerResponse } from "node:http";
import type { Clock } from "../../runtime/system/clock.ts";
import { LINGER } from "../web/bounds.ts";

/** Keeps the connection open for reading after a response, until its request has arrived or {@link LINGER} has passed. */
export function lingerAfter(response: ServerResponse, clock: Clock): void {
  // Before the listener of `node:http`, which closes the connection unless it is kept alive.
  response.prependOnceListener("finish", () => {
    const message = response.req;
    const { socket } = message;
    if (message.complete || socket.destroyed) return;
    const { destroySoon } = socket;
    socket.destroySoon = () => void socket.end();
    setImmediate(() => socket.destroySoon = destroySoon);
    const timer = clock.after(LINGER, () => socket.destroy());
    const cancel = () => timer.cancel();
    socket.once("close", cancel);
    message.once("end", () => {
      cancel();
      socket.off("close", cancel);
      if (socket.writableEnded) destroySoon.call(socket);
    });
  });
}
