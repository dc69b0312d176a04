/**
 * The SQLite operations that muon needs.
 *
 * @module
 */

import { checkFormat } from "../model/stored_format.ts";

/** A value of a row. */
export type SqlValue = null | number | string | Uint8Array;

/** The size to which a write-ahead log shrinks after a long reader has let it grow, in bytes. */
const LOG_LIMIT = 33_554_432;

const NO_BYTES = new Uint8Array(new ArrayBuffer(1), 0, 0);

/** Returns what to bind for a value. Node 22.18 and 24.2 bind an empty array as NULL, unless the array has memory. */
export function bindable<T>(value: T): T | Uint8Array {
  return ArrayBuffer.isView(value) && value.byteLength === 0 ? NO_BYTES : value;
}

/** A prepared statement. */
export interface SqlStatement {
  /** Runs the statement. Returns the number of changed rows. */
  run(...values: readonly SqlValue[]): { readonly changes: number | bigint };
  /** Runs the statement. Returns the first row. */
  get(...values: readonly SqlValue[]): Readonly<Record<string, SqlValue>> | undefined;
  /** Runs the statement. Returns all rows. */
  all(...values: readonly SqlValue[]): readonly Readonly<Record<string, SqlValue>>[];
}

/** A database file that several processes can open. Statements run synchronously, on this thread. */
export interface SqlDatabase {
  /** Runs statements that return nothing. */
  exec(sql: string): void;
  /** Prepares a statement. Write each parameter as `?`: Node 22.18 and 24.2 cannot bind `?1` by position. */
  prepare(sql: string): SqlStatement;
  /**
   * Resolves when everything committed before is on the disk and survives a power failure. It does not block this
   * thread, as `synchronous=FULL` would with each commit. The database must be in WAL mode.
   */
  sync(): Promise<void>;
  /** Copies the write-ahead log into the file, on another thread. Never rejects. @default {there are no threads} */
  checkpoint?(): Promise<void>;
  /** Notifies everyone who watches the file of a change, also in other processes. */
  notify(): void;
  /** Calls back after {@link SqlDatabase.notify}. Some file systems report no changes: poll as well. */
  watch(changed: () => void): Disposable;
  /**
   * Whether the file or its write-ahead log was deleted, or another file is at its path now. Changes to this database are
   * then lost for everybody else.
   */
  replaced(): boolean;
  /** Closes the database. */
  close(): void;
}

/** A database that only runs statements. */
export type SqlRunner = Pick<SqlDatabase, "exec" | "prepare">;

/**
 * Creates the tables of a new file. Processes that open it at the same time wait for each other.
 *
 * @param tables `create`: statements that create them, and set `user_version` to `version`. `what`: names the data,
 * for the error if a later version of muon has created the file.
 */
export function createTables(
  database: SqlDatabase,
  { create, version, what }: {
    readonly create: string;
    readonly version: number;
    readonly what: string;
  },
): void {
  const isNew = (): boolean => {
    const found = Number(database.prepare("PRAGMA user_version").get()!.user_version);
    if (found !== 0) checkFormat(what, found, version);
    return found === 0;
  };
  database.exec("PRAGMA busy_timeout=0");
  // Before the journal mode is set, which writes to the file.
  const wasNew = isNew();
  // `sync` replaces synchronous=FULL: it does the same without blocking this thread.
  database.exec("PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL");
  database.exec(`PRAGMA journal_size_limit=${LOG_LIMIT}`);
  if (!wasNew) return;
  database.exec("BEGIN IMMEDIATE");
  try {
    if (isNew()) database.exec(create);
    database.exec("COMMIT");
  } catch (error) {
    database.exec("ROLLBACK");
    throw error;
  }
}

/** Returns the tables that a file lacks, of those that some statements create with `CREATE TABLE IF NOT EXISTS`. */
export function missingTables(database: SqlRunner, create: string): string[] {
  const found = database.prepare("SELECT name FROM sqlite_master WHERE type='table'").all().map(({ name }) =>
    name
  );
  const wanted = Array.from(create.matchAll(/CREATE TABLE IF NOT EXISTS (\w+)/g), (match) => match[1]!);
  return wanted.filter((name) => !found.includes(name));
}

/** The statements of {@link writeAtomically}, which each commit of several entries runs. */
const SAVEPOINTS = new WeakMap<SqlRunner, readonly [begin: SqlStatement, release: SqlStatement]>();

/** Makes all changes of a function or none, inside or outside of a transaction. */
export function writeAtomically(database: SqlRunner, write: () => void): void {
  if (!SAVEPOINTS.has(database)) {
    SAVEPOINTS.set(database, [database.prepare("SAVEPOINT muon"), database.prepare("RELEASE muon")]);
  }
  const [begin, release] = SAVEPOINTS.get(database)!;
  begin.run();
  try {
    write();
    release.run();
  } catch (error) {
    try {
      database.exec("ROLLBACK TO muon; RELEASE muon");
    } catch {
      // SQLite has already rolled back, for example because the disk is full.
    }
    throw error;
  }
}

/** Kind of a database error. */
export type SqlFailure = "locked" | "full" | "damaged" | "readonly" | "missing" | "other";

/** SQLite's own error texts, which all runtimes pass on. Deno has no error codes. */
const TEXTS: Readonly<Record<string, SqlFailure>> = {
  "database is locked": "locked",
  "database table is locked": "locked",
  "locking protocol": "locked",
  "database or disk is full": "full",
  "file is not a database": "damaged",
  "database disk image is malformed": "damaged",
  "attempt to write a readonly database": "readonly",
  "access permission denied": "readonly",
  "unable to open database file": "missing",
};

/**
 * Returns the kind of an SQLite error.
 *
 * @example
 * ```ts
 * sqlFailure(new Error("database is locked")); // "locked"
 * ```
 */
export function sqlFailure(error: unknown): SqlFailure {
  const message = String((error as { readonly message?: unknown })?.message);
  for (const text of Object.keys(TEXTS)) if (message.includes(text)) return TEXTS[text]!;
  return "other";
}
