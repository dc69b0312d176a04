/**
 * Keeps the addresses of a service's servers from callers outside of the mesh.
 *
 * @module
 */

import { declaredOf } from "../model/declared_detail.ts";
import { errorReason, type MuonError } from "../model/errors.ts";
import { ownError } from "../model/own_errors.ts";

/**
 * Replaces the error of one of muon's parts, such as a store or a broker, whose text may have an address. Without `web`,
 * a public port and the edge take only this step of `errorForOutside`.
 */
export function withoutAddresses(error: MuonError, service: string): MuonError {
  const { id, status, code } = error;
  const hasFailed = status === "unavailable" || status === "failed_precondition" ||
    errorReason(error) === "engine_full";
  if (!hasFailed || !/^muon\.(?!service$|server$|endless$)/.test(id) || declaredOf(error) !== undefined) {
    return error;
  }
  return ownError(status, "Something that this service depends on has failed", {
    id: service,
    code,
    cause: error,
  });
}
