/**
 * Errors of the codecs that are loaded on demand.
 *
 * @module
 */

import { messageOf, MuonError } from "../base/model/errors.ts";

/** Returns the error for received data that cannot be read as `name`: a format, or the type of a message. */
export function decodeError(name: string, cause: unknown): MuonError {
  return new MuonError("invalid_argument", `cannot read ${name}: ${messageOf(cause)}`, {
    id: "muon.codec",
    cause,
  });
}

/** Returns the error for a value that is not a message of the type `name`. */
export function encodeError(name: string, cause: unknown): TypeError {
  return new TypeError(`cannot write ${name}: ${messageOf(cause)}`, { cause });
}
