/**
 * What remains of a declared error whose data is too large for a transport. Callers do not take it for the declared error,
 * as their types promise its data. But a method that declares the same error can still pass its status on.
 *
 * @module
 */

import { DECLARED } from "./declared_detail.ts";
import type { ErrorDetail, MuonError } from "./errors.ts";

const WITHOUT_DATA = "muon.DeclaredErrorWithoutData";
/** Longest name that is kept, so that the detail fits into every transport. */
const LONGEST_NAME = 100;

/** Returns the details to send in place of those that are too large; `undefined` unless the error is a declared one. */
export function shortDetails({ details }: MuonError): ErrorDetail[] | undefined {
  const type = nameIn(details, DECLARED) ?? nameIn(details, WITHOUT_DATA);
  return type === undefined ? undefined : [{ type: WITHOUT_DATA, value: { type } }];
}

/** Returns the name of a declared error that has arrived without its data; `undefined` for any other error. */
export function declaredWithoutData({ details }: MuonError): string | undefined {
  return nameIn(details, WITHOUT_DATA);
}

function nameIn(details: MuonError["details"], detailType: string): string | undefined {
  try {
    const { type } = Object(details?.find((detail) => detail?.type === detailType)?.value);
    return typeof type === "string" && type.length <= LONGEST_NAME ? type : undefined;
  } catch {
    // Details that throw when they are read must not keep the error from being sent.
    return undefined;
  }
}
