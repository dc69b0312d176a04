/**
 * Tells the failure of a node or of the network from an error that is a result.
 *
 * @module
 */

import { declaredOf } from "../../runtime/model/declared_detail.ts";
import type { MuonError, Status } from "../../runtime/model/errors.ts";

const FAILURES: readonly Status[] = [
  "canceled",
  "unknown",
  "deadline_exceeded",
  "resource_exhausted",
  "internal",
  "unavailable",
  "data_loss",
];

/** Whether an error says nothing about what a handler has done. */
export function isFailure(error: MuonError): boolean {
  return declaredOf(error) === undefined && FAILURES.includes(error.status);
}
