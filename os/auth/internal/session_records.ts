/**
 * What the store knows of each session: when its last token expires, and whether it has been ended.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import { type Entropy, uuid } from "../../../runtime/base/system/entropy.ts";
import { toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { sha256 } from "../../../runtime/base/util/sha256.ts";
import { JsonDocuments } from "../../kv/documents.ts";
import type { Store } from "../../kv/stores.ts";
import type { Account } from "../auth.ts";
import { EXPIRY_MARGIN } from "../jwt.ts";
import { SESSIONS_PREFIX } from "../layout.ts";

/** Identifies a session. */
export interface Session {
  /** The id of the session's account. */
  readonly account: string;
  /** The claim `sid` of the session's tokens. */
  readonly sid: string;
}

interface SessionRecord {
  readonly sid: string;
  /** When the session's last token expires, in ms since 1970. */
  readonly expires: number;
  /** Whether the session has been ended, so that it gets no further tokens. */
  readonly closed: boolean;
}

/**
 * The prefix of the claim `sid` of muon's sessions. Service accounts and programs also set `sid`, but their values have
 * no session record.
 */
const SID_PREFIX = "muon-session-";
/** How many records one read returns. */
const PAGE_SIZE = 100;

/** Returns the claim `sid` for a new session. */
export function newSid(entropy: Entropy): string {
  return SID_PREFIX + uuid(entropy);
}

/** Returns the session to which a token's account belongs, or `undefined` if the token belongs to no session. */
export function sessionOf({ id, claims: { sid } }: Account): Session | undefined {
  return typeof sid === "string" && sid.startsWith(SID_PREFIX) ? { account: id, sid } : undefined;
}

/** The records of all sessions. Each expires shortly after the last token of its session. */
export class SessionRecords {
  readonly #records: JsonDocuments<SessionRecord>;
  readonly #clock: Clock;

  constructor(store: Store, clock: Clock) {
    this.#records = new JsonDocuments(store, SESSIONS_PREFIX);
    this.#clock = clock;
  }

  /** Records a new session with the expiry of its first token. */
  async create(session: Session, expires: number): Promise<void> {
    const record = { sid: session.sid, expires, closed: false };
    await this.#records.write(keyOf(session), record, { ttl: this.#ttlOf(record) });
  }

  /** Records the expiry of a further token. Returns `false` if the session is closed or has expired. */
  async extend(session: Session, expires: number): Promise<boolean> {
    const record = await this.#updateRecord(
      session,
      (old) => ({ ...old, expires: Math.max(old.expires, expires) }),
    );
    return record?.closed === false;
  }

  /**
   * Closes a session, so that it gets no further tokens. Returns when its last token expires, as
   * {@link SessionRecords.expiryOf} does.
   */
  async close(session: Session): Promise<number> {
    return (await this.#updateRecord(session, (old) => ({ ...old, closed: true })))?.expires ?? 0;
  }

  /** Returns when the last token of a session expires, in ms since 1970; 0 if the session has no record. */
  async expiryOf(session: Session): Promise<number> {
    return (await this.#records.get(keyOf(session)))?.value.expires ?? 0;
  }

  /** Yields the sessions of an account, including closed sessions. */
  async *of(account: string): AsyncIterable<Session> {
    const prefix = prefixOf(account);
    let after: string | undefined;
    for (;;) {
      const page = await this.#records.list({ prefix, after, limit: PAGE_SIZE });
      for (const { sid } of page) yield { account, sid };
      if (page.length < PAGE_SIZE) return;
      after = prefix + page.at(-1)!.sid;
    }
  }

  /** Changes a session's record unless the session is closed. Returns the resulting record. */
  async #updateRecord(
    session: Session,
    change: (old: SessionRecord) => SessionRecord,
  ): Promise<SessionRecord | undefined> {
    const key = keyOf(session);
    for (;;) {
      const entry = await this.#records.get(key);
      if (entry === undefined || entry.value.closed) return entry?.value;
      const record = change(entry.value);
      const writeOptions = { revision: entry.revision, ttl: this.#ttlOf(record) };
      if (await this.#records.write(key, record, writeOptions)) return record;
    }
  }

  #ttlOf({ expires }: SessionRecord): number {
    return Math.max(0, Math.ceil(expires - this.#clock.wall())) + EXPIRY_MARGIN;
  }
}

/**
 * Returns the key prefix of an account's sessions. The account's id is hashed, because it may have any length and any
 * characters.
 */
function prefixOf(account: string): string {
  return `${toHex(sha256(utf8(account)))}/`;
}

function keyOf({ account, sid }: Session): string {
  return prefixOf(account) + sid;
}
