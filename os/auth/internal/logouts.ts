/**
 * Ends the tokens of an account that belong to no session. Such tokens have no record and any lifetime, so the time of
 * the account's last logout is stored for good. A copy lies among the revocations, which each process watches. That copy
 * expires, so that the memory of a process does not grow with the number of accounts.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import { toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { sha256 } from "../../../runtime/base/util/sha256.ts";
import { JsonDocuments } from "../../kv/documents.ts";
import type { Mirror } from "../../kv/mirror.ts";
import type { Store } from "../../kv/stores.ts";
import type { Account } from "../auth.ts";
import { EXPIRY_MARGIN } from "../jwt.ts";
import { LOGOUTS_PREFIX, REVOKED_PREFIX } from "../layout.ts";

/**
 * The claim with the time of the last logout before a token was issued. It orders the two exactly, whereas `iat` has whole
 * seconds, and comes from another clock.
 */
export const LOGOUT_CLAIM = "muon_logout";
/** How long every process knows of a logout without reading the store, in ms. */
const WATCHED_TIME = 86_400_000;

/** A logout of an account from everywhere. */
interface Logout {
  /** In ms since 1970. It grows with each logout of the account. */
  readonly time: number;
  /** The claim `jti` of a token that stays valid. */
  readonly except?: unknown;
}

/** The last logout of each account. */
export class Logouts {
  readonly #records: JsonDocuments<Logout>;
  readonly #copies: JsonDocuments<Logout>;
  readonly #revocations: Mirror<unknown>;
  readonly #clock: Clock;

  /** @param revocations The watched entries under {@link REVOKED_PREFIX}. */
  constructor(store: Store, revocations: Mirror<unknown>, clock: Clock) {
    this.#records = new JsonDocuments(store, LOGOUTS_PREFIX);
    this.#copies = new JsonDocuments(store, REVOKED_PREFIX);
    this.#revocations = revocations;
    this.#clock = clock;
  }

  /** Ends the tokens that an account has got so far, except the one with the claim `jti`. */
  async add(id: string, except: unknown): Promise<void> {
    const key = keyOf(id);
    const logout = await this.#record(key, except);
    for (;;) {
      const copy = await this.#copies.get(key);
      // Never replace the copy of a later logout, which another process has just made.
      if (copy !== undefined && copy.value.time > logout.time) return;
      const conditions = { revision: copy?.revision ?? 0, ttl: WATCHED_TIME + EXPIRY_MARGIN };
      if (await this.#copies.write(key, logout, conditions)) return this.#revocations.written(key, logout);
    }
  }

  async #record(key: string, except: unknown): Promise<Logout> {
    for (;;) {
      const last = await this.#records.get(key);
      const logout = { time: Math.max(Math.floor(this.#clock.wall()), (last?.value.time ?? 0) + 1), except };
      if (await this.#records.write(key, logout, { revision: last?.revision ?? 0 })) return logout;
    }
  }

  /** Returns the value of {@link LOGOUT_CLAIM} for a new token. */
  async lastTimeOf(id: string): Promise<number | undefined> {
    return (await this.#records.get(keyOf(id)))?.value.time;
  }

  /** Whether a recent logout has ended a token. */
  hasEndedRecently({ id, claims }: Pick<Account, "id" | "claims">): boolean {
    return ends(this.#revocations.entries.get(keyOf(id)) as Logout | undefined, claims);
  }

  /**
   * Returns until when {@link Logouts.hasEndedRecently} knows all about a token, in ms since 1970. For an old token, this
   * reads the store, and returns `undefined` if an earlier logout has ended it.
   */
  async watchedUntil({ id, claims }: Pick<Account, "id" | "claims">): Promise<number | undefined> {
    const now = this.#clock.wall();
    const watchedUntil = Number(claims.iat) * 1_000 + WATCHED_TIME;
    if (now < watchedUntil) return watchedUntil;
    return ends((await this.#records.get(keyOf(id)))?.value, claims) ? undefined : now + WATCHED_TIME;
  }
}

function ends(logout: Logout | undefined, claims: Account["claims"]): boolean {
  if (logout === undefined || logout.except === claims.jti) return false;
  const knownLogout = claims[LOGOUT_CLAIM];
  // A token without the claim is from before the first logout, or from a process of 0.1.0.
  return typeof knownLogout === "number"
    ? knownLogout < logout.time
    : Number(claims.iat) * 1_000 <= logout.time;
}

/** The id is hashed, because it may have any length and any characters. */
function keyOf(id: string): string {
  return `account-${toHex(sha256(utf8(id)))}`;
}
