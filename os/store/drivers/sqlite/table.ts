/**
 * The entries in an SQLite file, and the statements that read and write them.
 *
 * @module
 */

import type { KeyChange } from "../../bucket_feed.ts";
import {
  createTables,
  missingTables,
  type SqlDatabase,
  type SqlRunner,
  type SqlStatement,
  writeAtomically,
} from "../../../../runtime/system/database.ts";
import { byUtf8, type KvEntry, type KvListOptions, type KvStep, nextRevision } from "../../kv.ts";
import { dropIndexTables } from "../../sqlite_index.ts";
import { endOfRange } from "../../ranges.ts";
import { readPage } from "./pages.ts";

/** Version of the tables, stored in the file's `user_version`. */
const VERSION = 1;
/** Number of entries that are read at a time. */
export const PAGE = 256;
/** Number of changes that are kept for watches that have not read them yet. */
const REMEMBERED = 10_000;
/** Number of commits between two removals of old changes. */
const FORGET = 1_000;
/** Number of commits between two removals of expired entries. */
const SWEEP = 100;

/**
 * Creates the tables.
 *
 * kv: the entries.
 * change: the latest changes, for watches. The last one has the last revision.
 * forgotten: the last change that is no longer in `change`.
 */
export const TABLES = `
CREATE TABLE IF NOT EXISTS kv(key TEXT NOT NULL UNIQUE, revision INTEGER NOT NULL, expires REAL, value BLOB NOT NULL);
CREATE INDEX IF NOT EXISTS kv_expires ON kv(expires) WHERE expires IS NOT NULL;
CREATE TABLE IF NOT EXISTS change(revision INTEGER NOT NULL, key TEXT NOT NULL, PRIMARY KEY(revision, key)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS forgotten(revision INTEGER NOT NULL);
INSERT INTO forgotten SELECT 0 WHERE NOT EXISTS(SELECT 1 FROM forgotten);`;

/** Creates the tables that a file lacks, and marks its format. */
export const FILE_TABLES: string = `${TABLES}\nPRAGMA user_version=${VERSION};`;

/** The condition for entries that have not expired at the time of its parameter. */
export const ALIVE = "(expires IS NULL OR expires>?)";

/** Reads and writes entries. Writes must run in a transaction. */
export class KvTable {
  readonly #get: SqlStatement;
  readonly #differs: SqlStatement;
  readonly #expiryOf: SqlStatement;
  readonly #database: SqlRunner;
  /** The statements of lists, by their expression for the value. */
  readonly #lists = new Map<string, SqlStatement>();
  readonly #put: SqlStatement;
  readonly #delete: SqlStatement;
  readonly #extend: SqlStatement;
  readonly #note: SqlStatement;
  readonly #last: SqlStatement;
  readonly #since: SqlStatement;
  readonly #countSince: SqlStatement;
  readonly #expired: SqlStatement;
  readonly #nextExpiry: SqlStatement;
  readonly #forgotten: SqlStatement;
  readonly #oldest: SqlStatement;
  readonly #forget: readonly SqlStatement[];
  readonly #cleansUp: boolean;
  #commits = 0;

  /**
   * @param database It has the tables.
   * @param options `cleansUp`: whether some commits also remove old changes and expired entries. If not, the caller must.
   */
  constructor(database: SqlRunner, { cleansUp = true }: { readonly cleansUp?: boolean } = {}) {
    this.#cleansUp = cleansUp;
    this.#get = database.prepare(`SELECT value, revision FROM kv WHERE key=? AND ${ALIVE}`);
    // Most conditions hold, and a statement without a row is cheaper.
    this.#differs = database.prepare(
      `SELECT 1 WHERE coalesce((SELECT revision FROM kv WHERE key=? AND ${ALIVE}), 0) IS NOT ?`,
    );
    this.#expiryOf = database.prepare(`SELECT expires FROM kv WHERE key=? AND ${ALIVE}`);
    this.#database = database;
    this.#put = database.prepare(
      `INSERT INTO kv(key,revision,expires,value) VALUES(?,?,?,?)
       ON CONFLICT(key) DO UPDATE SET revision=excluded.revision, expires=excluded.expires, value=excluded.value`,
    );
    this.#delete = database.prepare("DELETE FROM kv WHERE key=?");
    this.#extend = database.prepare(`UPDATE kv SET expires=? WHERE key=? AND ${ALIVE}`);
    this.#note = database.prepare("INSERT OR IGNORE INTO change VALUES(?,?)");
    this.#last = database.prepare("SELECT revision FROM change ORDER BY revision DESC LIMIT 1");
    this.#since = database.prepare(
      "SELECT DISTINCT key FROM change WHERE revision>? AND key>=? AND key<? ORDER BY revision",
    );
    this.#countSince = database.prepare("SELECT count(*) AS n FROM change WHERE revision>?");
    this.#expired = database.prepare("SELECT key FROM kv WHERE expires<=? LIMIT 1000");
    this.#nextExpiry = database.prepare("SELECT min(expires) AS expires FROM kv WHERE expires IS NOT NULL");
    this.#forgotten = database.prepare("SELECT coalesce(max(revision), 0) AS revision FROM forgotten");
    this.#oldest = database.prepare(
      `SELECT revision FROM change ORDER BY revision DESC LIMIT 1 OFFSET ${REMEMBERED}`,
    );
    this.#forget = [
      database.prepare("DELETE FROM change WHERE revision<=?"),
      database.prepare("REPLACE INTO forgotten(rowid, revision) VALUES(1, ?)"),
    ];
  }

  /** Returns an entry. `now`: ms since the epoch. */
  get(key: string, now: number): KvEntry | undefined {
    const row = this.#get.get(key, now) as Omit<KvEntry, "key"> | undefined;
    return row === undefined ? undefined : { key, value: row.value, revision: row.revision };
  }

  /** Returns a page of the entries with a prefix, after a key. */
  list(
    prefix: string,
    { after = "", before, limit = PAGE, now }: KvListOptions & { readonly now: number },
  ): KvEntry[] {
    // SQLite seeks by only one of several lower bounds.
    const from = byUtf8(after, prefix) > 0 ? after : prefix;
    const end = endOfRange(prefix, before);
    return readPage((value, size) => this.#list(value).all(from, end, after, now, size), limit);
  }

  #list(value: string): SqlStatement {
    if (!this.#lists.has(value)) {
      const sql =
        `SELECT key, ${value} AS value, revision FROM kv WHERE key>=? AND key<? AND key<>? AND ${ALIVE} ORDER BY key LIMIT ?`;
      this.#lists.set(value, this.#database.prepare(sql));
    }
    return this.#lists.get(value)!;
  }

  /** Performs all steps or none. */
  commit(steps: readonly KvStep[], now: number): number | undefined {
    for (const { key, revision } of steps) {
      if (revision !== undefined && this.#differs.get(key, now, revision)) return undefined;
    }
    // Without a watch, nothing else removes expired entries.
    if (this.#cleansUp && this.#commits % SWEEP === 0) this.expire(now);
    const revision = this.#next(now);
    for (const { key, value, ttl, keepTtl } of steps) {
      const old = keepTtl && value ? this.#expiryOf.get(key, now) : undefined;
      const expires = old !== undefined ? old.expires as number | null : ttl === undefined ? null : now + ttl;
      if (value === undefined) {
        if (ttl !== undefined) this.#extend.run(expires, key, now);
        continue;
      }
      if (value === null) this.#delete.run(key);
      else this.#put.run(key, revision, expires, value);
      this.#note.run(revision, key);
    }
    return revision;
  }

  /** Returns the last revision. */
  revision(): number {
    return Number(this.#last.get()?.revision ?? this.#forgotten.get()!.revision);
  }

  /** Returns the changes of some keys after a revision, or `undefined` in their place if some are forgotten. */
  changes(
    wants: (key: string) => boolean,
    { since, now, prefix = "" }: { readonly since: number; readonly now: number; readonly prefix?: string },
  ): { readonly changes: readonly KeyChange[] | undefined; readonly revision: number } {
    const revision = this.revision();
    if (revision === since) return { changes: [], revision };
    const isForgotten = (): boolean => since < Number(this.#forgotten.get()!.revision);
    if (isForgotten() || since < 0 || revision < since) return { changes: undefined, revision };
    const keys = this.#since.all(since, prefix, endOfRange(prefix, undefined)).map(({ key }) => String(key))
      .filter(wants);
    // Another process may have removed changes between the two statements.
    if (isForgotten()) return { changes: undefined, revision };
    return { revision, changes: keys.map((key) => this.changeOf(key, now)) };
  }

  /** Returns the number of remembered changes after a revision. */
  countSince(since: number): number {
    return Number(this.#countSince.get(since)!.n);
  }

  /** Returns the change that leads to the present state of a key. */
  changeOf(key: string, now: number): KeyChange {
    const entry = this.get(key, now);
    return entry === undefined ? { type: "delete", key } : { type: "set", entry };
  }

  /** Removes the changes up to a revision. */
  forget(revision: number): void {
    for (const statement of this.#forget) statement.run(revision);
  }

  /** When the next entry expires, in ms since the epoch; `Infinity`: never. */
  nextExpiry(): number {
    return Number(this.#nextExpiry.get()!.expires ?? Infinity);
  }

  /** Deletes expired entries, so that watches report them. */
  expire(now: number): void {
    const keys = this.#expired.all(now);
    if (keys.length === 0) return;
    const revision = this.#next(now);
    for (const { key } of keys) {
      this.#delete.run(key!);
      this.#note.run(revision, key!);
    }
  }

  #next(now: number): number {
    const last = this.revision();
    if (this.#cleansUp && this.#commits++ % FORGET === 0) {
      const oldest = this.#oldest.get()?.revision;
      if (oldest !== undefined) this.forget(Number(oldest));
    }
    return nextRevision(last, now);
  }
}

/**
 * Creates the tables if the file is new, or if they were dropped.
 *
 * @throws {MuonError} `failed_precondition`, if a later version of muon has created them.
 */
export function prepareTables(database: SqlDatabase, path: string): void {
  createTables(database, {
    create: FILE_TABLES,
    version: VERSION,
    what: `the entries in "${path}"`,
  });
  if (missingTables(database, TABLES).length === 0) return;
  writeAtomically(database, () => {
    if (missingTables(database, TABLES).includes("kv")) dropIndexTables(database);
    database.exec(TABLES);
  });
}
