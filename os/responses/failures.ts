/**
 * Distinguishes a failure of a node or of the network from an error that is a handler's regular result.
 *
 * @module
 */

import { declaredOf } from "../../runtime/base/model/declared_detail.ts";
import type { MuonError, Status } from "../../runtime/base/model/errors.ts";

const FAILURE_STATUSES: readonly Status[] = [
  "canceled",
  "unknown",
  "deadline_exceeded",
  "resource_exhausted",
  "internal",
  "unavailable",
  "data_loss",
];

/** Whether an error is an unexpected failure, after which it is unknown what the handler has done. */
export function isUnexpectedFailure(error: MuonError): boolean {
  return declaredOf(error) === undefined && FAILURE_STATUSES.includes(error.status);
}
