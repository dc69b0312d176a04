/**
 * The checks that a change must pass: format, lint, types, exports and JSR's rules, then `test:all`. Arguments go to the tests.
 *
 * ```
 * deno task ok [--ci] [--no-tests]
 * ```
 *
 * @module
 */

import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../runtimes.ts";
import { deno, step } from "./steps.ts";

const args = process.argv.slice(2).filter((arg) => arg !== "--no-tests");
const tests = args.length === process.argv.length - 2;
const tool = (name: string, ...rest: string[]) =>
  deno("run", "-A", "--no-check", "--quiet", join(ROOT, "tools", name), ...rest);

// Run every step, even after a failure, to report all problems at once.
const checks = await Promise.all([
  step("fmt", deno("fmt", "--check")),
  step("lint", deno("lint")),
  // Without the flag, Deno refuses a checkout that has uncommitted changes.
  step("publish", deno("publish", "--dry-run", "--allow-dirty")),
  step("check", tool("check/main.ts"), { shown: true }),
]);
let good = !checks.includes(false);
if (tests) good = await step("test", tool("test/main.ts", "--all", ...args), { shown: true }) && good;
process.exit(good ? 0 : 1);
