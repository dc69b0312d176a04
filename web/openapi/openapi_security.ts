/**
 * Describes in OpenAPI which credentials the gateway and the guards of methods take.
 *
 * @module
 */

import { TOKEN_COOKIE } from "../../runtime/model/authorization.ts";
import type { GuardCredential, GuardDescription } from "../../runtime/model/guard_description.ts";
import type { Status } from "../../runtime/model/status.ts";
import type { Schema } from "./json_schema.ts";

const KEY = { type: "apiKey", in: "header", name: "x-api-key", description: "An API key" };
const BEARER = { type: "http", scheme: "bearer" };
const COOKIE = { type: "apiKey", in: "cookie", name: TOKEN_COOKIE, description: "A browser's access token" };

/** Credentials that a caller sends together: the names of their schemes, each with the scopes that it needs. */
type Requirement = Readonly<Record<string, readonly string[]>>;

/** The security of one document. */
export class Security {
  /** The schemes that the document has named so far. */
  readonly schemes: Record<string, Schema> = {};
  /** What the gateway asks of every caller, of which one is enough; `undefined` if everyone may call. */
  readonly ofGateway: readonly Requirement[] | undefined;
  /** The name of the scheme for tokens. It is not `bearer` if the gateway takes only keys in that header. */
  readonly #token: "bearer" | "token" = "bearer";

  /** @param auth The value of `--api_auth`. The document is public, so it gets no path or address from it. */
  constructor(auth: string) {
    if (auth === "none") return;
    const has = (kind: string): boolean => new RegExp(`(?:^|,)\\s*(?:${kind})`).test(auth);
    const hasKeys = has("keys:");
    const hasTokens = has("jwks:|auth:|https?://");
    // Only a service knows which credentials it wants, and whether it wants any.
    const isService = !hasKeys && !hasTokens;
    if (hasKeys || isService) this.schemes.apiKey = KEY;
    this.schemes.bearer = !hasTokens ? { ...BEARER, description: hasKeys ? "An API key" : "A token" } : {
      ...BEARER,
      bearerFormat: "JWT",
      description: hasKeys ? "An access token, or an API key" : "An access token",
    };
    if (hasKeys && !hasTokens) this.#token = "token";
    const each = Object.keys(this.schemes).map((name): Requirement => ({ [name]: [] }));
    this.ofGateway = isService || has("none(?:,|$)") ? [...each, {}] : each;
  }

  /**
   * Returns the `security` of an operation; `undefined` if it has no guards, so that the gateway's applies. An operation's
   * list replaces the gateway's, so each of its entries satisfies the gateway and all guards.
   */
  of(guards: readonly GuardDescription[]): readonly Requirement[] | undefined {
    if (guards.length === 0) return undefined;
    let all = this.ofGateway ?? [{}];
    for (const { accepts, optional, scopes = [] } of guards) {
      const choices = accepts.map((credential): Requirement => ({ [this.#schemeOf(credential)]: scopes }));
      if (optional) choices.push({});
      all = all.flatMap((before) => choices.map((choice) => joined(before, choice)));
    }
    const withCookie = all.flatMap(({ [this.#token]: scopes, ...others }): Requirement[] => {
      if (scopes === undefined) return [];
      this.schemes.tokenCookie = COOKIE;
      return [{ ...others, tokenCookie: scopes }];
    });
    // Generators take the first entry that a client has credentials for.
    const isEmpty = (one: Requirement): number => Number(Object.keys(one).length === 0);
    const sorted = [...all, ...withCookie].filter(isPossible).sort((a, b) => isEmpty(a) - isEmpty(b));
    return [...new Map(sorted.map((one) => [JSON.stringify(Object.entries(one).sort()), one])).values()];
  }

  /** Returns the statuses with which the gateway and these guards refuse callers. */
  refusalsOf(guards: readonly GuardDescription[]): readonly Status[] {
    const denies = guards.some(({ scopes = [], denies = scopes.length > 0 }) => denies);
    if (this.ofGateway !== undefined || denies) return ["unauthenticated", "permission_denied"];
    return guards.length > 0 ? ["unauthenticated"] : [];
  }

  #schemeOf(credential: GuardCredential): string {
    const [name, scheme] = credential === "token"
      ? [this.#token, { ...BEARER, description: "An access token" }]
      : credential === "basic"
      ? ["basic", { type: "http", scheme: "basic" }]
      : "header" in credential
      ? namedScheme("header", credential.header.toLowerCase())
      : namedScheme("cookie", credential.cookie);
    this.schemes[name] ??= scheme;
    return name;
  }
}

/** Returns the guards that a description lists, without what this release cannot read. Any program may have written it. */
export function knownGuards(guards: unknown): readonly GuardDescription[] {
  return listIn(guards).map(Object).map(({ accepts, optional, scopes, denies }): GuardDescription => ({
    accepts: listIn(accepts).filter(isKnown),
    optional: optional === true,
    scopes: listIn(scopes).map(String),
    denies: typeof denies === "boolean" ? denies : undefined,
  })).filter(({ accepts }) => accepts.length > 0);
}

function isKnown(credential: unknown): credential is GuardCredential {
  const { header, cookie } = Object(credential);
  return credential === "token" || credential === "basic" ||
    typeof (header === undefined ? cookie : header) === "string";
}

function listIn(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

function namedScheme(place: "header" | "cookie", name: string): readonly [string, Schema] {
  if (place === "header" && name === KEY.name) return ["apiKey", KEY];
  return [`${place}.${name}`, { type: "apiKey", in: place, name }];
}

/** `authorization` has only one value, and the cookie does not count beside a bearer token. */
function isPossible(requirement: Requirement): boolean {
  return [["bearer", "token", "basic"], ["bearer", "tokenCookie"]].every((rivals) =>
    rivals.filter((name) => name in requirement).length < 2
  );
}

function joined(first: Requirement, second: Requirement): Requirement {
  const names = Object.keys({ ...first, ...second });
  return Object.fromEntries(
    names.map((name) => [name, [...new Set([...first[name] ?? [], ...second[name] ?? []])]]),
  );
}
