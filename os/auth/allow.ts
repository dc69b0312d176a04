/**
 * Guards: interceptors that check the caller's token before a handler runs.
 *
 * @module
 */

import { hasToken } from "../../runtime/config/authorization.ts";
import { type Context, valueKey } from "../../runtime/base/model/context.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { GuardDescription } from "../../runtime/base/model/guard_description.ts";
import type { Guard, Handler, Interceptor, Invocation } from "../../runtime/base/model/interceptor.ts";
import { ACCOUNT, CARRIED_ACCOUNT } from "../../runtime/events/credentials.ts";
import { completeInvocationOf } from "../../runtime/server/server.ts";
import { onRechecks, recheck } from "../../runtime/server/guard.ts";
import { isPromise, isStream } from "../../runtime/base/util/async.ts";
import { MappedStream } from "../../runtime/base/util/map_stream.ts";
import { accountStreams } from "./internal/account_streams.ts";
import { type Account, checkScopes, isOsService } from "./auth.ts";
import { authenticator, authenticatorForOs, authenticatorWithRules } from "./authenticator.ts";
import { OWNER, OWNER_PROOF } from "./owner.ts";
import { resourcesOf } from "./internal/rule_resources.ts";
import { denialReasonOf, type Rule } from "./rules.ts";

const OWNER_PROOF_PROBLEM = valueKey<string | undefined>("proof problem", undefined);
/**
 * Describes a guard that follows the access rules. The token is optional, because a rule may admit callers without a
 * token.
 */
const RULE_GUARD_DESCRIPTION: GuardDescription = { accepts: ["token"], optional: true, denies: true };
const ANYONE_GUARD_DESCRIPTION: GuardDescription = { accepts: ["token"], optional: true };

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
 * `unauthenticated` at once if this node revokes its token, and within 10 s if another node does, or a rule denies it.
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
  if (scopes.length === 0) {
    return createGuard(authenticatorWithRules, RULE_GUARD_DESCRIPTION, authorizeByRules);
  }
  const requiredScopes = scopes.filter((scope) => scope !== "*");
  return createGuard(
    authenticator,
    { accepts: ["token"], ...requiredScopes.length > 0 && { scopes: requiredScopes } },
    (account, call, next) => {
      if (account !== undefined && requiredScopes.every((scope) => account.scopes.includes(scope))) {
        return next(call);
      }
      const missingScopes = requiredScopes.filter((scope) => !account?.scopes.includes(scope));
      throw accessDeniedError(
        account,
        call,
        missingScopes.length === 0
          ? "it needs an account"
          : `it needs the scope ${missingScopes.join(" and ")}`,
      );
    },
  );
}

/** Admits everybody. If a call has a token, it must be valid, and {@link accountOf} returns its account. */
export const allowAnyone: Interceptor = /* @__PURE__ */ createGuard(
  authenticator,
  ANYONE_GUARD_DESCRIPTION,
  (_, call, next) => next(call),
);

/**
 * The variant of `allow()` for the services of `muon os`. It also admits the owner: a caller who proves that it can
 * read the user's key file.
 */
export const allowInOs: Interceptor = /* @__PURE__ */ createGuard(
  authenticatorForOs,
  RULE_GUARD_DESCRIPTION,
  authorizeByRulesInOs,
);

/**
 * The variant of {@link allowAnyone} for the services of `muon os`. It also recognizes the owner of the user's key
 * file.
 */
export const allowAnyoneInOs: Interceptor = /* @__PURE__ */ createGuard(
  authenticatorForOs,
  ANYONE_GUARD_DESCRIPTION,
  (_, call, next) => next(call),
);

/** Decides whether an account may make a call: calls `next` if so, and otherwise throws. */
type Authorize = (account: Account | undefined, call: Invocation, next: Handler) => unknown;

/** Creates a guard. If a call's token is already cached, the guard runs synchronously. */
function createGuard(
  checksWith: Guard["checksWith"],
  guardDescription: GuardDescription,
  authorize: Authorize,
): Guard {
  const interceptor: Interceptor = (next) => {
    // Check the token and the rules again for each item of a stream. A watch of the store may carry secrets, so no item
    // may pass once the token or the rule is no longer valid.
    const recheckEachItem: Handler = async (call) => {
      const output = await next(call);
      return isStream(output)
        ? new MappedStream(
          output,
          async (item) => authorize(await authenticateByToken(call), call, () => item),
        )
        : output;
    };
    const proceedAs = (account: Account | undefined, call: Invocation) => {
      call.values.set(ACCOUNT, account);
      if (account === OWNER) return next(call);
      if (call.kind !== "unary" && call.kind !== "event") addRecheck(account, call, authorize);
      return authorize(
        account,
        call,
        call.kind === "server" && isOsService(call.service) ? recheckEachItem : next,
      );
    };
    return (invocation) => {
      const call = completeInvocationOf(invocation);
      const ownerProof = isOsService(call.service) ? call.metadata.get(OWNER_PROOF) : undefined;
      const account = ownerProof === undefined
        ? authenticateByToken(call)
        : authenticateByOwnerProof(call, ownerProof);
      return isPromise(account)
        ? account.then((resolved) => proceedAs(resolved, call))
        : proceedAs(account, call);
    };
  };
  return Object.assign(interceptor, { checksWith, guardDescription });
}

/** Registers a check of the token and its permissions, which the server repeats while the call has an open stream. */
function addRecheck(admittedAccount: Account | undefined, call: Invocation, authorize: Authorize): void {
  // Save the metadata now, because a later interceptor may replace it.
  const { metadata } = call;
  const checkToken = () =>
    admittedAccount && call.use(authenticator).recheck(metadata.get("authorization")!, admittedAccount);
  recheck(call, async () => void await authorize(await checkToken(), call, () => {}));
  if (admittedAccount === undefined) return;
  const streams = call.use(accountStreams);
  // A logout waits for this check, so it leaves out the other guards, which may be slow.
  onRechecks(call, ({ checkNow }) => streams.add(admittedAccount.id, () => checkNow(checkToken)));
}

function authenticateByToken(call: Invocation): Account | Promise<Account> | undefined {
  const publisherAccount = call.kind === "event" ? call.values.get(CARRIED_ACCOUNT) : undefined;
  if (publisherAccount !== undefined) {
    return call.use(authenticator).accountOfPublisher(publisherAccount.account);
  }
  const authorization = call.metadata.get("authorization");
  return hasToken(authorization) ? call.use(authenticator).authenticate(authorization) : undefined;
}

async function authenticateByOwnerProof(call: Invocation, proof: string): Promise<Account | undefined> {
  const problem = await call.use(authenticator).proofProblem(proof, call.service);
  if (problem === undefined) return OWNER;
  // Fall back to the token: a client on another machine has a different key file, but may have a token.
  call.values.set(OWNER_PROOF_PROBLEM, problem);
  return await authenticateByToken(call);
}

function authorizeByRules(account: Account | undefined, call: Invocation, next: Handler): unknown {
  const rule = call.use(authenticator).decide(account, call);
  return isPromise(rule)
    ? rule.then((resolved) => applyRule(resolved, call, next))
    : applyRule(rule, call, next);
}

/** Authorizes a call to a service of `muon os`. A rule must grant access to each resource that the call uses. */
function authorizeByRulesInOs(account: Account | undefined, call: Invocation, next: Handler): unknown {
  const auth = call.use(authenticator);
  const resources = auth.hasResources ? resourcesOf(call) : undefined;
  if (resources === undefined) return authorizeByRules(account, call, next);
  const { service, endpoint, definition } = call;
  return auth.decider().then((decide) => {
    for (const resource of resources) {
      const rule = decide(account, { service, endpoint, definition, resource });
      if (rule?.access === "granted") continue;
      throw accessDeniedError(
        account,
        call,
        `${denialReasonOf(rule)}${resource && ` for ${resource.slice(0, 200)}`}`,
      );
    }
    return next(call);
  });
}

function applyRule(rule: Rule | undefined, call: Invocation, next: Handler): unknown {
  if (rule?.access === "granted") return next(call);
  throw accessDeniedError(accountOf(call), call, denialReasonOf(rule));
}

function accessDeniedError(
  account: Account | undefined,
  { kind, endpoint, values }: Invocation,
  reason: string,
): MuonError {
  const options = { id: "muon.auth" };
  if (account !== undefined) {
    return new MuonError("permission_denied", `"${account.id}" may not call ${endpoint}: ${reason}`, options);
  }
  if (kind === "event") {
    return new MuonError(
      "unauthenticated",
      `The event on ${endpoint} has no account: ${reason}. Its publisher needs a guard, and forward: ["authorization"]`,
      options,
    );
  }
  const problem = values.get(OWNER_PROOF_PROBLEM);
  const advice = problem === undefined
    ? "Send one as authorization: Bearer TOKEN"
    : `The key file was not accepted: ${problem}. Call the node's advertised address as the user who runs it, or set MUON_AUTH_TOKEN`;
  return new MuonError(
    "unauthenticated",
    `Cannot call ${endpoint} without a token: ${reason}. ${advice}`,
    options,
  );
}
