/**
 * Installs the peers and the public data, which are no part of the project's own packages.
 *
 * @module
 */
import { spawn } from "node:child_process";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import process from "node:process";
import { difference } from "../tools/setup.ts";

/**
 * Runs `npm ci` in a folder of `bench` where its packages are not as its lock says.
 *
 * @throws {Error} When npm fails.
 */
export async function install(name: string): Promise<void> {
  const folder = new URL(`${name}/`, import.meta.url);
  const lock = async (path: string) => JSON.parse(await readFile(new URL(path, folder), "utf8"));
  const installed = await lock("node_modules/.package-lock.json").catch(() => undefined);
  if (
    installed !== undefined &&
    difference(await lock("package-lock.json"), installed) === undefined
  ) return;
  console.error(
    `Installing what bench/${name}/package-lock.json pins, by npm ci.`,
  );
  await new Promise<void>((resolve, reject) => {
    // None of them needs a script of its own to be installed.
    const npm = spawn("npm", [
      "ci",
      "--ignore-scripts",
      "--no-audit",
      "--no-fund",
      "--loglevel=error",
    ], {
      cwd: fileURLToPath(folder),
      stdio: ["ignore", "inherit", "inherit"],
      shell: process.platform === "win32",
    });
    npm.on("error", reject);
    npm.on("exit", (code) => {
      if (code === 0) resolve();
      else {reject(
          new Error(
            `npm ci in bench/${name} failed with code ${code}; what it said is above`,
          ),
        );}
    });
  });
}
