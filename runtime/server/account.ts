/**
 * The account that a guard has verified, and the names under which guards and gateways pass it on.
 *
 * @module
 */

import { type Context, type ValueKey, valueKey } from "../base/model/context.ts";

/** An account whose token was verified. */
export interface VerifiedAccount {
  /** The id of the account. */
  readonly id: string;
  /** The scopes that the account's token grants. */
  readonly scopes: readonly string[];
  /** The claims of the account's token. */
  readonly claims: Readonly<Record<string, unknown>>;
  /** The token's issuer, if several are accepted. @default {the id alone identifies the account} */
  readonly issuer?: string;
}

/** The key of the context value that holds the account which a guard has verified for a call or an event. */
export const ACCOUNT: ValueKey<VerifiedAccount | undefined> = /* @__PURE__ */ valueKey("account", undefined);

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

/** A key in the metadata of an endpoint's record. Its value is `true` if the method accepts calls with an invalid token. */
export const IGNORES_TOKEN = "ignoresToken";
