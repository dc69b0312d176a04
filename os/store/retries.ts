/**
 * Decides whether a loop that waits for a store should retry after an error.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { isUnavailable } from "./kv.ts";

const NOT_RETRYABLE: unique symbol = Symbol("not retryable");

/**
 * Marks a store's error so that this request does not retry, because the store is overloaded or the request has reached
 * a limit of the platform. A new request may succeed, so the status stays `unavailable`.
 */
export function markNotRetryable(error: MuonError): MuonError {
  return Object.defineProperty(error, NOT_RETRYABLE, { value: true });
}

/** Whether an operation that failed with this error may be retried after a pause. */
export function isRetryable(error: unknown): boolean {
  return error instanceof MuonError && isUnavailable(error) && !(NOT_RETRYABLE in error);
}
