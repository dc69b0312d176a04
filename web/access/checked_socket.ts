/**
 * Closes a WebSocket when its client has lost the permission to use it.
 *
 * @module
 */

import type { Clock } from "../../plugin.ts";
import { type Recheck, repeatCheck } from "../../runtime/server/guard.ts";
import { restErrorJson } from "../rest/errors.ts";
import type { PingableSocket } from "../../runtime/base/http/pings.ts";
import { closeWithError, POLICY_VIOLATION } from "./socket_errors.ts";

/**
 * Wraps a socket so that a permission check is repeated while it is open. If the check fails, the error is sent as the
 * last message. No message passes in either direction after that, even if the client does not complete the closing
 * handshake.
 */
export function checkedSocket(socket: PingableSocket, clock: Clock, check: Recheck): PingableSocket {
  let isRefused = false;
  return {
    protocol: socket.protocol,
    get buffered(): number {
      return socket.buffered;
    },
    get copies(): boolean {
      return socket.copies;
    },
    get received(): number | undefined {
      return socket.received;
    },
    listen(events) {
      const repeatedCheck = repeatCheck(clock, check, (error) => {
        isRefused = true;
        closeWithError(socket, restErrorJson(error), POLICY_VIOLATION);
        events.close(POLICY_VIOLATION, "");
      });
      socket.listen({
        message(data) {
          if (!isRefused) events.message(data);
        },
        drain: () => events.drain(),
        close(code, reason) {
          repeatedCheck.cancel();
          if (!isRefused) events.close(code, reason);
        },
      });
    },
    send(data) {
      if (!isRefused) socket.send(data);
    },
    close(code, reason) {
      if (!isRefused) socket.close(code, reason);
    },
    ping: socket.ping?.bind(socket),
    terminate: () => socket.terminate(),
  };
}
