/**
 * Lets a custom guard declare which credentials it requires of callers.
 *
 * @module
 */

import { valueText } from "../../runtime/base/model/errors.ts";
import type { GuardDescription } from "../../runtime/base/model/guard_description.ts";
import type { Interceptor } from "../../runtime/base/model/interceptor.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { checkScopes } from "./auth.ts";

/** OpenAPI allows these characters in the name of a security scheme. */
const SECURITY_SCHEME_NAME = /^[\w.-]+$/;

/**
 * Returns an interceptor that behaves like `guard`, and that appears in the OpenAPI document as a security scheme. The
 * checks at the start and `muon check` then recognize it as a guard. The description itself enforces nothing.
 *
 * @throws {TypeError} If the guard is no function, or the description is wrong.
 *
 * @example
 * ```ts
 * const partners = describeGuard(checkPartnerKey, { accepts: [{ header: "x-partner-key" }] });
 * ```
 */
export function describeGuard(guard: Interceptor, description: GuardDescription): Interceptor {
  if (typeof guard !== "function") {
    throw new TypeError(`describeGuard needs an interceptor: current value is ${valueText(guard)}`);
  }
  const { accepts, optional, scopes = [], denies } = description ?? {};
  if (!Array.isArray(accepts) || accepts.length === 0 || !accepts.every(isCredential)) {
    throw new TypeError(
      'accepts must be a list of "token", "basic", { header: NAME } or { cookie: NAME }: ' +
        `current value is ${valueText(accepts)}`,
    );
  }
  checkOptionNames(description, { names: ["accepts", "optional", "scopes", "denies"], of: "describeGuard" });
  checkScopes(scopes);
  // Wrap the guard instead of modifying it, because several descriptions may share one guard.
  const describedGuard: Interceptor = (next) => guard(next);
  Object.defineProperty(describedGuard, "name", { value: guard.name });
  return Object.assign(describedGuard, guard, { guardDescription: { accepts, optional, scopes, denies } });
}

function isCredential(value: unknown): boolean {
  if (value === "token" || value === "basic") return true;
  const [[location, name] = [], ...otherEntries] = Object.entries(Object(value));
  return (location === "header" || location === "cookie") && typeof name === "string" &&
    SECURITY_SCHEME_NAME.test(name) &&
    otherEntries.length === 0;
}
