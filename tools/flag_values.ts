/**
 * Reads the values of the flags that several tools have.
 *
 * @module
 */

import { relative, resolve, sep } from "node:path";
import { type Runtime, RUNTIMES } from "./runtimes.ts";

/**
 * Returns the runtime of a name.
 *
 * @throws {TypeError} If there is none of that name.
 */
export function asRuntime(name: string): Runtime {
  const runtime = RUNTIMES.find((one) => one === name);
  if (runtime === undefined) throw new TypeError(`--runtime=${name}: there are ${RUNTIMES.join(", ")}`);
  return runtime;
}

/**
 * Returns the value of a flag as a number.
 *
 * @throws {RangeError} If it is no whole number above 0.
 */
export function asCount(flag: string, text: string): number {
  const count = Number(text);
  if (!Number.isInteger(count) || count < 1) {
    throw new RangeError(`--${flag}=${text}: a whole number above 0`);
  }
  return count;
}

/** Returns a path that begins with `./` or with the root as a path from the root. Any other text stays as it is. */
export function fromRoot(text: string, root: string): string {
  if (!text.startsWith("./") && !text.startsWith(root + sep)) return text;
  return relative(root, resolve(root, text)).split(sep).join("/");
}
