/**
 * The errors that the servers of the `muon` command send to outside callers.
 *
 * @module
 */

import type { MuonError } from "../../runtime/base/model/errors.ts";

export { errorForOutside, redactedError } from "../../runtime/base/model/outside_error.ts";

/**
 * The errors for callers whose cause has already been logged. A host reports such an error a second time if it cuts off
 * a response.
 */
export const ALREADY_LOGGED_ERRORS: WeakSet<MuonError> = new WeakSet();
