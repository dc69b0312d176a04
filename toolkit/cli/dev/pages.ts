/**
 * Recognizes the sources of a web page, whose edit restarts no service.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { importGraph } from "./import_graph.ts";
import { isInside } from "./paths.ts";

/** Matches the names of the files that mark the folder of a page. */
export const PAGE_MARKER: RegExp =
  /^(?:index\.html|angular\.json|(?:vite|next|nuxt|astro|svelte)\.config\.[cm]?[jt]s)$/;
const SCRIPT_SOURCE = /<script\b[^>]*\bsrc=["']([^"':?]+)["'?]/g;

/**
 * Removes the files of pages from a list: those in a page's folder, unless that folder also has an entry file, and those
 * that the scripts of an `index.html` import.
 *
 * @param project `markers`: the files that match {@link PAGE_MARKER}. `entries`: the entry files of the services.
 */
export async function withoutPages(
  files: readonly string[],
  { markers, entries }: { readonly markers: readonly string[]; readonly entries: readonly string[] },
): Promise<readonly string[]> {
  const folders = markers.map((marker) => dirname(marker)).filter((folder) =>
    !entries.some((entry) => isInside(entry, folder))
  );
  let rest = files.filter((file) =>
    !PAGE_MARKER.test(basename(file)) && !folders.some((folder) => isInside(file, folder))
  );
  for (const page of markers.filter((marker) => marker.endsWith(".html"))) {
    if (rest.length === 0) break;
    const html = await readFile(page, "utf8").catch(() => "");
    for (const [, script] of html.matchAll(SCRIPT_SOURCE)) {
      const imported = (await importGraph(join(dirname(page), script!))).files;
      rest = rest.filter((file) => !imported.has(file));
    }
  }
  return rest;
}
