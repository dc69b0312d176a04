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

/**
 * Returns the sidebar of the manual. A page is only in the first group that lists it. The first group is open, and so is
 * each group that only holds others.
 */
export function sidebarOf(navigation: readonly Group[]): SidebarItem[] {
  return withoutRepeats(navigation, new Set())
    .map((group, at) => ({ ...itemOf(group), collapsed: at > 0 && group.entries.length > 0 }));
}

/** VitePress would mark both links to a page, and open both their groups. */
function withoutRepeats(groups: readonly Group[], listed: Set<string>): Group[] {
  return groups.map((group): Group => {
    const entries = group.entries.filter(({ path }) => !listed.has(path));
    for (const { path } of entries) listed.add(path);
    return { ...group, entries, groups: withoutRepeats(group.groups, listed) };
  }).filter(({ entries, groups }) => entries.length + groups.length > 0);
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
