/**
 * Makes `llms.txt`, the overview of the manual for coding assistants. Format: {@link https://llmstxt.org}.
 *
 * The package and the site both have the file at their root, and the Markdown of the pages at the same paths below it.
 * So the same relative links work in both.
 *
 * @module
 */

import { type Entry, type Group, navigationOf } from "./navigation.ts";
import { type Pages, sectionOf, titleOf, withLinksFromRoot } from "./pages.ts";

/** A section of the manual that `llms.txt` quotes. */
export interface Excerpt {
  readonly page: string;
  readonly heading: string;
}

/** What an assistant must know to write a correct program, even if it opens no other page. */
const ESSENTIALS: readonly Excerpt[] = [
  { page: "docs/start.md", heading: "1. Create a project" },
  { page: "README.md", heading: "Write a service and call it" },
  { page: "docs/guides/services.md", heading: "Write a service and call it" },
  { page: "docs/guides/services.md", heading: "Pass options to a call" },
  { page: "docs/guides/services.md", heading: "Use the context of a handler" },
  { page: "docs/guides/events.md", heading: "Publish and handle an event" },
  { page: "docs/guides/workflows.md", heading: "Write a workflow" },
  { page: "README.md", heading: "Main limits" },
];

/**
 * Returns the text of `llms.txt`.
 *
 * @param excerpts The sections to quote. @default {ESSENTIALS}
 * @throws {Error} If the manual lacks one of these sections, or a page that its index links.
 */
export function llmsText(pages: Pages, excerpts: readonly Excerpt[] = ESSENTIALS): string {
  const readme = pages.get("README.md")!;
  const name = titleOf(readme)!;
  const summary = sectionOf(readme, name)!.split("\n\n")[0]!.replaceAll("\n", " ");
  const parts = [
    `# ${name}`,
    `> ${summary}`,
    "The sections below are quoted from the manual. The lists after them link all its pages, relative to this file.",
    ...excerpts.map((excerpt) => quote(excerpt, pages)),
    ...navigationOf(pages).flatMap((group) => listsOf(group, group.title)),
  ];
  return `${parts.join("\n\n")}\n`;
}

/** The format allows no heading before the lists of links, so a quoted heading is bold text. */
function quote({ page, heading }: Excerpt, pages: Pages): string {
  const section = sectionOf(pages.get(page) ?? "", heading);
  if (section === undefined) {
    throw new Error(`${page} has no heading "${heading}": change ESSENTIALS in tools/site/llms.ts`);
  }
  return `**${heading.replace(/^\d+\. /, "")}** (from [${page}](${page}))\n\n${
    withLinksFromRoot(page, section)
  }`;
}

/** The format has only one level of lists, so the title of an inner group begins with that of the outer one. */
function listsOf({ entries, groups }: Group, title: string): string[] {
  return [
    ...entries.length === 0 ? [] : [`## ${title}`, entries.map(lineOf).join("\n")],
    ...groups.flatMap((group) => listsOf(group, `${title}: ${group.title}`)),
  ];
}

function lineOf({ title, path, about }: Entry): string {
  return `- [${title}](${path})${about === undefined ? "" : `: ${about}`}`;
}
