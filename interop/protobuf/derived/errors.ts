/**
 * Errors of the protobuf codecs.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";

/** Returns the error for received data that is not a message of the type `name`. */
export function protobufDecodeError(name: string, cause: unknown): MuonError {
  return new MuonError("invalid_argument", `cannot read ${name}: ${messageOf(cause)}`, {
    id: "muon.codec",
    cause,
  });
}

/** Returns the error for a value that is not a message of the type `name`. */
export function protobufEncodeError(name: string, cause: unknown): TypeError {
  return new TypeError(`cannot write ${name}: ${messageOf(cause)}`, { cause });
}
