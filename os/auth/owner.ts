/**
 * The owner: a caller who can read the key file of the user who runs a node. muon's services let the owner do everything.
 *
 * @module
 */

import { deepFreeze } from "../freeze.ts";
import type { Account } from "./auth.ts";

/** Metadata key of the owner's proof. */
export const OWNER_PROOF = "muon-owner-token";

/** The owner's account. Compare by identity: a token could have the same id. */
export const OWNER: Account = deepFreeze({ id: "muon:owner", scopes: [], claims: {} });

/**
 * Returns what a proof is made for. It has the address, because anyone who can write to the registry can claim the name
 * and id of a node, and could then pass on the proofs that arrive.
 */
export function subjectOf(service: string, address: string): string {
  return `${service} ${address}`;
}
