/**
 * Finds the dead links of the built site. VitePress's own check skips anchors, the navigation, and links to files that
 * are no pages.
 *
 * @module
 */

import { posix } from "node:path";

/** The files of a site, by their paths from its root. A page has its HTML, and any other file `undefined`. */
export type SiteFiles = ReadonlyMap<string, string | undefined>;

/**
 * Returns one sentence for each link or image that leads to no file of the site, or to no anchor. Links to other sites
 * are not checked.
 *
 * @param base The path at which the site is served, such as `/muon/`.
 */
export function deadLinks(files: SiteFiles, base: string): string[] {
  const anchors = new Map<string, ReadonlySet<string>>();
  for (const [path, html] of files) {
    anchors.set(path, new Set(attributesOf(html ?? "", "id")));
  }

  function problemOf(page: string, link: string): string | undefined {
    const [path = "", anchor = ""] = link.split("#").map(decodeURIComponent);
    if (path.startsWith("/") && !path.startsWith(base)) {
      return `it is outside of ${base}`;
    }
    const target = fileOf(page, path, base);
    const known = anchors.get(target);
    if (known === undefined) return `the site has no ${target}`;
    return anchor === "" || known.has(anchor) ? undefined : `${target} has no such heading`;
  }

  return [...files].flatMap(([page, html = ""]) =>
    [...new Set(attributesOf(html, "href|src"))].filter((link) => !/^(?:\w+:|\/\/)/.test(link)).flatMap(
      (link) => {
        const problem = problemOf(page, link);
        return problem === undefined ? [] : `${page} links ${link}, but ${problem}`;
      },
    )
  );
}

function fileOf(page: string, path: string, base: string): string {
  if (path === "") return page;
  const file = path.endsWith("/") ? `${path}index.html` : path;
  return file.startsWith("/") ? file.slice(base.length) : posix.join(page, "..", file);
}

/** Text and code cannot match, as their `<` is escaped. */
function attributesOf(html: string, names: string): string[] {
  const attribute = new RegExp(`<[a-z][^<>]*? (?:${names})="([^"]*)"`, "g");
  return Array.from(html.matchAll(attribute), ([, value]) => value!);
}
