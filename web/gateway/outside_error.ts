/**
 * The errors that the command's servers send.
 *
 * @module
 */

import type { MuonError } from "../../runtime/model/errors.ts";

export { errorForOutside, redactedError } from "../../runtime/rest/outside_error.ts";

/** Errors for callers whose cause is in the log. A host reports one again if it cuts a response off. */
export const LOGGED: WeakSet<MuonError> = new WeakSet();
