/**
 * What the store knows of each session: when its last token expires, and whether it has been ended.
 *
 * @module
 */

import type { Clock } from "../../runtime/system/clock.ts";
import { type Entropy, uuid } from "../../runtime/system/entropy.ts";
import { toHex, utf8 } from "../../runtime/util/bytes.ts";
import { sha256 } from "../../runtime/util/sha256.ts";
import { Documents } from "../kv/documents.ts";
import type { Store } from "../kv/stores.ts";
import type { Account } from "./auth.ts";
import { EXPIRY_MARGIN } from "./jwt.ts";
import { SESSIONS } from "./layout.ts";

/** Names a session. */
export interface Session {
  /** The id of its account. */
  readonly account: string;
  /** The claim `sid` of its tokens. */
  readonly sid: string;
}

interface SessionRecord {
  readonly sid: string;
  /** When its last token expires, in ms since 1970. */
  readonly expires: number;
  /** Whether it gets no further token. */
  readonly closed: boolean;
}

/** Service accounts and programs also write the claim `sid`, and have no record. */
const SID_PREFIX = "muon-session-";
/** How many records one read returns. */
const PAGE = 100;

/** Returns the claim `sid` for a new session. */
export function newSid(entropy: Entropy): string {
  return SID_PREFIX + uuid(entropy);
}

/** Returns the session that a token's account names; `undefined` if the token belongs to no session. */
export function sessionOf({ id, claims: { sid } }: Account): Session | undefined {
  return typeof sid === "string" && sid.startsWith(SID_PREFIX) ? { account: id, sid } : undefined;
}

/** The records of all sessions. Each expires shortly after the last token of its session. */
export class SessionRecords {
  readonly #records: Documents<SessionRecord>;
  readonly #clock: Clock;

  constructor(store: Store, clock: Clock) {
    this.#records = new Documents(store, SESSIONS);
    this.#clock = clock;
  }

  /** Records a new session with the expiry of its first token. */
  async create(session: Session, expires: number): Promise<void> {
    const record = { sid: session.sid, expires, closed: false };
    await this.#records.write(keyOf(session), record, { ttl: this.#ttlOf(record) });
  }

  /** Records the expiry of a further token. Returns `false` if the session is closed or has expired. */
  async extend(session: Session, expires: number): Promise<boolean> {
    const record = await this.#update(
      session,
      (old) => ({ ...old, expires: Math.max(old.expires, expires) }),
    );
    return record?.closed === false;
  }

  /** Refuses further tokens. Returns the final {@link SessionRecords.expiryOf} the session. */
  async close(session: Session): Promise<number> {
    return (await this.#update(session, (old) => ({ ...old, closed: true })))?.expires ?? 0;
  }

  /** Returns when the last token of a session expires, in ms since 1970; 0 if the session has no record. */
  async expiryOf(session: Session): Promise<number> {
    return (await this.#records.get(keyOf(session)))?.value.expires ?? 0;
  }

  /** Returns the sessions of an account, also the closed sessions. */
  async *of(account: string): AsyncIterable<Session> {
    const prefix = prefixOf(account);
    let after: string | undefined;
    for (;;) {
      const page = await this.#records.list({ prefix, after, limit: PAGE });
      for (const { sid } of page) yield { account, sid };
      if (page.length < PAGE) return;
      after = prefix + page.at(-1)!.sid;
    }
  }

  /** Changes a record unless it is closed, and returns it as it is then. */
  async #update(
    session: Session,
    change: (old: SessionRecord) => SessionRecord,
  ): Promise<SessionRecord | undefined> {
    const key = keyOf(session);
    for (;;) {
      const found = await this.#records.get(key);
      if (found === undefined || found.value.closed) return found?.value;
      const record = change(found.value);
      const conditions = { revision: found.revision, ttl: this.#ttlOf(record) };
      if (await this.#records.write(key, record, conditions)) return record;
    }
  }

  #ttlOf({ expires }: SessionRecord): number {
    return Math.max(0, Math.ceil(expires - this.#clock.wall())) + EXPIRY_MARGIN;
  }
}

/** The id of an account may have any length and any character. */
function prefixOf(account: string): string {
  return `${toHex(sha256(utf8(account)))}/`;
}

function keyOf({ account, sid }: Session): string {
  return prefixOf(account) + sid;
}
