/**
 * Checks the types with Deno's compiler and with tsc, which knows only what the oldest supported Node has. Also checks
 * the package's exports, and that they include each type that a signature yields. A folder with its own `tsconfig.json` is checked with that.
 *
 * Test files are left out, except those that test types: they have a comment that expects an error of the compiler.
 *
 * @module
 */

import { mkdir, readFile, writeFile } from "node:fs/promises";
import { basename, dirname, join, relative } from "node:path";
import process from "node:process";
import { filesIn } from "../files.ts";
import { binaryOf, ROOT } from "../runtimes.ts";
import { deno, step, tsc } from "./steps.ts";

// The checkout lacks the packages of these examples. `tests/billing/` and `tests/conduit/` check their types.
const PROJECTS = ["billing", "conduit"].map((name) => join(ROOT, "examples", name));
const files = (await filesIn(ROOT)).filter((file) => !PROJECTS.some((folder) => file.startsWith(folder)));
const sources: string[] = [];
for (const file of files.filter((file) => file.endsWith(".ts"))) {
  if (!file.endsWith("_test.ts") || /^\s*\/\/ @ts-expect-error/m.test(await readFile(file, "utf8"))) {
    sources.push(file);
  }
}

// It takes longest, and uses only one core.
const denoCheck = step("deno check", deno("check", "--quiet", ...sources));
let good = true;
for (const config of files.filter((file) => basename(file) === "tsconfig.json")) {
  const folder = relative(ROOT, dirname(config));
  const project = folder === "" ? await withoutTests(config) : config;
  good = await step(`tsc -p ${folder || "."}`, tsc("-p", project, "--pretty", "false")) && good;
}
good =
  await step("exports", deno("run", "-A", "--no-check", join(ROOT, "tools", "check", "check_exports.ts"))) &&
  good;
good = await step("inferred types", [
  binaryOf("node"),
  "--import",
  "tsx",
  join(ROOT, "tools", "api", "inferred", "main.ts"),
]) && good;
process.exit(await denoCheck && good ? 0 : 1);

/** Writes a configuration that narrows the given one, which editors also use for tests. Returns its path. */
async function withoutTests(config: string): Promise<string> {
  const path = join(ROOT, "node_modules", ".cache", "tsconfig.sources.json");
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, JSON.stringify({ extends: config, include: sources }));
  return path;
}
