/**
 * The ids under which runs are stored. Each account has its own ids in a workflow with `perAccount`. This is a stored format.
 *
 * @module
 */

import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { digest } from "../../responses/digest.ts";

/** The maximum length of an id that a caller gives, in bytes. Stored ids depend on it. */
export const MAX_RUN_ID_BYTES = 128;
const ACCOUNT_DIGEST_LENGTH = 32;

/**
 * Returns the id under which a run is stored. For a run that belongs to an account, the result is longer than any id
 * that a caller can give. So no caller can address the run directly, not even through a node that does not know
 * `perAccount`.
 */
export function storedId(id: string, account: string | undefined): string {
  if (account === undefined) return id;
  const idWithAccount = `${id}@${digest(account).slice(0, ACCOUNT_DIGEST_LENGTH)}`;
  return idWithAccount + ".".repeat(Math.max(0, MAX_RUN_ID_BYTES + 1 - utf8(idWithAccount).length));
}

/** Whether a stored id identifies a run that belongs to an account. */
export function isAccountScopedId(stored: string): boolean {
  return stored.includes("@") && utf8(stored).length > MAX_RUN_ID_BYTES;
}

/** Returns the id that callers and the method see. */
export function publicId(stored: string): string {
  return isAccountScopedId(stored) ? stored.slice(0, stored.lastIndexOf("@")) : stored;
}
