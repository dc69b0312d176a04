/**
 * The SQLite operations that muon needs.
 *
 * @module
 */

import { checkFormat } from "../model/stored_format.ts";

/** A value of a row. */
export type SqlValue = null | number | string | Uint8Array;

/** The size to which the write-ahead log is truncated after a long-running reader has made it grow, in bytes. */
const WAL_SIZE_LIMIT = 33_554_432;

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
  /** Prepares a statement. */
  prepare(sql: string): SqlStatement;
  /**
   * Resolves when all earlier commits are on the disk and would survive a power failure. Unlike `synchronous=FULL`,
   * which blocks at each commit, this method does not block the thread. The database must be in WAL mode.
   */
  sync(): Promise<void>;
  /** Copies the write-ahead log into the file, on another thread. Never rejects. @default {there are no threads} */
  checkpoint?(): Promise<void>;
  /** Notifies all watchers of the file that it has changed, including watchers in other processes. */
  notify(): void;
  /** Calls `changed` after each {@link SqlDatabase.notify}. Some file systems report no changes, so poll as well. */
  watch(changed: () => void): Disposable;
  /**
   * Whether the file or its write-ahead log was deleted, or another file is now at its path. Other processes can then
   * no longer see changes to this database.
   */
  replaced(): boolean;
  /** Closes the database. */
  close(): void;
}

/** A database that only runs statements. */
export type SqlRunner = Pick<SqlDatabase, "exec" | "prepare">;

/**
 * Creates the tables of a new file. Processes that open the file at the same time wait for each other.
 *
 * @param tables `create`: statements that create the tables, and set `user_version` to `version`. `what`: a description
 *   of the data, for the error if a later version of muon has created the file.
 */
export function createTables(
  database: SqlDatabase,
  { create, version, what: dataDescription }: {
    readonly create: string;
    readonly version: number;
    readonly what: string;
  },
): void {
  const isNew = (): boolean => {
    const storedVersion = Number(database.prepare("PRAGMA user_version").get()!.user_version);
    if (storedVersion !== 0) checkFormat(dataDescription, storedVersion, version);
    return storedVersion === 0;
  };
  database.exec("PRAGMA busy_timeout=0");
  // Check the version before setting the journal mode, because setting the mode writes to the file.
  const wasNew = isNew();
  // Use synchronous=NORMAL. `sync` gives the durability of synchronous=FULL without blocking this thread.
  database.exec("PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL");
  database.exec(`PRAGMA journal_size_limit=${WAL_SIZE_LIMIT}`);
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

/**
 * Returns the names of the tables that are missing from a database. `create` is the SQL with a `CREATE TABLE IF NOT
 * EXISTS` statement for each expected table.
 */
export function missingTables(database: SqlRunner, create: string): string[] {
  const existingTables = database.prepare("SELECT name FROM sqlite_master WHERE type='table'").all().map((
    { name },
  ) => name);
  const wantedTables = Array.from(create.matchAll(/CREATE TABLE IF NOT EXISTS (\w+)/g), (match) => match[1]!);
  return wantedTables.filter((name) => !existingTables.includes(name));
}

/**
 * The prepared savepoint statements of {@link writeAtomically}, for each database. They are cached because every commit
 * of several entries runs them.
 */
const SAVEPOINTS = new WeakMap<SqlRunner, readonly [begin: SqlStatement, release: SqlStatement]>();

/** Applies either all changes that a function makes or none of them. It works inside or outside of a transaction. */
export function writeAtomically(database: SqlRunner, write: () => void): void {
  if (!SAVEPOINTS.has(database)) {
    SAVEPOINTS.set(database, [database.prepare("SAVEPOINT muon"), database.prepare("RELEASE muon")]);
  }
  const [beginStatement, releaseStatement] = SAVEPOINTS.get(database)!;
  beginStatement.run();
  try {
    write();
    releaseStatement.run();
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

/**
 * Maps SQLite's error messages to kinds of failure. All runtimes pass these messages on, whereas Deno provides no error
 * codes.
 */
const FAILURE_BY_MESSAGE: Readonly<Record<string, SqlFailure>> = {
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
  for (const text of Object.keys(FAILURE_BY_MESSAGE)) {
    if (message.includes(text)) return FAILURE_BY_MESSAGE[text]!;
  }
  return "other";
}
