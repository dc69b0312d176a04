/**
 * Ends the WebSocket of a method with an error. The error is the last message, and the close code says whether the
 * client should reconnect.
 *
 * @module
 */

import { isEndlessStreamStop } from "../../runtime/base/model/endless.ts";
import type { MuonError } from "../../runtime/base/model/errors.ts";
import type { MessageSocket } from "../../runtime/base/http/host.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";

/** The close code after which a client should not connect again with the same credentials. */
export const POLICY_VIOLATION = 1008;
/** The close code for an invalid input, such as a message that is no JSON. */
const INVALID_DATA = 1007;
const INTERNAL_ERROR = 1011;
/** The close code after which a client should connect again. */
const SERVICE_RESTART = 1012;

/** Sends an error, which is given as JSON, and closes the socket. */
export function closeWithError(socket: MessageSocket, error: string, code: number): void {
  socket.send(utf8(`{"error":${error}}`));
  socket.close(code);
}

/** Returns the close code for the error of a call that the site has admitted. */
export function closeCodeOf(error: MuonError): number {
  if (isEndlessStreamStop(error)) return SERVICE_RESTART;
  if (error.status === "invalid_argument") return INVALID_DATA;
  // `muon.permission` also ends a socket whose caller can no longer be checked, with `unavailable`.
  const isRefused = error.status === "permission_denied" || error.status === "unauthenticated" ||
    error.id === "muon.permission";
  return isRefused ? POLICY_VIOLATION : INTERNAL_ERROR;
}
