/**
 * The resource `auth`: verifies tokens with the provider, caches the results, and watches the rules.
 *
 * @module
 */

import { serviceIn } from "../../runtime/mesh/own_parts.ts";
import type { HasEdition } from "../../runtime/model/edition.ts";
import { importApart } from "../../runtime/system/async_context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { takeOptions } from "../../runtime/model/passed_value.ts";
import type { AnyResource, Resource, ResourceContext, ResourceFact } from "../../runtime/model/resource.ts";
import type { ServiceRecord } from "../../runtime/model/record/record.ts";
import { tokenScheme } from "../../runtime/model/token_scheme.ts";
import { deadlineIn } from "../../runtime/mesh/phases.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { decodeAccount, eventCredentials } from "../../runtime/events/event_credentials.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import type { AuthorOptions } from "../changes.ts";
import { recordsOf } from "../nodes/places.ts";
import { deepFreeze } from "../freeze.ts";
import { Mirror } from "../kv/mirror.ts";
import { stores } from "../kv/stores.ts";
import { PackageError } from "../../runtime/system/packages.ts";
import {
  type Account,
  audience,
  invalidToken,
  type IssueOptions,
  type NewAccount,
  type VerifiedToken,
} from "./auth.ts";
import { BUCKET, RULES } from "./layout.ts";
import { DEFAULT_AUTH, provider, unsupported } from "./provider.ts";
import { ruleProblem, scopeProblem } from "./rule_check.ts";
import { parseStoredRule, RuleStore } from "./rule_store.ts";
import { type Called, decide, parseRule, type Rule, sortRules } from "./rules.ts";
import { remember, TokenCache } from "./token_cache.ts";
import { withWarmUp } from "../warm_ups.ts";

/** Tokens and rules. */
export interface Auth {
  /**
   * Returns the account of a token.
   *
   * @throws {MuonError} `unauthenticated` if the token is not valid; `unavailable` if the issuer's keys are not known.
   */
  verify(token: string): Promise<Account>;
  /**
   * Signs a token with the key in the store. Every such token is a login, which passes `allow("*")`: do not put one into a
   * link that invites or confirms.
   *
   * @throws {MuonError} `unimplemented` if `--auth` names an OpenID provider.
   */
  issue(account: NewAccount, options?: IssueOptions): Promise<string>;
  /** Revokes a token of {@link Auth.issue} in all processes, and ends its streams, also if it has expired. Ignores other tokens. */
  revoke(token: string, options?: AuthorOptions): Promise<void>;
  /** Returns the rule that decides about a call. Without one, the call is denied. */
  decide(account: Account | undefined, called: Called): Rule | undefined | Promise<Rule | undefined>;
  /** Creates or replaces a rule. It applies in each process as soon as its watch of the store reports it. The log warns if its service lacks the endpoint. */
  setRule(rule: Rule, options?: AuthorOptions): Promise<void>;
  /** Deletes a rule. Does nothing if there is none. */
  deleteRule(id: string, options?: AuthorOptions): Promise<void>;
}

/** How long a valid proof is accepted without reading the key file again, in ms. */
const PROOF_CACHE = 1_000;
/** How long the check of a new rule waits for the registry, in ms. */
const REGISTRY_TIMEOUT = 2_000;
/** Minimum time between two log lines about callers that cannot be checked, in ms. */
const LOG_PAUSE = 10_000;

/** Implements {@link Auth}, and what `allow` needs besides. */
export class Authenticator implements Auth, Disposable {
  /** The rules in the store. */
  readonly rules: RuleStore;
  /** Whether an open stream ends when its token expires: `--auth_expired_streams end`. `undefined`: the edition decides. */
  readonly endsExpiredStreams: boolean | undefined;
  readonly #context: ResourceContext;
  readonly #mirror: Mirror<Rule>;
  readonly #tokens: TokenCache;
  /** When each proof must be checked again. */
  readonly #proofs = new Map<string, number>();
  #sorted: readonly Rule[] = [];
  #logged = -Infinity;
  #warned = false;

  constructor(context: ResourceContext) {
    const store = context.use(stores).of(BUCKET);
    this.#context = context;
    this.endsExpiredStreams = endsExpiredStreams(context);
    this.#tokens = new TokenCache({
      verify: (token) => this.#verify(token),
      verifyExpired: (token) => this.#verifyExpired(token),
      endsExpiredStreams: this.endsExpiredStreams,
      scheme: context.use(tokenScheme),
    }, context.system.clock);
    context.use(eventCredentials).verify = (authorization) => this.authenticate(authorization);
    this.rules = new RuleStore(context);
    this.#mirror = new Mirror(context, {
      store,
      prefix: RULES,
      parse: parseStoredRule,
      changed: () => this.#sorted = sortRules(this.#mirror.entries.values()),
    });
  }

  async ready(): Promise<void> {
    await (await this.#context.use(provider)).ready?.();
    this.#context.use(stores).of(BUCKET).throwIfEmptied();
  }

  /** Like `ready`, but only warns of a missing package. */
  async readyForOwner(): Promise<void> {
    await this.ready().catch((error) => {
      if (!(error instanceof PackageError)) throw error;
      if (!this.#warned) this.#context.log.warn("calls with a token will fail", { reason: error.message });
      this.#warned = true;
    });
  }

  /** For readiness checks: waits until the rules are known. */
  loadRules(): Promise<void> {
    return this.#mirror.ready();
  }

  report(): ResourceFact[] {
    const { setting, use } = this.#context;
    const issuer = setting("auth", DEFAULT_AUTH);
    return [
      { name: "issuer", value: issuer },
      { name: "audience", value: use(audience) },
      ...issuer === DEFAULT_AUTH ? [{ name: "store", value: use(stores).of(BUCKET).url }] : [],
    ];
  }

  async verify(token: string): Promise<Account> {
    return await this.authenticate(`Bearer ${token}`);
  }

  /** Returns the account for a value of `authorization`; without a promise, if the token is known. */
  authenticate(authorization: string): Account | Promise<Account> {
    return this.#tokens.authenticate(authorization);
  }

  /**
   * As {@link TokenCache.recheck}.
   *
   * @param service The service of this process that has the stream, so that its edition counts.
   */
  recheck(authorization: string, admitted: Account, service = ""): Promise<Account> {
    const refusal = this.refusalByEdition(admitted, serviceIn(this.#context, service));
    return refusal === undefined ? this.#tokens.recheck(authorization, admitted) : Promise.reject(refusal);
  }

  /** As {@link TokenCache.refusalByEdition}. */
  refusalByEdition(
    admitted: Pick<Account, "claims">,
    service: HasEdition | undefined,
  ): MuonError | undefined {
    return this.#tokens.refusalByEdition(admitted, service);
  }

  async #verifyExpired(token: string): Promise<VerifiedToken | undefined> {
    try {
      return await (await this.#context.use(provider)).verifyExpired?.(token);
    } catch (error) {
      throw this.forCaller(error);
    }
  }

  async #verify(token: string): Promise<VerifiedToken> {
    try {
      const verified = await (await this.#context.use(provider)).verify(token);
      const { id, scopes } = verified.account;
      // `includes` of a string would accept any part of a scope.
      if (typeof id !== "string" || !Array.isArray(scopes)) {
        throw new TypeError("The auth provider must return an account with an id and an array of scopes");
      }
      return verified;
    } catch (error) {
      throw this.forCaller(error);
    }
  }

  /** Returns the account in the header of an event. Its token has been valid when the event was published. */
  async carried(header: string): Promise<Account> {
    const account = decodeAccount(header);
    if (account === undefined) throw invalidToken("the account of the event is damaged");
    const chosen = await this.#context.use(provider);
    return deepFreeze(chosen.accountOf?.(account.claims) ?? account);
  }

  /** Returns what a caller gets to know of a provider's error. */
  forCaller(error: unknown): MuonError {
    return error instanceof MuonError && error.status === "unauthenticated" ? error : this.unavailable(error);
  }

  /** Returns why a proof of the owner is not valid for a service of this node; `undefined` if it is valid. */
  async proofProblem(proof: string, service: string): Promise<string | undefined> {
    const { system, address } = this.#context;
    const here = address();
    if (here === undefined) return "this node has no address";
    const key = `${service} ${proof}`;
    if (system.clock.now() < (this.#proofs.get(key) ?? -Infinity)) return undefined;
    const { subjectOf, UserKey } = await importApart(
      () => import("../../runtime/system/user_key.ts"),
      system.clock,
    );
    const problem = await new UserKey(system, "owner").problemOf(proof, subjectOf(service, here))
      .catch((error) => this.unavailable(error).detail);
    if (problem === undefined) remember(this.#proofs, key, system.clock.now() + PROOF_CACHE);
    return problem;
  }

  async issue(given: NewAccount, options?: IssueOptions): Promise<string> {
    const account = takeOptions(given);
    warnOfNames(account, { names: ["id", "scopes", "claims"], of: "an account", takesMore: true });
    warnOfNames(options, { names: ["ttl"], of: "auth.issue" });
    const chosen = await this.#context.use(provider);
    if (chosen.issue === undefined) throw unsupported("issue tokens");
    return await chosen.issue(account, options);
  }

  async revoke(token: string, options?: AuthorOptions): Promise<void> {
    warnOfNames(options, { names: ["author"], of: "auth.revoke" });
    const chosen = await this.#context.use(provider);
    if (chosen.revoke === undefined) throw unsupported("revoke tokens");
    await chosen.revoke(token, options);
  }

  decide(account: Account | undefined, called: Called): Rule | undefined | Promise<Rule | undefined> {
    if (this.#mirror.loaded) return decide(this.#sorted, account, called);
    return this.decider().then((loaded) => loaded(account, called));
  }

  /**
   * Waits until the rules are known, and returns {@link Auth.decide} without promises.
   *
   * @param only Selects the rules that count. @default {all}
   */
  async decider(
    only?: (rule: Rule) => boolean,
  ): Promise<(account: Account | undefined, called: Called) => Rule | undefined> {
    await this.#mirror.load().catch((error) => Promise.reject(this.unavailable(error)));
    return (account, called) => decide(only ? this.#sorted.filter(only) : this.#sorted, account, called);
  }

  /** Whether a rule names a resource. If none does, nobody needs to find out what a call uses. */
  get hasResources(): boolean {
    return !this.#mirror.loaded || this.#sorted.some(({ resource }) => resource !== undefined);
  }

  async setRule(given: Rule, options?: AuthorOptions): Promise<void> {
    warnOfNames(options, { names: ["author"], of: "auth.setRule" });
    const rule = parseRule(given);
    await this.rules.change(rule.id, () => rule, options);
    // Programs set their rules before they register, so only the endpoint of a known service is checked.
    const records = rule.endpoint === "*" || rule.service.endsWith("*")
      ? []
      : await this.registered(rule.service);
    if (records?.length || scopeProblem(rule) !== undefined) this.warnOf(rule, records ?? []);
  }

  async deleteRule(id: string, options?: AuthorOptions): Promise<void> {
    warnOfNames(options, { names: ["author"], of: "auth.deleteRule" });
    await this.rules.change(id, (): undefined => undefined, options);
  }

  /** Returns the records of a service, or of all; `undefined` if the registry does not respond, which must not keep a rule from being written. */
  async registered(service?: string): Promise<readonly ServiceRecord[] | undefined> {
    const { registry, system: { clock } } = this.#context;
    using deadline = deadlineIn(clock, REGISTRY_TIMEOUT);
    const { signal } = deadline;
    return await untilAborted(recordsOf(registry, { service, signal }), signal).catch((): undefined =>
      undefined
    );
  }

  /** Logs and returns why a rule matches nothing, if it does not. */
  warnOf(rule: Rule, records: readonly ServiceRecord[]): string | undefined {
    const problem = ruleProblem(rule, records);
    if (problem !== undefined) this.#context.log.warn("a rule matches nothing", { rule: rule.id, problem });
    return problem;
  }

  /** Logs an error, and returns one without its addresses and paths: the caller is not known yet. */
  unavailable(error: unknown): MuonError {
    const { log, system: { clock } } = this.#context;
    if (clock.now() - this.#logged >= LOG_PAUSE) {
      this.#logged = clock.now();
      log.error("cannot check callers", { error });
    }
    return new MuonError("unavailable", "The service cannot check callers now; its log says why", {
      id: "muon.auth",
      notProcessed: true,
    });
  }

  [Symbol.dispose](): void {
    this.#mirror[Symbol.dispose]();
  }
}

function endsExpiredStreams({ setting }: ResourceContext): boolean | undefined {
  const chosen = setting("--auth_expired_streams", "");
  if (chosen === "") return undefined;
  if (chosen === "end" || chosen === "keep") return chosen === "end";
  throw new TypeError(`The setting auth_expired_streams must be end or keep: current value is "${chosen}"`);
}

/** {@link auth} with its internal methods. */
export const authenticator: Resource<Authenticator> = /* @__PURE__ */ withWarmUp(refuseUnsignedToken, {
  name: "auth",
  isBuiltIn: true,
  open: (context) => new Authenticator(context),
  ready: (opened) => opened.ready(),
  report: (opened) => opened.report(),
});

/** The same, for guards that ask the rules. A service that only checks scopes of an OpenID provider needs no store. */
export const withRules: Resource<Authenticator> = /* @__PURE__ */ withWarmUp(refuseUnsignedToken, {
  name: "auth rules",
  isBuiltIn: true,
  open: ({ use }) => use(authenticator),
  ready: (opened) => Promise.all([opened.ready(), opened.loadRules()]),
  report: (opened) => opened.report(),
  close() {},
});

/** The same, for the services of the OS. They start without `jose`, as callers with the key file need no token. */
export const withOwner: Resource<Authenticator> = {
  ...withRules,
  ready: (opened) => Promise.all([opened.readyForOwner(), opened.loadRules()]),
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

function refuseUnsignedToken(opened: Authenticator): Promise<unknown> {
  return opened.verify(`${btoa('{"alg":"EdDSA"}')}.e30.AAAA`).catch(() => {});
}
