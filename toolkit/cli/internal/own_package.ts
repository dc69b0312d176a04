/**
 * Locates the running copy of muon. A new project depends on this copy, unless it comes from a package registry.
 * Otherwise the name might mean no package there, or that of a stranger.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { cp, readdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

/** The location of the muon package that a project depends on. */
export interface OwnPackage {
  /**
   * The package's folder, relative to the project's folder, with `/` as the separator. It is `undefined` if the package
   * is published, so that the project depends on its name.
   */
  readonly path: string | undefined;
  /** Whether the package is a clone of muon's repository, which runs from its sources. */
  readonly isClone: boolean;
}

interface Manifest {
  readonly name?: string;
  /** Only the task `publish` sets this field. */
  readonly published?: boolean;
}

/** The folder in which a project keeps its own copy of muon. */
export const VENDOR_FOLDER = "./vendor/muon";

/**
 * Makes the running copy of muon available to a project. A built package is copied into the project, because its own
 * folder may be a cache, and is outside a container's build context. A clone stays where it is, and a
 * published package is not copied.
 *
 * @returns `undefined` if muon runs as a single binary, which has no package.
 */
export async function shareOwnPackage(projectFolder: string): Promise<OwnPackage | undefined> {
  const ownPackage = await findOwnPackage();
  if (ownPackage === undefined) return undefined;
  if (import.meta.url.endsWith(".ts")) {
    return { path: relative(projectFolder, ownPackage.home).replaceAll(sep, "/"), isClone: true };
  }
  if (ownPackage.manifest.published === true) return { path: undefined, isClone: false };
  for (const copiedEntryName of ["dist", "LICENSE"]) {
    await cp(join(ownPackage.home, copiedEntryName), join(projectFolder, VENDOR_FOLDER, copiedEntryName), {
      recursive: true,
      dereference: true,
      filter: (path) => existsSync(path) && !path.endsWith(".mts"),
    });
  }
  // Remove these fields: package managers would try to build a folder that has `scripts` and `devDependencies`, and
  // Deno warns about `overrides`.
  const manifest = {
    ...ownPackage.manifest,
    scripts: undefined,
    devDependencies: undefined,
    overrides: undefined,
  };
  await writeFile(
    join(projectFolder, VENDOR_FOLDER, "package.json"),
    `${JSON.stringify(manifest, null, 2)}\n`,
  );
  await writeFile(
    join(projectFolder, VENDOR_FOLDER, ".gitignore"),
    "# Most projects ignore dist, but this one is muon.\n!dist\n",
  );
  return { path: VENDOR_FOLDER, isClone: false };
}

/**
 * Rewrites the imports in the declaration files of a project's copy of muon to end in `.d.ts`, so that Deno can read
 * the types. npm links that folder, and outside of `node_modules`, Deno finds a declaration file only by its full name.
 * tsc accepts such names only with `skipLibCheck`.
 */
export async function useFullDeclarationNames(projectFolder: string): Promise<void> {
  const distFolder = join(projectFolder, VENDOR_FOLDER, "dist");
  for (const file of await readdir(distFolder, { recursive: true })) {
    if (!file.endsWith(".d.ts")) continue;
    const declarationSource = await readFile(join(distFolder, file), "utf8");
    await writeFile(
      join(distFolder, file),
      declarationSource.replaceAll(/("\.\.?\/[^"]+)(?<!\.d)\.ts"/g, '$1.d.ts"'),
    );
  }
}

async function findOwnPackage(): Promise<{ readonly home: string; readonly manifest: Manifest } | undefined> {
  for (
    let folder = dirname(fileURLToPath(import.meta.url));
    folder !== dirname(folder);
    folder = dirname(folder)
  ) {
    const file = join(folder, "package.json");
    if (!existsSync(file)) continue;
    const manifest = JSON.parse(await readFile(file, "utf8")) as Manifest;
    return manifest.name === "@muon/muon" ? { home: folder, manifest } : undefined;
  }
}
