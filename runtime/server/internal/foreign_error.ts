/**
 * Keeps the text of a library's error from callers. Such a text may have a URL with a key, or the name of a server.
 *
 * @module
 */

import { isError, MuonError, type Status } from "../../base/model/errors.ts";
import { withOriginOf } from "../../base/model/own_errors.ts";

/** The texts for the statuses that a foreign error gets by its name. All other foreign errors are `internal`. */
const FIXED_TEXTS: Partial<Record<Status, string>> = {
  deadline_exceeded: "Something that this service depends on did not respond in time",
  canceled: "The call was canceled",
};

/**
 * Returns the reply with a fixed text if its text is that of a library's timeout or abort. The service must replace
 * it, because a gateway cannot tell it from the text of a handler's own `MuonError`.
 *
 * @param reply The result of `asReply`.
 * @param thrown What the handler threw.
 */
export function withoutForeignText(reply: MuonError, thrown: unknown): MuonError {
  const { status, id, code } = reply;
  const text = FIXED_TEXTS[status];
  if (text === undefined || !hasForeignText(thrown)) return reply;
  return withOriginOf(reply, new MuonError(status, text, { id, code, cause: thrown }));
}

/** A part of muon, such as a store, quotes the error of its driver. A handler's own error has its own text. */
function hasForeignText(thrown: unknown): boolean {
  if (!(thrown instanceof MuonError)) return true;
  return thrown.id.startsWith("muon.") && isError(thrown.cause) && !(thrown.cause instanceof MuonError);
}
