/**
 * Lets one of several processes go first.
 *
 * @module
 */

import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";

/** Creates the folder. Returns `false` if it exists. */
export function claim(folder: string): boolean {
  try {
    mkdirSync(folder);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EEXIST") return false;
    throw error;
  }
}

/** Blocks until no other test file of this run has the turn of that name. Disposing the result ends the turn. */
export function takeTurn(name: string): Disposable | undefined {
  if (process.env.MUON_TEST_SHARED === undefined) return undefined;
  const lock = join(process.env.MUON_TEST_SHARED, `${name}.lock`);
  while (!claim(lock)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
  return { [Symbol.dispose]: () => rmSync(lock, { recursive: true }) };
}

/** Blocks until no other process of this machine holds the file. Disposing the result frees the file. */
export function lockFile(path: string): Disposable {
  for (;;) {
    try {
      writeFileSync(path, String(process.pid), { flag: "wx" });
      return { [Symbol.dispose]: () => rmSync(path, { force: true }) };
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    }
    if (hasHolderEnded(path)) {
      // Two processes may both see the ended holder. The slower process must not remove the new holder's file.
      using _ = lockFile(`${path}.clearing`);
      if (hasHolderEnded(path)) rmSync(path, { force: true });
    } else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
  }
}

function hasHolderEnded(path: string): boolean {
  try {
    const pid = Number(readFileSync(path, "utf8"));
    if (pid > 0) process.kill(pid, 0);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ESRCH";
  }
}
