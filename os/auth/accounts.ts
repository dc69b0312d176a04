/**
 * Accounts of services, and the OAuth 2.0 grants that give them tokens.
 * Sources: {@link https://www.rfc-editor.org/rfc/rfc6749 | RFC 6749}, {@link https://www.rfc-editor.org/rfc/rfc7662 | RFC
 * 7662} (introspection), {@link https://www.rfc-editor.org/rfc/rfc7009 | RFC 7009} (revocation).
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import { type Entropy, uuid } from "../../runtime/base/system/entropy.ts";
import { toHex, utf8 } from "../../runtime/base/util/bytes.ts";
import { sha256 } from "../../runtime/base/util/sha256.ts";
import { type AuthorOptions, ChangeRecorder } from "../shared/changes.ts";
import { JsonDocuments } from "../kv/documents.ts";
import { stores } from "../kv/stores.ts";
import { TOKEN_TTL } from "./auth.ts";
import { ACCOUNTS_PREFIX, AUTH_BUCKET, authChanged, REFRESH_TOKENS_PREFIX } from "./layout.ts";
import { provider, unsupportedByProvider } from "./internal/provider.ts";
import { AUTH_ID_PATTERN } from "./rules.ts";
import { StoreAuth } from "./internal/store.ts";

/** An account that can log in. */
export interface ServiceAccount {
  /** The account's id. */
  readonly id: string;
  /** The scopes that the account may request. */
  readonly scopes: readonly string[];
  /** The account's secret. It is returned only once, when it is created. */
  readonly secret?: string;
}

/** The credentials in a request. */
export interface ClientRequest {
  /** Id of the account. */
  readonly client_id?: string;
  /** The account's secret. */
  readonly client_secret?: string;
}

/** A request for a token. */
export interface TokenRequest extends ClientRequest {
  /** `client_credentials` or `refresh_token`. */
  readonly grant_type?: string;
  /**
   * The requested scopes, separated by spaces. `offline_access` requests a refresh token.
   * @default {all scopes of the account}
   */
  readonly scope?: string;
  /** The refresh token, for the grant type `refresh_token`. Each refresh token works only once. */
  readonly refresh_token?: string;
}

/** A new token. */
export interface TokenResponse {
  /** The access token. */
  readonly access_token: string;
  /** The scheme with which the token is sent in `authorization`. */
  readonly token_type: "Bearer";
  /** The token's lifetime, in s. */
  readonly expires_in: number;
  /** The token's scopes, separated by spaces. */
  readonly scope: string;
  /** A refresh token, which can be exchanged for the next access token. */
  readonly refresh_token?: string;
}

/** Whether a token is valid, and if so, its claims. */
export type Introspection = { readonly active: boolean } & Readonly<Record<string, unknown>>;

/** The account and the scopes for which a refresh token was issued. */
interface Grant {
  readonly id: string;
  readonly scopes: readonly string[];
  /**
   * The session id: the claim `sid` in the account's tokens. Changing the account revokes the session, and so its
   * tokens.
   */
  readonly session: string;
}

interface StoredAccount extends Grant {
  /** SHA-256 of the secret. A secret has 256 random bits, so a slow hash would add nothing. */
  readonly hash: string;
}

/** Lifetime of a refresh token, in ms: 30 days. */
const REFRESH_TOKEN_TTL = 2_592_000_000;
const OFFLINE_SCOPE = "offline_access";

/** The type of the error detail that holds the OAuth error code. */
export const OAUTH_ERROR = "muon.auth.OAuthError";

/** Returns an error that carries an OAuth error code of RFC 6749 §5.2. */
export function oauthError(code: string, message: string): MuonError {
  const status = code === "invalid_client" || code === "invalid_grant"
    ? "unauthenticated"
    : "invalid_argument";
  return new MuonError(status, message, { id: "muon.auth", details: [{ type: OAUTH_ERROR, value: code }] });
}

/** Manages the service accounts in the store, and grants them tokens. */
export class Accounts {
  /** The provider that signs the accounts' tokens. */
  readonly signer: StoreAuth;
  readonly #entropy: Entropy;
  readonly #accounts: JsonDocuments<StoredAccount>;
  readonly #refreshGrants: JsonDocuments<Grant>;
  readonly #changeRecorder: ChangeRecorder;

  constructor({ use, system, log }: ResourceContext, signer: StoreAuth) {
    const store = use(stores).of(AUTH_BUCKET);
    this.signer = signer;
    this.#entropy = system.entropy;
    this.#accounts = new JsonDocuments(store, ACCOUNTS_PREFIX);
    this.#refreshGrants = new JsonDocuments(store, REFRESH_TOKENS_PREFIX);
    this.#changeRecorder = new ChangeRecorder({ system, log }, { store, topic: authChanged });
  }

  async create(
    id: string,
    scopes: readonly string[],
    { author }: AuthorOptions = {},
  ): Promise<ServiceAccount> {
    const secret = this.#newSecret();
    const account = { id, scopes, hash: hashOf(secret), session: uuid(this.#entropy) };
    const step = this.#accounts.step(id, account, { revision: 0 });
    if (
      await this.#changeRecorder.commit(step, { action: "account.created", id, author, after: { scopes } })
    ) {
      return { id, scopes, secret };
    }
    throw new MuonError("already_exists", `The account "${id}" exists`, { id: "muon.auth" });
  }

  async read(id: string): Promise<ServiceAccount> {
    return { id, scopes: (await this.#getOrThrow(id)).value.scopes };
  }

  async search(page: { readonly after?: string; readonly limit: number }): Promise<ServiceAccount[]> {
    return (await this.#accounts.list(page)).map(({ id, scopes }) => ({ id, scopes }));
  }

  async update(
    id: string,
    change: AuthorOptions & { readonly scopes?: readonly string[]; readonly newSecret?: boolean },
  ): Promise<ServiceAccount> {
    const secret = change.newSecret ? this.#newSecret() : undefined;
    for (;;) {
      const { value: old, revision } = await this.#getOrThrow(id);
      const { scopes = old.scopes } = change;
      const account = {
        id,
        scopes,
        hash: secret === undefined ? old.hash : hashOf(secret),
        session: uuid(this.#entropy),
      };
      // Revoke the old session before the update, so that no old token survives if this process dies between the two
      // writes.
      await this.signer.revokeId(old.session, TOKEN_TTL);
      const isCommitted = await this.#changeRecorder.commit(this.#accounts.step(id, account, { revision }), {
        action: "account.updated",
        id,
        author: change.author,
        before: { scopes: old.scopes },
        after: { scopes, rotated: secret !== undefined },
      });
      if (isCommitted) {
        return { id, scopes, ...(secret === undefined ? {} : { secret }) };
      }
    }
  }

  async delete(id: string, { author }: AuthorOptions = {}): Promise<void> {
    for (;;) {
      const { value: { session, scopes }, revision } = await this.#getOrThrow(id);
      await this.signer.revokeId(session, TOKEN_TTL);
      const step = this.#accounts.step(id, null, { revision });
      if (
        await this.#changeRecorder.commit(step, { action: "account.deleted", id, author, before: { scopes } })
      ) {
        return;
      }
    }
  }

  /** @throws {MuonError} `unauthenticated`, with the same message for a wrong id and a wrong secret. */
  async authenticate({ client_id: id = "", client_secret: secret = "" }: ClientRequest): Promise<Grant> {
    const hash = hashOf(secret);
    const account = AUTH_ID_PATTERN.test(id) ? (await this.#accounts.get(id))?.value : undefined;
    // A constant-time comparison is not needed: the timing can reveal a part of the hash, but nothing about the secret.
    if (account?.hash !== hash) throw oauthError("invalid_client", "The account's id or secret is wrong");
    return { id, scopes: account.scopes, session: account.session };
  }

  /** @param issuer The claim `iss`, if it differs from the signer's own issuer. */
  async token(request: TokenRequest, issuer?: string): Promise<TokenResponse> {
    const { grant_type: type, scope = "", refresh_token = "" } = request;
    if (type !== "client_credentials" && type !== "refresh_token") {
      throw oauthError(
        type === undefined ? "invalid_request" : "unsupported_grant_type",
        "grant_type must be client_credentials or refresh_token",
      );
    }
    const account = await this.authenticate(request);
    const requestedScopes = new Set(scope.split(" ").filter((name) => name !== ""));
    const wantsRefreshToken = requestedScopes.delete(OFFLINE_SCOPE) || type === "refresh_token";
    const grant = type === "refresh_token"
      ? await this.#redeemRefreshToken(refresh_token, { account, requestedScopes })
      : { ...account, scopes: narrowScopes(account, requestedScopes) };
    const scopes = narrowScopes(grant, requestedScopes);
    const claims = {
      client_id: grant.id,
      sid: grant.session,
      ...(issuer === undefined ? {} : { iss: issuer }),
    };
    const access_token = await this.signer.issue({ id: grant.id, scopes, claims });
    const response = {
      access_token,
      token_type: "Bearer",
      expires_in: TOKEN_TTL / 1_000,
      scope: scopes.join(" "),
    } as const;
    if (!wantsRefreshToken) return response;
    const refreshToken = this.#newSecret();
    await this.#refreshGrants.write(hashOf(refreshToken), grant, { ttl: REFRESH_TOKEN_TTL });
    return { ...response, refresh_token: refreshToken };
  }

  async introspect(token: string): Promise<Introspection> {
    const verifiedToken = await this.signer.inspect(token);
    return { ...verifiedToken?.account.claims, active: verifiedToken !== undefined };
  }

  /** Revokes an access token or a refresh token. If `of` is given, the token must belong to the account with that id. */
  async revoke(
    token: string,
    { of, author = of }: AuthorOptions & { readonly of?: string } = {},
  ): Promise<void> {
    const hash = hashOf(token);
    const grant = (await this.#refreshGrants.get(hash))?.value;
    const holder = grant ?? (await this.signer.inspect(token))?.account.claims;
    if (holder === undefined) return;
    if (of !== undefined && of !== ("client_id" in holder ? holder.client_id : grant?.id)) {
      throw oauthError("unauthorized_client", "The token belongs to another account");
    }
    if (grant === undefined) return await this.signer.revoke(token, { author });
    await this.#changeRecorder.commit(this.#refreshGrants.step(hash, null), {
      action: "token.revoked",
      id: grant.id,
      author,
    });
  }

  /** Redeems a refresh token, which deletes it. If two requests use the same token, one of them fails. */
  async #redeemRefreshToken(
    token: string,
    { account, requestedScopes }: { readonly account: Grant; readonly requestedScopes: ReadonlySet<string> },
  ): Promise<Grant> {
    const hash = hashOf(token);
    const storedGrant = await this.#refreshGrants.get(hash);
    if (storedGrant?.value.session === account.session) {
      narrowScopes(storedGrant.value, requestedScopes);
      if (await this.#refreshGrants.write(hash, null, { revision: storedGrant.revision })) {
        return storedGrant.value;
      }
    }
    throw oauthError("invalid_grant", "The refresh token is unknown, used, expired or revoked");
  }

  async #getOrThrow(id: string): Promise<{ readonly value: StoredAccount; readonly revision: number }> {
    const storedAccount = await this.#accounts.get(id);
    if (storedAccount === undefined) {
      throw new MuonError("not_found", `There is no account "${id}"`, { id: "muon.auth" });
    }
    return storedAccount;
  }

  #newSecret(): string {
    return toHex(this.#entropy.fill(new Uint8Array(32)));
  }
}

/**
 * Returns the requested scopes, or all scopes of the grant if none were requested. Throws if the grant lacks a
 * requested scope.
 */
function narrowScopes(grant: Grant, requestedScopes: ReadonlySet<string>): readonly string[] {
  const missingScope = [...requestedScopes].find((scope) => !grant.scopes.includes(scope));
  if (missingScope !== undefined) {
    throw oauthError("invalid_scope", `The scope ${missingScope} was not granted to ${grant.id}`);
  }
  return requestedScopes.size === 0 ? grant.scopes : [...requestedScopes];
}

function hashOf(secret: string): string {
  return toHex(sha256(utf8(secret)));
}

/**
 * The resource that manages service accounts. It rejects with `unimplemented` if a provider other than `store:` issues
 * the tokens.
 */
export const accounts: Resource<Promise<Accounts>> = {
  name: "accounts",
  async open(context) {
    const authProvider = await context.use(provider);
    if (authProvider instanceof StoreAuth) return new Accounts(context, authProvider);
    throw unsupportedByProvider("manage accounts, tokens and keys");
  },
};
