/**
 * SQLite through `node:sqlite`, which Node, Deno and Bun have.
 *
 * @module
 */

import { dirname } from "node:path";
import process from "node:process";
import type { DatabaseSync } from "node:sqlite";
import { messageOf } from "../../runtime/base/model/errors.ts";
import { type SqlDatabase, sqlFailure, type SqlStatement } from "../../runtime/base/system/database.ts";
import { hasCode } from "../../runtime/base/system/system_error.ts";
import { absolute, inodeOf, realPathOf, watchPath } from "./paths.ts";
import { Checkpoints } from "./sqlite_checkpoints.ts";

const { accessSync, constants, closeSync, fdatasync, openSync, writeSync } = process
  .getBuiltinModule(
    "node:fs",
  );

const WAKE_BYTE = new Uint8Array(1);

/** The open connections of this process. */
const OPEN_CONNECTIONS = new Set<
  { readonly inode: number | undefined; hasLostLog(): boolean; close(): void }
>();

function connect(path: string): Pick<SqlDatabase, "exec" | "prepare" | "close"> {
  return new (process.getBuiltinModule("node:sqlite").DatabaseSync)(path) as unknown as SqlDatabase;
}

/**
 * Wraps a statement so that it adds the system's reason to its errors. Statements need that
 * reason too, because a statement may be the first to open SQLite's write-ahead log.
 */
function wrapStatement(statement: SqlStatement, path: string): SqlStatement {
  return {
    run: (...values) => withOpenFailureCause(path, () => statement.run(...values)),
    get: (...values) => withOpenFailureCause(path, () => statement.get(...values)),
    all: (...values) => withOpenFailureCause(path, () => statement.all(...values)),
  };
}

function flushFile(file: number): Promise<void> {
  return new Promise((resolve, reject) => fdatasync(file, (error) => error ? reject(error) : resolve()));
}

/**
 * Flushes a directory to disk, because a new file survives a power failure only if its directory entry is on disk.
 * Windows does this itself.
 */
async function flushDirectory(path: string): Promise<void> {
  if (process.platform === "win32") return;
  const directory = openSync(path, constants.O_RDONLY);
  try {
    await flushFile(directory);
  } finally {
    closeSync(directory);
  }
}

/**
 * Opens a database file. Creates it if it does not exist.
 *
 * @throws The errors of `node:sqlite`.
 */
export function openSqlite(givenPath: string): SqlDatabase {
  // Use the real path, because SQLite keeps its log beside the target of a link, and Deno opens no path with a link.
  const path = realPathOf(givenPath);
  const linkedPath = path === givenPath || path === absolute(givenPath) ? undefined : givenPath;
  // Close other connections to this file whose write-ahead log was deleted or replaced. All connections of a process to
  // one file share the log's index, so the new connection would inherit a stale index.
  for (const openConnection of OPEN_CONNECTIONS) {
    if (openConnection.inode === inodeOf(path) && openConnection.hasLostLog()) openConnection.close();
  }
  const database = withOpenFailureCause(path, () => connect(path));
  const inode = inodeOf(path);
  /** The inodes of SQLite's write-ahead log and its index, once both exist. */
  let logInodes: readonly (number | undefined)[] | undefined;
  const currentLogInodes = () => [inodeOf(`${path}-wal`), inodeOf(`${path}-shm`)];
  const recordLogInodes = () => {
    const inodes = logInodes ?? currentLogInodes();
    if (!inodes.includes(undefined)) logInodes = inodes;
  };
  const hasLostLog = () => logInodes !== undefined && currentLogInodes().join() !== logInodes.join();
  // A link that is gone does not count, because a deployment deletes the folders of its earlier releases.
  const isRelinked = () => linkedPath !== undefined && (inodeOf(linkedPath) ?? inode) !== inode;
  const checkpoints = new Checkpoints(path, () => [inode, ...logInodes ?? []]);
  // A file that is written after each commit, to notify watchers. They cannot watch SQLite's own files, which change
  // before the commit can be read.
  const wakePath = `${path}-wake`;
  let wakeFd: number | undefined;
  let logFd: number | undefined;
  let isDirectoryFlushed = false;
  const openOrCreateFile = (file: string) => openSync(file, constants.O_RDWR | constants.O_CREAT, 0o600);
  const connection = { inode, hasLostLog, close };
  OPEN_CONNECTIONS.add(connection);

  function close(): void {
    if (!OPEN_CONNECTIONS.delete(connection)) return;
    checkpoints.close();
    // If the log was deleted or replaced, open a read-only connection and close it last. The last connection to close
    // copies its log into the database file, which would damage a restored backup. A read-only connection does not
    // copy.
    const readOnlyConnection = inodeOf(path) === inode && hasLostLog() ? openReadOnly(path) : undefined;
    database.close();
    readOnlyConnection?.close();
    for (const file of [wakeFd, logFd]) if (file !== undefined) closeSync(file);
    wakeFd = logFd = undefined;
  }

  return {
    exec(sql) {
      withOpenFailureCause(path, () => database.exec(sql));
      recordLogInodes();
    },
    prepare(sql) {
      const statement = withOpenFailureCause(path, () => database.prepare(sql));
      recordLogInodes();
      return wrapStatement(statement, path);
    },
    async sync() {
      checkpoints.scheduleWhenIdle();
      if (logFd === undefined) {
        // It is safe to open the write-ahead log here too, because SQLite holds no locks on that file.
        logFd = openSync(`${path}-wal`, constants.O_RDWR);
      }
      if (!isDirectoryFlushed) {
        await flushDirectory(dirname(path));
        isDirectoryFlushed = true;
      }
      await flushFile(logFd);
    },
    checkpoint: () => checkpoints.run(),
    notify() {
      checkpoints.scheduleWhenIdle();
      writeSync(wakeFd ??= openOrCreateFile(wakePath), WAKE_BYTE, 0, 1, 0);
      if (process.platform === "linux") return;
      // Close the file after each write, because Windows and macOS may report a write only when the file is closed.
      closeSync(wakeFd);
      wakeFd = undefined;
    },
    watch(changed) {
      try {
        wakeFd ??= openOrCreateFile(wakePath);
      } catch {
        // Ignore the error: the process may be out of file descriptors, and watchers also poll.
      }
      // On Bun, repeat each notification, because Bun drops a notification that follows another one within about a
      // millisecond.
      let repeatTimer: ReturnType<typeof setTimeout> | undefined;
      const watcher = watchPath(wakePath, () => {
        clearTimeout(repeatTimer);
        if ("Bun" in globalThis) repeatTimer = setTimeout(changed, 2);
        changed();
      });
      return {
        [Symbol.dispose]() {
          clearTimeout(repeatTimer);
          watcher[Symbol.dispose]();
        },
      };
    },
    // A closed connection counts as replaced, because new files can then reuse its inodes.
    replaced: () =>
      !OPEN_CONNECTIONS.has(connection) || inodeOf(path) !== inode || hasLostLog() || isRelinked(),
    close,
  };
}

/**
 * Runs `work`. If SQLite fails with only "unable to open", adds the operating system's reason and error code to the
 * error.
 */
function withOpenFailureCause<T>(path: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    const cause = sqlFailure(error) === "missing" ? findOpenError(dirname(path)) : undefined;
    if (cause === undefined) throw error;
    throw Object.assign(new Error(`${messageOf(error)}: ${cause.message}`, { cause }), { code: cause.code });
  }
}

/**
 * Returns the error that prevents opening files in a folder, if there is one. The check opens the folder and not the
 * database file, because closing that file would release SQLite's locks.
 */
function findOpenError(folder: string): NodeJS.ErrnoException | undefined {
  const descriptors: number[] = [];
  try {
    accessSync(folder, constants.W_OK);
    // Open three descriptors, as SQLite does: for the database file, its log and the log's index.
    while (descriptors.length < 3) descriptors.push(openSync(folder, constants.O_RDONLY));
  } catch (error) {
    if (hasCode(error, ["EACCES", "EROFS", "EMFILE", "ENFILE"])) return error as NodeJS.ErrnoException;
  } finally {
    for (const file of descriptors) closeSync(file);
  }
}

/** Opens a read-only connection that holds a shared lock on the database file. */
function openReadOnly(path: string): Pick<SqlDatabase, "close"> | undefined {
  let database: DatabaseSync | undefined;
  try {
    database = new (process.getBuiltinModule("node:sqlite").DatabaseSync)(path, { readOnly: true });
    database.exec("BEGIN; PRAGMA user_version");
  } catch {
    // Ignore the error: the read uses the log's stale index and may fail, but the connection already holds the lock by
    // then.
  }
  return database;
}
