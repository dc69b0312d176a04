/**
 * Finds the package manager of the program's project. The runtime is no reliable sign: Deno also runs packages that npm
 * has installed. If npm has installed muon from a file, `deno add` would replace that muon by a broken link.
 *
 * @module
 */

import { dirname, join, sep } from "node:path";
import process from "node:process";

/** Maps the name of a lock file to its package manager's command for adding a package. */
const ADD_COMMAND_BY_LOCK_FILE: Readonly<Record<string, string>> = {
  "bun.lock": "bun add",
  "bun.lockb": "bun add",
  "pnpm-lock.yaml": "pnpm add",
  "yarn.lock": "yarn add",
  "package-lock.json": "npm install",
};

/** The part of a path that shows that the program is an installed `muon` command. */
const INSTALLED_MUON_PATH = ["", "node_modules", "@muon", "muon", ""].join(sep);

/** The program for which an install command is chosen. */
export interface Program {
  /** The real path of the program's main file; `undefined` in a compiled binary. */
  readonly main: string | undefined;
  /** The program's working directory. */
  readonly cwd: string;
  /** The install command to use if no file in the project identifies a package manager. */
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
    const mainFile = existsSync(file) && !/\$bunfs|~BUN/.test(file) ? realpathSync(file) : undefined;
    const fallbackCommand = process.versions.bun === undefined ? "npm install" : "bun add";
    return installCommandOf({ main: mainFile, cwd: process.cwd(), fallback: fallbackCommand }, {
      packages,
      isDev,
    });
  } catch {
    // Name no specific command: the project cannot be read, and a wrong command could damage it.
    return `the command of your project's installer that adds ${packages.join(" ")}`;
  }
}

/**
 * Returns the command that adds packages to a program's project. If the working directory is outside the project, the
 * text also names the project's folder.
 */
export function installCommandOf(
  { main, cwd, fallback }: Program,
  { packages, isDev }: { readonly packages: readonly string[]; readonly isDev: boolean },
): string {
  // An installed `muon` command imports packages from the project in which it is installed. Development tools are
  // looked up in the working directory instead.
  const isInstalledCli = !isDev && main?.includes(INSTALLED_MUON_PATH) === true;
  const [installRoot = cwd, pathInNodeModules] = main?.split(`${sep}node_modules${sep}`) ?? [];
  const start = isInstalledCli
    ? installRoot
    : isDev || main === undefined || pathInNodeModules !== undefined
    ? cwd
    : dirname(main);
  // A folder without `package.json` or `deno.json` is taken to be npm's global folder.
  if (
    isInstalledCli && !["package.json", "deno.json", "deno.jsonc"].some((name) => hasFile(installRoot, name))
  ) {
    return `npm install -g ${packages.join(" ")}`;
  }
  const { add = fallback, folder = cwd } = findEnclosingProject(start) ??
    (isInstalledCli ? { folder: installRoot } : findEnclosingProject(cwd)) ?? {};
  const flags = !isDev ? [] : add === "npm install" ? ["--save-dev"] : ["-D"];
  const command = [add, ...flags, ...packages.map((name) => add === "deno add" ? `npm:${name}` : name)].join(
    " ",
  );
  return `${cwd}${sep}`.startsWith(join(folder, sep)) ? command : `${command} (in ${folder})`;
}

/**
 * Searches upwards from `start` for the project's root folder. Also returns the install command, if a lock file or a
 * `deno.json` identifies it.
 */
function findEnclosingProject(start: string): { readonly add?: string; readonly folder: string } | undefined {
  let folderDependingOnMuon: string | undefined;
  for (let folder = start;; folder = dirname(folder)) {
    const lockFile = Object.keys(ADD_COMMAND_BY_LOCK_FILE).find((name) => hasFile(folder, name));
    if (lockFile !== undefined) return { add: ADD_COMMAND_BY_LOCK_FILE[lockFile]!, folder };
    if (dependsOnMuon(folder)) folderDependingOnMuon ??= folder;
    // Choose `deno add` only if no package.json depends on muon: Deno cannot install the git URL or the tarball that a
    // package.json gives for muon.
    if (
      folderDependingOnMuon === undefined && (hasFile(folder, "deno.json") || hasFile(folder, "deno.jsonc"))
    ) {
      return { add: "deno add", folder };
    }
    if (dirname(folder) === folder) {
      return folderDependingOnMuon === undefined ? undefined : { folder: folderDependingOnMuon };
    }
  }
}

function dependsOnMuon(folder: string): boolean {
  const { readFileSync } = process.getBuiltinModule("node:fs");
  return hasFile(folder, "package.json") &&
    readFileSync(join(folder, "package.json"), "utf8").includes('"@muon/muon"');
}

function hasFile(folder: string, name: string): boolean {
  return process.getBuiltinModule("node:fs").existsSync(join(folder, name));
}
