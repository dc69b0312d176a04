/**
 * The issuer of a call's account, which tells apart the accounts of several issuers that have one id.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import { ACCOUNT } from "../../runtime/server/guard.ts";

/** The metadata key in which a gateway with several issuers names the issuer of the account in `muon-account`. */
export const ACCOUNT_ISSUER = "muon-account-issuer";

/**
 * Returns the issuer of a call's account, if accounts of several issuers may have its id. With one issuer the result is
 * `undefined`, so that a provider keeps its users' data when it moves to another address.
 */
export function issuerOf({ values, metadata }: Pick<Context, "values" | "metadata">): string | undefined {
  const account = values.get(ACCOUNT);
  return account === undefined ? metadata.get(ACCOUNT_ISSUER) : account.issuer;
}
