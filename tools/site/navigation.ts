/**
 * Derives the navigation of the site and of `llms.txt` from the index of the manual.
 *
 * Each heading of the index begins a group. The links in its tables and lists are the group's pages. Links in a
 * paragraph count only if the heading has neither a table, a list nor a lower heading.
 *
 * @module
 */

import { fromRoot, INDEX, type Pages, titleOf } from "./pages.ts";

/** A page in the navigation. */
export interface Entry {
  /** Its path from the root of the project. */
  readonly path: string;
  /** Its first heading, as Markdown. */
  readonly title: string;
  /** What the index says about it. */
  readonly about: string | undefined;
}

/** A heading of the index. */
export interface Group {
  readonly title: string;
  readonly entries: readonly Entry[];
  /** The groups of the headings one level below. */
  readonly groups: readonly Group[];
}

const LINK = /\[[^\]]+\]\(([^)\s#]+\.md)(?:#[^)\s]*)?\)/g;
/** A row of a table, or an item of a list with its indented lines. */
const ROW_OR_ITEM = /^\|.*|^(?:-|\d+\.) .*(?:\n +\S.*)*/gm;

/**
 * Returns the groups of the index, in its order.
 *
 * @throws {Error} If the index links a page that does not exist or has no title.
 */
export function navigationOf(pages: Pages): Group[] {
  return groupsOf(pages.get(INDEX)!, 2, pages);
}

/** Returns what the index says about each page, by the page's address in the site. */
export function tasksOf(navigation: readonly Group[]): Record<string, string> {
  return Object.fromEntries(navigation.flatMap(({ entries, groups }) => [
    ...entries.map(({ path, about = "" }) => [`/${path.replace(/\.md$/, ".html")}`, about]),
    ...Object.entries(tasksOf(groups)),
  ]));
}

function groupsOf(markdown: string, level: number, pages: Pages): Group[] {
  const sections = markdown.split(new RegExp(`^#{${level}} `, "m")).slice(1);
  return sections.map((section): Group => {
    const groups = groupsOf(section, level + 1, pages);
    const own = section.split(/^#+ /m)[0]!;
    const rows = own.match(ROW_OR_ITEM) ?? (groups.length === 0 ? [own] : []);
    const entries = rows.flatMap((row) => entriesOf(row, pages))
      .filter(({ path }, at, all) => all.findIndex((other) => other.path === path) === at);
    return { title: section.split("\n")[0]!, entries, groups };
  }).filter(({ entries, groups }) => entries.length + groups.length > 0);
}

function entriesOf(row: string, pages: Pages): Entry[] {
  const targets = [...row.matchAll(LINK)].map(([, target]) => fromRoot(INDEX, target!));
  return targets.filter((path) => !/^\w+:/.test(path)).map((path) => {
    const title = titleOf(pages.get(path) ?? "");
    if (title === undefined) {
      throw new Error(`${INDEX} links ${path}, which is no page with a title`);
    }
    return { path, title, about: aboutOf(row, targets.length) };
  });
}

/** A table describes a page in the cell without a link, and a list after the link and a colon. */
function aboutOf(row: string, links: number): string | undefined {
  const text = row.replaceAll(/\s+/g, " ");
  if (text.startsWith("|")) {
    return text.split("|").find((cell) => cell !== "" && !cell.includes("]("))
      ?.trim();
  }
  return links === 1 ? /\): (.+)/.exec(text)?.[1]?.trim() : undefined;
}
