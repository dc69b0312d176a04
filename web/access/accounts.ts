/**
 * Compares the accounts of callers. Unlike `authorize.ts`, this file also loads on the edge.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Account } from "../routing/handler.ts";

export type { Account };

/** A caller without credentials, where that is allowed. Compare by identity. */
export const ANONYMOUS: Account = { name: "" };

/** @throws {MuonError} `unauthenticated` if the credentials of an open call now belong to another account, or to none. */
export function checkSameAccount(admitted: Account, current: Account): void {
  if (current.name === admitted.name) return;
  throw new MuonError("unauthenticated", `the caller is no longer ${admitted.name}`, { id: "muon.api" });
}
