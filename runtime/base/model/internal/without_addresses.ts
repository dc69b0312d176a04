/**
 * Hides the addresses of the servers that a service depends on from callers outside of the mesh.
 *
 * @module
 */

import { declaredOf } from "../declared_detail.ts";
import { errorReason, type MuonError } from "../errors.ts";
import { ownError } from "../own_errors.ts";

/**
 * Replaces the error of a muon component, such as a store or a broker, with a generic error, because its text may
 * contain an address.
 */
export function withoutAddresses(error: MuonError, service: string): MuonError {
  const { id, status, code } = error;
  const hasFailed = status === "unavailable" || status === "failed_precondition" ||
    errorReason(error) === "engine_full";
  if (
    !hasFailed || !/^muon\.(?!service$|server$|endless$|rest$)/.test(id) || declaredOf(error) !== undefined
  ) {
    return error;
  }
  return ownError(status, "Something that this service depends on has failed", {
    id: service,
    code,
    cause: error,
  });
}
