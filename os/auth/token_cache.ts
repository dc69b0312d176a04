/**
 * Remembers the tokens that were verified, so that a known one costs no cryptography.
 *
 * @module
 */

import { applies, type HasEdition } from "../../runtime/model/edition.ts";
import type { MuonError } from "../../runtime/model/errors.ts";
import { tokenIn } from "../../runtime/model/token_scheme.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { deepFreeze } from "../freeze.ts";
import { type Account, invalidToken, type VerifiedToken } from "./auth.ts";

/** Maximum number of entries of a cache. A {@link TokenCache} may have more, within {@link TOKEN_BYTES}. */
const MAX_CACHED = 10_000;
/** A {@link TokenCache} grows beyond {@link MAX_CACHED} entries as long as its tokens have at most this many bytes. */
const TOKEN_BYTES = 33_554_432;
/** Least bytes that a token counts, because a short token may stand for a large account. */
const LEAST_BYTES = 1_024;

/** Adds an entry to a cache. A full cache drops its oldest entry. */
export function remember<T>(cache: Map<string, T>, key: string, value: T): void {
  if (cache.size >= MAX_CACHED) cache.delete(cache.keys().next().value!);
  cache.set(key, value);
}

/** How a {@link TokenCache} verifies tokens. */
export interface Verifier {
  /** Verifies the token of a new call. */
  verify(token: string): Promise<VerifiedToken>;
  /** Verifies all but the times of a token; `undefined` if the provider cannot. */
  verifyExpired(token: string): Promise<VerifiedToken | undefined>;
  /** Whether an open stream ends when its token expires. `undefined`: the edition of its service decides. */
  readonly endsExpiredStreams: boolean | undefined;
  /** The scheme that tokens may have besides `Bearer`. */
  readonly scheme: string;
}

/** Verifies each token once. */
export class TokenCache {
  readonly #verifier: Verifier;
  readonly #clock: Clock;
  /** By the whole value of `authorization`, so that a known token needs no parsing. */
  readonly #tokens = new Map<string, VerifiedToken>();
  #bytes = 0;

  constructor(verifier: Verifier, clock: Clock) {
    this.#verifier = verifier;
    this.#clock = clock;
  }

  /** Returns the account for a value of `authorization`; without a promise, if the token is known. */
  authenticate(authorization: string): Account | Promise<Account> {
    const known = this.#tokens.get(authorization);
    const isValid = known !== undefined && known.expires > this.#clock.wall() &&
      known.isCurrent?.() !== false;
    return isValid ? known.account : this.#learn(authorization);
  }

  /**
   * Returns the account of an open stream as it is now.
   *
   * @param admitted The account with which the stream was opened.
   * @throws {MuonError} `unauthenticated` if the stream must end.
   */
  async recheck(authorization: string, admitted: Account): Promise<Account> {
    if (!this.#hasExpired(admitted)) return await this.authenticate(authorization);
    if (this.#verifier.endsExpiredStreams) throw invalidToken("it has expired");
    const known = this.#tokens.get(authorization);
    if (known?.isCurrent?.() === true) return known.account;
    const verified = await this.#verifier.verifyExpired(tokenIn(authorization, this.#verifier.scheme)!);
    if (verified === undefined) return admitted;
    // Whatever the provider says, this entry must admit no new call.
    this.#remember(authorization, { ...verified, expires: 0 });
    return deepFreeze(verified.account);
  }

  /** Returns the error that ends an open stream because of its service's edition, once its token has expired. */
  refusalByEdition(
    admitted: Pick<Account, "claims">,
    service: HasEdition | undefined,
  ): MuonError | undefined {
    const ends = this.#verifier.endsExpiredStreams === undefined && applies("expiringStream", service);
    return ends && this.#hasExpired(admitted) ? invalidToken("it has expired") : undefined;
  }

  #hasExpired({ claims }: Pick<Account, "claims">): boolean {
    return typeof claims?.exp === "number" && claims.exp * 1_000 <= this.#clock.wall();
  }

  async #learn(authorization: string): Promise<Account> {
    this.#forget(authorization);
    const { scheme } = this.#verifier;
    const token = tokenIn(authorization, scheme);
    if (token === undefined) throw invalidToken(`send it as authorization: ${scheme} TOKEN`);
    const verified = await this.#verifier.verify(token);
    this.#remember(authorization, verified);
    return deepFreeze(verified.account);
  }

  /** Adds a token. A large cache drops its oldest tokens if they have expired, or if it needs their room. */
  #remember(authorization: string, verified: VerifiedToken): void {
    this.#forget(authorization);
    this.#bytes += Math.max(authorization.length, LEAST_BYTES);
    while (this.#tokens.size >= MAX_CACHED) {
      const [oldest, { expires }] = this.#tokens.entries().next().value!;
      if (this.#bytes <= TOKEN_BYTES && expires > this.#clock.wall()) break;
      this.#forget(oldest);
    }
    this.#tokens.set(authorization, verified);
  }

  #forget(authorization: string): void {
    if (this.#tokens.delete(authorization)) this.#bytes -= Math.max(authorization.length, LEAST_BYTES);
  }
}
