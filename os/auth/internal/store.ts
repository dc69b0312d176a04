/**
 * The default auth provider, `store:`. It signs tokens with an Ed25519 key in the store that `--kv` chooses.
 *
 * @module
 */

import { MuonError, valueText } from "../../../runtime/base/model/errors.ts";
import { definePlugin, type PluginContext } from "../../../runtime/plugin/plugin.ts";
import { outsideOfTime } from "../../../runtime/base/system/clock.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { type AuthorOptions, ChangeRecorder } from "../../shared/changes.ts";
import { secureUrl } from "../../shared/fetch.ts";
import { JsonDocuments } from "../../kv/documents.ts";
import type { KvStep } from "../../store/kv.ts";
import { Mirror } from "../../kv/mirror.ts";
import { stores } from "../../kv/stores.ts";
import { accountStreams } from "./account_streams.ts";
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
} from "../auth.ts";
import { accountFromClaims } from "../claims.ts";
import { osCredentials } from "../credentials.ts";
import {
  checkJose,
  EXPIRY_MARGIN,
  generateKey,
  type Jwk,
  type JwtClaims,
  signJwt,
  verifyJwt,
} from "../jwt.ts";
import {
  AUTH_BUCKET,
  authChanged,
  PUBLIC_KEYS_PREFIX,
  REVOKED_PREFIX,
  SECRETS_PREFIX,
  SIGNING_KEY,
} from "../layout.ts";
import { LOGOUT_CLAIM, Logouts } from "./logouts.ts";
import { type Session, sessionOf, SessionRecords } from "./session_records.ts";
import { addToBoundedCache } from "../token_cache.ts";

type Context = PluginContext<Record<never, never>, "auth">;

const THUMBPRINT_PATTERN = /^[\w-]{43}$/;

/** A token whose signature is valid. */
interface SignedToken {
  /** The thumbprint of the key that signed the token. */
  readonly keyId: string;
  readonly claims: JwtClaims;
}

/**
 * Issues and verifies tokens. It watches the public keys and the revocations, so that verifying a token does not wait
 * for the store.
 */
export class StoreAuth implements AuthProvider {
  /** The public URL of `muon.auth`, from `--auth store:https://auth.example`. */
  readonly issuer: string | undefined;
  /** The records of sessions. */
  readonly sessions: SessionRecords;
  /** The logouts that end the tokens without a session. */
  readonly logouts: Logouts;
  readonly #context: Context;
  readonly #audience: string;
  readonly #secrets: JsonDocuments<Jwk>;
  readonly #publicKeys: JsonDocuments<Jwk>;
  readonly #revocations: JsonDocuments<true>;
  readonly #changeRecorder: ChangeRecorder;
  readonly #publicKeyMirror: Mirror<Jwk>;
  readonly #revocationMirror: Mirror<unknown>;
  /** On the edge, caches the tokens whose signature and time claims earlier requests have verified. */
  readonly #verifiedSignatures: Map<string, SignedToken> | undefined;
  /** Counts the changes to public keys and revocations, so that a cached token is checked again only after a change. */
  #changeCount = 0;

  constructor(context: Context) {
    const { address, caller } = context;
    this.issuer = address && secureUrl(address, "The URL in --auth store:URL").href.replace(/\/$/, "");
    const store = caller.use(stores).of(AUTH_BUCKET);
    const onChange = (): void => void this.#changeCount++;
    this.#context = context;
    this.#audience = caller.use(audience);
    this.#secrets = new JsonDocuments(store, SECRETS_PREFIX);
    this.#publicKeys = new JsonDocuments(store, PUBLIC_KEYS_PREFIX);
    this.#revocations = new JsonDocuments(store, REVOKED_PREFIX);
    this.sessions = new SessionRecords(store, context.system.clock);
    const isolateCache = store.recent<Map<string, SignedToken>>("signed tokens", Infinity);
    if (isolateCache?.get() === undefined) isolateCache?.set(new Map());
    this.#verifiedSignatures = isolateCache?.get()?.value;
    this.#changeRecorder = new ChangeRecorder(context, { store, topic: authChanged });
    this.#publicKeyMirror = new Mirror(context, {
      store,
      prefix: PUBLIC_KEYS_PREFIX,
      parse: (key) => key as Jwk,
      changed: onChange,
    });
    this.#revocationMirror = new Mirror(context, {
      store,
      prefix: REVOKED_PREFIX,
      parse: (value) => value,
      changed: onChange,
    });
    this.logouts = new Logouts(store, this.#revocationMirror, context.system.clock);
  }

  async ready(): Promise<void> {
    await checkJose(this.#context.system.clock);
    await Promise.all([this.#publicKeyMirror.ready(), this.#revocationMirror.ready()]);
  }

  async verify(token: string): Promise<VerifiedToken> {
    const verifiedToken = await this.#verifyToken(token, { atAnyTime: false });
    return sessionOf(verifiedToken.account) === undefined
      ? await this.#checkLogouts(verifiedToken)
      : this.#currentUntil(verifiedToken, verifiedToken.expires);
  }

  async verifyExpired(token: string): Promise<VerifiedToken> {
    const verifiedToken = await this.#verifyToken(token, { atAnyTime: true });
    const session = sessionOf(verifiedToken.account);
    if (session === undefined) return await this.#checkLogouts(verifiedToken);
    // End the stream when its session expires. Otherwise the stream would outlive the session record, through which a
    // logout of the account finds the session.
    const expiresAt = await this.sessions.expiryOf(session);
    if (expiresAt <= this.#context.system.clock.wall()) throw invalidToken("its session has expired");
    return this.#currentUntil(verifiedToken, expiresAt);
  }

  /** Checks a token without a session against the logouts that are no longer watched. */
  async #checkLogouts(verifiedToken: VerifiedToken): Promise<VerifiedToken> {
    const watchedUntil = await this.logouts.watchedUntil(verifiedToken.account);
    if (watchedUntil === undefined) throw invalidToken("it was revoked");
    return this.#currentUntil(verifiedToken, watchedUntil);
  }

  /**
   * Returns a result that stops being current at `time` (ms since 1970), so that open streams then verify the token
   * again.
   */
  #currentUntil(verifiedToken: VerifiedToken, time: number): VerifiedToken {
    const { clock } = this.#context.system;
    return { ...verifiedToken, isCurrent: () => clock.wall() < time && verifiedToken.isCurrent!() };
  }

  async #verifyToken(token: string, { atAnyTime }: { readonly atAnyTime: boolean }): Promise<VerifiedToken> {
    await checkJose(this.#context.system.clock);
    await Promise.all([this.#publicKeyMirror.load(), this.#revocationMirror.load()]);
    const { keyId, claims } = await this.#verifySignature(token, atAnyTime);
    const account = this.accountOf(claims);
    const isRevoked = () =>
      [claims.jti, claims.sid].some((id) =>
        typeof id === "string" && this.#revocationMirror.entries.has(id)
      ) ||
      sessionOf(account) === undefined && this.logouts.hasEndedRecently(account);
    if (isRevoked()) throw invalidToken("it was revoked");
    let checkedAtChangeCount = -1;
    return {
      account,
      expires: Number(claims.exp) * 1_000,
      isCurrent: () => {
        if (!this.#publicKeyMirror.loaded || !this.#revocationMirror.loaded) return false;
        if (
          checkedAtChangeCount !== this.#changeCount && this.#publicKeyMirror.entries.has(keyId) &&
          !isRevoked()
        ) {
          checkedAtChangeCount = this.#changeCount;
        }
        return checkedAtChangeCount === this.#changeCount;
      },
    };
  }

  async #verifySignature(token: string, atAnyTime: boolean): Promise<SignedToken> {
    const { clock } = this.#context.system;
    const cachedVerification = this.#verifiedSignatures?.get(token);
    if (
      cachedVerification && this.#publicKeyMirror.entries.has(cachedVerification.keyId) &&
      Number(cachedVerification.claims.exp) * 1_000 > clock.wall()
    ) {
      return cachedVerification;
    }
    let keyId = "";
    const claims = await verifyJwt(token, async (kid = "") => {
      if (!THUMBPRINT_PATTERN.test(keyId = kid)) return [];
      // Fall back to reading the store, because the watch may not have reported a new key yet.
      const key = this.#publicKeyMirror.entries.get(kid) ?? (await this.#publicKeys.get(kid))?.value;
      return key === undefined ? [] : [key];
    }, { clock, atAnyTime });
    if (this.#verifiedSignatures !== undefined && !atAnyTime) {
      addToBoundedCache(this.#verifiedSignatures, token, { keyId, claims });
    }
    return { keyId, claims };
  }

  accountOf(claims: Account["claims"]): Account {
    return accountFromClaims(claims, { audiences: [this.#audience] });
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
    const { caller, system: { clock, entropy, platform } } = this.#context;
    // On the edge with the store `muon.kv`, let `muon.auth` sign the token. `muon.kv` gives the signing key only to the
    // user who runs it, and the edge has no key file to prove that.
    if (platform.runtime === "workers" && (await caller.use(stores).of(AUTH_BUCKET).open()).name === "muon") {
      const input = { id, scopes, ttl, ...claims && { claims } };
      const options = { credentials: caller.use(osCredentials) };
      return (await caller.call<{ token: string }>("muon.auth", "Token.Issue", input, options)).token;
    }
    const hasSession = sessionOf({ id, scopes, claims: claims ?? {} }) !== undefined;
    const [key, lastLogout] = await Promise.all([
      this.#signingKey(),
      hasSession ? undefined : this.logouts.lastTimeOf(id),
    ]);
    const iat = Math.floor(clock.wall() / 1_000);
    const standardClaims = {
      sub: id,
      aud: claims?.aud ?? this.#audience,
      scope: scopes.join(" "),
      iat,
      exp: iat + Math.ceil(ttl / 1_000),
      jti: uuid(entropy),
      [LOGOUT_CLAIM]: lastLogout,
    };
    return await outsideOfTime(
      clock,
      signJwt({ iss: this.issuer ?? "muon", ...claims, ...standardClaims }, key),
    );
  }

  /** Like {@link StoreAuth.verify}, but returns `undefined` for a token that is not valid. */
  inspect(token: string): Promise<VerifiedToken | undefined> {
    return this.verify(token).catch(ignoreInvalid);
  }

  async revoke(token: string, { author }: AuthorOptions = {}): Promise<void> {
    await checkJose(this.#context.system.clock);
    await Promise.all([this.#publicKeyMirror.load(), this.#revocationMirror.load()]);
    // Revoke an expired token too, because it may still have open streams, and a token of any audience.
    const signedToken = await this.#verifySignature(token, true).catch(ignoreInvalid);
    if (signedToken === undefined || this.#revocationMirror.entries.has(String(signedToken.claims.jti))) {
      return;
    }
    const { sub: id = "", jti, exp } = signedToken.claims;
    const expires = Number(exp) * 1_000;
    const step = this.#revocationStep(String(jti), Math.max(0, expires - this.#context.system.clock.wall()));
    await this.#changeRecorder.commit(step, { action: "token.revoked", id, author, before: { jti } });
    this.#revocationMirror.written(String(jti), true);
    await this.#context.caller.use(accountStreams).recheck(id);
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
   * @param options `atLeastUntil`: the revocation lasts at least until this time. Pass the expiry of a known token, in
   *   case a restored store lacks the session's record.
   */
  async endSession(
    session: Session,
    { author, atLeastUntil = 0 }: AuthorOptions & { readonly atLeastUntil?: number },
  ): Promise<void> {
    const { account: id, sid } = session;
    await this.#revocationMirror.load();
    // Close the session first, so that no new token can be issued that outlasts the revocation.
    const expiresAt = Math.max(await this.sessions.close(session), atLeastUntil);
    const step = this.#revocationStep(sid, Math.max(0, expiresAt - this.#context.system.clock.wall()));
    // Require revision 0, so that a repeated logout writes and records nothing.
    await this.#changeRecorder.commit({ ...step, revision: 0 }, {
      action: "session.ended",
      id,
      author,
      before: { sid },
    });
    this.#revocationMirror.written(sid, true);
    await this.#context.caller.use(accountStreams).recheck(id);
  }

  /**
   * Revokes the tokens whose claim `jti` or `sid` equals `id`. The revocation covers only tokens that expire within
   * `ttl` ms.
   */
  async revokeId(id: string, ttl: number): Promise<void> {
    await this.#revocations.write(id, true, { ttl: Math.ceil(ttl) + EXPIRY_MARGIN });
  }

  #revocationStep(id: string, ttl: number): KvStep {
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

  /** Returns the public keys. If there is no key yet, creates one, so that no client caches an empty list. */
  async publicKeys(): Promise<readonly Jwk[]> {
    await this.#signingKey();
    return await this.#publicKeys.list();
  }

  /**
   * Replaces the signing key. Tokens signed with the previous key stay valid for `grace` ms. If `grace` is 0, the
   * tokens of all older keys become invalid at once.
   */
  async rotate(grace: number, { author }: AuthorOptions = {}): Promise<void> {
    for (;;) {
      const oldKey = await this.#secrets.get(SIGNING_KEY);
      const oldPublicKeys = await this.#publicKeys.list();
      if (!await this.#createKey(oldKey?.revision ?? 0, { author, grace })) continue;
      for (const key of oldPublicKeys) {
        if (grace === 0) await this.#publicKeys.write(key.kid!, null);
        else if (key.kid === oldKey?.value.kid) await this.#publicKeys.write(key.kid!, key, { ttl: grace });
      }
      return;
    }
  }

  /**
   * Returns the signing key, and creates it if there is none. The key is read from the store for each token, because
   * another process may have replaced it.
   */
  async #signingKey(): Promise<Jwk> {
    for (;;) {
      const storedKey = await this.#secrets.get(SIGNING_KEY);
      if (storedKey !== undefined) return storedKey.value;
      await this.#createKey(0);
    }
  }

  /**
   * Creates and stores a signing key. Returns `false` if another process has stored one first. The public key is
   * written before the private key, so that every signed token can be verified.
   */
  async #createKey(
    revision: number,
    rotation?: AuthorOptions & { readonly grace: number },
  ): Promise<boolean> {
    const key = await outsideOfTime(this.#context.system.clock, generateKey());
    const { d: _private, ...publicKey } = key;
    await this.#publicKeys.write(key.kid!, publicKey);
    const pendingWrite = rotation === undefined
      ? this.#secrets.write(SIGNING_KEY, key, { revision })
      : this.#changeRecorder.commit(this.#secrets.step(SIGNING_KEY, key, { revision }), {
        action: "key.rotated",
        id: key.kid!,
        author: rotation.author,
        after: { grace: rotation.grace },
      });
    if (await pendingWrite) {
      this.#context.log.warn(
        "created a signing key in the store: anyone who can read the store can sign tokens. To use an OpenID provider, set --auth",
      );
      return true;
    }
    await this.#publicKeys.write(key.kid!, null);
    return false;
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#publicKeyMirror[Symbol.dispose]();
    this.#revocationMirror[Symbol.dispose]();
    return Promise.resolve();
  }
}

function ignoreInvalid(error: unknown): undefined {
  if (error instanceof MuonError && error.status === "unauthenticated") return undefined;
  throw error;
}

export default definePlugin({ kind: "auth", name: "store", create: (context) => new StoreAuth(context) });
