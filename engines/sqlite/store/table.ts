/**
 * The entries in an SQLite file, and the statements that read and write them.
 *
 * @module
 */

import type { KeyChange } from "../../../os/store/driver.ts";
import {
  createTables,
  missingTables,
  type SqlDatabase,
  type SqlRunner,
  type SqlStatement,
  writeAtomically,
} from "../../../runtime/base/system/database.ts";
import {
  byUtf8,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  markExpiring,
  nextRevision,
} from "../../../os/store/kv.ts";
import { dropIndexTables } from "./indexes.ts";
import { endOfRange } from "../../../os/store/search.ts";
import { readPage } from "./pages.ts";

/** Version of the tables, stored in the file's `user_version`. */
const SCHEMA_VERSION = 1;
/** The number of entries that are read at a time. */
export const SQLITE_PAGE_SIZE = 256;
/** The number of changes that the change log retains for watches that have not read them yet. */
const RETAINED_CHANGES = 10_000;
/** The number of commits between two prunings of the change log. */
const COMMITS_PER_PRUNE = 1_000;
/** Number of commits between two removals of expired entries. */
const COMMITS_PER_EXPIRY_SWEEP = 100;

/**
 * Creates the tables.
 *
 * `kv` holds the entries. `change` is the log of the latest changes, for watches, and its last row has the latest
 * revision. `forgotten` holds the revision of the last change that was pruned from `change`.
 */
export const CREATE_TABLES_SQL = `
CREATE TABLE IF NOT EXISTS kv(key TEXT NOT NULL UNIQUE, revision INTEGER NOT NULL, expires REAL, value BLOB NOT NULL);
CREATE INDEX IF NOT EXISTS kv_expires ON kv(expires) WHERE expires IS NOT NULL;
CREATE TABLE IF NOT EXISTS change(revision INTEGER NOT NULL, key TEXT NOT NULL, PRIMARY KEY(revision, key)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS forgotten(revision INTEGER NOT NULL);
INSERT INTO forgotten SELECT 0 WHERE NOT EXISTS(SELECT 1 FROM forgotten);`;

/** The SQL that creates the tables that a file lacks, and records the version of its format. */
export const CREATE_FILE_TABLES_SQL: string = `${CREATE_TABLES_SQL}\nPRAGMA user_version=${SCHEMA_VERSION};`;

/** The SQL condition that an entry has not expired at the time given as its parameter. */
export const NOT_EXPIRED_SQL = "(expires IS NULL OR expires>?)";

/** Reads and writes entries. Writes must run in a transaction. */
export class SqliteKvTable {
  readonly #get: SqlStatement;
  readonly #revisionDiffers: SqlStatement;
  readonly #expiryOf: SqlStatement;
  readonly #database: SqlRunner;
  /** The prepared statements for lists, by the SQL expression that they select as the value. */
  readonly #listStatements = new Map<string, SqlStatement>();
  readonly #putStatement: SqlStatement;
  readonly #delete: SqlStatement;
  readonly #extendExpiry: SqlStatement;
  readonly #logChange: SqlStatement;
  readonly #lastRevision: SqlStatement;
  readonly #keysChangedSince: SqlStatement;
  readonly #countSince: SqlStatement;
  readonly #expiredKeys: SqlStatement;
  readonly #nextExpiry: SqlStatement;
  readonly #lastPrunedRevision: SqlStatement;
  readonly #revisionToPrune: SqlStatement;
  readonly #pruneStatements: readonly SqlStatement[];
  readonly #cleansUp: boolean;
  #commitCount = 0;

  /**
   * @param database A database that already has the tables.
   * @param options `cleansUp`: whether some commits also remove old changes and expired entries. If not, the caller
   *   must do that.
   */
  constructor(database: SqlRunner, { cleansUp = true }: { readonly cleansUp?: boolean } = {}) {
    this.#cleansUp = cleansUp;
    this.#get = database.prepare(
      `SELECT value, revision, expires FROM kv WHERE key=? AND ${NOT_EXPIRED_SQL}`,
    );
    // Return a row only if the revision differs, because most conditions hold, and a statement that returns no row is
    // cheaper.
    this.#revisionDiffers = database.prepare(
      `SELECT 1 WHERE coalesce((SELECT revision FROM kv WHERE key=? AND ${NOT_EXPIRED_SQL}), 0) IS NOT ?`,
    );
    this.#expiryOf = database.prepare(`SELECT expires FROM kv WHERE key=? AND ${NOT_EXPIRED_SQL}`);
    this.#database = database;
    this.#putStatement = database.prepare(
      `INSERT INTO kv(key,revision,expires,value) VALUES(?,?,?,?)
       ON CONFLICT(key) DO UPDATE SET revision=excluded.revision, expires=excluded.expires, value=excluded.value`,
    );
    this.#delete = database.prepare("DELETE FROM kv WHERE key=?");
    this.#extendExpiry = database.prepare(`UPDATE kv SET expires=? WHERE key=? AND ${NOT_EXPIRED_SQL}`);
    this.#logChange = database.prepare("INSERT OR IGNORE INTO change VALUES(?,?)");
    this.#lastRevision = database.prepare("SELECT revision FROM change ORDER BY revision DESC LIMIT 1");
    this.#keysChangedSince = database.prepare(
      "SELECT DISTINCT key FROM change WHERE revision>? AND key>=? AND key<? ORDER BY revision",
    );
    this.#countSince = database.prepare("SELECT count(*) AS n FROM change WHERE revision>?");
    this.#expiredKeys = database.prepare("SELECT key FROM kv WHERE expires<=? LIMIT 1000");
    this.#nextExpiry = database.prepare("SELECT min(expires) AS expires FROM kv WHERE expires IS NOT NULL");
    this.#lastPrunedRevision = database.prepare(
      "SELECT coalesce(max(revision), 0) AS revision FROM forgotten",
    );
    this.#revisionToPrune = database.prepare(
      `SELECT revision FROM change ORDER BY revision DESC LIMIT 1 OFFSET ${RETAINED_CHANGES}`,
    );
    this.#pruneStatements = [
      database.prepare("DELETE FROM change WHERE revision<=?"),
      database.prepare("REPLACE INTO forgotten(rowid, revision) VALUES(1, ?)"),
    ];
  }

  /** Returns the entry with this key, unless it is missing or has expired. `now` is in ms since the epoch. */
  get(key: string, now: number, { withExpiry }: KvOptions = {}): KvEntry | undefined {
    const row = this.#get.get(key, now);
    if (row === undefined) return undefined;
    const entry = { key, value: row.value as Uint8Array, revision: row.revision as number };
    return markExpiring(entry, withExpiry && row.expires !== null);
  }

  /** Returns a page of the entries that have a prefix and come after a key. */
  list(
    prefix: string,
    { after = "", before, limit = SQLITE_PAGE_SIZE, now }: KvListOptions & { readonly now: number },
  ): KvEntry[] {
    // Pass only the higher lower bound, because SQLite seeks by only one of several.
    const startKey = byUtf8(after, prefix) > 0 ? after : prefix;
    const endKey = endOfRange(prefix, before);
    return readPage(
      (value, size) => this.#listStatement(value).all(startKey, endKey, after, now, size),
      limit,
    );
  }

  #listStatement(value: string): SqlStatement {
    if (!this.#listStatements.has(value)) {
      const sql =
        `SELECT key, ${value} AS value, revision FROM kv WHERE key>=? AND key<? AND key<>? AND ${NOT_EXPIRED_SQL} ORDER BY key LIMIT ?`;
      this.#listStatements.set(value, this.#database.prepare(sql));
    }
    return this.#listStatements.get(value)!;
  }

  /** Applies all steps, or none of them if a condition does not hold. */
  commit(steps: readonly KvStep[], now: number): number | undefined {
    for (const { key, revision } of steps) {
      if (revision !== undefined && this.#revisionDiffers.get(key, now, revision)) return undefined;
    }
    // Remove expired entries now and then, because nothing else does that if there is no watch.
    if (this.#cleansUp && this.#commitCount % COMMITS_PER_EXPIRY_SWEEP === 0) this.expire(now);
    const revision = this.#nextRevision(now);
    for (const { key, value, ttl, keepTtl } of steps) {
      const previousRow = keepTtl && value ? this.#expiryOf.get(key, now) : undefined;
      const expiresAt = previousRow !== undefined
        ? previousRow.expires as number | null
        : ttl === undefined
        ? null
        : now + ttl;
      if (value === undefined) {
        if (ttl !== undefined) this.#extendExpiry.run(expiresAt, key, now);
        continue;
      }
      if (value === null) this.#delete.run(key);
      else this.#putStatement.run(key, revision, expiresAt, value);
      this.#logChange.run(revision, key);
    }
    return revision;
  }

  /** Returns the latest revision. */
  revision(): number {
    return Number(this.#lastRevision.get()?.revision ?? this.#lastPrunedRevision.get()!.revision);
  }

  /**
   * Returns the changes to the wanted keys after a revision. `changes` is `undefined` if some have been pruned from the
   * change log.
   */
  changes(
    isWanted: (key: string) => boolean,
    { since, now, prefix = "" }: { readonly since: number; readonly now: number; readonly prefix?: string },
  ): { readonly changes: readonly KeyChange[] | undefined; readonly revision: number } {
    const revision = this.revision();
    if (revision === since) return { changes: [], revision };
    const isPruned = (): boolean => since < Number(this.#lastPrunedRevision.get()!.revision);
    if (isPruned() || since < 0 || revision < since) return { changes: undefined, revision };
    const keys = this.#keysChangedSince.all(since, prefix, endOfRange(prefix, undefined)).map(({ key }) =>
      String(key)
    )
      .filter(isWanted);
    // Check again, because another process may have pruned changes between the two statements.
    if (isPruned()) return { changes: undefined, revision };
    return { revision, changes: keys.map((key) => this.changeOf(key, now)) };
  }

  /** Returns the number of changes in the change log after a revision. */
  countSince(since: number): number {
    return Number(this.#countSince.get(since)!.n);
  }

  /** Returns the current state of a key as a change: a `set`, or a `delete` if it has no entry. */
  changeOf(key: string, now: number): KeyChange {
    const entry = this.get(key, now);
    return entry === undefined ? { type: "delete", key } : { type: "set", entry };
  }

  /** Prunes the change log up to a revision. */
  forget(revision: number): void {
    for (const statement of this.#pruneStatements) statement.run(revision);
  }

  /** Returns when the next entry expires, in ms since the epoch, or `Infinity` if no entry expires. */
  nextExpiry(): number {
    return Number(this.#nextExpiry.get()!.expires ?? Infinity);
  }

  /** Deletes expired entries, so that watches report them. */
  expire(now: number): void {
    const keys = this.#expiredKeys.all(now);
    if (keys.length === 0) return;
    const revision = this.#nextRevision(now);
    for (const { key } of keys) {
      this.#delete.run(key!);
      this.#logChange.run(revision, key!);
    }
  }

  #nextRevision(now: number): number {
    const lastRevision = this.revision();
    if (this.#cleansUp && this.#commitCount++ % COMMITS_PER_PRUNE === 0) {
      const revisionToPrune = this.#revisionToPrune.get()?.revision;
      if (revisionToPrune !== undefined) this.forget(Number(revisionToPrune));
    }
    return nextRevision(lastRevision, now);
  }
}

/**
 * Creates the tables if the file is new, or if they were dropped.
 *
 * @throws {MuonError} `failed_precondition`, if a later version of muon has created the tables.
 */
export function prepareTables(database: SqlDatabase, path: string): void {
  createTables(database, {
    create: CREATE_FILE_TABLES_SQL,
    version: SCHEMA_VERSION,
    what: `the entries in "${path}"`,
  });
  if (missingTables(database, CREATE_TABLES_SQL).length === 0) return;
  writeAtomically(database, () => {
    if (missingTables(database, CREATE_TABLES_SQL).includes("kv")) dropIndexTables(database);
    database.exec(CREATE_TABLES_SQL);
  });
}
