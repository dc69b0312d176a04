/**
 * SQLite through `node:sqlite`, which Node, Deno and Bun have.
 *
 * @module
 */

import { dirname } from "node:path";
import process from "node:process";
import type { SqlDatabase } from "../../runtime/system/database.ts";
import { watchPath } from "./paths.ts";
import { Checkpoints } from "./sqlite_checkpoints.ts";

const { constants, closeSync, fdatasync, openSync, statSync, writeSync } = process.getBuiltinModule(
  "node:fs",
);

const BYTE = new Uint8Array(1);

/** Loads the module without the ExperimentalWarning that Node 22 and 24 print. */
function loadSqlite(): typeof import("node:sqlite") {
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
  const { DatabaseSync } = loadSqlite();
  const database = new DatabaseSync(path);
  const inode = () => statSync(path, { throwIfNoEntry: false })?.ino;
  const own = inode();
  const checkpoints = new Checkpoints(path, own);
  // Written after a commit, to notify watchers. SQLite's own files change before the commit can be read.
  const bell = `${path}-wake`;
  let ringer: number | undefined;
  let log: number | undefined;
  const open = (file: string) => openSync(file, constants.O_RDWR | constants.O_CREAT, 0o600);
  return {
    exec: (sql) => database.exec(sql),
    prepare: (sql) => database.prepare(sql) as unknown as ReturnType<SqlDatabase["prepare"]>,
    async sync() {
      if (log === undefined) {
        // SQLite locks no range of this file, so it is safe to open it here, too.
        log = openSync(`${path}-wal`, constants.O_RDWR);
        await flushDirectory(dirname(path));
      }
      await flush(log);
    },
    checkpoint: () => checkpoints.run(),
    notify: () => void writeSync(ringer ??= open(bell), BYTE, 0, 1, 0),
    watch(changed) {
      ringer ??= open(bell);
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
    replaced: () => inode() !== own,
    close() {
      checkpoints.close();
      database.close();
      for (const file of [ringer, log]) if (file !== undefined) closeSync(file);
      ringer = log = undefined;
    },
  };
}
