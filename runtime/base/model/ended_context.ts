/**
 * The error for work that a handler starts after its own call has ended.
 *
 * @module
 */

import { MuonError } from "./errors.ts";

/**
 * Creates the error for using a context whose call has ended. The message advises `ctx.detach()`.
 *
 * @param reason Why the handler's signal was aborted, or `undefined` if its deadline has passed.
 */
export function endedContext(reason: MuonError | undefined, id: string): MuonError {
  return new MuonError(
    reason?.status ?? "deadline_exceeded",
    `The context has ended${reason === undefined ? " at its deadline" : ` (${reason.detail})`}: ` +
      "use ctx.detach() for work that must still be done",
    { id, cause: reason },
  );
}
