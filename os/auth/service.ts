/**
 * The service `muon.auth`: tokens, accounts, rules and keys.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import {
  BOOLEAN,
  fields,
  integer,
  listOf,
  matching,
  numberIn,
  OBJECT,
  oneOf,
  optional,
  TEXT,
  textUpTo,
} from "../shared/fields.ts";
import { defineService } from "../shared/service.ts";
import {
  accounts,
  type Introspection,
  type ServiceAccount,
  type TokenRequest,
  type TokenResponse,
} from "./accounts.ts";
import { accountOf, allowAnyoneInOs, allowInOs, authorOf } from "./allow.ts";
import { type IssueOptions, type NewAccount, SCOPE_PATTERN, TOKEN_TTL, WARNING_HEADER } from "./auth.ts";
import { authenticator } from "./authenticator.ts";
import { withAccountsForAnonymousCaller } from "./oauth_routes.ts";
import { OWNER } from "./owner.ts";
import { withEndpointName } from "./rule_check.ts";
import { requireRule } from "./internal/rule_store.ts";
import { AUTH_ID_PATTERN, parseRule, type Rule } from "./rules.ts";

/** The scope that allows a caller to have tokens signed, as if the caller could read the signing key. */
const SIGNER_SCOPE = "muon:signer";

type ById = { readonly id: string };
type Scopes = { readonly scopes?: readonly string[] };
/** Selects a page of a list: up to `limit` entries (100 by default) after the id `after`. */
type PageSelection = { readonly after?: string; readonly limit?: number };
/** The methods of the service `muon.auth`. */
export interface AuthMethods {
  /** Exchanges an account's secret for a token. Anyone may call it. */
  token(input: TokenRequest, ctx: Context): Promise<TokenResponse>;
  /** Returns whether an access token is valid, and its claims. */
  introspect(input: { readonly token: string }, ctx: Context): Promise<Introspection>;
  /** Revokes an access token or a refresh token. */
  revoke(input: { readonly token: string }, ctx: Context): Promise<void>;
  /** Signs a token for any account. The caller needs the scope `muon:signer`. */
  issue(input: NewAccount & IssueOptions, ctx: Context): Promise<{ readonly token: string }>;
  /** Creates an account, and returns its secret. */
  createAccount(input: ById & Scopes, ctx: Context): Promise<ServiceAccount>;
  /** Returns an account. */
  readAccount(input: ById, ctx: Context): Promise<ServiceAccount>;
  /** Changes an account, and revokes its tokens. */
  updateAccount(
    input: ById & Scopes & { readonly newSecret?: boolean },
    ctx: Context,
  ): Promise<ServiceAccount>;
  /** Deletes an account, and revokes its tokens. */
  deleteAccount(input: ById, ctx: Context): Promise<void>;
  /** Lists the accounts. */
  searchAccounts(
    input: PageSelection,
    ctx: Context,
  ): Promise<{ readonly accounts: readonly ServiceAccount[] }>;
  /**
   * Creates a rule. By default it grants all endpoints, with priority 0. If the rule matches nothing, the response
   * header `muon-warning` says so.
   */
  createRule(
    input: Pick<Rule, "id" | "scope" | "service"> & Partial<Rule>,
    ctx: Context,
  ): Promise<Rule>;
  /** Returns a rule. */
  readRule(input: ById, ctx: Context): Promise<Rule>;
  /** Changes fields of a rule. Setting `resource` to `*` removes the restriction to a resource. */
  updateRule(input: ById & Partial<Rule>, ctx: Context): Promise<Rule>;
  /** Deletes a rule. */
  deleteRule(input: ById, ctx: Context): Promise<void>;
  /** Lists the rules. */
  searchRules(input: PageSelection, ctx: Context): Promise<{ readonly rules: readonly Rule[] }>;
  /** Replaces the signing key. Tokens that were signed with the old key stay valid for `grace` ms, by default an hour. */
  rotateKey(input: { readonly grace?: number }, ctx: Context): Promise<void>;
}

const id = matching(AUTH_ID_PATTERN, "1 to 128 letters, digits or ._@-");
const scopes = optional(listOf(matching(SCOPE_PATTERN, "a scope without spaces"), 32));
const token = textUpTo(16_384);
const shortText = textUpTo(257);
const pageSchema = fields({ after: optional(id), limit: optional(integer(1, 1_000)) });
const rule = {
  id,
  scope: optional(shortText),
  service: optional(shortText),
  endpoint: optional(shortText),
  resource: optional(shortText),
  access: optional(oneOf(["granted", "denied"])),
  priority: optional(integer(-1e9, 1e9)),
};
const readEndpoint = { interceptors: [allowInOs] };
const writeEndpoint = { ...readEndpoint, readOnly: false };

/** Definition of the service `muon.auth`. */
export const authDefinition: ServiceDefinition<AuthMethods> = {
  ...defineService<AuthMethods>("muon.auth", {
    handler: "Oauth2",
    endpoints: {
      token: {
        readOnly: false,
        interceptors: [allowAnyoneInOs],
        input: fields({
          grant_type: shortText,
          client_id: shortText,
          client_secret: shortText,
          scope: optional(token),
          refresh_token: optional(shortText),
        }),
      },
      introspect: { ...readEndpoint, input: fields({ token }) },
      revoke: { ...writeEndpoint, input: fields({ token }) },
      issue: {
        ...writeEndpoint,
        name: "Token.Issue",
        input: fields({ id: TEXT, scopes, claims: optional(OBJECT), ttl: optional(numberIn(1_000)) }),
      },
      createAccount: { ...writeEndpoint, name: "Account.Create", input: fields({ id, scopes }) },
      readAccount: { ...readEndpoint, name: "Account.Read", input: fields({ id }) },
      updateAccount: {
        ...writeEndpoint,
        name: "Account.Update",
        input: fields({ id, scopes, newSecret: optional(BOOLEAN) }),
      },
      deleteAccount: { ...writeEndpoint, name: "Account.Delete", input: fields({ id }) },
      searchAccounts: { ...readEndpoint, name: "Account.Search", input: pageSchema },
      createRule: {
        ...writeEndpoint,
        name: "Rule.Create",
        input: fields({ ...rule, scope: shortText, service: shortText }),
      },
      readRule: { ...readEndpoint, name: "Rule.Read", input: fields({ id }) },
      updateRule: { ...writeEndpoint, name: "Rule.Update", input: fields(rule) },
      deleteRule: { ...writeEndpoint, name: "Rule.Delete", input: fields({ id }) },
      searchRules: { ...readEndpoint, name: "Rule.Search", input: pageSchema },
      rotateKey: {
        ...writeEndpoint,
        name: "Key.Rotate",
        input: fields({ grace: optional(integer(0, 2 ** 35)) }),
      },
    },
  }),
  // The service has no common guard: each endpoint has its own, because `token` is public.
  interceptors: [],
};

/** Implements the service `muon.auth`. */
export const authService: AuthMethods = {
  token: (request, ctx) =>
    withAccountsForAnonymousCaller(ctx, (serviceAccounts) => serviceAccounts.token(request)),
  async introspect({ token }, ctx) {
    try {
      return { ...(await ctx.use(authenticator).verify(token)).claims, active: true };
    } catch (error) {
      if (error instanceof MuonError && error.status === "unauthenticated") return { active: false };
      throw error;
    }
  },
  revoke: async ({ token }, ctx) => await (await ctx.use(accounts)).revoke(token, authorOf(ctx)),
  async issue({ ttl, ...account }, ctx) {
    const caller = accountOf(ctx);
    // Require the scope in addition to the rules, because a rule with a wildcard must not be enough to get a token for
    // any account.
    if (caller !== OWNER && !caller?.scopes.includes(SIGNER_SCOPE)) {
      throw new MuonError("permission_denied", `Signing a token needs the scope ${SIGNER_SCOPE}`, {
        id: "muon.auth",
      });
    }
    return { token: await (await ctx.use(accounts)).signer.issue(account, { ttl: ttl ?? TOKEN_TTL }) };
  },
  createAccount: async ({ id, scopes = [] }, ctx) =>
    await (await ctx.use(accounts)).create(id, scopes, authorOf(ctx)),
  readAccount: async ({ id }, ctx) => await (await ctx.use(accounts)).read(id),
  updateAccount: async ({ id, ...change }, ctx) =>
    await (await ctx.use(accounts)).update(id, { ...change, ...authorOf(ctx) }),
  deleteAccount: async ({ id }, ctx) => await (await ctx.use(accounts)).delete(id, authorOf(ctx)),
  searchAccounts: async (page, ctx) => ({
    accounts: await (await ctx.use(accounts)).search({ limit: 100, ...page }),
  }),
  createRule: (input, ctx) =>
    writeRule(input, ctx, (before) => {
      if (before === undefined) return { endpoint: "*", access: "granted", priority: 0 };
      throw new MuonError("already_exists", `The rule "${input.id}" exists`, { id: "muon.auth" });
    }),
  readRule: ({ id }, ctx) => ctx.use(authenticator).rules.read(id),
  updateRule: (change, ctx) => writeRule(change, ctx, (before) => requireRule(change.id, before)),
  async deleteRule({ id }, ctx) {
    // Fail if the rule does not exist, so that a misspelled id does not look as if access had been withdrawn.
    await ctx.use(authenticator).rules.change(
      id,
      (before): undefined => void requireRule(id, before),
      authorOf(ctx),
    );
  },
  searchRules: async (page, ctx) => ({
    rules: await ctx.use(authenticator).rules.list({ limit: 100, ...page }),
  }),
  rotateKey: async ({ grace = TOKEN_TTL }, ctx) =>
    await (await ctx.use(accounts)).signer.rotate(grace, authorOf(ctx)),
};

/** @param base Gets the current rule, and returns the values for the fields that the input lacks. */
async function writeRule(
  input: ById & Partial<Rule>,
  ctx: Context,
  base: (before: Rule | undefined) => Partial<Rule>,
): Promise<Rule> {
  const auth = ctx.use(authenticator);
  const records = await auth.registered();
  const rule = await auth.rules.change(input.id, (before) => {
    const parsedRule = parseRule({ ...base(before), ...input });
    // Store the endpoint's name instead of the method's name in the code: only the endpoint's name can grant.
    const namedRule = input.endpoint === undefined ? parsedRule : withEndpointName(parsedRule, records ?? []);
    return auth.checkedRule(namedRule, before, records ?? []);
  }, authorOf(ctx));
  const warning = records === undefined
    ? "it was not checked, as the registry does not respond"
    : auth.warnIfRuleMatchesNothing(rule, records);
  if (warning !== undefined) ctx.setHeader({ [WARNING_HEADER]: `The rule may have no effect: ${warning}` });
  return rule;
}
