/**
 * The default auth provider, `store:`. It signs tokens with an Ed25519 key in the store that `--kv` chooses.
 *
 * @module
 */

import { MuonError, valueText } from "../../runtime/model/errors.ts";
import { definePlugin, type PluginContext } from "../../runtime/plugin/plugin.ts";
import { outsideOfTime } from "../../runtime/system/clock.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { type AuthorOptions, Changes } from "../changes.ts";
import { secureUrl } from "../fetch.ts";
import { Documents } from "../kv/documents.ts";
import type { KvStep } from "../store/kv.ts";
import { Mirror } from "../kv/mirror.ts";
import { stores } from "../kv/stores.ts";
import {
  type Account,
  audience,
  type AuthProvider,
  checkScopes,
  invalidToken,
  type IssuedToken,
  type IssueOptions,
  type Login,
  type NewAccount,
  TOKEN_TTL,
  type VerifiedToken,
} from "./auth.ts";
import { accountIn } from "./claims.ts";
import { osCredentials } from "./credentials.ts";
import {
  checkJose,
  EXPIRY_MARGIN,
  generateKey,
  type Jwk,
  type JwtClaims,
  signJwt,
  verifyJwt,
} from "./jwt.ts";
import { authChanged, BUCKET, PUBLIC_KEYS, REVOKED, SECRETS, SIGNING_KEY } from "./layout.ts";
import { type Session, sessionOf, SessionRecords } from "./session_records.ts";
import { remember } from "./token_cache.ts";

const IGNORED_AUDIENCE = {
  message:
    "the claim aud is ignored, and every issued token is a login; for a link, keep a random code in a bucket",
};

type Context = PluginContext<Record<never, never>, "auth">;

const THUMBPRINT = /^[\w-]{43}$/;

/** A token whose signature is valid. */
interface Signed {
  /** The thumbprint of the key. */
  readonly keyId: string;
  readonly claims: JwtClaims;
}

/** Issues and verifies tokens. Public keys and revocations are watched, so verifying does not wait for the store. */
export class StoreAuth implements AuthProvider {
  /** The public URL of `muon.auth`, from `--auth store:https://auth.example`. */
  readonly issuer: string | undefined;
  /** The records of sessions. */
  readonly sessions: SessionRecords;
  readonly #context: Context;
  readonly #audience: string;
  readonly #secrets: Documents<Jwk>;
  readonly #publicKeys: Documents<Jwk>;
  readonly #revocations: Documents<true>;
  readonly #record: Changes;
  readonly #keys: Mirror<Jwk>;
  readonly #revoked: Mirror<true>;
  /** On the edge, the tokens whose signatures and times earlier requests have verified. */
  readonly #signed: Map<string, Signed> | undefined;
  /** Counts the changes of keys and revocations. */
  #changes = 0;
  readonly #warned = new Map<object, unknown>();

  constructor(context: Context) {
    const { address, caller } = context;
    this.issuer = address && secureUrl(address, "The URL in --auth store:URL").href.replace(/\/$/, "");
    const store = caller.use(stores).of(BUCKET);
    const changed = () => void this.#changes++;
    this.#context = context;
    this.#audience = caller.use(audience);
    this.#secrets = new Documents(store, SECRETS);
    this.#publicKeys = new Documents(store, PUBLIC_KEYS);
    this.#revocations = new Documents(store, REVOKED);
    this.sessions = new SessionRecords(store, context.system.clock);
    const kept = store.recent<Map<string, Signed>>("signed tokens", Infinity);
    if (kept?.get() === undefined) kept?.set(new Map());
    this.#signed = kept?.get()?.value;
    this.#record = new Changes(context, { store, topic: authChanged });
    this.#keys = new Mirror(context, { store, prefix: PUBLIC_KEYS, parse: (key) => key as Jwk, changed });
    this.#revoked = new Mirror(context, { store, prefix: REVOKED, parse: () => true, changed });
  }

  async ready(): Promise<void> {
    await checkJose(this.#context.system.clock);
    await Promise.all([this.#keys.ready(), this.#revoked.ready()]);
  }

  async verify(token: string): Promise<VerifiedToken> {
    const verified = await this.#verify(token, { atAnyTime: false });
    return sessionOf(verified.account) === undefined
      ? verified
      : this.#currentUntil(verified, verified.expires);
  }

  async verifyExpired(token: string): Promise<VerifiedToken> {
    const verified = await this.#verify(token, { atAnyTime: true });
    const session = sessionOf(verified.account);
    if (session === undefined) return verified;
    // A stream must not outlast the record by which a logout of the account finds its session.
    const expiry = await this.sessions.expiryOf(session);
    if (expiry <= this.#context.system.clock.wall()) throw invalidToken("its session has expired");
    return this.#currentUntil(verified, expiry);
  }

  /** Makes open streams verify a token again after a time, in ms since 1970. */
  #currentUntil(verified: VerifiedToken, time: number): VerifiedToken {
    const { clock } = this.#context.system;
    return { ...verified, isCurrent: () => clock.wall() < time && verified.isCurrent!() };
  }

  async #verify(token: string, { atAnyTime }: { readonly atAnyTime: boolean }): Promise<VerifiedToken> {
    await checkJose(this.#context.system.clock);
    await Promise.all([this.#keys.load(), this.#revoked.load()]);
    const { keyId, claims } = await this.#verifySignature(token, atAnyTime);
    const account = this.accountOf(claims);
    const isRevoked = () =>
      [claims.jti, claims.sid].some((id) => typeof id === "string" && this.#revoked.entries.has(id));
    if (isRevoked()) throw invalidToken("it was revoked");
    let checked = -1;
    return {
      account,
      expires: Number(claims.exp) * 1_000,
      isCurrent: () => {
        if (!this.#keys.loaded || !this.#revoked.loaded) return false;
        if (checked !== this.#changes && this.#keys.entries.has(keyId) && !isRevoked()) {
          checked = this.#changes;
        }
        return checked === this.#changes;
      },
    };
  }

  async #verifySignature(token: string, atAnyTime: boolean): Promise<Signed> {
    const { clock } = this.#context.system;
    const known = this.#signed?.get(token);
    if (known && this.#keys.entries.has(known.keyId) && Number(known.claims.exp) * 1_000 > clock.wall()) {
      return known;
    }
    let keyId = "";
    const claims = await verifyJwt(token, async (kid = "") => {
      if (!THUMBPRINT.test(keyId = kid)) return [];
      // The watch may not have reported a new key yet.
      const key = this.#keys.entries.get(kid) ?? (await this.#publicKeys.get(kid))?.value;
      return key === undefined ? [] : [key];
    }, { clock, atAnyTime });
    if (this.#signed !== undefined && !atAnyTime) remember(this.#signed, token, { keyId, claims });
    return { keyId, claims };
  }

  accountOf(claims: Account["claims"]): Account {
    return accountIn(claims, { audiences: [this.#audience] });
  }

  async issue(
    { id, scopes = [], claims }: NewAccount,
    { ttl = TOKEN_TTL }: IssueOptions = {},
  ): Promise<string> {
    if (typeof id !== "string" || id === "") {
      throw new TypeError(`The id of an account must be a string: current value is ${valueText(id)}`);
    }
    if (!Number.isFinite(ttl) || ttl < 1_000) {
      throw new RangeError(
        `The ttl of a token must be at least 1000 ms and finite: current value is ${valueText(ttl)}`,
      );
    }
    checkScopes(scopes);
    this.#warnOfAudience(claims?.aud);
    const { caller, system: { clock, entropy, platform } } = this.#context;
    // `muon.kv` gives the key only to the user who runs it, and the edge has no key file.
    if (platform.runtime === "workers" && (await caller.use(stores).of(BUCKET).open()).name === "muon") {
      const input = { id, scopes, ttl, ...claims && { claims } };
      const options = { credentials: caller.use(osCredentials) };
      return (await caller.call<{ token: string }>("muon.auth", "Token.Issue", input, options)).token;
    }
    const key = await this.#signingKey();
    const iat = Math.floor(clock.wall() / 1_000);
    const own = {
      sub: id,
      aud: this.#audience,
      scope: scopes.join(" "),
      iat,
      exp: iat + Math.ceil(ttl / 1_000),
      jti: uuid(entropy),
    };
    return await outsideOfTime(clock, signJwt({ iss: this.issuer ?? "muon", ...claims, ...own }, key));
  }

  /** A program that sets `aud` expects that its token is good for nothing else. */
  #warnOfAudience(aud: unknown): void {
    if ([aud ?? []].flat().every((name) => name === this.#audience)) return;
    // The edge creates a provider for each request.
    const warned = this.#context.resources?.isolate?.memory ?? this.#warned;
    if (warned.has(IGNORED_AUDIENCE)) return;
    warned.set(IGNORED_AUDIENCE, true);
    this.#context.log.warn(IGNORED_AUDIENCE.message);
  }

  /** Like {@link StoreAuth.verify}, but returns `undefined` for a token that is not valid. */
  inspect(token: string): Promise<VerifiedToken | undefined> {
    return this.verify(token).catch(ignoreInvalid);
  }

  async revoke(token: string, { author }: AuthorOptions = {}): Promise<void> {
    // An expired token may still have open streams.
    const found = await this.#verify(token, { atAnyTime: true }).catch(ignoreInvalid);
    if (found === undefined) return;
    const { account: { id, claims: { jti } }, expires } = found;
    const step = this.#revocation(String(jti), Math.max(0, expires - this.#context.system.clock.wall()));
    await this.#record.commit(step, { action: "token.revoked", id, author, before: { jti } });
    this.#revoked.written(String(jti), true);
  }

  /** Returns the account of a token that this provider has signed, even if the token is expired or revoked. */
  async signedAccount(token: string | undefined): Promise<Account | undefined> {
    if (token === undefined) return undefined;
    await checkJose(this.#context.system.clock);
    return await this.#verifySignature(token, true).then(({ claims }) => this.accountOf(claims)).catch(
      ignoreInvalid,
    );
  }

  /**
   * Revokes all tokens of a session.
   *
   * @param options `atLeastUntil`: the expiry of a known token, in case a restored store lacks the session's record.
   */
  async endSession(
    session: Session,
    { author, atLeastUntil = 0 }: AuthorOptions & { readonly atLeastUntil?: number },
  ): Promise<void> {
    const { account: id, sid } = session;
    await this.#revoked.load();
    // The session is closed first, so that no token can be issued that outlasts the revocation.
    const expiry = Math.max(await this.sessions.close(session), atLeastUntil);
    const step = this.#revocation(sid, Math.max(0, expiry - this.#context.system.clock.wall()));
    // A repeated logout writes and records nothing.
    await this.#record.commit({ ...step, revision: 0 }, {
      action: "session.ended",
      id,
      author,
      before: { sid },
    });
    this.#revoked.written(sid, true);
  }

  /** Revokes the tokens that have an id as `jti` or `sid`. They must expire within `ttl` ms. */
  async revokeId(id: string, ttl: number): Promise<void> {
    await this.#revocations.write(id, true, { ttl: Math.ceil(ttl) + EXPIRY_MARGIN });
  }

  #revocation(id: string, ttl: number): KvStep {
    return this.#revocations.step(id, true, { ttl: Math.ceil(ttl) + EXPIRY_MARGIN });
  }

  async login({ id, secret, scopes }: Login): Promise<IssuedToken> {
    const response = await this.#context.caller.call<{ access_token: string; expires_in: number }>(
      "muon.auth",
      "Oauth2.Token",
      {
        grant_type: "client_credentials",
        client_id: id,
        client_secret: secret,
        scope: scopes.join(" "),
      },
    );
    return { token: response.access_token, ttl: response.expires_in * 1_000 };
  }

  /** Returns the public keys. Creates the first one, so that no client caches an empty list. */
  async publicKeys(): Promise<readonly Jwk[]> {
    await this.#signingKey();
    return await this.#publicKeys.list();
  }

  /** Replaces the signing key. Tokens of the previous key stay valid for `grace` ms; with 0, those of all older keys end now. */
  async rotate(grace: number, { author }: AuthorOptions = {}): Promise<void> {
    for (;;) {
      const old = await this.#secrets.get(SIGNING_KEY);
      const all = await this.#publicKeys.list();
      if (!await this.#createKey(old?.revision ?? 0, { author, grace })) continue;
      for (const key of all) {
        if (grace === 0) await this.#publicKeys.write(key.kid!, null);
        else if (key.kid === old?.value.kid) await this.#publicKeys.write(key.kid!, key, { ttl: grace });
      }
      return;
    }
  }

  /** Reads the key for each token, because another process may have replaced it. */
  async #signingKey(): Promise<Jwk> {
    for (;;) {
      const found = await this.#secrets.get(SIGNING_KEY);
      if (found !== undefined) return found.value;
      await this.#createKey(0);
    }
  }

  /** Returns `false` if another process was faster. The public key comes first, so that each token can be verified. */
  async #createKey(
    revision: number,
    rotation?: AuthorOptions & { readonly grace: number },
  ): Promise<boolean> {
    const key = await outsideOfTime(this.#context.system.clock, generateKey());
    const { d: _private, ...publicKey } = key;
    await this.#publicKeys.write(key.kid!, publicKey);
    const written = rotation === undefined
      ? this.#secrets.write(SIGNING_KEY, key, { revision })
      : this.#record.commit(this.#secrets.step(SIGNING_KEY, key, { revision }), {
        action: "key.rotated",
        id: key.kid!,
        author: rotation.author,
        after: { grace: rotation.grace },
      });
    if (await written) {
      this.#context.log.warn(
        "created a signing key in the store: anyone who can read the store can sign tokens. To use an OpenID provider, set --auth",
      );
      return true;
    }
    await this.#publicKeys.write(key.kid!, null);
    return false;
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#keys[Symbol.dispose]();
    this.#revoked[Symbol.dispose]();
    return Promise.resolve();
  }
}

function ignoreInvalid(error: unknown): undefined {
  if (error instanceof MuonError && error.status === "unauthenticated") return undefined;
  throw error;
}

export default definePlugin({ kind: "auth", name: "store", create: (context) => new StoreAuth(context) });
