/**
 * Verifies the JWT access tokens of OpenID providers. Used by `allow` with `--auth https://issuer`, and by the servers
 * that the `muon` command runs.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Resource } from "../../runtime/base/model/resource.ts";
import { definePlugin, type PluginContext } from "../../runtime/plugin/plugin.ts";
import { fetcher } from "../shared/fetch.ts";
import {
  type Account,
  audience,
  type AuthProvider,
  invalidToken,
  type IssuedToken,
  type Login,
  type VerifiedToken,
} from "./auth.ts";
import { accountFromClaims, type ClaimRules, claimRules, isNoAccessToken, splitCommaList } from "./claims.ts";
import { ANY_TENANT, Issuer, type IssuerOptions, parseJsonObject } from "./internal/issuer.ts";
import { checkJose, type Jwk, unverifiedClaims, verifyJwt } from "./jwt.ts";
import { unsupportedByProvider } from "./internal/provider.ts";
import { toBase64, utf8 } from "../../runtime/base/util/bytes.ts";

/** Assumed lifetime of a token whose response has no `expires_in`, in s. */
const DEFAULT_TOKEN_LIFETIME = 60;

/** Options of {@link OidcAuth}. */
export interface OidcOptions extends ClaimRules, Omit<IssuerOptions, "requiresMatchingIssuer"> {
  /** The URL of a key set, or the URLs of issuers, separated by commas. */
  readonly address: string | undefined;
  /** The accepted values of a token's claim `iss`. A key set needs them. @default {the URL of its issuer} */
  readonly issuers: readonly string[] | undefined;
}

/** Checks signature, expiry, issuer and audience. */
export class OidcAuth implements AuthProvider {
  readonly #options: OidcOptions;
  readonly #issuers: readonly Issuer[];
  #hasWarnedOfIssuer = false;

  /** @throws {TypeError} If a URL is not secure, or it is unclear which keys belong to which issuer. */
  constructor(options: OidcOptions) {
    const { address, isKeySet, issuers, flags } = options;
    const urls = isKeySet ? [address] : address?.split(/\s*,\s*(?=https?:)/i) ?? [address];
    if (urls.length > 1 && issuers !== undefined) {
      throw new TypeError(`With several URLs in ${flags.url}, each is an issuer: leave out ${flags.issuer}`);
    }
    this.#options = options;
    this.#issuers = urls.map((url) =>
      new Issuer(url, { ...options, requiresMatchingIssuer: issuers === undefined })
    );
    if (isKeySet && issuers === undefined) {
      throw new TypeError(
        `Several tenants may share a key set, so name the claim iss of your tokens with ${flags.issuer}`,
      );
    }
  }

  async ready(): Promise<void> {
    await checkJose(this.#options.system.clock);
    await Promise.all(this.#issuers.map((issuer) => issuer.cachedKeys ?? issuer.refresh()));
  }

  verify(token: string): Promise<VerifiedToken> {
    return this.#verifyToken(token, { atAnyTime: false });
  }

  verifyExpired(token: string): Promise<VerifiedToken> {
    return this.#verifyToken(token, { atAnyTime: true });
  }

  async #verifyToken(token: string, { atAnyTime }: { readonly atAnyTime: boolean }): Promise<VerifiedToken> {
    const issuer = await this.#issuerOf(token);
    // Refuse a token that is not a JWT before contacting the provider.
    if (issuer.cachedKeys === undefined) await unverifiedClaims(token);
    let publishedKeys = issuer.cachedKeys ?? await issuer.refresh();
    let keyId: string | undefined;
    let headerType: unknown;
    const claims = await verifyJwt(token, async (kid, typ) => {
      [keyId, headerType] = [kid, typ];
      if (kid !== undefined && !publishedKeys.keys.some((key) => key.kid === kid)) {
        publishedKeys = await issuer.refresh();
      }
      return publishedKeys.keys;
    }, { clock: this.#options.system.clock, atAnyTime });
    const { metadata, keys } = publishedKeys;
    // If the token has no key id, any of the keys may have signed it.
    const candidateKeys = keys.filter((key) => keyId === undefined || key.kid === keyId);
    const foreignKey = candidateKeys.find((key) => !maySignFor(key, claims));
    const isFromThisIssuer = this.#options.issuers === undefined
      ? metadata.issuer === undefined || metadata.issuer === claims.iss
      : foreignKey === undefined;
    if (!isFromThisIssuer) throw this.#wrongIssuerError(claims.iss, foreignKey?.issuer ?? metadata.issuer);
    if (isNoAccessToken(claims, headerType)) {
      throw invalidToken("it is an ID token, or has another purpose; send the access token");
    }
    return {
      account: this.accountOf(claims),
      expires: Number(claims.exp) * 1_000,
      isCurrent: () => issuer.cachedKeys?.keys === keys,
    };
  }

  accountOf(claims: Account["claims"]): Account {
    const { issuers } = this.#options;
    const isAccepted = issuers?.some((name) => matchesIssuer(name, claims)) ??
      this.#issuers.some((issuer) => issuer.is(claims.iss));
    if (!isAccepted) throw this.#wrongIssuerError(claims.iss);
    const account = accountFromClaims(claims, this.#options);
    const hasSeveralIssuers = (issuers ?? this.#issuers).length > 1 || issuers?.[0]?.includes(ANY_TENANT);
    return hasSeveralIssuers ? { ...account, issuer: String(claims.iss) } : account;
  }

  /** Returns the configured issuer that a token names. Each issuer's keys are valid only for its own tokens. */
  async #issuerOf(token: string): Promise<Issuer> {
    if (this.#issuers.length === 1) return this.#issuers[0]!;
    const { iss } = await unverifiedClaims(token);
    const namedIssuer = this.#issuers.find((issuer) => issuer.is(iss));
    if (namedIssuer === undefined) throw this.#wrongIssuerError(iss);
    return namedIssuer;
  }

  /**
   * Returns the error for a token of another issuer. The actual and the expected issuer appear only in the log, and
   * only once, because anybody can send such tokens.
   */
  #wrongIssuerError(iss: unknown, expectedIssuer?: unknown): MuonError {
    const { log, issuers = this.#issuers.map(({ name }) => name) } = this.#options;
    if (!this.#hasWarnedOfIssuer) {
      log.warn("a token of another issuer was refused", {
        iss: typeof iss === "string" ? iss.slice(0, 200) : undefined,
        expected: expectedIssuer ?? issuers.join(", "),
      });
    }
    this.#hasWarnedOfIssuer = true;
    return invalidToken("it has another issuer (iss)");
  }

  /**
   * Logs in with the client credentials grant:
   * {@link https://www.rfc-editor.org/rfc/rfc6749#section-4.4 | RFC 6749 §4.4}.
   */
  async login({ id, secret, scopes }: Login): Promise<IssuedToken> {
    if (this.#options.isKeySet) {
      throw unsupportedByProvider(
        "log in",
        "A key set has no token endpoint: set MUON_AUTH_TOKEN instead of MUON_AUTH_SECRET",
      );
    }
    const issuer = this.#issuers[0]!;
    const { metadata } = issuer.cachedKeys ?? await issuer.refresh();
    const [audience = ""] = this.#options.audiences ?? [];
    const authMethods = metadata.token_endpoint_auth_methods_supported;
    const usesBasicAuth = !Array.isArray(authMethods) || authMethods.includes("client_secret_basic");
    const { status, body } = await fetcher(this.#options.system)(
      issuer.endpoint(metadata, "token_endpoint"),
      {
        method: "POST",
        headers: {
          "content-type": "application/x-www-form-urlencoded",
          ...(usesBasicAuth
            ? {
              authorization: `Basic ${
                toBase64(utf8(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`))
              }`,
            }
            : {}),
        },
        body: String(
          new URLSearchParams({
            grant_type: "client_credentials",
            // Send the audience as both `audience` and `resource`, because providers differ in which they read.
            // `resource` (RFC 8707) must be a URI.
            audience,
            ...(URL.canParse(audience) ? { resource: audience } : {}),
            ...(scopes.length === 0 ? {} : { scope: scopes.join(" ") }),
            ...(usesBasicAuth ? {} : { client_id: id, client_secret: secret }),
          }),
        ),
      },
    );
    const { access_token: token, expires_in: seconds, error = `HTTP ${status}` } = parseJsonObject(body) ??
      {};
    if (status === 200 && typeof token === "string") {
      return { token, ttl: (Number(seconds) || DEFAULT_TOKEN_LIFETIME) * 1_000 };
    }
    throw new MuonError(
      "unauthenticated",
      `${issuer.name} refused a token for "${id}": ${error}. Check --auth_id, MUON_AUTH_SECRET and the scopes`,
      { id: "muon.auth" },
    );
  }
}

/**
 * Whether a configured issuer name matches a token's claim `iss`. In Microsoft Entra's name for all tenants, the
 * placeholder stands for the token's claim `tid`.
 */
function matchesIssuer(name: string, { iss, tid }: Account["claims"]): boolean {
  if (!name.includes(ANY_TENANT)) return name === iss;
  return typeof tid === "string" && /^[\w-]+$/.test(tid) && name.replace(ANY_TENANT, tid) === iss;
}

/**
 * Whether a key may sign tokens with these claims. In Microsoft Entra's key set for all tenants, some keys are
 * restricted to the one tenant that they name.
 */
function maySignFor(key: Jwk, { iss, tid }: Account["claims"]): boolean {
  const keyIssuer = key.issuer;
  return typeof keyIssuer !== "string" || keyIssuer === iss || keyIssuer.includes(ANY_TENANT) ||
    keyIssuer.includes(`/${tid}/`) && String(iss).includes(`/${tid}/`);
}

const oidcSettings: Resource<Pick<OidcOptions, keyof ClaimRules | "issuers" | "httpOrigin">> = {
  name: "auth claims",
  open: ({ setting, use }) => ({
    ...claimRules(use(audience), (name) => setting(`--${name}`, "")),
    issuers: splitCommaList(setting("--auth_issuer", "")),
    httpOrigin: setting("--auth_http_origin", ""),
  }),
};

/** Creates the provider that `--auth` and its flags describe. */
export function createOidcProvider(
  { address, caller, system, log, resources }: PluginContext<Record<never, never>, "auth">,
  { isKeySet }: Pick<OidcOptions, "isKeySet">,
): AuthProvider {
  const flagNames = { url: "--auth", issuer: "--auth_issuer" };
  const isolate = resources?.isolate;
  return new OidcAuth({
    ...caller.use(oidcSettings),
    address,
    isKeySet,
    flags: flagNames,
    system,
    log,
    isolate,
  });
}

export default definePlugin({
  kind: "auth",
  name: "oidc",
  create: (context) => createOidcProvider(context, { isKeySet: false }),
});
