/**
 * Finds the installer of the program's project. The runtime does not tell: Deno also runs the packages of npm, and
 * `deno add` would replace a muon that npm has installed from a file by a broken link.
 *
 * @module
 */

import { dirname, join, sep } from "node:path";
import process from "node:process";

/** The command that adds a package, by the lock file of its installer. */
const BY_LOCK_FILE: Readonly<Record<string, string>> = {
  "bun.lock": "bun add",
  "bun.lockb": "bun add",
  "pnpm-lock.yaml": "pnpm add",
  "yarn.lock": "yarn add",
  "package-lock.json": "npm install",
};

/** The part of a path that shows that the program is an installed `muon` command. */
const INSTALLED_MUON = ["", "node_modules", "@muon", "muon", ""].join(sep);

/** The program for which a command is chosen. */
export interface Program {
  /** The real path of its main file; `undefined` in a binary. */
  readonly main: string | undefined;
  /** Its working directory. */
  readonly cwd: string;
  /** The installer if no file shows another. */
  readonly fallback: "npm install" | "bun add";
}

/** Implements `InstallCommand` for this process. */
export function machineInstallCommand(
  packages: readonly string[],
  { isDev }: { readonly isDev: boolean },
): string {
  const { existsSync, realpathSync } = process.getBuiltinModule("node:fs");
  try {
    const [, file = ""] = process.argv;
    const main = existsSync(file) && !/\$bunfs|~BUN/.test(file) ? realpathSync(file) : undefined;
    const fallback = process.versions.bun === undefined ? "npm install" : "bun add";
    return installCommandOf({ main, cwd: process.cwd(), fallback }, { packages, isDev });
  } catch {
    // The project cannot be read, and a wrong command could damage it.
    return `the command of your project's installer that adds ${packages.join(" ")}`;
  }
}

/** Returns the command that adds packages to a program's project. It names the folder if the user is elsewhere. */
export function installCommandOf(
  { main, cwd, fallback }: Program,
  { packages, isDev }: { readonly packages: readonly string[]; readonly isDev: boolean },
): string {
  // muon imports a package from beside itself. Tools for development are looked up in the working directory.
  const isCommand = !isDev && main?.includes(INSTALLED_MUON) === true;
  const [home = cwd, inModules] = main?.split(`${sep}node_modules${sep}`) ?? [];
  const start = isCommand
    ? home
    : isDev || main === undefined || inModules !== undefined
    ? cwd
    : dirname(main);
  // npm's global folder has no manifest.
  if (isCommand && !["package.json", "deno.json", "deno.jsonc"].some((name) => has(home, name))) {
    return `npm install -g ${packages.join(" ")}`;
  }
  const { add = fallback, folder = cwd } = projectAbove(start) ??
    (isCommand ? { folder: home } : projectAbove(cwd)) ?? {};
  const flags = !isDev ? [] : add === "npm install" ? ["--save-dev"] : ["-D"];
  const command = [add, ...flags, ...packages.map((name) => add === "deno add" ? `npm:${name}` : name)].join(
    " ",
  );
  return `${cwd}${sep}`.startsWith(join(folder, sep)) ? command : `${command} (in ${folder})`;
}

/** Returns the project that has a folder, and its installer if a lock file or a `deno.json` shows that. */
function projectAbove(start: string): { readonly add?: string; readonly folder: string } | undefined {
  let namingMuon: string | undefined;
  for (let folder = start;; folder = dirname(folder)) {
    const lockFile = Object.keys(BY_LOCK_FILE).find((name) => has(folder, name));
    if (lockFile !== undefined) return { add: BY_LOCK_FILE[lockFile]!, folder };
    if (dependsOnMuon(folder)) namingMuon ??= folder;
    // Deno cannot install the git URL or the packed file with which a package.json names muon.
    if (namingMuon === undefined && (has(folder, "deno.json") || has(folder, "deno.jsonc"))) {
      return { add: "deno add", folder };
    }
    if (dirname(folder) === folder) return namingMuon === undefined ? undefined : { folder: namingMuon };
  }
}

function dependsOnMuon(folder: string): boolean {
  const { readFileSync } = process.getBuiltinModule("node:fs");
  return has(folder, "package.json") &&
    readFileSync(join(folder, "package.json"), "utf8").includes('"@muon/muon"');
}

function has(folder: string, name: string): boolean {
  return process.getBuiltinModule("node:fs").existsSync(join(folder, name));
}
