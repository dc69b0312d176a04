// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { ROOT } from "../runtimes.ts";
import { type Group, navigationOf } from "./navigation.ts";
import { INDEX, readPages } from "./pages.ts";
import { sidebarOf, sitePathOf } from "./sidebar.ts";

const index = `# Documentation

## First

1. [Begin](start.md): install muon, and
   call a service.

Then read [a guide](guides/a.md).

## Guides

Each guide shows [one way](start.md).

### Calls

| to do         | page                                 |
| ------------- | ------------------------------------ |
| Make a call   | [A](guides/a.md)                     |
| Something new | [B](b.md#new), [A again](guides/a.md) |

### Others

[B](b.md), and [another site](https://example.com/README.md).

## Nothing

No links.
`;
const pages = new Map([[INDEX, index], ["docs/start.md", "# Start\n"], [
  "docs/guides/a.md",
  "# The type `A<T>`\n",
], ["docs/b.md", "# Bees\n"]]);

test("the headings of the index are groups, and its tables and lists have their pages", () => {
  const bees = { path: "docs/b.md", title: "Bees" };
  assert.deepEqual(navigationOf(pages), [{
    title: "First",
    entries: [{ path: "docs/start.md", title: "Start", about: "install muon, and call a service." }],
    groups: [],
  }, {
    title: "Guides",
    entries: [],
    groups: [{
      title: "Calls",
      entries: [{ path: "docs/guides/a.md", title: "The type `A<T>`", about: "Make a call" }, {
        ...bees,
        about: "Something new",
      }],
      groups: [],
    }, { title: "Others", entries: [{ ...bees, about: undefined }], groups: [] }],
  }]);
});

test("a link of the index to a missing page is an error", () => {
  const without = new Map([...pages].filter(([path]) => path !== "docs/b.md"));
  assert.throws(() => navigationOf(without), /docs\/README\.md links docs\/b\.md/);
});

test("the sidebar shows a title's code as code, and its brackets as text", () => {
  assert.deepEqual(sidebarOf(navigationOf(pages))[1].items[0].items[0], {
    text: "The type <code>A&lt;T></code>",
    link: "/docs/guides/a.md",
  });
});

test("the sidebar has a page only at its first place, and no group that is empty then", () => {
  const [, guides] = sidebarOf(navigationOf(pages));
  assert.deepEqual(guides.items.map(({ text, items }) => [text, items.map(({ link }) => link)]), [
    ["Calls", ["/docs/guides/a.md", "/docs/b.md"]],
  ]);
});

test("muon's own sidebar has no page twice", async () => {
  const linksOf = ({ link, items }) => items?.flatMap(linksOf) ?? [link];
  const links = sidebarOf(navigationOf(await readPages(ROOT))).flatMap(linksOf);
  assert.deepEqual(links.filter((link, at) => links.indexOf(link) !== at), []);
});

test("a README is the index of its folder", () => {
  assert.deepEqual(["README.md", "../README.md#guides", "NOT_README.md"].map(sitePathOf), [
    "index.md",
    "../index.md#guides",
    "NOT_README.md",
  ]);
});

test("the navigation has every page of the manual", async () => {
  const manual = await readPages(ROOT);
  const pathsOf = (
    { entries, groups }: Group,
  ): string[] => [...entries.map(({ path }) => path), ...groups.flatMap(pathsOf)];
  const listed = new Set([INDEX, ...navigationOf(manual).flatMap(pathsOf)]);
  // The changelog links the pages of earlier releases.
  const isInManual = (path: string) => /^docs\/(?!releases\/)/.test(path);
  assert.deepEqual([...manual.keys()].filter((path) => isInManual(path) && !listed.has(path)), []);
});
