/**
 * Checks the types with tsc, which knows only what the oldest supported Node has. Also checks the package's exports, and
 * that they include each type that a signature yields. A folder with its own `tsconfig.json` is checked with that.
 *
 * sources.ts says which files are checked. deno_check_test.ts checks the same files with Deno's compiler.
 *
 * @module
 */

import { mkdir, writeFile } from "node:fs/promises";
import { basename, dirname, join, relative } from "node:path";
import process from "node:process";
import { binaryOf, ROOT } from "../runtimes.ts";
import { checkedFiles, isSource } from "./sources.ts";
import { deno, step, tsc } from "./steps.ts";

const files = await checkedFiles();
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
  join(ROOT, "tests", "releases", "api", "inferred", "main.ts"),
]) && good;
process.exit(good ? 0 : 1);

/** Writes a configuration that narrows the given one, which editors also use for tests. Returns its path. */
async function withoutTests(config: string): Promise<string> {
  const path = join(ROOT, "node_modules", ".cache", "tsconfig.sources.json");
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, JSON.stringify({ extends: config, include: files.filter(isSource) }));
  return path;
}
