/**
 * Defines the owner: a caller who can read the key file of the user who runs a node. muon's services let the owner do
 * everything.
 *
 * @module
 */

import { deepFreeze } from "../shared/freeze.ts";
import type { Account } from "./auth.ts";

export { OWNER_PROOF } from "../../runtime/base/system/owner_proof.ts";

/** The owner's account. Compare it with `===` and not by id, because a token could have the same id. */
export const OWNER: Account = deepFreeze({ id: "muon:owner", scopes: [], claims: {} });
