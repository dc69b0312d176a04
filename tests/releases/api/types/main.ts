/**
 * Fails if a program that uses or implements a type of the last release no longer compiles. The arguments name other
 * versions to compare, each as a commit or a folder.
 *
 * ```
 * npx tsx tests/releases/api/types/main.ts [released [current]]
 * ```
 *
 * @module
 */

import { existsSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { LAST_RELEASE, unpack } from "../../../../tools/releases.ts";
import { ROOT } from "../../../../tools/runtimes.ts";
import { ACCEPTED, type Accepted } from "./accepted.ts";
import { type Break, findBreaks } from "./compare.ts";

const [released = LAST_RELEASE, current = ROOT] = process.argv.slice(2);
const folder = realpathSync(mkdtempSync(join(tmpdir(), "muon-types-")));
try {
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"), "junction");
  const breaks = findBreaks({ released: checkoutOf(released), current: checkoutOf(current) }, folder);
  const accepted = released === LAST_RELEASE && current === ROOT ? ACCEPTED : [];
  const problems = [
    ...breaks.filter((found) => !accepted.some((entry) => covers(entry, found)))
      .map(({ name, reason }) => `${name}: ${reason.replaceAll("\n", "\n  ")}`),
    ...accepted.filter((entry) => !breaks.some((found) => covers(entry, found)))
      .map(({ name }) => `${name}: Its entry in tests/releases/api/types/accepted.ts is no longer needed.`),
  ];
  for (const problem of problems) console.log(problem);
  if (problems.length > 0) process.exitCode = 1;
} finally {
  rmSync(folder, { recursive: true });
}

function covers({ name, message }: Accepted, found: Break): boolean {
  return found.name === name && found.reason.endsWith(message);
}

function checkoutOf(version: string): string {
  if (existsSync(version)) return resolve(version);
  const checkout = mkdtempSync(join(folder, "source-"));
  unpack(version, checkout);
  return checkout;
}
