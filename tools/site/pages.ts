/**
 * Reads the pages of the manual. It needs no package, as an install from git runs it, too.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { pathsIn } from "../files.ts";

/** The Markdown of each page, by its path from the root of the project. */
export type Pages = ReadonlyMap<string, string>;

/** The page that lists all others. */
export const INDEX = "docs/README.md";

/** The pages outside of `docs/` that the package and the site have. */
const ROOT_PAGES: readonly string[] = ["README.md", "CHANGELOG.md", "SECURITY.md"];
const CODE_BLOCK = /^ *```[\s\S]*?^ *```$/gm;
/** Matches code, too, so that text in code is not taken for a link. */
const CODE_OR_TARGET = /^ *```[\s\S]*?^ *```$|`[^`]*`|\]\(([^)\s]+)\)/gm;

/** Reads the pages of the project in the folder `root`. */
export async function readPages(root: string): Promise<Pages> {
  const docs = (await pathsIn(join(root, "docs"))).filter((path) => path.endsWith(".md"));
  const pages = new Map<string, string>();
  for (const path of [...ROOT_PAGES, ...docs.map((path) => `docs/${path}`)]) {
    pages.set(path, await readFile(join(root, path), "utf8"));
  }
  return pages;
}

/** Returns the text of a page's first heading, as Markdown. */
export function titleOf(markdown: string): string | undefined {
  return /^# (.+)$/m.exec(markdown)?.[1];
}

/** Returns what stands between a heading and the next heading of any level. `undefined`: there is no such heading. */
export function sectionOf(markdown: string, heading: string): string | undefined {
  // A comment in a shell script looks like a heading. The spaces keep all positions.
  const masked = markdown.replaceAll(CODE_BLOCK, (code) => " ".repeat(code.length));
  const headings = [...masked.matchAll(/^#+ (.+)$/gm)];
  const at = headings.findIndex(([, text]) => text === heading);
  const found = headings[at];
  return found &&
    markdown.slice(found.index + found[0].length, headings[at + 1]?.index)
      .trim();
}

/** Returns the target of a link on `page` as a path from the root, with its anchor. A URL stays as it is. */
export function fromRoot(page: string, target: string): string {
  if (/^\w+:/.test(target)) return target;
  return target.startsWith("#") ? page + target : posix.join(page, "..", target);
}

/** Returns a part of `page` with links that work in a file at the root. */
export function withLinksFromRoot(page: string, markdown: string): string {
  return markdown.replaceAll(
    CODE_OR_TARGET,
    (match: string, target: string | undefined) =>
      target === undefined ? match : `](${fromRoot(page, target)})`,
  );
}
