/**
 * Accounts of services, and the OAuth 2.0 grants that give them tokens.
 * Sources: {@link https://www.rfc-editor.org/rfc/rfc6749 | RFC 6749}, {@link https://www.rfc-editor.org/rfc/rfc7662 | RFC
 * 7662} (introspection), {@link https://www.rfc-editor.org/rfc/rfc7009 | RFC 7009} (revocation).
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { type Entropy, uuid } from "../../runtime/system/entropy.ts";
import { toHex, utf8 } from "../../runtime/util/bytes.ts";
import { sha256 } from "../../runtime/util/sha256.ts";
import { type AuthorOptions, Changes } from "../changes.ts";
import { Documents } from "../kv/documents.ts";
import { stores } from "../kv/stores.ts";
import { TOKEN_TTL } from "./auth.ts";
import { ACCOUNTS, authChanged, BUCKET, REFRESH_TOKENS } from "./layout.ts";
import { provider, unsupported } from "./provider.ts";
import { ID } from "./rules.ts";
import { StoreAuth } from "./store.ts";

/** An account that can log in. */
export interface ServiceAccount {
  /** Its id. */
  readonly id: string;
  /** The scopes that it may ask for. */
  readonly scopes: readonly string[];
  /** Its secret. It is returned once, when it is created. */
  readonly secret?: string;
}

/** The credentials in a request. */
export interface ClientRequest {
  /** Id of the account. */
  readonly client_id?: string;
  /** Its secret. */
  readonly client_secret?: string;
}

/** A request for a token. */
export interface TokenRequest extends ClientRequest {
  /** `client_credentials` or `refresh_token`. */
  readonly grant_type?: string;
  /** Scopes, separated by spaces. `offline_access` asks for a refresh token. @default {all of the account} */
  readonly scope?: string;
  /** For the grant `refresh_token`. It works once. */
  readonly refresh_token?: string;
}

/** A new token. */
export interface TokenResponse {
  /** The token. */
  readonly access_token: string;
  /** How to send it. */
  readonly token_type: "Bearer";
  /** Its lifetime, in s. */
  readonly expires_in: number;
  /** Its scopes, separated by spaces. */
  readonly scope: string;
  /** Gets the next token. */
  readonly refresh_token?: string;
}

/** Whether a token is valid, and if so, its claims. */
export type Introspection = { readonly active: boolean } & Readonly<Record<string, unknown>>;

/** What a refresh token stands for. */
interface Grant {
  readonly id: string;
  readonly scopes: readonly string[];
  /** The claim `sid` of the account's tokens. A change of the account revokes it. */
  readonly session: string;
}

interface StoredAccount extends Grant {
  /** SHA-256 of the secret. A secret has 256 random bits, so a slow hash would add nothing. */
  readonly hash: string;
}

/** Lifetime of a refresh token, in ms: 30 days. */
const REFRESH_TTL = 2_592_000_000;
const OFFLINE = "offline_access";

/** Type of the detail that has the OAuth error code. */
export const OAUTH_ERROR = "muon.auth.OAuthError";

/** Returns an error with a code of RFC 6749 §5.2. */
export function oauthError(code: string, message: string): MuonError {
  const status = code === "invalid_client" || code === "invalid_grant"
    ? "unauthenticated"
    : "invalid_argument";
  return new MuonError(status, message, { id: "muon.auth", details: [{ type: OAUTH_ERROR, value: code }] });
}

/** The accounts in the store. */
export class Accounts {
  /** Signs their tokens. */
  readonly signer: StoreAuth;
  readonly #entropy: Entropy;
  readonly #accounts: Documents<StoredAccount>;
  readonly #grants: Documents<Grant>;
  readonly #changes: Changes;

  constructor({ use, system, log }: ResourceContext, signer: StoreAuth) {
    const store = use(stores).of(BUCKET);
    this.signer = signer;
    this.#entropy = system.entropy;
    this.#accounts = new Documents(store, ACCOUNTS);
    this.#grants = new Documents(store, REFRESH_TOKENS);
    this.#changes = new Changes({ system, log }, { store, topic: authChanged });
  }

  async create(
    id: string,
    scopes: readonly string[],
    { author }: AuthorOptions = {},
  ): Promise<ServiceAccount> {
    const secret = this.#newSecret();
    const account = { id, scopes, hash: hashOf(secret), session: uuid(this.#entropy) };
    const step = this.#accounts.step(id, account, { revision: 0 });
    if (await this.#changes.commit(step, { action: "account.created", id, author, after: { scopes } })) {
      return { id, scopes, secret };
    }
    throw new MuonError("already_exists", `The account "${id}" exists`, { id: "muon.auth" });
  }

  async read(id: string): Promise<ServiceAccount> {
    return { id, scopes: (await this.#existing(id)).value.scopes };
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
      const { value: old, revision } = await this.#existing(id);
      const { scopes = old.scopes } = change;
      const account = {
        id,
        scopes,
        hash: secret === undefined ? old.hash : hashOf(secret),
        session: uuid(this.#entropy),
      };
      // First, so that no old token survives if this process dies between the two writes.
      await this.signer.revokeId(old.session, TOKEN_TTL);
      const done = await this.#changes.commit(this.#accounts.step(id, account, { revision }), {
        action: "account.updated",
        id,
        author: change.author,
        before: { scopes: old.scopes },
        after: { scopes, rotated: secret !== undefined },
      });
      if (done) {
        return { id, scopes, ...(secret === undefined ? {} : { secret }) };
      }
    }
  }

  async delete(id: string, { author }: AuthorOptions = {}): Promise<void> {
    for (;;) {
      const { value: { session, scopes }, revision } = await this.#existing(id);
      await this.signer.revokeId(session, TOKEN_TTL);
      const step = this.#accounts.step(id, null, { revision });
      if (await this.#changes.commit(step, { action: "account.deleted", id, author, before: { scopes } })) {
        return;
      }
    }
  }

  /** @throws {MuonError} `unauthenticated`, with the same message for a wrong id and a wrong secret. */
  async authenticate({ client_id: id = "", client_secret: secret = "" }: ClientRequest): Promise<Grant> {
    const hash = hashOf(secret);
    const account = ID.test(id) ? (await this.#accounts.get(id))?.value : undefined;
    // The time of this comparison can reveal a part of the hash, but nothing of the secret.
    if (account?.hash !== hash) throw oauthError("invalid_client", "The account's id or secret is wrong");
    return { id, scopes: account.scopes, session: account.session };
  }

  /** @param issuer The claim `iss`, if it is not the signer's. */
  async token(request: TokenRequest, issuer?: string): Promise<TokenResponse> {
    const { grant_type: type, scope = "", refresh_token = "" } = request;
    if (type !== "client_credentials" && type !== "refresh_token") {
      throw oauthError(
        type === undefined ? "invalid_request" : "unsupported_grant_type",
        "grant_type must be client_credentials or refresh_token",
      );
    }
    const account = await this.authenticate(request);
    const asked = new Set(scope.split(" ").filter((one) => one !== ""));
    const offline = asked.delete(OFFLINE) || type === "refresh_token";
    const grant = type === "refresh_token"
      ? await this.#redeem(refresh_token, { account, asked })
      : { ...account, scopes: narrow(account, asked) };
    const scopes = narrow(grant, asked);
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
    if (!offline) return response;
    const next = this.#newSecret();
    await this.#grants.write(hashOf(next), grant, { ttl: REFRESH_TTL });
    return { ...response, refresh_token: next };
  }

  async introspect(token: string): Promise<Introspection> {
    const found = await this.signer.inspect(token);
    return { ...found?.account.claims, active: found !== undefined };
  }

  /** Revokes an access token or a refresh token. With `of`, only if it belongs to that account. */
  async revoke(
    token: string,
    { of, author = of }: AuthorOptions & { readonly of?: string } = {},
  ): Promise<void> {
    const hash = hashOf(token);
    const grant = (await this.#grants.get(hash))?.value;
    const holder = grant ?? (await this.signer.inspect(token))?.account.claims;
    if (holder === undefined) return;
    if (of !== undefined && of !== ("client_id" in holder ? holder.client_id : grant?.id)) {
      throw oauthError("unauthorized_client", "The token belongs to another account");
    }
    if (grant === undefined) return await this.signer.revoke(token, { author });
    await this.#changes.commit(this.#grants.step(hash, null), {
      action: "token.revoked",
      id: grant.id,
      author,
    });
  }

  /** Uses up a refresh token. Of two requests with the same one, one fails. */
  async #redeem(
    token: string,
    { account, asked }: { readonly account: Grant; readonly asked: ReadonlySet<string> },
  ): Promise<Grant> {
    const hash = hashOf(token);
    const found = await this.#grants.get(hash);
    if (found?.value.session === account.session) {
      narrow(found.value, asked);
      if (await this.#grants.write(hash, null, { revision: found.revision })) return found.value;
    }
    throw oauthError("invalid_grant", "The refresh token is unknown, used, expired or revoked");
  }

  async #existing(id: string): Promise<{ readonly value: StoredAccount; readonly revision: number }> {
    const found = await this.#accounts.get(id);
    if (found === undefined) {
      throw new MuonError("not_found", `There is no account "${id}"`, { id: "muon.auth" });
    }
    return found;
  }

  #newSecret(): string {
    return toHex(this.#entropy.fill(new Uint8Array(32)));
  }
}

/** Returns the scopes that were asked for, or all of the grant. Throws if the grant lacks one. */
function narrow(grant: Grant, asked: ReadonlySet<string>): readonly string[] {
  const missing = [...asked].find((scope) => !grant.scopes.includes(scope));
  if (missing !== undefined) {
    throw oauthError("invalid_scope", `The scope ${missing} was not granted to ${grant.id}`);
  }
  return asked.size === 0 ? grant.scopes : [...asked];
}

function hashOf(secret: string): string {
  return toHex(sha256(utf8(secret)));
}

/** The accounts. It rejects with `unimplemented` if another provider than `store:` issues the tokens. */
export const accounts: Resource<Promise<Accounts>> = {
  name: "accounts",
  async open(context) {
    const chosen = await context.use(provider);
    if (chosen instanceof StoreAuth) return new Accounts(context, chosen);
    throw unsupported("manage accounts, tokens and keys");
  },
};
