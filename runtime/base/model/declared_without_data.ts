/**
 * The fallback for a declared error whose data is too large for a transport: only its name is sent. Callers do not
 * treat it as the declared error, because their types promise the data. But a method that declares the same error can
 * still pass its status on.
 *
 * @module
 */

import { DECLARED_ERROR_DETAIL } from "./declared_detail.ts";
import type { ErrorDetail, MuonError } from "./errors.ts";

const WITHOUT_DATA_DETAIL = "muon.DeclaredErrorWithoutData";
/** The maximum length of an error name that is sent, so that the detail fits into every transport. */
const MAX_NAME_LENGTH = 100;

/**
 * Returns the details to send instead of a declared error's details that are too large. Returns `undefined` if the
 * error is not a declared error.
 */
export function shortDetails({ details }: MuonError): ErrorDetail[] | undefined {
  const errorName = errorNameIn(details, DECLARED_ERROR_DETAIL) ?? errorNameIn(details, WITHOUT_DATA_DETAIL);
  return errorName === undefined ? undefined : [{ type: WITHOUT_DATA_DETAIL, value: { type: errorName } }];
}

/** Returns the name of a declared error that has arrived without its data, or `undefined` for any other error. */
export function nameOfDeclaredErrorWithoutData({ details }: MuonError): string | undefined {
  return errorNameIn(details, WITHOUT_DATA_DETAIL);
}

function errorNameIn(details: MuonError["details"], detailType: string): string | undefined {
  try {
    const { type } = Object(details?.find((detail) => detail?.type === detailType)?.value);
    return typeof type === "string" && type.length <= MAX_NAME_LENGTH ? type : undefined;
  } catch {
    // Ignore details that throw when they are read, so that the error can still be sent.
    return undefined;
  }
}
