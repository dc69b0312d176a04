/**
 * Rules: who may call what.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { type Account, isOsService, SCOPE_PATTERN } from "./auth.ts";

/** An access rule, which grants or denies calls. */
export interface Rule {
  /** The rule's name: letters, digits and `._@-`. */
  readonly id: string;
  /**
   * The scope of the callers that the rule applies to. `*` means any account, and `""` means everybody, even without a
   * token.
   */
  readonly scope: string;
  /** Name of the service. It may end in `*`. Only a name that begins with `muon.` grants access to muon's services. */
  readonly service: string;
  /**
   * The name of the endpoint, such as `Orders.Place`. It may end in `*`. A denying rule may also use the method's name
   * in the code, such as `place`.
   */
  readonly endpoint: string;
  /**
   * For muon's services: the bucket, table, lock, topic, config or service that the rule applies to. It may end in `*`.
   *
   * @default {all}
   */
  readonly resource?: string;
  /** Whether the rule grants or denies the calls that it matches. */
  readonly access: "granted" | "denied";
  /** If several rules match a call, the rule with the highest priority decides. */
  readonly priority: number;
}

/** The target of a call, against which rules are matched. */
export interface Called {
  /** Name of the service. */
  readonly service: string;
  /** Name of the endpoint. */
  readonly endpoint: string;
  /** The method's definition, whose `member` is the name of the method in the code. @default {not known} */
  readonly definition?: { readonly member: string } | undefined;
  /**
   * The resource that a call to one of muon's services uses, such as `orders/42`. A trailing `*`, as in `orders/*`,
   * means all resources with that prefix. @default {no rule with a resource applies}
   */
  readonly resource?: string | undefined;
}

/** The resource name for a call that may use all resources of its service. */
export const ALL_RESOURCES = "*";
/**
 * The resource name for a call that every user of the service must be able to make. A grant for any resource covers
 * such a call.
 */
export const NO_RESOURCE = "";

/** Matches a valid id of a rule or an account. */
export const AUTH_ID_PATTERN = /^[\w.@-]{1,128}$/;
const VALID_RESOURCE = /^[^\s*%]{1,200}\*?$/;
const VALID_NAME_PATTERN = /^(?:[^\s*]{1,256}\*?|\*)$/;

/**
 * Validates a rule, and returns a copy without unknown fields.
 *
 * @throws {MuonError} `invalid_argument`, with the field that is wrong.
 */
export function parseRule(value: unknown): Rule {
  const { id, scope, service, endpoint, resource = ALL_RESOURCES, access, priority } = Object(value) as Rule;
  const assertValid = (valid: boolean, problem: string) => {
    if (!valid) throw new MuonError("invalid_argument", `The rule's ${problem}`, { id: "muon.auth" });
  };
  const isValid = (text: unknown, format: RegExp) => typeof text === "string" && format.test(text);
  assertValid(isValid(id, AUTH_ID_PATTERN), "id must be 1 to 128 letters, digits or ._@-");
  assertValid(
    scope === "" || isValid(scope, SCOPE_PATTERN),
    `scope must be one scope, "*" for any account, or "" for everybody`,
  );
  assertValid(isValid(service, VALID_NAME_PATTERN), "service must be a name; it may end in *");
  assertValid(
    isValid(endpoint, VALID_NAME_PATTERN),
    "endpoint must be a name, as Orders.Place; it may end in *",
  );
  assertValid(access === "granted" || access === "denied", `access must be "granted" or "denied"`);
  assertValid(Number.isFinite(priority), "priority must be a number");
  const rule = { id, scope, service, endpoint, access, priority };
  if (resource === ALL_RESOURCES) return Object.freeze(rule);
  assertValid(
    isValid(resource, VALID_RESOURCE),
    "resource must be a name of up to 200 characters, without spaces and %; it may end in *",
  );
  assertValid(
    /^muon\.(?:[a-z]{0,16}|ring\.[a-z\d.-]{0,40})\*?$/.test(service) && service !== "muon.auth",
    "resource needs a service of muon that has buckets, tables, locks, topics, configs or services, as muon.kv",
  );
  return Object.freeze({ ...rule, resource });
}

/** Sorts rules for {@link decide}: the highest priority first, then denying rules before granting rules, then by id. */
export function sortRules(rules: Iterable<Rule>): readonly Rule[] {
  const denialRankOf = (rule: Rule) => Number(rule.access === "denied");
  return [...rules].sort((a, b) =>
    b.priority - a.priority || denialRankOf(b) - denialRankOf(a) || (a.id < b.id ? -1 : 1)
  );
}

/** Returns the first of the sorted rules that applies to a call. If no rule applies, the call is denied. */
export function decide(
  rules: readonly Rule[],
  account: Account | undefined,
  called: Called,
): Rule | undefined {
  const { service } = called;
  return rules.find((rule) =>
    matches(rule.service, service) && matchesMethod(rule, called) && matchesResource(rule, called.resource) &&
    hasScope(account, rule.scope) &&
    // Only a rule that names `muon.` can grant access to muon's own services. A rule for "*" is meant for the
    // application, and must not open the store and the rules themselves.
    (rule.access === "denied" || !isOsService(service) || isOsService(rule.service))
  );
}

/** Returns the reason why a call is denied, given the result of {@link decide}. */
export function denialReasonOf(rule: Rule | undefined): string {
  return rule === undefined ? "no rule grants it" : `the rule "${rule.id}" denies it`;
}

/**
 * Whether a rule's `endpoint` matches the called method. The method's name in the code counts only for denying rules: a
 * stored grant with such a name has never had an effect, and upgrading muon must not admit new callers.
 */
export function matchesMethod(rule: Rule, { endpoint, definition }: Omit<Called, "service">): boolean {
  return matches(rule.endpoint, endpoint) ||
    rule.access === "denied" && definition !== undefined && matches(rule.endpoint, definition.member);
}

/**
 * Whether a rule's `resource` matches what a call uses. A grant must cover everything that the call uses, but a denial
 * applies if it covers any part.
 */
function matchesResource({ resource: pattern, access }: Rule, resource: string | undefined): boolean {
  if (pattern === undefined) return true;
  if (resource === undefined) return false;
  if (resource === NO_RESOURCE) return access === "granted";
  if (access === "granted") return coversResource(pattern, resource);
  // Compare denials without case, because some registries ignore case.
  const [lowerCasePattern, lowerCaseResource] = [pattern.toLowerCase(), resource.toLowerCase()];
  return coversResource(lowerCasePattern, lowerCaseResource) || matches(lowerCaseResource, lowerCasePattern);
}

/** Whether a pattern matches a resource or one of its parents: `orders` covers `orders/42`, but not `orders2`. */
function coversResource(pattern: string, resource: string): boolean {
  return matches(pattern, resource) || resource.startsWith(pattern.endsWith("/") ? pattern : `${pattern}/`);
}

/** Whether a name equals the pattern. A pattern that ends in `*` matches all names with that prefix. */
export function matches(pattern: string, name: string): boolean {
  return pattern === name || pattern.endsWith("*") && name.startsWith(pattern.slice(0, -1));
}

function hasScope(account: Account | undefined, scope: string): boolean {
  return scope === "" || account !== undefined && (scope === "*" || account.scopes.includes(scope));
}
