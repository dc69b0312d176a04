/**
 * Decides whether a loop that waits for a store should retry after an error.
 *
 * @module
 */

import { MuonError, originOf } from "../../runtime/base/model/errors.ts";
import { isUnavailable } from "./kv.ts";

/** Whether an operation that failed with this error may be retried after a pause. */
export function isRetryable(error: unknown): boolean {
  return error instanceof MuonError && isUnavailable(error) && originOf(error).isFinal !== true;
}
