/**
 * Verifies the JWT access tokens of OpenID providers: for `allow` with `--auth https://issuer`, and for the servers of the command.
 *
 * @module
 */

import { partsOf } from "../../runtime/mesh/own_parts.ts";
import type { ServiceDefinition } from "../../runtime/model/definition.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { Resource } from "../../runtime/model/resource.ts";
import { definePlugin, type PluginContext } from "../../runtime/plugin/plugin.ts";
import { fetcher } from "../fetch.ts";
import {
  type Account,
  audience,
  type AuthProvider,
  invalidToken,
  type IssuedToken,
  type Login,
  type VerifiedToken,
} from "./auth.ts";
import { accountIn, type ClaimRules, claimRules, isIdToken, itemsOf } from "./claims.ts";
import { ANY_TENANT, Issuer, type IssuerOptions, objectOf } from "./issuer.ts";
import { checkJose, type Jwk, unverifiedClaims, verifyJwt } from "./jwt.ts";
import { unsupported } from "./provider.ts";
import { toBase64, utf8 } from "../../runtime/util/bytes.ts";

/** Assumed lifetime of a token whose response has no `expires_in`, in s. */
const UNKNOWN_LIFETIME = 60;

/** Options of {@link OidcAuth}. */
export interface OidcOptions extends ClaimRules, Omit<IssuerOptions, "namesItself"> {
  /** The URL of a key set, or those of issuers with commas between them. */
  readonly address: string | undefined;
  /** A token's `iss` must be one of these. @default {the URL of its issuer; for a key set, any} */
  readonly issuers: readonly string[] | undefined;
}

/** Checks signature, expiry, issuer and audience. */
export class OidcAuth implements AuthProvider {
  readonly #options: OidcOptions;
  readonly #issuers: readonly Issuer[];
  #warned = false;
  #warnedOfIssuer = false;

  /** @throws {TypeError} If a URL is not secure, or it is unclear which keys belong to which issuer. */
  constructor(options: OidcOptions) {
    const { address, isKeySet, issuers, flags } = options;
    const urls = isKeySet ? [address] : address?.split(/\s*,\s*(?=https?:)/i) ?? [address];
    if (urls.length > 1 && issuers !== undefined) {
      throw new TypeError(`With several URLs in ${flags.url}, each is an issuer: leave out ${flags.issuer}`);
    }
    this.#options = options;
    this.#issuers = urls.map((url) => new Issuer(url, { ...options, namesItself: issuers === undefined }));
  }

  /** Warns if the tokens of a key set may name any issuer. */
  warnOfAnyIssuer(): void {
    const { isKeySet, issuers, flags, log } = this.#options;
    if (isKeySet && issuers === undefined) {
      log.warn(`tokens of all tenants that share these keys are accepted; name yours with ${flags.issuer}`);
    }
  }

  /** Warns of the workflows whose runs belong to an account's id, if several issuers may give out the same id. */
  warnOfSharedRuns(services: readonly ServiceDefinition[]): void {
    const { issuers = this.#issuers, log } = this.#options;
    if (issuers.length < 2) return;
    for (const { name: service, jobs = [] } of services) {
      for (
        const { member } of jobs.filter(({ workflow }) => workflow !== undefined && "perAccount" in workflow)
      ) {
        log.warn(
          "perAccount ignores the issuer, so users of two issuers who have the same sub share their runs; make the subjects differ",
          { service, workflow: member },
        );
      }
    }
  }

  async ready(): Promise<void> {
    await checkJose(this.#options.system.clock);
    await Promise.all(this.#issuers.map((issuer) => issuer.known ?? issuer.refresh()));
  }

  verify(token: string): Promise<VerifiedToken> {
    return this.#verify(token, { atAnyTime: false });
  }

  verifyExpired(token: string): Promise<VerifiedToken> {
    return this.#verify(token, { atAnyTime: true });
  }

  async #verify(token: string, { atAnyTime }: { readonly atAnyTime: boolean }): Promise<VerifiedToken> {
    const issuer = await this.#issuerOf(token);
    // What is no JWT is refused without the provider.
    if (issuer.known === undefined) await unverifiedClaims(token);
    let published = issuer.known ?? await issuer.refresh();
    let keyId: string | undefined;
    const claims = await verifyJwt(token, async (kid) => {
      keyId = kid;
      if (kid !== undefined && !published.keys.some((key) => key.kid === kid)) {
        published = await issuer.refresh();
      }
      return published.keys;
    }, { clock: this.#options.system.clock, atAnyTime });
    const { metadata, keys } = published;
    // A token that names no key may have been signed with any of them.
    const signers = keys.filter((key) => keyId === undefined || key.kid === keyId);
    const foreignKey = signers.find((key) => !maySignFor(key, claims));
    const isOwn = this.#options.issuers === undefined
      ? metadata.issuer === undefined || metadata.issuer === claims.iss
      : foreignKey === undefined;
    if (!isOwn) throw this.#otherIssuer(claims.iss, foreignKey?.issuer ?? metadata.issuer);
    const account = this.accountOf(claims);
    if (isIdToken(claims) && !this.#warned) {
      this.#warned = true;
      this.#options.log.warn(
        "an ID token was accepted; to take only access tokens, set --auth_audience_claims",
      );
    }
    return { account, expires: Number(claims.exp) * 1_000, isCurrent: () => issuer.known?.keys === keys };
  }

  accountOf(claims: Account["claims"]): Account {
    const { issuers, isKeySet } = this.#options;
    const isAccepted = issuers?.some((name) => namesIssuer(name, claims)) ??
      (isKeySet || this.#issuers.some((issuer) => issuer.is(claims.iss)));
    if (!isAccepted) throw this.#otherIssuer(claims.iss);
    return accountIn(claims, this.#options);
  }

  /** Each provider's keys count only for its own tokens. */
  async #issuerOf(token: string): Promise<Issuer> {
    if (this.#issuers.length === 1) return this.#issuers[0]!;
    const { iss } = await unverifiedClaims(token);
    const found = this.#issuers.find((issuer) => issuer.is(iss));
    if (found === undefined) throw this.#otherIssuer(iss);
    return found;
  }

  /** Only the log has both names, and only once: anybody can send such tokens. */
  #otherIssuer(iss: unknown, expected?: unknown): MuonError {
    const { log, issuers = this.#issuers.map(({ name }) => name) } = this.#options;
    if (!this.#warnedOfIssuer) {
      log.warn("a token of another issuer was refused", {
        iss: typeof iss === "string" ? iss.slice(0, 200) : undefined,
        expected: expected ?? issuers.join(", "),
      });
    }
    this.#warnedOfIssuer = true;
    return invalidToken("it has another issuer (iss)");
  }

  /** The client credentials grant: {@link https://www.rfc-editor.org/rfc/rfc6749#section-4.4 | RFC 6749 §4.4}. */
  async login({ id, secret, scopes }: Login): Promise<IssuedToken> {
    if (this.#options.isKeySet) {
      throw unsupported(
        "log in",
        "A key set has no token endpoint: set MUON_AUTH_TOKEN instead of MUON_AUTH_SECRET",
      );
    }
    const issuer = this.#issuers[0]!;
    const { metadata } = issuer.known ?? await issuer.refresh();
    const [audience = ""] = this.#options.audiences ?? [];
    const methods = metadata.token_endpoint_auth_methods_supported;
    const basic = !Array.isArray(methods) || methods.includes("client_secret_basic");
    const { status, body } = await fetcher(this.#options.system)(
      issuer.endpoint(metadata, "token_endpoint"),
      {
        method: "POST",
        headers: {
          "content-type": "application/x-www-form-urlencoded",
          ...(basic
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
            // Providers take the audience under one of two names. `resource` (RFC 8707) must be a URI.
            audience,
            ...(URL.canParse(audience) ? { resource: audience } : {}),
            ...(scopes.length === 0 ? {} : { scope: scopes.join(" ") }),
            ...(basic ? {} : { client_id: id, client_secret: secret }),
          }),
        ),
      },
    );
    const { access_token: token, expires_in: seconds, error = `HTTP ${status}` } = objectOf(body) ?? {};
    if (status === 200 && typeof token === "string") {
      return { token, ttl: (Number(seconds) || UNKNOWN_LIFETIME) * 1_000 };
    }
    throw new MuonError(
      "unauthenticated",
      `${issuer.name} refused a token for "${id}": ${error}. Check --auth_id, MUON_AUTH_SECRET and the scopes`,
      { id: "muon.auth" },
    );
  }
}

/** Whether a name is the issuer of a token. Entra's name for all tenants stands for the tenant in the claim `tid`. */
function namesIssuer(name: string, { iss, tid }: Account["claims"]): boolean {
  if (!name.includes(ANY_TENANT)) return name === iss;
  return typeof tid === "string" && /^[\w-]+$/.test(tid) && name.replace(ANY_TENANT, tid) === iss;
}

/** Among Entra's keys for all tenants, some name the one tenant that they belong to. */
function maySignFor(key: Jwk, { iss, tid }: Account["claims"]): boolean {
  const owner = key.issuer;
  return typeof owner !== "string" || owner === iss || owner.includes(ANY_TENANT) ||
    owner.includes(`/${tid}/`) && String(iss).includes(`/${tid}/`);
}

const expected: Resource<Pick<OidcOptions, keyof ClaimRules | "issuers" | "httpOrigin">> = {
  name: "auth claims",
  open: ({ setting, use }) => ({
    ...claimRules(use(audience), (name) => setting(`--${name}`, "")),
    issuers: itemsOf(setting("--auth_issuer", "")),
    httpOrigin: setting("--auth_http_origin", ""),
  }),
};

const ownServices: Resource<readonly ServiceDefinition[]> = {
  name: "auth services",
  open: (context) => partsOf(context).services ?? [],
};

/** Creates the provider that `--auth` and its flags describe. */
export function providerFor(
  { address, caller, system, log, resources }: PluginContext<Record<never, never>, "auth">,
  { isKeySet }: Pick<OidcOptions, "isKeySet">,
): AuthProvider {
  const flags = { url: "--auth", issuer: "--auth_issuer" };
  const isolate = resources?.isolate;
  const created = new OidcAuth({ ...caller.use(expected), address, isKeySet, flags, system, log, isolate });
  // The edge creates a provider for each request.
  if (!isolate?.memory.has(providerFor)) {
    created.warnOfAnyIssuer();
    created.warnOfSharedRuns(caller.use(ownServices));
  }
  isolate?.memory.set(providerFor, true);
  return created;
}

export default definePlugin({
  kind: "auth",
  name: "oidc",
  create: (context) => providerFor(context, { isKeySet: false }),
});
