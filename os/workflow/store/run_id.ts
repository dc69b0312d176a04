/**
 * The ids under which runs are stored. Each account has its own ids in a workflow with `perAccount`. This is a stored format.
 *
 * @module
 */

import { utf8 } from "../../../runtime/util/bytes.ts";
import { digest } from "../../responses/digest.ts";

/** The most bytes of an id that a caller gives, in all releases. */
export const LONGEST_ID = 128;
const DIGEST = 32;

/**
 * Returns the id in the store. For a run of an account, it is longer than any id that a caller can give. So no caller can name
 * the run directly, not even through a node that does not know `perAccount`.
 */
export function storedId(id: string, account: string | undefined): string {
  if (account === undefined) return id;
  const owned = `${id}@${digest(account).slice(0, DIGEST)}`;
  return owned + ".".repeat(Math.max(0, LONGEST_ID + 1 - utf8(owned).length));
}

/** Whether a stored id is that of a run which belongs to an account. */
export function isOwned(stored: string): boolean {
  return stored.includes("@") && utf8(stored).length > LONGEST_ID;
}

/** Returns the id that callers and the method see. */
export function publicId(stored: string): string {
  return isOwned(stored) ? stored.slice(0, stored.lastIndexOf("@")) : stored;
}
