/**
 * Compares sizes, such as the bytes of a bundle, with those of the last release, which are in `sizes.json`.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../../tools/runtimes.ts";

/** The file with the sizes of the last release, from the project's root. */
export const SIZES_FILE = "tests/releases/sizes.json";

/** How much a size may grow between two releases, in percent. */
const ROOM = 5;

/** Below this share of the release's size, a test has probably measured something else. */
const LEAST_SHARE = 0.7;

function recordedSizes(): Record<string, number> {
  return JSON.parse(readFileSync(join(ROOT, SIZES_FILE), "utf8"));
}

/** Returns a size of the last release. */
export function releasedSize(name: string): number {
  const size = recordedSizes()[name];
  assert.ok(size !== undefined, `${SIZES_FILE} lacks "${name}". Run this test with WRITE_SIZES=1.`);
  return size;
}

/** Returns the largest size that passes. It is rounded up, so that a small count can grow by one. */
export function sizeLimit(name: string): number {
  return Math.ceil(releasedSize(name) * (100 + ROOM) / 100);
}

/** Asserts that a size is at most 5 % above that of the last release. With `WRITE_SIZES=1`, it records the size first. */
export function assertSize(name: string, size: number): void {
  if (process.env.WRITE_SIZES === "1") {
    const sizes = { ...recordedSizes(), [name]: size };
    writeFileSync(join(ROOT, SIZES_FILE), `${JSON.stringify(sizes, Object.keys(sizes).sort(), 2)}\n`);
  }
  const released = releasedSize(name);
  const found = `${name}: ${size}, and ${released} in the last release`;
  assert.ok(size <= sizeLimit(name), `${found}. That is over ${ROOM} % more: load or bundle less.`);
  assert.ok(size >= released * LEAST_SHARE, `${found}. Check that the test still measures all of it.`);
}
