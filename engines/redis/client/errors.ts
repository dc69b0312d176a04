/**
 * Classifies the errors of Redis and of `ioredis`.
 *
 * @module
 */

import type { EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { isError, messageOf, MuonError } from "../../../runtime/base/model/errors.ts";

/**
 * Maps error messages to a kind of failure and advice for the user. Some patterns also match after a dash, because
 * before version 7, Redis puts a text and a dash before the error of a script.
 */
const KNOWN_ERRORS: readonly (readonly [RegExp, EngineFailure, string])[] = [
  [/(^|-)OOM /, "full", ". Give it more memory, or keep less"],
  [/(^|-)MISCONF /, "full", ". Its disk may be full"],
  [
    /^(WRONGPASS|NOAUTH) /,
    "login",
    ". Write the password into the address: redis://user:password@host:port, and that of Sentinels into ?sentinel_password=",
  ],
  [
    /^NOPERM |user executing the script|ACL failure in script/,
    "denied",
    ". Grant the right with ACL SETUSER",
  ],
  [/DB index is out of range|SELECT is not allowed/, "refused", ". Choose another database in the address"],
  [
    /No such master|unknown command .SENTINEL/i,
    "refused",
    ". Check ?master_name=, and that these are Sentinels",
  ],
  [
    /cluster support disabled|unknown command .CLUSTER/i,
    "refused",
    ". Name one server, or Sentinels and ?master_name=",
  ],
  [
    /unknown command .HELLO|^NOPROTO /i,
    "refused",
    ". muon needs the protocol RESP3: use Redis 6 or later, and no proxy that lacks the command HELLO",
  ],
  [/ECONNREFUSED/, "unreachable", ". Is it running there?"],
];

/** Returns the kind of a known failure, and what the user can do about it. */
export function adviceFor(error: unknown): typeof KNOWN_ERRORS[number] | undefined {
  return KNOWN_ERRORS.find(([pattern]) => pattern.test(messageOf(error)));
}

/** Whether the error is a reply from the server, rather than an error of the client or the network. */
export function isReplyError(error: unknown): boolean {
  return isError(error) && error.name === "ReplyError";
}

/**
 * Whether a later attempt may succeed, because the server is starting, has just become a replica, or is handing over
 * its cluster slot.
 */
export function isTemporaryError(error: unknown): boolean {
  return /(^|-)(LOADING|READONLY|MASTERDOWN|CLUSTERDOWN|TRYAGAIN|MOVED|ASK) |non local key/.test(
    messageOf(error),
  );
}

/** Whether the error is permanent, so that another attempt would fail too. */
export function isPermanentError(error: unknown): boolean {
  return error instanceof MuonError || /certificate/i.test(messageOf(error)) ||
    ["login", "denied", "refused"].includes(adviceFor(error)?.[1] ?? "");
}
