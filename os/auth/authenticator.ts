/**
 * The resource `auth`: verifies tokens with the provider, caches the results, and watches the rules.
 *
 * @module
 */

import { importApart } from "../../runtime/base/system/async_context.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { takeOptions } from "../../runtime/base/model/passed_value.ts";
import type {
  AnyResource,
  Resource,
  ResourceContext,
  ResourceFact,
} from "../../runtime/base/model/resource.ts";
import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import { tokenScheme } from "../../runtime/config/token_scheme.ts";
import { deadlineIn } from "../../runtime/base/system/phases.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { decodeAccount, eventCredentials } from "../../runtime/events/credentials.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import type { AuthorOptions } from "../shared/changes.ts";
import { recordsOf } from "../shared/registered_nodes.ts";
import { deepFreeze } from "../shared/freeze.ts";
import { Mirror } from "../kv/mirror.ts";
import { stores } from "../kv/stores.ts";
import { PackageError } from "../../runtime/base/system/packages.ts";
import {
  type Account,
  audience,
  invalidToken,
  type IssueOptions,
  type NewAccount,
  type VerifiedToken,
} from "./auth.ts";
import { AUTH_BUCKET, RULES_PREFIX } from "./layout.ts";
import { DEFAULT_AUTH, provider, unsupportedByProvider } from "./internal/provider.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { refuseMisspeltDenial, ruleProblem, scopeProblem } from "./rule_check.ts";
import { parseStoredRule, RuleStore } from "./internal/rule_store.ts";
import { type Called, decide, parseRule, type Rule, sortRules } from "./rules.ts";
import { addToBoundedCache, TokenCache } from "./token_cache.ts";
import { withWarmUp } from "../shared/warm_ups.ts";

/** Verifies, issues and revokes tokens, and manages the access rules. */
export interface Auth {
  /**
   * Returns the account of a token.
   *
   * @throws {MuonError} `unauthenticated` if the token is not valid; `unavailable` if the issuer's keys are not known.
   */
  verify(token: string): Promise<Account>;
  /**
   * Signs a token with the key in the store. The token is a login, unless `claims.aud` gives it another audience than
   * that of `--auth_audience`.
   *
   * @throws {MuonError} `unimplemented` if `--auth` names an OpenID provider.
   */
  issue(account: NewAccount, options?: IssueOptions): Promise<string>;
  /**
   * Revokes a token from {@link Auth.issue} in all processes, and ends the streams that were opened with it, even if
   * the token has expired. Other tokens are ignored.
   */
  revoke(token: string, options?: AuthorOptions): Promise<void>;
  /**
   * Returns the rule that decides whether a call is allowed. If no rule matches, the result is `undefined` and the call
   * is denied.
   */
  decide(account: Account | undefined, called: Called): Rule | undefined | Promise<Rule | undefined>;
  /**
   * Creates or replaces a rule. Each process applies the rule as soon as its watch of the store reports the change. A
   * warning is logged if the rule's service has no such endpoint.
   */
  setRule(rule: Rule, options?: AuthorOptions): Promise<void>;
  /** Deletes a rule. Does nothing if no rule has this id. */
  deleteRule(id: string, options?: AuthorOptions): Promise<void>;
}

/** How long a valid owner proof is accepted without reading the key file again, in ms. */
const PROOF_CACHE_TTL = 1_000;
/** How long the check of a new rule waits for the registry, in ms. */
const REGISTRY_TIMEOUT = 2_000;
/** The minimum time between two "cannot check callers" log lines, in ms. */
const ERROR_LOG_INTERVAL = 10_000;

/** Implements {@link Auth}, and the internal methods that `allow` needs. */
export class Authenticator implements Auth, Disposable {
  /** The rules in the store. */
  readonly rules: RuleStore;
  /** Whether an open stream ends when its token expires, as set by `--auth_expired_streams`. */
  readonly endsExpiredStreams: boolean;
  readonly #context: ResourceContext;
  readonly #rulesMirror: Mirror<Rule>;
  readonly #tokenCache: TokenCache;
  /** For each valid owner proof, the time at which it must be checked again. */
  readonly #proofExpiries = new Map<string, number>();
  #sortedRules: readonly Rule[] = [];
  #lastErrorLoggedAt = -Infinity;
  #hasWarnedOfPackage = false;

  constructor(context: ResourceContext) {
    const store = context.use(stores).of(AUTH_BUCKET);
    this.#context = context;
    this.endsExpiredStreams = endsExpiredStreams(context);
    this.#tokenCache = new TokenCache({
      verify: (token) => this.#verifyToken(token),
      verifyExpired: (token) => this.#verifyExpired(token),
      endsExpiredStreams: this.endsExpiredStreams,
      scheme: context.use(tokenScheme),
    }, context.system.clock);
    context.use(eventCredentials).verify = (authorization) => this.authenticate(authorization);
    this.rules = new RuleStore(context);
    this.#rulesMirror = new Mirror(context, {
      store,
      prefix: RULES_PREFIX,
      parse: parseStoredRule,
      changed: () => this.#sortedRules = sortRules(this.#rulesMirror.entries.values()),
    });
  }

  async ready(): Promise<void> {
    await (await this.#context.use(provider)).ready?.();
    this.#context.use(stores).of(AUTH_BUCKET).throwIfEmptied();
  }

  /** Like `ready`, but a missing package only causes a warning, because the owner of the key file needs no token. */
  async readyForOwner(): Promise<void> {
    await this.ready().catch((error) => {
      if (!(error instanceof PackageError)) throw error;
      if (!this.#hasWarnedOfPackage) {
        this.#context.log.warn("calls with a token will fail", { reason: error.message });
      }
      this.#hasWarnedOfPackage = true;
    });
  }

  /** For readiness checks: waits until the rules are known. */
  loadRules(): Promise<void> {
    return this.#rulesMirror.ready();
  }

  report(): ResourceFact[] {
    const { setting, use } = this.#context;
    const issuer = setting("auth", DEFAULT_AUTH);
    return [
      { name: "issuer", value: issuer },
      { name: "audience", value: use(audience) },
      ...issuer === DEFAULT_AUTH ? [{ name: "store", value: use(stores).of(AUTH_BUCKET).url }] : [],
    ];
  }

  async verify(token: string): Promise<Account> {
    return await this.authenticate(`Bearer ${token}`);
  }

  /** Returns the account for the value of an `authorization` header. The result is synchronous if the token is cached. */
  authenticate(authorization: string): Account | Promise<Account> {
    return this.#tokenCache.authenticate(authorization);
  }

  /** Checks the token of an open stream again. See {@link TokenCache.recheck}. */
  recheck(authorization: string, admitted: Account): Promise<Account> {
    return this.#tokenCache.recheck(authorization, admitted);
  }

  async #verifyExpired(token: string): Promise<VerifiedToken | undefined> {
    try {
      return await (await this.#context.use(provider)).verifyExpired?.(token);
    } catch (error) {
      throw this.errorForCaller(error);
    }
  }

  async #verifyToken(token: string): Promise<VerifiedToken> {
    try {
      const verifiedToken = await (await this.#context.use(provider)).verify(token);
      const { id, scopes } = verifiedToken.account;
      // Insist on an array: if `scopes` were a string, `includes` would accept any substring as a scope.
      if (typeof id !== "string" || !Array.isArray(scopes)) {
        throw new TypeError("The auth provider must return an account with an id and an array of scopes");
      }
      return verifiedToken;
    } catch (error) {
      throw this.errorForCaller(error);
    }
  }

  /**
   * Returns the publisher's account from the header of an event. The publisher's token was valid when the event was
   * published.
   */
  async accountOfPublisher(header: string): Promise<Account> {
    const account = decodeAccount(header);
    if (account === undefined) throw invalidToken("the account of the event is damaged");
    const authProvider = await this.#context.use(provider);
    return deepFreeze(authProvider.accountOf?.(account.claims) ?? account);
  }

  /**
   * Converts a provider's error into the error that the caller may see. Any error except `unauthenticated` is logged
   * and becomes `unavailable`.
   */
  errorForCaller(error: unknown): MuonError {
    return error instanceof MuonError && error.status === "unauthenticated" ? error : this.unavailable(error);
  }

  /**
   * Checks a caller's proof that it can read the user's key file. Returns why the proof is not valid for a service of
   * this node, or `undefined` if it is valid.
   */
  async proofProblem(proof: string, service: string): Promise<string | undefined> {
    const { system, address } = this.#context;
    const nodeAddress = address();
    if (nodeAddress === undefined) return "this node has no address";
    const key = `${service} ${proof}`;
    if (system.clock.now() < (this.#proofExpiries.get(key) ?? -Infinity)) return undefined;
    const { subjectOf, UserKey } = await importApart(
      () => import("../../runtime/base/system/user_key.ts"),
      system.clock,
    );
    const problem = await new UserKey(system, "owner").problemOf(proof, subjectOf(service, nodeAddress))
      .catch((error) => this.unavailable(error).detail);
    if (problem === undefined) {
      addToBoundedCache(this.#proofExpiries, key, system.clock.now() + PROOF_CACHE_TTL);
    }
    return problem;
  }

  async issue(input: NewAccount, options?: IssueOptions): Promise<string> {
    const account = takeOptions(input);
    checkOptionNames(account, { names: ["id", "scopes", "claims"], of: "an account", takesMore: true });
    checkOptionNames(options, { names: ["ttl"], of: "auth.issue" });
    const authProvider = await this.#context.use(provider);
    if (authProvider.issue === undefined) throw unsupportedByProvider("issue tokens");
    return await authProvider.issue(account, options);
  }

  async revoke(token: string, options?: AuthorOptions): Promise<void> {
    checkOptionNames(options, { names: ["author"], of: "auth.revoke" });
    const authProvider = await this.#context.use(provider);
    if (authProvider.revoke === undefined) throw unsupportedByProvider("revoke tokens");
    await authProvider.revoke(token, options);
  }

  decide(account: Account | undefined, called: Called): Rule | undefined | Promise<Rule | undefined> {
    if (this.#rulesMirror.loaded) return decide(this.#sortedRules, account, called);
    return this.decider().then((decideNow) => decideNow(account, called));
  }

  /**
   * Waits until the rules are loaded, and returns a synchronous version of {@link Auth.decide}.
   *
   * @param filter Selects the rules that count. @default {all}
   */
  async decider(
    filter?: (rule: Rule) => boolean,
  ): Promise<(account: Account | undefined, called: Called) => Rule | undefined> {
    await this.#rulesMirror.load().catch((error) => Promise.reject(this.unavailable(error)));
    return (account, called) =>
      decide(filter ? this.#sortedRules.filter(filter) : this.#sortedRules, account, called);
  }

  /** Whether any rule names a resource. If none does, guards need not find out which resources a call uses. */
  get hasResources(): boolean {
    return !this.#rulesMirror.loaded || this.#sortedRules.some(({ resource }) => resource !== undefined);
  }

  async setRule(input: Rule, options?: AuthorOptions): Promise<void> {
    checkOptionNames(options, { names: ["author"], of: "auth.setRule" });
    const rule = parseRule(input);
    const namesOneEndpoint = rule.endpoint !== "*" && !rule.service.endsWith("*");
    const isDenial = rule.access === "denied";
    const records =
      (isDenial || namesOneEndpoint) && await this.registered(isDenial ? undefined : rule.service) || [];
    await this.rules.change(rule.id, (stored) => this.checkedRule(rule, stored, records), options);
    // Warn about the endpoint only if the service is registered, because programs set their rules before they register.
    const isRegistered = namesOneEndpoint && records.some(({ name }) => name === rule.service);
    if (isRegistered || scopeProblem(rule) !== undefined) this.warnIfRuleMatchesNothing(rule, records);
  }

  /**
   * Returns a rule that is about to replace `stored`.
   *
   * @throws {MuonError} `invalid_argument`, if it is a denial with a misspelt name.
   */
  checkedRule(rule: Rule, stored: Rule | undefined, records: readonly ServiceRecord[]): Rule {
    refuseMisspeltDenial(rule, stored, { records, own: processOf(this.#context).services ?? [] });
    return rule;
  }

  async deleteRule(id: string, options?: AuthorOptions): Promise<void> {
    checkOptionNames(options, { names: ["author"], of: "auth.deleteRule" });
    await this.rules.change(id, (): undefined => undefined, options);
  }

  /**
   * Returns the registry's records of a service, or of all services. Returns `undefined` if the registry does not
   * respond, because that must not prevent writing a rule.
   */
  async registered(service?: string): Promise<readonly ServiceRecord[] | undefined> {
    const { registry, system: { clock } } = this.#context;
    using deadline = deadlineIn(clock, REGISTRY_TIMEOUT);
    const { signal } = deadline;
    return await untilAborted(recordsOf(registry, { service, signal }), signal).catch((): undefined =>
      undefined
    );
  }

  /** If a rule can match no call, logs a warning and returns the reason. */
  warnIfRuleMatchesNothing(rule: Rule, records: readonly ServiceRecord[]): string | undefined {
    const problem = ruleProblem(rule, records);
    if (problem !== undefined) this.#context.log.warn("a rule matches nothing", { rule: rule.id, problem });
    return problem;
  }

  /**
   * Logs an error, and returns a generic `unavailable` error for the caller. The original error may contain addresses
   * and paths, which an unauthenticated caller must not see.
   */
  unavailable(error: unknown): MuonError {
    const { log, system: { clock } } = this.#context;
    if (clock.now() - this.#lastErrorLoggedAt >= ERROR_LOG_INTERVAL) {
      this.#lastErrorLoggedAt = clock.now();
      log.error("cannot check callers", { error });
    }
    return new MuonError("unavailable", "The service cannot check callers now; its log says why", {
      id: "muon.auth",
      notProcessed: true,
    });
  }

  [Symbol.dispose](): void {
    this.#rulesMirror[Symbol.dispose]();
  }
}

function endsExpiredStreams({ setting }: ResourceContext): boolean {
  const mode = setting("--auth_expired_streams", "end");
  if (mode === "end" || mode === "keep") return mode === "end";
  throw new TypeError(`The setting auth_expired_streams must be end or keep: current value is "${mode}"`);
}

/** The resource {@link auth}, typed with its internal methods. */
export const authenticator: Resource<Authenticator> = /* @__PURE__ */ withWarmUp(warmUpWithInvalidToken, {
  name: "auth",
  isBuiltIn: true,
  open: (context) => new Authenticator(context),
  ready: (instance) => instance.ready(),
  report: (instance) => instance.report(),
});

/**
 * Like {@link authenticator}, but readiness also waits for the rules. Only guards that follow the rules use it, so a
 * service that only checks the scopes of an OpenID provider needs no store.
 */
export const authenticatorWithRules: Resource<Authenticator> = /* @__PURE__ */ withWarmUp(
  warmUpWithInvalidToken,
  {
    name: "auth rules",
    isBuiltIn: true,
    open: ({ use }) => use(authenticator),
    ready: (instance) => Promise.all([instance.ready(), instance.loadRules()]),
    report: (instance) => instance.report(),
    close() {},
  },
);

/**
 * Like {@link authenticatorWithRules}, for the services of `muon os`. They can start without the package `jose`, because callers
 * with the key file need no token.
 */
export const authenticatorForOs: Resource<Authenticator> = {
  ...authenticatorWithRules,
  ready: (instance) => Promise.all([instance.readyForOwner(), instance.loadRules()]),
};

/**
 * Issues, verifies and revokes tokens, and changes rules.
 *
 * @example
 * ```ts
 * const token = await ctx.use(auth).issue({ id: "ada", scopes: ["orders:write"] });
 * ```
 */
export const auth: Resource<Auth> = authenticator as AnyResource;

function warmUpWithInvalidToken(instance: Authenticator): Promise<unknown> {
  return instance.verify(`${btoa('{"alg":"EdDSA"}')}.e30.AAAA`).catch(() => {});
}
