/**
 * Checks the types with tsc, which knows only what the oldest supported Node has. Also checks the package's exports, and
 * that they include each type that a signature yields. A folder with its own `tsconfig.json` is checked with that.
 *
 * Of the tests, only those that expect a compiler error are checked. deno_check_test.ts checks the same files with Deno's
 * compiler.
 *
 * @module
 */

import { mkdir, writeFile } from "node:fs/promises";
import { basename, dirname, join, relative } from "node:path";
import process from "node:process";
import { binaryOf, ROOT } from "../runtimes.ts";
import { checkedFiles, isSource } from "./sources.ts";
import { deno, type Program, step, tsc } from "./steps.ts";

const files = await checkedFiles();
let good = true;
for (const config of files.filter((file) => basename(file) === "tsconfig.json")) {
  const folder = relative(ROOT, dirname(config)) || ".";
  good = await step(`tsc -p ${folder}`, tsc("-p", folder, "--pretty", "false")) && good;
}
good = await step("tests of types", onNode("tools/check/check_files.ts", await configOfTypeTests())) && good;
good =
  await step("exports", deno("run", "-A", "--no-check", join(ROOT, "tools", "check", "check_exports.ts"))) &&
  good;
good = await step("inferred types", onNode("tools/check/inferred/main.ts")) && good;
process.exit(good ? 0 : 1);

function onNode(script: string, ...args: string[]): Program {
  return [binaryOf("node"), "--import", "tsx", join(ROOT, script), ...args];
}

/** Writes a configuration for the tests that expect a compiler error. Returns its path. */
async function configOfTypeTests(): Promise<string> {
  const path = join(ROOT, "node_modules", ".cache", "tsconfig.tests.json");
  const tests = files.filter((file) => file.endsWith("_test.ts") && isSource(file));
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, JSON.stringify({ extends: join(ROOT, "tsconfig.json"), include: [], files: tests }));
  return path;
}
