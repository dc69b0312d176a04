import type { Context } from "@muon/muon";
import { accountOf, allow, allowAnyone, allowPublic } from "@muon/muon/os";
import { errors } from "./errors.ts";

/** Options of a method that needs a valid token. */
export const loginRequired = { errors, interceptors: [allow("*")] };

/** Options of a method that everybody may call, and whose output depends on the caller. */
export const loginOptional = { errors, interceptors: [allowAnyone] };

/** Options of a method that does not read the token. */
export const loginIgnored = { errors, interceptors: [allowPublic] };

/** Returns the id of the caller in a method with `loginRequired`. */
export function userOf(ctx: Context): string {
  return accountOf(ctx)!.id;
}

/** Returns the id of the caller, or `undefined` if the caller has not logged in. */
export function viewerOf(ctx: Context): string | undefined {
  return accountOf(ctx)?.id;
}
