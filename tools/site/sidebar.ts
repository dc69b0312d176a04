/**
 * Turns the navigation into the sidebar of VitePress.
 *
 * @module
 */

import type { Group } from "./navigation.ts";

/** A link or a group in the sidebar. */
export interface SidebarItem {
  /** HTML. */
  readonly text: string;
  readonly link?: string;
  /** Whether a group is closed, unless it has the current page. */
  readonly collapsed?: boolean;
  readonly items?: readonly SidebarItem[];
}

/** Returns the path of a page in the site. A README is the index of its folder. */
export function sitePathOf(path: string): string {
  return path.replace(/(?<=^|\/)README\.md(?=$|#)/, "index.md");
}

/** Returns the sidebar of the manual. The first group is open, and so is each group that only holds others. */
export function sidebarOf(navigation: readonly Group[]): SidebarItem[] {
  return navigation.map((group, at) => ({ ...itemOf(group), collapsed: at > 0 && group.entries.length > 0 }));
}

function itemOf({ title, entries, groups }: Group): SidebarItem {
  const links = entries.map(({ title, path }) => ({ text: htmlOf(title), link: `/${sitePathOf(path)}` }));
  return { text: htmlOf(title), collapsed: true, items: [...links, ...groups.map(itemOf)] };
}

function htmlOf(title: string): string {
  return title.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(
    /`([^`]+)`/g,
    "<code>$1</code>",
  );
}
