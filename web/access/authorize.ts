/**
 * Identifies the caller of the gateway, a sidecar or `muon mcp`: by an API key, by a JSON Web Token, or by asking a
 * service.
 *
 * @module
 */

import { ACCOUNT_ISSUER } from "../../os/auth/account_issuer.ts";
import { statSync } from "node:fs";
import { type Mesh, MuonError } from "../../mod.ts";
import { invalidToken } from "../../os/auth/auth.ts";
import { parseIssuerAddress } from "../../os/auth/issuer_address.ts";
import { denialReasonOf } from "../../os/auth/rules.ts";
import type { EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { isValue as isMetadataValue } from "../../runtime/base/model/metadata.ts";
import { schemeOf, tokenIn } from "../../runtime/config/token_scheme.ts";
import { endpointOf } from "../../runtime/base/model/definition.ts";
import { OptionError } from "../../runtime/config/settings.ts";
import type { Exposure } from "../routing/exposure.ts";
import { type ApiKey, type FindKey, openApiKeyFile } from "./internal/api_keys.ts";
import { rememberHeaders } from "./internal/sent_headers.ts";
import type { TokenOptions, TokenVerifier } from "./tokens.ts";
import { type Account, ANONYMOUS, checkSameAccount } from "./accounts.ts";

export type { Account };

/** The information about a request from which {@link Authorize} identifies the caller. */
export interface AuthorizeRequest {
  /** Returns a header's value; `null` if it is missing. The name must be in lower case. */
  header(name: string): string | null;
  /** Address of the client, without its port. Reading it throws unless the gateway has `trustedProxies`. */
  readonly address: string;
  /** Name of the service that is called. */
  readonly service: string;
  /** The method that is called, by the name that it has on a typed client, such as `place`. */
  readonly method: string;
  /**
   * The account from the first check, if this is a repeated check of an open stream or WebSocket. `header` then returns
   * only the headers that the first check has read.
   *
   * @default {the request is new}
   */
  readonly admitted?: Account | undefined;
}

/** The service and the method that a request calls, for rules that name services and methods. */
export interface Called {
  /** The service. */
  readonly record: Pick<ServiceRecord, "name">;
  /** The method. */
  readonly method: EndpointRecord;
}

/**
 * Returns the account of a request's caller. While a stream or a WebSocket is open, the function is called again every
 * 4 s, and a refusal ends the stream or the socket.
 *
 * @throws {MuonError} `unauthenticated` if the caller is unknown, `permission_denied` if the caller may not call this
 *   method.
 */
export type Authorize = (request: AuthorizeRequest, called: Called) => Account | Promise<Account>;

export { ANONYMOUS };

/** A caller whose credentials are valid. */
export interface Caller {
  /** The caller's account. */
  readonly account: Account;
  /** The API key that the caller has sent. @default {none} */
  readonly key?: ApiKey;
  /** Whether an access rule must grant each of the caller's calls. @default {false} */
  readonly needsRules?: boolean;
  /** Returns the error that refuses a call of a method; `undefined` if the caller may call it. */
  refusal(called: Called): MuonError | undefined;
}

/**
 * Identifies the caller of a request.
 *
 * @throws {MuonError} `unauthenticated` if the caller is unknown.
 */
export type Identify = (request: Pick<AuthorizeRequest, "header" | "admitted">) => Promise<Caller>;

/** The caller of a long-running request, whose credentials can be checked again. */
export interface IdentifiedCaller {
  /** The caller as identified when the request arrived. */
  readonly caller: Caller;
  /**
   * Checks the credentials again, and returns the same caller with its current permissions. Rejects if the credentials
   * are no longer valid.
   */
  current(): Promise<Caller>;
}

/** Identifies the caller of a request, and remembers the credentials for later checks. */
export async function identifyAndRemember(
  identify: Identify,
  header: AuthorizeRequest["header"],
): Promise<IdentifiedCaller> {
  const { first: readHeader, again: readRememberedHeader } = rememberHeaders(header);
  const caller = await identify({ header: readHeader });
  const identifyAgain = async (): Promise<Caller> => {
    const currentCaller = await identify({ header: readRememberedHeader, admitted: caller.account });
    checkSameAccount(caller.account, currentCaller.account);
    return currentCaller;
  };
  return { caller, current: identifyAgain };
}

/** Narrows the exposed methods to those that one caller may call. */
export function exposureFor(caller: Pick<Caller, "refusal">, exposure: Exposure): Exposure {
  return {
    allows: (record, method) =>
      exposure.allows(record, method) && caller.refusal({ record, method }) === undefined,
  };
}

/**
 * Returns the metadata that identifies the caller to a service: the account's name, and the `authorization` header
 * unless that header contains an API key.
 */
export function metadataOf({ account }: Caller, authorization: string | null): Record<string, string> {
  return {
    ...account !== ANONYMOUS && { ...account.metadata, "muon-account": account.name },
    ...authorization !== null && !account.secrets?.includes("authorization") && { authorization },
  };
}

/** Options of {@link authorizeBy}. */
export interface AuthorizeByOptions extends TokenOptions {
  /** Calls the service that authorizes requests, and provides the access rules. */
  readonly mesh: Pick<Mesh, "call" | "use">;
  /** Whether a rule in the store must grant each call. @default {false} */
  readonly rules?: boolean;
}

const SERVICE_NAME_PATTERN = /^[\w.-]+$/;
/** Matches the comma between two kinds of credentials in `--api_auth`. Other commas may be part of a path or a URL. */
const KIND_SEPARATOR = /,\s*(?=keys:|jwks:|auth:|https?:\/\/|none(?:,|$))/;

/**
 * Creates the {@link Authorize} function for a value of `--api_auth`. The value is one that {@link identifyBy} accepts,
 * or the name of a service that authorizes requests.
 *
 * @returns `undefined` if everyone may call everything.
 * @throws {OptionError} If the value is invalid, or the key file cannot be read.
 */
export async function authorizeBy(text: string, options: AuthorizeByOptions): Promise<Authorize | undefined> {
  const admitCaller = (caller: Caller, called: Called) => {
    const refusal = caller.refusal(called);
    if (refusal !== undefined) throw refusal;
    return caller.account;
  };
  if (!isAuthServiceName(text)) {
    const identify = await identifyBy(text, options);
    return identify && (async (request, called) => admitCaller(await identify(request), called));
  }
  checkTokenFlags(undefined, options);
  const authorizeByService = createServiceAuthorizer(
    text,
    schemeOf(options.setting("auth_scheme"), options.log),
    options,
  );
  const applyRules = await loadRuleRestriction(options);
  return async (request, called) =>
    admitCaller(await applyRules(unrestrictedCaller(await authorizeByService(request, called))), called);
}

/**
 * Creates the function that identifies callers, for a value of `--SERVER_auth`: `keys:FILE`, a source of tokens (the
 * URLs of issuers, `jwks:URL` or `auth:`), `none`, or a list of these.
 *
 * @returns `undefined` if everyone may call everything.
 * @throws {OptionError} If the value is invalid, or the key file cannot be read.
 */
export async function identifyBy(text: string, options: AuthorizeByOptions): Promise<Identify | undefined> {
  const { system: { clock }, log, server = "api" } = options;
  if (isFile(text)) {
    throw new OptionError(
      `--${server}_auth needs keys: before the file ${text}`,
      `--${server}_auth keys:${text}`,
    );
  }
  const credentialSpecs = text.split(KIND_SEPARATOR);
  const keyFileSpecs = credentialSpecs.filter((part) => part.startsWith("keys:"));
  const tokenSpecs = credentialSpecs.filter((part) => part !== "none" && !keyFileSpecs.includes(part));
  const areIssuers = tokenSpecs.every((part) => parseIssuerAddress(part)?.plugin === "oidc");
  const isOneSource = tokenSpecs.length === 1 &&
    (tokenSpecs[0] === "auth:" || parseIssuerAddress(tokenSpecs[0]!) !== undefined);
  if (keyFileSpecs.length > 1 || !(areIssuers || isOneSource)) {
    throw new OptionError(
      `--${server}_auth must be ${credentialKinds(server)}: current value is ${JSON.stringify(text)}`,
      `muon help ${server}`,
    );
  }
  const tokenSource = tokenSpecs.length === 0 ? undefined : tokenSpecs.join();
  checkTokenFlags(tokenSource, options);
  if (text === "none" && options.rules !== true) return undefined;
  const identify = identifyByCredentials({
    scheme: schemeOf(options.setting("auth_scheme"), log),
    findKey: keyFileSpecs[0] === undefined
      ? undefined
      : await openApiKeyFile(keyFileSpecs[0].slice(5), { clock, log }),
    verify: tokenSource === undefined
      ? undefined
      : await (await import("./tokens.ts")).tokenVerifier(tokenSource, options),
    optional: credentialSpecs.includes("none"),
  });
  const applyRules = await loadRuleRestriction(options);
  return async (request) => await applyRules(await identify(request));
}

/** Describes the values that the flag `--SERVER_auth` accepts, for error messages. */
export function credentialKinds(server: AuthorizeByOptions["server"]): string {
  return `keys:FILE, an issuer's URL, jwks:URL, auth:, ${server === "api" ? "a service, " : ""}or none`;
}

/** Whether a value of `--api_auth` is the name of a service that authorizes requests. */
export function isAuthServiceName(text: string): boolean {
  return text !== "none" && SERVICE_NAME_PATTERN.test(text) && !isFile(text);
}

function isFile(text: string): boolean {
  return text !== "none" && !text.includes(":") &&
    statSync(text, { throwIfNoEntry: false })?.isFile() === true;
}

/**
 * Refuses an issuer or audience flag that would have no effect, because the user would believe that tokens are checked
 * against it.
 */
function checkTokenFlags(
  source: string | undefined,
  { issuer, audience, server = "api" }: AuthorizeByOptions,
): void {
  const noEffect = (flag: string) =>
    `--${server}_${flag} has no effect without an issuer's URL or jwks:URL in --${server}_auth`;
  const hasIssuer = source !== undefined && source !== "auth:";
  const ignoredFlag = !hasIssuer && issuer !== undefined
    ? "issuer"
    : (source === undefined || source === "auth:") && audience !== undefined
    ? "audience"
    : "";
  if (ignoredFlag !== "") throw new OptionError(noEffect(ignoredFlag), `muon help ${server}`);
}

/**
 * Creates a function that identifies a caller by its API key or its token. Each credential that is sent must be valid,
 * if the server accepts that kind of credential.
 */
function identifyByCredentials({ scheme, findKey, verify, optional }: {
  readonly scheme: string;
  readonly findKey: FindKey | undefined;
  readonly verify: TokenVerifier | undefined;
  readonly optional: boolean;
}): Identify {
  const acceptedCredentials = [
    ...verify ? ["a token as authorization: Bearer TOKEN"] : [],
    ...findKey ? ["a key as authorization: Bearer KEY, or as x-api-key"] : [],
  ].join(", or ");
  return async ({ header, admitted }) => {
    const authorization = header("authorization");
    const bearerToken = tokenIn(authorization, scheme);
    const keyAsBearer = bearerToken === undefined ? undefined : await findKey?.(bearerToken);
    const sentKey = findKey === undefined ? null : header("x-api-key");
    const key = sentKey === null ? keyAsBearer : await findKey!(sentKey);
    const isKeySent = sentKey !== null ||
      findKey !== undefined && verify === undefined && bearerToken !== undefined;
    if (key === undefined && isKeySent) throw unauthenticatedError("the key is not known");
    // Withhold only the headers that contain an API key. If the key is in x-api-key, authorization may have the token
    // of the application's user, which the service needs.
    const secretHeaderNames = [
      ...sentKey === null ? [] : ["x-api-key"],
      ...keyAsBearer ? ["authorization"] : [],
    ];
    if (verify !== undefined && bearerToken !== undefined && keyAsBearer === undefined) {
      const { id: name, scopes, claims, issuer } = admitted?.claims === undefined
        ? await verify.authenticate(authorization!)
        : await verify.recheck(authorization!, {
          id: admitted.name,
          scopes: admitted.scopes ?? [],
          claims: admitted.claims,
        });
      if (!isMetadataValue(name)) throw invalidToken("its subject (sub) has a control character");
      return callerLimitedByKey(key, {
        name,
        scopes,
        claims,
        secrets: secretHeaderNames,
        ...issuer !== undefined && { metadata: { [ACCOUNT_ISSUER]: issuer } },
      });
    }
    if (key !== undefined) {
      return callerLimitedByKey(key, { name: key.name, scopes: key.scopes, secrets: secretHeaderNames });
    }
    if (optional) return unrestrictedCaller(ANONYMOUS);
    throw unauthenticatedError(`send ${acceptedCredentials}`);
  };
}

function unrestrictedCaller(account: Account): Caller {
  return { account, refusal: () => undefined };
}

function callerLimitedByKey(key: ApiKey | undefined, account: Account): Caller {
  if (key === undefined) return unrestrictedCaller(account);
  return {
    account: { ...account, patterns: key.patterns },
    key,
    refusal: (called) =>
      key.allows(called.record, called.method) === true ? undefined : permissionDeniedError(key.name, called),
  };
}

/**
 * Returns a function that restricts a caller to what the rules of `allow()` grant. Without the option `rules`, it
 * leaves the caller unchanged.
 */
async function loadRuleRestriction(
  { rules, mesh, log }: AuthorizeByOptions,
): Promise<(caller: Caller) => Caller | Promise<Caller>> {
  if (rules !== true) return (caller) => caller;
  const authenticator = (await import("./tokens.ts")).openAuthenticator(mesh);
  await authenticator.loadRules().catch((error) => {
    if (!(error instanceof MuonError && error.status === "unavailable")) throw error;
    log.warn("calls are refused until the rules can be read", { error: error.detail });
  });
  return async (caller) => {
    const { account, key, refusal } = caller;
    const findDecidingRule = await authenticator.decider();
    // If a request has both a key and a user's token, apply to the key only the denials that name one of its scopes. A
    // denial for all accounts is overcome by a grant to the user, so the key needs no grant of its own.
    const decideForKey = key !== undefined && account.claims !== undefined
      ? await authenticator.decider(({ access, scope }) => access === "granted" || key.scopes.includes(scope))
      : undefined;
    const { name: id, scopes = [], claims = {} } = account;
    const refusalByRules = (called: Called) => {
      const { record: { name: service }, method: { name: endpoint, metadata: { member = endpoint } } } =
        called;
      const ruleAccount = account === ANONYMOUS ? undefined : { id, scopes, claims };
      const ruleTarget = { service, endpoint, definition: { member } };
      const keyRule = decideForKey?.({ id: key!.name, scopes: key!.scopes, claims: {} }, ruleTarget);
      if (keyRule?.access === "denied") {
        return permissionDeniedError(key!.name, called, `: ${denialReasonOf(keyRule)}`);
      }
      const rule = findDecidingRule(ruleAccount, ruleTarget);
      if (rule?.access === "granted") return undefined;
      const reasonSuffix = `: ${denialReasonOf(rule)}`;
      return ruleAccount
        ? permissionDeniedError(id, called, reasonSuffix)
        : unauthenticatedError(`cannot call ${nameOf(called)} without an account${reasonSuffix}`);
    };
    return { ...caller, needsRules: true, refusal: (called) => refusal(called) ?? refusalByRules(called) };
  };
}

/**
 * Creates an {@link Authorize} that calls the method `authorize` of a service with the token and the called method.
 * That method returns `{ name }`, or throws.
 */
function createServiceAuthorizer(
  service: string,
  scheme: string,
  { mesh, log }: AuthorizeByOptions,
): Authorize {
  const endpoint = endpointOf(service, "authorize");
  const callAuthorize = (token: string, request: AuthorizeRequest) => {
    const input = { token, service: request.service, method: request.method };
    // Mark a repeated check in the metadata, because a strict schema would refuse another field in the input.
    const options = request.admitted && { metadata: { "muon-recheck": "true" } };
    return mesh.call<Partial<Account> | undefined>(service, endpoint, input, options);
  };
  return async (request) => {
    const token = tokenIn(request.header("authorization"), scheme) ?? request.header("x-api-key");
    if (token === null) throw unauthenticatedError("send a token as authorization: Bearer TOKEN");
    const account = await callAuthorize(token, request).catch((thrown) => {
      const error = MuonError.from(thrown);
      if (error.answered && (error.status === "unauthenticated" || error.status === "permission_denied")) {
        throw error;
      }
      log.warn("the service of --api_auth failed", { service, error: error.detail });
      throw new MuonError("unavailable", "cannot find out who calls", { id: "muon.api", cause: error });
    });
    if (typeof account?.name !== "string" || account.name === "") {
      throw unauthenticatedError("the token is not known");
    }
    const { name, metadata, scopes } = account;
    return {
      name,
      ...(metadata === undefined ? {} : { metadata }),
      ...(Array.isArray(scopes) && { scopes }),
    };
  };
}

function unauthenticatedError(detail: string): MuonError {
  return new MuonError("unauthenticated", detail, { id: "muon.api" });
}

function permissionDeniedError(account: string, called: Called, reasonSuffix = ""): MuonError {
  return new MuonError("permission_denied", `${account} may not call ${nameOf(called)}${reasonSuffix}`, {
    id: "muon.api",
  });
}

function nameOf({ record, method }: Called): string {
  return `${record.name} ${method.metadata.member ?? method.name}`.trim();
}
