/**
 * muon as users get it: a clone of the repository, and the package that `npm pack` makes of it.
 *
 * @module
 */

import { execFile } from "node:child_process";
import { cp, readdir, symlink } from "node:fs/promises";
import { join, relative, sep } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { ROOT } from "../../tools/runtimes.ts";
import { sharedFolder } from "./shared.ts";
import { runNpm } from "../../tools/npm/run.ts";

const exec = promisify(execFile);
/** What git ignores. */
const IGNORED =
  /(?:^|\/)(?:\.git|node_modules|\.scratch-.*|.*\.tgz)$|^dist\/.*\.(?!mts$|mjs$)\w+$|^llms\.txt$|^examples\/deno\.json$|^tools\/site\/dist$/;

/** Copies what a clone has, with the changes that are not committed yet. */
export function copySources(to: string): Promise<void> {
  return cp(ROOT, to, {
    recursive: true,
    filter: (path) => !IGNORED.test(relative(ROOT, path).replaceAll(sep, "/")),
  });
}

/**
 * Returns a `git clone` of the checkout, with a further commit for the changes that are not committed yet. Git decides
 * which files it has, as it does for a user. Needs git.
 */
export function repository(): Promise<string> {
  return sharedFolder("repository", async (cwd) => {
    const config = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"];
    const git = (...args: string[]) =>
      exec("git", [...config.flatMap((one) => ["-c", one]), ...args], { cwd });
    await git("clone", "--quiet", "--depth=1", pathToFileURL(ROOT).href, ".");
    await git("--work-tree", ROOT, "add", "--all");
    await git("commit", "--quiet", "--allow-empty", "--message=Changes of the checkout");
    await git("reset", "--quiet", "--hard");
  });
}

/**
 * Returns the package, which is built once in a run of the tests: `home` is its folder, with `package.json` and `dist/`,
 * and `tarball` is the path of what `npm pack` makes of it. Copy what you want to change.
 */
export async function builtPackage(): Promise<{ home: string; tarball: string }> {
  const folder = await sharedFolder("package", pack);
  const tarball = (await readdir(folder)).find((name) => name.endsWith(".tgz"))!;
  return { home: join(folder, "package"), tarball: join(folder, tarball) };
}

async function pack(folder: string): Promise<void> {
  const clone = join(folder, "clone");
  await copySources(clone);
  await symlink(join(ROOT, "node_modules"), join(clone, "node_modules"), "junction");
  await runNpm(["pack", "--pack-destination", folder], clone);
  const pages = ["README.md", "CHANGELOG.md", "SECURITY.md", "llms.txt", "docs"];
  for (const file of ["package.json", "LICENSE", "dist", ...pages]) {
    await cp(join(clone, file), join(folder, "package", file), { recursive: true });
  }
}
