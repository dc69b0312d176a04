/**
 * What guards and other interceptors can ask of the server, the account that a guard has verified, and the checks that a
 * method has a guard.
 *
 * @module
 */

import { type ValueKey, valueKey } from "../base/model/context.ts";

export { checkGuards } from "./internal/guard_rules.ts";
export { guardResourcesOf } from "./internal/guards.ts";
export {
  type Intercepted,
  type InterceptorNeeds,
  interceptorsOf,
  postponesEvents,
  prepareInterceptors,
} from "./internal/interceptor_needs.ts";
export { onRechecks, type Recheck, recheck, repeatCheck } from "./internal/rechecks.ts";
export { type Shortcut, type ShortcutTarget, withShortcuts } from "./internal/shortcuts.ts";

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

/** A key in the metadata of an endpoint's record. Its value is `true` if the method accepts calls with an invalid token. */
export const IGNORES_TOKEN = "ignoresToken";
