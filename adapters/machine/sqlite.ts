/**
 * SQLite through `node:sqlite`, which Node, Deno and Bun have.
 *
 * @module
 */

import { dirname } from "node:path";
import process from "node:process";
import type { DatabaseSync } from "node:sqlite";
import { messageOf } from "../../runtime/model/errors.ts";
import { bindable, type SqlDatabase, sqlFailure, type SqlStatement } from "../../runtime/system/database.ts";
import { hasCode } from "../../runtime/system/system_error.ts";
import { isBunBefore } from "./old_bun.ts";
import { inodeOf, watchPath } from "./paths.ts";
import { Checkpoints } from "./sqlite_checkpoints.ts";
import { type Connection, finalizingOnClose } from "./sqlite_finalizing.ts";

const { accessSync, constants, closeSync, fdatasync, openSync, writeSync } = process
  .getBuiltinModule(
    "node:fs",
  );

const BYTE = new Uint8Array(1);

/** The open connections of this process. */
const OPEN = new Set<{ readonly inode: number | undefined; hasLostLog(): boolean; close(): void }>();

/** Loads the module without the ExperimentalWarning that Node 22 and 24 print. */
export function loadSqlite(): typeof import("node:sqlite") {
  const { emitWarning } = process;
  process.emitWarning = ((warning: string | Error, ...rest: unknown[]) => {
    if (String(warning).startsWith("SQLite is an experimental feature")) return;
    (emitWarning as (...args: unknown[]) => void).call(process, warning, ...rest);
  }) as typeof emitWarning;
  try {
    return process.getBuiltinModule("node:sqlite");
  } finally {
    process.emitWarning = emitWarning;
  }
}

function connect(path: string): Connection {
  const database = new (loadSqlite().DatabaseSync)(path) as unknown as Connection;
  return isBunBefore("1.4.4") ? finalizingOnClose(database) : database;
}

/** A statement may be the first to open SQLite's log, so its errors need their cause, too. */
function adapted(statement: SqlStatement, path: string): SqlStatement {
  return {
    run: (...values) => withCause(path, () => statement.run(...values.map(bindable))),
    get: (...values) => withCause(path, () => statement.get(...values.map(bindable))),
    all: (...values) => withCause(path, () => statement.all(...values.map(bindable))),
  };
}

function flush(file: number): Promise<void> {
  return new Promise((resolve, reject) => fdatasync(file, (error) => error ? reject(error) : resolve()));
}

/** Flushes a directory. A new file survives a power failure only if its name is on disk. Windows does this itself. */
async function flushDirectory(path: string): Promise<void> {
  if (process.platform === "win32") return;
  const directory = openSync(path, constants.O_RDONLY);
  try {
    await flush(directory);
  } finally {
    closeSync(directory);
  }
}

/**
 * Opens a database file. Creates it if it does not exist.
 *
 * @throws The errors of `node:sqlite`.
 */
export function openSqlite(path: string): SqlDatabase {
  // The connections of a process to one file share the index of its log, so a new one would inherit a stale index.
  for (const other of OPEN) if (other.inode === inodeOf(path) && other.hasLostLog()) other.close();
  const database = withCause(path, () => connect(path));
  const own = inodeOf(path);
  /** The inodes of SQLite's log and its index, once they exist. */
  let logs: readonly (number | undefined)[] | undefined;
  const logsNow = () => [inodeOf(`${path}-wal`), inodeOf(`${path}-shm`)];
  const noteLogs = () => {
    const found = logs ?? logsNow();
    if (!found.includes(undefined)) logs = found;
  };
  const hasLostLog = () => logs !== undefined && logsNow().join() !== logs.join();
  const checkpoints = new Checkpoints(path, () => [own, ...logs ?? []]);
  // Written after a commit, to notify watchers. SQLite's own files change before the commit can be read.
  const bell = `${path}-wake`;
  let ringer: number | undefined;
  let log: number | undefined;
  let isNameOnDisk = false;
  const open = (file: string) => openSync(file, constants.O_RDWR | constants.O_CREAT, 0o600);
  const connection = { inode: own, hasLostLog, close };
  OPEN.add(connection);

  function close(): void {
    if (!OPEN.delete(connection)) return;
    checkpoints.close();
    // The last connection copies its log into the file when it closes. After a restore, that would damage the backup.
    // A connection that only reads does not, so one of those is made the last.
    const guard = inodeOf(path) === own && hasLostLog() ? openToRead(path) : undefined;
    database.close();
    guard?.close();
    for (const file of [ringer, log]) if (file !== undefined) closeSync(file);
    ringer = log = undefined;
  }

  return {
    exec(sql) {
      withCause(path, () => database.exec(sql));
      noteLogs();
    },
    prepare(sql) {
      const statement = withCause(path, () => database.prepare(sql));
      noteLogs();
      return adapted(statement, path);
    },
    async sync() {
      checkpoints.whenQuiet();
      if (log === undefined) {
        // SQLite locks no range of this file, so it is safe to open it here, too.
        log = openSync(`${path}-wal`, constants.O_RDWR);
      }
      if (!isNameOnDisk) {
        await flushDirectory(dirname(path));
        isNameOnDisk = true;
      }
      await flush(log);
    },
    checkpoint: () => checkpoints.run(),
    notify() {
      checkpoints.whenQuiet();
      writeSync(ringer ??= open(bell), BYTE, 0, 1, 0);
      if (process.platform === "linux") return;
      // Windows and macOS may report a write only when the file is closed.
      closeSync(ringer);
      ringer = undefined;
    },
    watch(changed) {
      try {
        ringer ??= open(bell);
      } catch {
        // The process may be out of files. Watchers also poll.
      }
      // Bun drops a notification that follows another one within about a millisecond, so each is repeated.
      let repeat: ReturnType<typeof setTimeout> | undefined;
      const watching = watchPath(bell, () => {
        clearTimeout(repeat);
        if ("Bun" in globalThis) repeat = setTimeout(changed, 2);
        changed();
      });
      return {
        [Symbol.dispose]() {
          clearTimeout(repeat);
          watching[Symbol.dispose]();
        },
      };
    },
    // Once it is closed, new files can get its inodes.
    replaced: () => !OPEN.has(connection) || inodeOf(path) !== own || hasLostLog(),
    close,
  };
}

/** SQLite says only that it is "unable to open" a file. This adds the system's reason and its code. */
function withCause<T>(path: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    const cause = sqlFailure(error) === "missing" ? obstacleIn(dirname(path)) : undefined;
    if (cause === undefined) throw error;
    throw Object.assign(new Error(`${messageOf(error)}: ${cause.message}`, { cause }), { code: cause.code });
  }
}

/** Returns why no file can be opened in a folder. Closing the database file itself would release SQLite's locks. */
function obstacleIn(folder: string): NodeJS.ErrnoException | undefined {
  const opened: number[] = [];
  try {
    accessSync(folder, constants.W_OK);
    // SQLite needs the file, its log and the index of the log.
    while (opened.length < 3) opened.push(openSync(folder, constants.O_RDONLY));
  } catch (error) {
    if (hasCode(error, ["EACCES", "EROFS", "EMFILE", "ENFILE"])) return error as NodeJS.ErrnoException;
  } finally {
    for (const file of opened) closeSync(file);
  }
}

/** Opens a connection that holds a shared lock on a file. */
function openToRead(path: string): Pick<SqlDatabase, "close"> | undefined {
  let database: DatabaseSync | undefined;
  try {
    database = new (loadSqlite().DatabaseSync)(path, { readOnly: true });
    database.exec("BEGIN; PRAGMA user_version");
  } catch {
    // It reads by the stale index of the log, but has the lock by then.
  }
  return database;
}
