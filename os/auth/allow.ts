/**
 * Guards: interceptors that check the caller's token before a handler runs.
 *
 * @module
 */

import { hasToken } from "../../runtime/model/authorization.ts";
import { type Context, valueKey } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { GuardDescription } from "../../runtime/model/guard_description.ts";
import type { Guard, Handler, Interceptor, Invocation } from "../../runtime/model/interceptor.ts";
import { ACCOUNT, CARRIED } from "../../runtime/events/event_credentials.ts";
import { wholeCall } from "../../runtime/server/copied_calls.ts";
import { recheck } from "../../runtime/server/rechecks.ts";
import { isPromise, isStream } from "../../runtime/util/async.ts";
import { MappedStream } from "../../runtime/util/map_stream.ts";
import { type Account, checkScopes, isOsService } from "./auth.ts";
import { authenticator, withOwner, withRules } from "./authenticator.ts";
import { OWNER, OWNER_PROOF } from "./owner.ts";
import { resourcesOf } from "./rule_resources.ts";
import { reasonOf, type Rule } from "./rules.ts";

const PROOF_PROBLEM = valueKey<string | undefined>("proof problem", undefined);
/** A rule may admit callers without a token. */
const BY_RULES: GuardDescription = { accepts: ["token"], optional: true, denies: true };
const FOR_ANYONE: GuardDescription = { accepts: ["token"], optional: true };

/** Returns the caller's account; `undefined` if the call has no token, or the method has no {@link allow}. */
export function accountOf(context: Pick<Context, "values">): Account | undefined {
  return context.values.get(ACCOUNT);
}

/** Returns the caller as the author of a change. */
export function authorOf(context: Pick<Context, "values">): { readonly author: string } {
  return { author: accountOf(context)?.id ?? "muon:anonymous" };
}

/**
 * Admits callers whose token has all of these scopes; `"*"` admits any valid token. Without scopes, the rules decide.
 * Other callers get `unauthenticated` if they have no valid token, else `permission_denied`. An open stream ends with
 * `unauthenticated` within 10 s after its token is revoked, or a rule denies it.
 *
 * @throws {TypeError} If a scope is not valid.
 *
 * @example
 * ```ts
 * class Orders {
 *   @Method({ output: z.string(), interceptors: [allow("orders:write")] })
 *   place(_: void, ctx: Context) {
 *     return accountOf(ctx)!.id;
 *   }
 * }
 * ```
 */
export function allow(...scopes: readonly string[]): Interceptor {
  checkScopes(scopes);
  if (scopes.length === 0) return guard(withRules, BY_RULES, byRules);
  const needed = scopes.filter((scope) => scope !== "*");
  return guard(
    authenticator,
    { accepts: ["token"], ...needed.length > 0 && { scopes: needed } },
    (account, call, next) => {
      if (account !== undefined && needed.every((scope) => account.scopes.includes(scope))) return next(call);
      const missing = needed.filter((scope) => !account?.scopes.includes(scope));
      throw refusal(
        account,
        call,
        missing.length === 0 ? "it needs an account" : `it needs the scope ${missing.join(" and ")}`,
      );
    },
  );
}

/** Admits everybody. If a call has a token, it must be valid, and {@link accountOf} returns its account. */
export const allowAnyone: Interceptor = /* @__PURE__ */ guard(
  authenticator,
  FOR_ANYONE,
  (_, call, next) => next(call),
);

/** `allow()` for the services of the OS, which also admit the owner of the key file. */
export const allowInOs: Interceptor = /* @__PURE__ */ guard(withOwner, BY_RULES, byRulesInOs);

/** {@link allowAnyone} for those services. */
export const allowAnyoneInOs: Interceptor = /* @__PURE__ */ guard(
  withOwner,
  FOR_ANYONE,
  (_, call, next) => next(call),
);

/** Calls `next`, or throws. */
type Authorize = (account: Account | undefined, call: Invocation, next: Handler) => unknown;

/** Creates a guard. A call with a known token passes it without a promise. */
function guard(
  checksWith: Guard["checksWith"],
  guardDescription: GuardDescription,
  authorize: Authorize,
): Guard {
  const interceptor: Interceptor = (next) => {
    // A watch of the store may carry secrets, so not one item passes after its token or its rule has ended.
    const stream: Handler = async (call) => {
      const output = await next(call);
      return isStream(output)
        ? new MappedStream(output, async (item) => authorize(await byToken(call), call, () => item))
        : output;
    };
    const enter = (account: Account | undefined, call: Invocation) => {
      call.values.set(ACCOUNT, account);
      if (account === OWNER) return next(call);
      if (call.kind !== "unary" && call.kind !== "event") addRecheck(account, call, authorize);
      return authorize(account, call, call.kind === "server" && isOsService(call.service) ? stream : next);
    };
    return (given) => {
      const call = wholeCall(given);
      const proof = isOsService(call.service) ? call.metadata.get(OWNER_PROOF) : undefined;
      const account = proof === undefined ? byToken(call) : byProof(call, proof);
      return isPromise(account) ? account.then((found) => enter(found, call)) : enter(account, call);
    };
  };
  return Object.assign(interceptor, { checksWith, guardDescription });
}

/** Leaves the server a check to repeat, in case the call has a stream. */
function addRecheck(admitted: Account | undefined, call: Invocation, authorize: Authorize): void {
  // A later interceptor may replace the metadata.
  const { metadata } = call;
  recheck(call, async () => {
    const account = admitted &&
      await call.use(authenticator).recheck(metadata.get("authorization")!, admitted, call.service);
    await authorize(account, call, () => {});
  });
}

function byToken(call: Invocation): Account | Promise<Account> | undefined {
  const carried = call.kind === "event" ? call.values.get(CARRIED) : undefined;
  if (carried !== undefined) return call.use(authenticator).carried(carried.account);
  const authorization = call.metadata.get("authorization");
  return hasToken(authorization) ? call.use(authenticator).authenticate(authorization) : undefined;
}

async function byProof(call: Invocation, proof: string): Promise<Account | undefined> {
  const problem = await call.use(authenticator).proofProblem(proof, call.service);
  if (problem === undefined) return OWNER;
  // A client on another machine has another key file, and may have a token.
  call.values.set(PROOF_PROBLEM, problem);
  return await byToken(call);
}

function byRules(account: Account | undefined, call: Invocation, next: Handler): unknown {
  const rule = call.use(authenticator).decide(account, call);
  return isPromise(rule) ? rule.then((found) => follow(found, call, next)) : follow(rule, call, next);
}

/** Each resource that a call uses needs a grant. */
function byRulesInOs(account: Account | undefined, call: Invocation, next: Handler): unknown {
  const rules = call.use(authenticator);
  const resources = rules.hasResources ? resourcesOf(call) : undefined;
  if (resources === undefined) return byRules(account, call, next);
  const { service, endpoint, definition } = call;
  return rules.decider().then((decide) => {
    for (const resource of resources) {
      const rule = decide(account, { service, endpoint, definition, resource });
      if (rule?.access === "granted") continue;
      throw refusal(account, call, `${reasonOf(rule)}${resource && ` for ${resource.slice(0, 200)}`}`);
    }
    return next(call);
  });
}

function follow(rule: Rule | undefined, call: Invocation, next: Handler): unknown {
  if (rule?.access === "granted") return next(call);
  throw refusal(accountOf(call), call, reasonOf(rule));
}

function refusal(
  account: Account | undefined,
  { kind, endpoint, values }: Invocation,
  why: string,
): MuonError {
  const options = { id: "muon.auth" };
  if (account !== undefined) {
    return new MuonError("permission_denied", `"${account.id}" may not call ${endpoint}: ${why}`, options);
  }
  if (kind === "event") {
    return new MuonError(
      "unauthenticated",
      `The event on ${endpoint} has no account: ${why}. Its publisher needs a guard, and forward: ["authorization"]`,
      options,
    );
  }
  const problem = values.get(PROOF_PROBLEM);
  const advice = problem === undefined
    ? "Send one as authorization: Bearer TOKEN"
    : `The key file was not accepted: ${problem}. Call the node's advertised address as the user who runs it, or set MUON_AUTH_TOKEN`;
  return new MuonError(
    "unauthenticated",
    `Cannot call ${endpoint} without a token: ${why}. ${advice}`,
    options,
  );
}
