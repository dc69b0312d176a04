/**
 * Lets one of several processes go first.
 *
 * @module
 */

import { mkdirSync, rmSync } from "node:fs";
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
