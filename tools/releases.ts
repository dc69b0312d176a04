/**
 * Takes the files of a released commit from git.
 *
 * @module
 */

import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import process from "node:process";
import { ROOT } from "./runtimes.ts";

/** The commit of the latest release. */
export const LAST_RELEASE = "8b1e632b";

/** Whether git is installed and has a commit. A shallow clone lacks earlier commits. */
export function hasCommit(commit: string): boolean {
  return spawnSync("git", ["cat-file", "-e", commit], { cwd: ROOT }).status === 0;
}

/** Writes the files of a commit into an existing folder. The checkout and its index stay as they are. */
export function unpack(commit: string, folder: string): void {
  const index = join(folder, ".index");
  execFileSync("git", ["--work-tree", folder, "read-tree", "--reset", "-u", commit], {
    cwd: ROOT,
    env: { ...process.env, GIT_INDEX_FILE: index },
  });
  rmSync(index);
}

/** Lets an unpacked commit use the checkout's packages. Deno loads only the versions that the commit's manifests allow. */
export function linkPackages(folder: string): void {
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"), "junction");
  const [earlier, { dependencies, devDependencies }] = [folder, ROOT].map((root) =>
    JSON.parse(readFileSync(join(root, "package.json"), "utf8"))
  );
  const manifest = {
    ...earlier,
    dependencies: { ...earlier.dependencies, ...dependencies },
    devDependencies,
  };
  writeFileSync(join(folder, "package.json"), JSON.stringify(manifest));
  const versions = { ...dependencies, ...devDependencies };
  const installed = (specifier: string, name: string): string =>
    name in versions ? `"npm:${name}@${versions[name]}"` : specifier;
  const config = join(folder, "deno.json");
  writeFileSync(config, readFileSync(config, "utf8").replace(/"npm:([^"]+)@[\d.]+"/g, installed));
}

/** The file of each export path, such as `muon/os`. */
export type Entries = ReadonlyMap<string, string>;

/** Returns the source file of each export path of a checkout, relative to it. */
export function entriesOf(checkout: string): Entries {
  const { exports }: { exports: Record<string, string | { default: string }> } = JSON.parse(
    readFileSync(join(checkout, "package.json"), "utf8"),
  );
  return new Map(
    Object.entries(exports).flatMap(([path, target]): [string, string][] =>
      typeof target === "string"
        ? []
        : [[path.replace(".", "muon"), target.default.replace(/^\.\/dist\/(.*)\.js$/, "$1.ts")]]
    ),
  );
}

/**
 * Gives an unpacked commit a module at today's path of each entry that has moved since, so that a program of the checkout
 * also runs there.
 */
export function addMovedEntries(folder: string): void {
  const today = entriesOf(ROOT);
  for (const [name, source] of entriesOf(folder)) {
    if (today.has(name)) addForwarder(folder, today.get(name)!, source);
  }
}

/** Like {@link addMovedEntries}, for every module that git knows to have moved since a commit. It takes a few seconds. */
export function addMovedModules(commit: string, folder: string): void {
  const args = [
    "diff",
    "--name-status",
    "--find-renames=40%",
    "-l0",
    "--diff-filter=R",
    commit,
    "--",
    "*.ts",
    ":!*_test.ts",
  ];
  for (const line of execFileSync("git", args, { cwd: ROOT, encoding: "utf8" }).split("\n")) {
    const [, source, path] = line.split("\t");
    if (source !== undefined && path !== undefined) addForwarder(folder, path, source);
  }
}

function addForwarder(folder: string, path: string, source: string): void {
  if (existsSync(join(folder, path))) return;
  const from = `"./${posix.relative(posix.dirname(path), source)}"`;
  const hasDefault = /^export default /m.test(readFileSync(join(folder, source), "utf8"));
  mkdirSync(dirname(join(folder, path)), { recursive: true });
  writeFileSync(
    join(folder, path),
    `export * from ${from};\n${hasDefault ? `export { default } from ${from};\n` : ""}`,
  );
}
