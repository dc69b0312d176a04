/**
 * Recognizes the source files of a web front end, because editing them must not restart a service.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { importGraph } from "./import_graph.ts";
import { isInside } from "./paths.ts";

/** Matches the names of the files that mark a folder as a web front end. */
export const FRONT_END_MARKER_PATTERN: RegExp =
  /^(?:index\.html|angular\.json|(?:vite|next|nuxt|astro|svelte)\.config\.[cm]?[jt]s)$/;
const SCRIPT_SRC_PATTERN = /<script\b[^>]*\bsrc=["']([^"':?]+)["'?]/g;

/**
 * Removes front-end files from a list. These are the files that the scripts of an `index.html` import, and all files in
 * a front end's folder, unless that folder also contains the entry file of a service.
 *
 * @param project `markers`: the files that match {@link FRONT_END_MARKER_PATTERN}. `entries`: the entry files of the services.
 */
export async function withoutFrontEndFiles(
  files: readonly string[],
  { markers: markerFiles, entries: entryFiles }: {
    readonly markers: readonly string[];
    readonly entries: readonly string[];
  },
): Promise<readonly string[]> {
  const frontEndFolders = markerFiles.map((markerFile) => dirname(markerFile)).filter((folder) =>
    !entryFiles.some((entryFile) => isInside(entryFile, folder))
  );
  let remainingFiles = files.filter((file) =>
    !FRONT_END_MARKER_PATTERN.test(basename(file)) &&
    !frontEndFolders.some((folder) => isInside(file, folder))
  );
  for (const htmlFile of markerFiles.filter((markerFile) => markerFile.endsWith(".html"))) {
    if (remainingFiles.length === 0) break;
    const html = await readFile(htmlFile, "utf8").catch(() => "");
    for (const [, scriptPath] of html.matchAll(SCRIPT_SRC_PATTERN)) {
      const importedFiles = (await importGraph(join(dirname(htmlFile), scriptPath!))).files;
      remainingFiles = remainingFiles.filter((file) => !importedFiles.has(file));
    }
  }
  return remainingFiles;
}
