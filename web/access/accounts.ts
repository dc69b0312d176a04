/**
 * Compares the accounts of callers. Unlike `authorize.ts`, this file can also be loaded on the edge.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Account } from "../routing/handler.ts";

export type { Account };

/** The account of a caller without credentials, where such callers are allowed. Compare it by identity (`===`). */
export const ANONYMOUS: Account = { name: "" };

/**
 * @throws {MuonError} `unauthenticated` if the credentials of an open call no longer belong to the account that was
 *   admitted.
 */
export function checkSameAccount(admitted: Account, current: Account): void {
  if (current.name === admitted.name) return;
  throw new MuonError("unauthenticated", `the caller is no longer ${admitted.name}`, { id: "muon.api" });
}
