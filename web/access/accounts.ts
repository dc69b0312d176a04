/**
 * Compares the accounts of callers. Unlike `authorize.ts`, this file also loads on the edge.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";

/** Who calls. */
export interface Account {
  /** Its name. The called service gets it as the metadata `muon-account`. */
  readonly name: string;
  /** Its scopes, for rules. @default {none} */
  readonly scopes?: readonly string[];
  /** The claims of its verified token. Events of the handler `event` carry them. @default {it has no token} */
  readonly claims?: Readonly<Record<string, unknown>>;
  /** What its key may use, as the file has it. @default {it has no key} */
  readonly patterns?: readonly string[];
  /** Further metadata for the called service. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Headers that the called service must not get, such as one with a key. @default {none} */
  readonly secrets?: readonly string[];
}

/** A caller without credentials, where that is allowed. Compare by identity. */
export const ANONYMOUS: Account = { name: "" };

/** @throws {MuonError} `unauthenticated` if the credentials of an open call now belong to another account, or to none. */
export function checkSameAccount(admitted: Account, current: Account): void {
  if (current.name === admitted.name) return;
  throw new MuonError("unauthenticated", `the caller is no longer ${admitted.name}`, { id: "muon.api" });
}
