/**
 * Installs the packages of the lock file into `node_modules`, if needed. It must not import any of them.
 *
 * @module
 */

import { spawn } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { binaryOf, ROOT, RUNTIMES } from "./runtimes.ts";

interface Lock {
  readonly packages: Readonly<Record<string, { readonly version?: string; readonly optional?: boolean }>>;
}

/**
 * Runs `npm ci` if `node_modules` lacks a package of `package-lock.json` or a runtime's binary, or has another version
 * of a package.
 *
 * @throws {Error} If npm fails or does not install a runtime. The message says what to do.
 */
export async function setUp(): Promise<void> {
  const why = await stale();
  if (why === undefined) return;
  console.error(`Installing what package-lock.json pins, by npm ci: ${why}.`);
  await npmCi();
  for (const runtime of RUNTIMES) binaryOf(runtime);
}

/** Returns why an installation is needed. `undefined`: it is not. */
async function stale(): Promise<string | undefined> {
  const wanted = await readLock("package-lock.json");
  if (wanted === undefined) {
    throw new Error("package-lock.json is missing: this is not a checkout of the project");
  }
  // npm's own record of the installation.
  const installed = await readLock("node_modules/.package-lock.json");
  if (installed === undefined) return "node_modules is missing";
  const problem = difference(wanted, installed) ?? difference(await programs(), installed);
  if (problem !== undefined) return problem;
  try {
    for (const runtime of RUNTIMES) binaryOf(runtime);
  } catch {
    return "a runtime's binary is missing";
  }
}

/**
 * Compares an installation with the lock file.
 *
 * @param wanted Content of `package-lock.json`.
 * @param installed Content of `node_modules/.package-lock.json`.
 * @returns A message about the first package that is missing or has another version. `undefined`: there is none.
 */
export function difference(wanted: Lock, installed: Lock): string | undefined {
  for (const [path, { version, optional }] of Object.entries(wanted.packages)) {
    if (path === "") continue; // The project itself.
    const name = path.slice(path.lastIndexOf("node_modules/") + "node_modules/".length);
    const found = installed.packages[path];
    if (found === undefined && optional) continue; // For another platform.
    if (found === undefined) return `${name} is missing`;
    if (found.version !== version) return `${name} is at ${found.version} instead of ${version}`;
  }
}

/** The `devPrograms` of package.json, which the script `prepare` installs at the end of `npm ci`. */
async function programs(): Promise<Lock> {
  const { devPrograms } = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8")) as {
    devPrograms: Record<string, string>;
  };
  return {
    packages: Object.fromEntries(
      Object.entries(devPrograms).map(([name, version]) => [`node_modules/${name}`, { version }]),
    ),
  };
}

async function readLock(path: string): Promise<Lock | undefined> {
  try {
    return JSON.parse(await readFile(join(ROOT, path), "utf8")) as Lock;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

function npmCi(): Promise<void> {
  return new Promise((resolve, reject) => {
    const npm = spawn("npm", ["ci", "--no-audit", "--no-fund", "--loglevel=error"], {
      cwd: ROOT,
      stdio: ["ignore", "inherit", "inherit"],
      shell: process.platform === "win32",
    });
    npm.on("error", (error) => {
      reject(
        new Error(
          `npm could not be started (${error.message}). It comes with Node: install Node 26 or later`,
        ),
      );
    });
    npm.on("exit", (code) => {
      if (code === 0) resolve();
      else reject(new Error(`npm ci failed with code ${code}; what it said is above`));
    });
  });
}
