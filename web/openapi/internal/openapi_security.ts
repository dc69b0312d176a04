/**
 * Describes in OpenAPI which credentials the gateway and the guards of methods take.
 *
 * @module
 */

import { TOKEN_COOKIE } from "../../../os/auth/cookie_name.ts";
import type { GuardCredential, GuardDescription } from "../../../runtime/base/model/guard_description.ts";
import type { Status } from "../../../runtime/base/model/status.ts";
import type { Schema } from "../json_schema.ts";

const API_KEY_SCHEME = { type: "apiKey", in: "header", name: "x-api-key", description: "An API key" };
const BEARER_SCHEME = { type: "http", scheme: "bearer" };
const COOKIE_SCHEME = {
  type: "apiKey",
  in: "cookie",
  name: TOKEN_COOKIE,
  description: "A browser's access token",
};

/** Credentials that a caller sends together: the names of their schemes, each with the scopes that it needs. */
type Requirement = Readonly<Record<string, readonly string[]>>;

/** Builds the security schemes and the security requirements of one OpenAPI document. */
export class OpenApiSecurity {
  /** The schemes that the document has named so far. */
  readonly schemes: Record<string, Schema> = {};
  /** The gateway's alternative requirements, of which every caller must meet one; `undefined` if everyone may call. */
  readonly gatewayRequirements: readonly Requirement[] | undefined;
  /**
   * The name of the scheme for access tokens. It is `token` if the scheme `bearer` already describes the gateway's API
   * keys.
   */
  readonly #tokenSchemeName: "bearer" | "token" = "bearer";

  /**
   * @param auth The value of `--api_auth`. The document is public, so no file path or address in this value is copied
   *   into it.
   */
  constructor(auth: string) {
    if (auth === "none") return;
    const has = (kind: string): boolean => new RegExp(`(?:^|,)\\s*(?:${kind})`).test(auth);
    const hasKeys = has("keys:");
    const hasTokens = has("jwks:|auth:|https?://");
    // If a service authorizes requests, list every scheme and anonymous access, because only that service knows which
    // credentials it needs.
    const isService = !hasKeys && !hasTokens;
    if (hasKeys || isService) this.schemes.apiKey = API_KEY_SCHEME;
    this.schemes.bearer = !hasTokens
      ? { ...BEARER_SCHEME, description: hasKeys ? "An API key" : "A token" }
      : {
        ...BEARER_SCHEME,
        bearerFormat: "JWT",
        description: hasKeys ? "An access token, or an API key" : "An access token",
      };
    if (hasKeys && !hasTokens) this.#tokenSchemeName = "token";
    const singleRequirements = Object.keys(this.schemes).map((name): Requirement => ({ [name]: [] }));
    this.gatewayRequirements = isService || has("none(?:,|$)")
      ? [...singleRequirements, {}]
      : singleRequirements;
  }

  /**
   * Returns the `security` of an operation; `undefined` if it has no guards, so that the gateway's applies. An operation's
   * list replaces the gateway's, so each of its entries satisfies the gateway and all guards.
   */
  of(guards: readonly GuardDescription[]): readonly Requirement[] | undefined {
    if (guards.length === 0) return undefined;
    let requirements = this.gatewayRequirements ?? [{}];
    for (const { accepts, optional, scopes = [] } of guards) {
      const alternatives = accepts.map((credential): Requirement => ({
        [this.#schemeOf(credential)]: scopes,
      }));
      if (optional) alternatives.push({});
      requirements = requirements.flatMap((before) =>
        alternatives.map((choice) => mergeRequirements(before, choice))
      );
    }
    const withCookie = requirements.flatMap(
      ({ [this.#tokenSchemeName]: scopes, ...others }): Requirement[] => {
        if (scopes === undefined) return [];
        this.schemes.tokenCookie = COOKIE_SCHEME;
        return [{ ...others, tokenCookie: scopes }];
      },
    );
    // Sort the empty requirement last, because generated clients take the first entry for which they have credentials.
    const isEmpty = (requirement: Requirement): number => Number(Object.keys(requirement).length === 0);
    const sortedRequirements = [...requirements, ...withCookie].filter(isPossible).sort((a, b) =>
      isEmpty(a) - isEmpty(b)
    );
    return [
      ...new Map(
        sortedRequirements.map((
          requirement,
        ) => [JSON.stringify(Object.entries(requirement).sort()), requirement]),
      ).values(),
    ];
  }

  /** Returns the statuses with which the gateway and these guards refuse callers. */
  refusalsOf(guards: readonly GuardDescription[]): readonly Status[] {
    const denies = guards.some(({ scopes = [], denies = scopes.length > 0 }) => denies);
    if (this.gatewayRequirements !== undefined || denies) return ["unauthenticated", "permission_denied"];
    return guards.length > 0 ? ["unauthenticated"] : [];
  }

  #schemeOf(credential: GuardCredential): string {
    const [name, scheme] = credential === "token"
      ? [this.#tokenSchemeName, { ...BEARER_SCHEME, description: "An access token" }]
      : credential === "basic"
      ? ["basic", { type: "http", scheme: "basic" }]
      : "header" in credential
      ? namedScheme("header", credential.header.toLowerCase())
      : namedScheme("cookie", credential.cookie);
    this.schemes[name] ??= scheme;
    return name;
  }
}

/**
 * Returns the guards that a description lists, without the parts that this release cannot read. The description is not
 * trusted, because any program may have written it.
 */
export function knownGuards(guards: unknown): readonly GuardDescription[] {
  return arrayOrEmpty(guards).map(Object).map(({ accepts, optional, scopes, denies }): GuardDescription => ({
    accepts: arrayOrEmpty(accepts).filter(isKnownCredential),
    optional: optional === true,
    scopes: arrayOrEmpty(scopes).map(String),
    denies: typeof denies === "boolean" ? denies : undefined,
  })).filter(({ accepts }) => accepts.length > 0);
}

function isKnownCredential(credential: unknown): credential is GuardCredential {
  const { header, cookie } = Object(credential);
  return credential === "token" || credential === "basic" ||
    typeof (header === undefined ? cookie : header) === "string";
}

function arrayOrEmpty(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

function namedScheme(location: "header" | "cookie", name: string): readonly [string, Schema] {
  if (location === "header" && name === API_KEY_SCHEME.name) return ["apiKey", API_KEY_SCHEME];
  return [`${location}.${name}`, { type: "apiKey", in: location, name }];
}

/**
 * Whether a caller can send these credentials together. `authorization` has only one value, and the cookie is ignored
 * if there is a bearer token.
 */
function isPossible(requirement: Requirement): boolean {
  return [["bearer", "token", "basic"], ["bearer", "tokenCookie"]].every((exclusiveSchemes) =>
    exclusiveSchemes.filter((name) => name in requirement).length < 2
  );
}

function mergeRequirements(first: Requirement, second: Requirement): Requirement {
  const schemeNames = Object.keys({ ...first, ...second });
  return Object.fromEntries(
    schemeNames.map((name) => [name, [...new Set([...first[name] ?? [], ...second[name] ?? []])]]),
  );
}
