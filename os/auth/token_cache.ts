/**
 * Caches verified tokens, so that a token that was seen before needs no cryptography.
 *
 * @module
 */

import { tokenIn } from "../../runtime/config/token_scheme.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { deepFreeze } from "../shared/freeze.ts";
import { type Account, invalidToken, type VerifiedToken } from "./auth.ts";

/**
 * The maximum number of entries in a cache. A {@link TokenCache} may have more, as long as they fit in
 * {@link MAX_TOKEN_BYTES}.
 */
const MAX_CACHE_ENTRIES = 10_000;
/**
 * A {@link TokenCache} may grow beyond {@link MAX_CACHE_ENTRIES} entries as long as its tokens have at most this many
 * bytes in total.
 */
const MAX_TOKEN_BYTES = 33_554_432;
/** Each token counts as at least this many bytes, because a short token may stand for a large account. */
const MIN_BYTES_PER_TOKEN = 1_024;

/** Adds an entry to a cache. A full cache drops its oldest entry. */
export function addToBoundedCache<T>(cache: Map<string, T>, key: string, value: T): void {
  if (cache.size >= MAX_CACHE_ENTRIES) cache.delete(cache.keys().next().value!);
  cache.set(key, value);
}

/** How a {@link TokenCache} verifies tokens. */
export interface Verifier {
  /** Verifies the token of a new call. */
  verify(token: string): Promise<VerifiedToken>;
  /** Verifies a token, but ignores its time claims. Returns `undefined` if the provider cannot do that. */
  verifyExpired(token: string): Promise<VerifiedToken | undefined>;
  /** Whether an open stream ends when its token expires. */
  readonly endsExpiredStreams: boolean;
  /** An `authorization` scheme that is accepted in addition to `Bearer`. */
  readonly scheme: string;
}

/** Verifies each token once, and caches the result. */
export class TokenCache {
  readonly #verifier: Verifier;
  readonly #clock: Clock;
  /** The verified tokens, keyed by the whole value of `authorization`, so that a cached token needs no parsing. */
  readonly #tokensByAuthorization = new Map<string, VerifiedToken>();
  #bytes = 0;

  constructor(verifier: Verifier, clock: Clock) {
    this.#verifier = verifier;
    this.#clock = clock;
  }

  /** Returns the account for the value of an `authorization` header. The result is synchronous if the token is cached. */
  authenticate(authorization: string): Account | Promise<Account> {
    const cachedToken = this.#tokensByAuthorization.get(authorization);
    const isValid = cachedToken !== undefined && cachedToken.expires > this.#clock.wall() &&
      cachedToken.isCurrent?.() !== false;
    return isValid ? cachedToken.account : this.#verifyAndCache(authorization);
  }

  /**
   * Checks the token of an open stream again, and returns its current account.
   *
   * @param admitted The account with which the stream was opened.
   * @throws {MuonError} `unauthenticated` if the stream must end.
   */
  async recheck(authorization: string, admitted: Account): Promise<Account> {
    if (!this.#hasExpired(admitted)) return await this.authenticate(authorization);
    if (this.#verifier.endsExpiredStreams) throw invalidToken("it has expired");
    const cachedToken = this.#tokensByAuthorization.get(authorization);
    if (cachedToken?.isCurrent?.() === true) return cachedToken.account;
    const verifiedToken = await this.#verifier.verifyExpired(tokenIn(authorization, this.#verifier.scheme)!);
    if (verifiedToken === undefined) return admitted;
    // Cache the result as already expired, so that it admits no new call, whatever expiry the provider reports.
    this.#add(authorization, { ...verifiedToken, expires: 0 });
    return deepFreeze(verifiedToken.account);
  }

  #hasExpired({ claims }: Account): boolean {
    return typeof claims?.exp === "number" && claims.exp * 1_000 <= this.#clock.wall();
  }

  async #verifyAndCache(authorization: string): Promise<Account> {
    this.#delete(authorization);
    const { scheme } = this.#verifier;
    const token = tokenIn(authorization, scheme);
    if (token === undefined) throw invalidToken(`send it as authorization: ${scheme} TOKEN`);
    const verifiedToken = await this.#verifier.verify(token);
    this.#add(authorization, verifiedToken);
    return deepFreeze(verifiedToken.account);
  }

  /**
   * Adds a token. Once the cache has {@link MAX_CACHE_ENTRIES} entries, it drops its oldest tokens if they have expired
   * or the byte limit is exceeded.
   */
  #add(authorization: string, verifiedToken: VerifiedToken): void {
    this.#delete(authorization);
    this.#bytes += Math.max(authorization.length, MIN_BYTES_PER_TOKEN);
    while (this.#tokensByAuthorization.size >= MAX_CACHE_ENTRIES) {
      const [oldestAuthorization, { expires }] = this.#tokensByAuthorization.entries().next().value!;
      if (this.#bytes <= MAX_TOKEN_BYTES && expires > this.#clock.wall()) break;
      this.#delete(oldestAuthorization);
    }
    this.#tokensByAuthorization.set(authorization, verifiedToken);
  }

  #delete(authorization: string): void {
    if (this.#tokensByAuthorization.delete(authorization)) {
      this.#bytes -= Math.max(authorization.length, MIN_BYTES_PER_TOKEN);
    }
  }
}
