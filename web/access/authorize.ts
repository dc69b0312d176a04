/**
 * Finds out who calls the gateway, a sidecar or `muon mcp`: by a key, by a JSON Web Token, or by asking a service.
 *
 * @module
 */

import { statSync } from "node:fs";
import { type Mesh, MuonError } from "../../mod.ts";
import { invalidToken } from "../../os/auth/auth.ts";
import { parseIssuerAddress } from "../../os/auth/issuer_address.ts";
import { reasonOf } from "../../os/auth/rules.ts";
import type { EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { editionIn } from "../../runtime/model/edition.ts";
import { isValue as isMetadataValue } from "../../runtime/model/metadata.ts";
import { schemeOf, tokenIn } from "../../runtime/model/token_scheme.ts";
import { endpointOf } from "../../runtime/model/definition.ts";
import { OptionError } from "../../runtime/config/option_error.ts";
import type { Exposure } from "../routing/exposure.ts";
import { type ApiKey, type FindKey, openKeys } from "./api_keys.ts";
import { rememberHeaders } from "./sent_headers.ts";
import type { TokenOptions, TokenVerifier } from "./tokens.ts";
import { type Account, ANONYMOUS, checkSameAccount } from "./accounts.ts";

export type { Account };

/** What is known about a request before its caller is. */
export interface AuthorizeRequest {
  /** Returns a header's value; `null` if it is missing. The name must be in lower case. */
  header(name: string): string | null;
  /** Address of the client, without its port. */
  readonly address: string;
  /** Name of the service that is called. */
  readonly service: string;
  /** Method that is called, as on a typed client: `place`. */
  readonly method: string;
  /**
   * The result of the first check, if an open stream or WebSocket is checked again. `header` then knows only the headers
   * that the first check has read.
   *
   * @default {the request is new}
   */
  readonly admitted?: Account | undefined;
}

/** What is called, for rules that name services and methods. */
export interface Called {
  /** The service. */
  readonly record: Pick<ServiceRecord, "name">;
  /** The method. */
  readonly method: EndpointRecord;
}

/**
 * Returns who calls. It is asked again every 4 s while a stream or a WebSocket is open, and a refusal then ends that.
 *
 * @throws {MuonError} `unauthenticated` if that is not known, `permission_denied` if the caller may not call this method.
 */
export type Authorize = (request: AuthorizeRequest, called: Called) => Account | Promise<Account>;

export { ANONYMOUS };

/** A caller whose credentials are valid. */
export interface Caller {
  /** Who it is. */
  readonly account: Account;
  /** The key that it has sent. @default {none} */
  readonly key?: ApiKey;
  /** Whether each of its calls needs a rule. @default {false} */
  readonly needsRules?: boolean;
  /** Returns why it may not call a method; `undefined` if it may. */
  refusal(called: Called): MuonError | undefined;
}

/**
 * Returns who sends a request.
 *
 * @throws {MuonError} `unauthenticated` if that is not known.
 */
export type Identify = (request: Pick<AuthorizeRequest, "header" | "admitted">) => Promise<Caller>;

/** Who has sent a request that may last long. */
export interface Identified {
  /** The caller when the request arrived. */
  readonly caller: Caller;
  /** Returns the same caller with what it may do now. Rejects if its credentials no longer hold. */
  current(): Promise<Caller>;
}

/** Finds out who sends a request, and keeps the credentials for later checks. */
export async function identifyAndRemember(
  identify: Identify,
  header: AuthorizeRequest["header"],
): Promise<Identified> {
  const { first, again } = rememberHeaders(header);
  const caller = await identify({ header: first });
  const current = async (): Promise<Caller> => {
    const found = await identify({ header: again, admitted: caller.account });
    checkSameAccount(caller.account, found.account);
    return found;
  };
  return { caller, current };
}

/** Returns what is exposed to one caller. */
export function exposureFor(caller: Pick<Caller, "refusal">, all: Exposure): Exposure {
  return {
    allows: (record, method) =>
      all.allows(record, method) && caller.refusal({ record, method }) === undefined,
  };
}

/** Returns the metadata that tells a service who calls: the account's name, and `authorization` unless it has a key. */
export function metadataOf({ account }: Caller, authorization: string | null): Record<string, string> {
  return {
    ...account !== ANONYMOUS && { "muon-account": account.name },
    ...authorization !== null && !account.secrets?.includes("authorization") && { authorization },
  };
}

/** Options of {@link authorizeBy}. */
export interface AuthorizeByOptions extends TokenOptions {
  /** Calls the service that decides, and has the rules. */
  readonly mesh: Pick<Mesh, "call" | "use">;
  /** Whether a rule in the store must grant each call. @default {false} */
  readonly rules?: boolean;
}

const SERVICE = /^[\w.-]+$/;
/** A comma between two kinds of credentials. Paths and URLs may have other commas. */
const NEXT_KIND = /,\s*(?=keys:|jwks:|auth:|https?:\/\/|none(?:,|$))/;

/**
 * Returns the function that `--api_auth` describes: that of {@link identifyBy}, or the name of a service.
 *
 * @returns `undefined` if everyone may call everything.
 * @throws {OptionError} If it is none of them, or the file cannot be read.
 */
export async function authorizeBy(text: string, options: AuthorizeByOptions): Promise<Authorize | undefined> {
  const admit = (caller: Caller, called: Called) => {
    const refusal = caller.refusal(called);
    if (refusal !== undefined) throw refusal;
    return caller.account;
  };
  if (!namesService(text)) {
    const identify = await identifyBy(text, options);
    return identify && (async (request, called) => admit(await identify(request), called));
  }
  checkTokenFlags(undefined, options);
  const ask = byService(text, schemeOf(options.setting("auth_scheme"), options.log), options);
  const narrow = await rulesOf(options);
  return async (request, called) => admit(await narrow(unlimited(await ask(request, called))), called);
}

/**
 * Returns the function for `keys:FILE`, for tokens (the URLs of issuers, `jwks:URL` or `auth:`), for `none`, or for a list of
 * these.
 *
 * @returns `undefined` if everyone may call everything.
 * @throws {OptionError} If it is none of them, or the file cannot be read.
 */
export async function identifyBy(text: string, options: AuthorizeByOptions): Promise<Identify | undefined> {
  const { system: { clock }, log, server = "api" } = options;
  if (isFile(text)) {
    throw new OptionError(
      `--${server}_auth needs keys: before the file ${text}`,
      `--${server}_auth keys:${text}`,
    );
  }
  const parts = text.split(NEXT_KIND);
  const files = parts.filter((part) => part.startsWith("keys:"));
  const tokens = parts.filter((part) => part !== "none" && !files.includes(part));
  const areIssuers = tokens.every((part) => parseIssuerAddress(part)?.plugin === "oidc");
  const isOneSource = tokens.length === 1 &&
    (tokens[0] === "auth:" || parseIssuerAddress(tokens[0]!) !== undefined);
  if (files.length > 1 || !(areIssuers || isOneSource)) {
    throw new OptionError(
      `--${server}_auth must be ${credentialKinds(server)}: current value is ${JSON.stringify(text)}`,
      `muon help ${server}`,
    );
  }
  const source = tokens.length === 0 ? undefined : tokens.join();
  checkTokenFlags(source, options);
  if (text === "none" && options.rules !== true) return undefined;
  const identify = byCredentials({
    scheme: schemeOf(options.setting("auth_scheme"), log),
    findKey: files[0] === undefined ? undefined : await openKeys(files[0].slice(5), { clock, log }),
    verify: source === undefined
      ? undefined
      : await (await import("./tokens.ts")).tokenVerifier(source, options),
    optional: parts.includes("none"),
  });
  const narrow = await rulesOf(options);
  return async (request) => await narrow(await identify(request));
}

/** Returns what the flag `--SERVER_auth` accepts, in words. */
export function credentialKinds(server: AuthorizeByOptions["server"]): string {
  return `keys:FILE, an issuer's URL, jwks:URL, auth:, ${server === "api" ? "a service, " : ""}or none`;
}

/** Whether a value of `--api_auth` is the name of a service that decides. */
export function namesService(text: string): boolean {
  return text !== "none" && SERVICE.test(text) && !isFile(text);
}

function isFile(text: string): boolean {
  return text !== "none" && !text.includes(":") &&
    statSync(text, { throwIfNoEntry: false })?.isFile() === true;
}

/** A flag that is ignored would look like a check. */
function checkTokenFlags(
  source: string | undefined,
  { issuer, audience, log, server = "api" }: AuthorizeByOptions,
): void {
  const noEffect = (flag: string) =>
    `--${server}_${flag} has no effect without an issuer's URL or jwks:URL in --${server}_auth`;
  // Not an error, as running gateways are started like this.
  if (source === undefined && audience !== undefined) log.warn(noEffect("audience"));
  const hasIssuer = source !== undefined && source !== "auth:";
  const ignored = !hasIssuer && issuer !== undefined
    ? "issuer"
    : source === "auth:" && audience !== undefined
    ? "audience"
    : "";
  if (ignored !== "") throw new OptionError(noEffect(ignored), `muon help ${server}`);
}

/** Each credential that is sent, and of a kind that the server takes, must be valid. */
function byCredentials({ scheme, findKey, verify, optional }: {
  readonly scheme: string;
  readonly findKey: FindKey | undefined;
  readonly verify: TokenVerifier | undefined;
  readonly optional: boolean;
}): Identify {
  const wanted = [
    ...verify ? ["a token as authorization: Bearer TOKEN"] : [],
    ...findKey ? ["a key as authorization: Bearer KEY, or as x-api-key"] : [],
  ].join(", or ");
  return async ({ header, admitted }) => {
    const authorization = header("authorization");
    const bearer = tokenIn(authorization, scheme);
    const keyAsBearer = bearer === undefined ? undefined : await findKey?.(bearer);
    const sentKey = findKey === undefined ? null : header("x-api-key");
    const key = sentKey === null ? keyAsBearer : await findKey!(sentKey);
    const isKeySent = sentKey !== null ||
      findKey !== undefined && verify === undefined && bearer !== undefined;
    if (key === undefined && isKeySent) throw unknownCaller("the key is not known");
    // Beside x-api-key, authorization has the token of the application's user, which the service needs.
    const secrets = [...sentKey === null ? [] : ["x-api-key"], ...keyAsBearer ? ["authorization"] : []];
    if (verify !== undefined && bearer !== undefined && keyAsBearer === undefined) {
      const { id: name, scopes, claims } = admitted?.claims === undefined
        ? await verify.authenticate(authorization!)
        : await verify.recheck(authorization!, {
          id: admitted.name,
          scopes: admitted.scopes ?? [],
          claims: admitted.claims,
        });
      if (!isMetadataValue(name)) throw invalidToken("its subject (sub) has a control character");
      const caller = limitedBy(key, { name, scopes, claims, secrets });
      return admitted === undefined ? caller : {
        ...caller,
        refusal: (called) =>
          verify.refusalByEdition({ claims }, editionIn(called.method.metadata)) ?? caller.refusal(called),
      };
    }
    if (key !== undefined) return limitedBy(key, { name: key.name, scopes: key.scopes, secrets });
    if (optional) return unlimited(ANONYMOUS);
    throw unknownCaller(`send ${wanted}`);
  };
}

function unlimited(account: Account): Caller {
  return { account, refusal: () => undefined };
}

function limitedBy(key: ApiKey | undefined, account: Account): Caller {
  if (key === undefined) return unlimited(account);
  return {
    account: { ...account, patterns: key.patterns },
    key,
    refusal: (called) =>
      key.allows(called.record, called.method) === true ? undefined : notAllowed(key.name, called),
  };
}

/** Returns the function that limits a caller to what the rules of `allow()` grant, if they apply. */
async function rulesOf(
  { rules, mesh, log }: AuthorizeByOptions,
): Promise<(caller: Caller) => Caller | Promise<Caller>> {
  if (rules !== true) return (caller) => caller;
  const auth = (await import("./tokens.ts")).authOf(mesh);
  await auth.loadRules().catch((error) => {
    if (!(error instanceof MuonError && error.status === "unavailable")) throw error;
    log.warn("calls are refused until the rules can be read", { error: error.detail });
  });
  return async (caller) => {
    const { account, key, refusal } = caller;
    const decide = await auth.decider();
    // A denial for all accounts is the user's to overcome: the key needs no grant of its own.
    const decideForKey = key !== undefined && account.claims !== undefined
      ? await auth.decider(({ access, scope }) => access === "granted" || key.scopes.includes(scope))
      : undefined;
    const { name: id, scopes = [], claims = {} } = account;
    const byRules = (called: Called) => {
      const { record: { name: service }, method: { name: endpoint, metadata: { member = endpoint } } } =
        called;
      const known = account === ANONYMOUS ? undefined : { id, scopes, claims };
      const asked = { service, endpoint, definition: { member } };
      const ofKey = decideForKey?.({ id: key!.name, scopes: key!.scopes, claims: {} }, asked);
      if (ofKey?.access === "denied") return notAllowed(key!.name, called, `: ${reasonOf(ofKey)}`);
      const rule = decide(known, asked);
      if (rule?.access === "granted") return undefined;
      const why = `: ${reasonOf(rule)}`;
      return known
        ? notAllowed(id, called, why)
        : unknownCaller(`cannot call ${nameOf(called)} without an account${why}`);
    };
    return { ...caller, needsRules: true, refusal: (called) => refusal(called) ?? byRules(called) };
  };
}

/** Asks `authorize` of a service, with the token and what is called. It returns `{ name }`, or throws. */
function byService(service: string, scheme: string, { mesh, log }: AuthorizeByOptions): Authorize {
  const endpoint = endpointOf(service, "authorize");
  const ask = (token: string, request: AuthorizeRequest) => {
    const input = { token, service: request.service, method: request.method };
    // Not a field of the input, which a strict schema would refuse.
    const options = request.admitted && { metadata: { "muon-recheck": "true" } };
    return mesh.call<Partial<Account> | undefined>(service, endpoint, input, options);
  };
  return async (request) => {
    const token = tokenIn(request.header("authorization"), scheme) ?? request.header("x-api-key");
    if (token === null) throw unknownCaller("send a token as authorization: Bearer TOKEN");
    const account = await ask(token, request).catch((thrown) => {
      const error = MuonError.from(thrown);
      if (error.answered && (error.status === "unauthenticated" || error.status === "permission_denied")) {
        throw error;
      }
      log.warn("the service of --api_auth failed", { service, error: error.detail });
      throw new MuonError("unavailable", "cannot find out who calls", { id: "muon.api", cause: error });
    });
    if (typeof account?.name !== "string" || account.name === "") {
      throw unknownCaller("the token is not known");
    }
    const { name, metadata, scopes } = account;
    return {
      name,
      ...(metadata === undefined ? {} : { metadata }),
      ...(Array.isArray(scopes) && { scopes }),
    };
  };
}

function unknownCaller(detail: string): MuonError {
  return new MuonError("unauthenticated", detail, { id: "muon.api" });
}

function notAllowed(account: string, called: Called, why = ""): MuonError {
  return new MuonError("permission_denied", `${account} may not call ${nameOf(called)}${why}`, {
    id: "muon.api",
  });
}

function nameOf({ record, method }: Called): string {
  return `${record.name} ${method.metadata.member ?? method.name}`.trim();
}
