/**
 * The copy of muon that is running. muon is in no registry, so this is what a new project depends on.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { cp, readdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

/** Where a project finds muon. */
export interface OwnPackage {
  /** Its folder, from the project's, with `/`. */
  readonly path: string;
  /** Whether it is a clone, which runs from its sources. */
  readonly isClone: boolean;
}

/** Where a project keeps its own copy of muon. */
export const VENDOR = "./vendor/muon";

/**
 * Makes this copy of muon available to a project. A built package is copied into it, as its own folder may be a cache
 * and is outside of a container's build context. A clone stays where it is.
 *
 * @returns `undefined` in a binary, which has no package.
 */
export async function shareOwnPackage(project: string): Promise<OwnPackage | undefined> {
  const found = await findPackage();
  if (found === undefined) return undefined;
  if (import.meta.url.endsWith(".ts")) {
    return { path: relative(project, found.home).replaceAll(sep, "/"), isClone: true };
  }
  for (const name of ["dist", "LICENSE"]) {
    await cp(join(found.home, name), join(project, VENDOR, name), {
      recursive: true,
      dereference: true,
      filter: (path) => existsSync(path) && !path.endsWith(".mts"),
    });
  }
  // Package managers would try to build a folder that has the first two, and Deno warns about the third.
  const manifest = {
    ...found.manifest,
    scripts: undefined,
    devDependencies: undefined,
    overrides: undefined,
  };
  await writeFile(join(project, VENDOR, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
  await writeFile(
    join(project, VENDOR, ".gitignore"),
    "# Most projects ignore dist, but this one is muon.\n!dist\n",
  );
  return { path: VENDOR, isClone: false };
}

/**
 * Lets Deno read the types of a project's copy of muon. npm links that folder, and outside of `node_modules`, Deno finds a
 * declaration file only by its full name. tsc accepts such names only with `skipLibCheck`.
 */
export async function nameDeclarationsInFull(project: string): Promise<void> {
  const dist = join(project, VENDOR, "dist");
  for (const file of await readdir(dist, { recursive: true })) {
    if (!file.endsWith(".d.ts")) continue;
    const text = await readFile(join(dist, file), "utf8");
    await writeFile(join(dist, file), text.replaceAll(/("\.\.?\/[^"]+)(?<!\.d)\.ts"/g, '$1.d.ts"'));
  }
}

async function findPackage(): Promise<{ readonly home: string; readonly manifest: object } | undefined> {
  for (let home = dirname(fileURLToPath(import.meta.url)); home !== dirname(home); home = dirname(home)) {
    const file = join(home, "package.json");
    if (!existsSync(file)) continue;
    const manifest = JSON.parse(await readFile(file, "utf8")) as { readonly name?: string };
    return manifest.name === "@muon/muon" ? { home, manifest } : undefined;
  }
}
