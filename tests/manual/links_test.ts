/**
 * Links in the project's pages lead somewhere: a relative one to a file, its anchor to a heading. What a page names by
 * its path is there, and README or the index of docs/ links every page.
 */
// test: once
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, test } from "node:test";
import { ROOT } from "../../tools/runtimes.ts";
import { targetsOf, withoutCode } from "../support/links.ts";
import { pathsIn } from "../../tools/files.ts";

const SOURCE_FOLDERS = [
  "adapters",
  "decorators",
  "edge",
  "engines",
  "interop",
  "os",
  "runtime",
  "testing",
  "tests",
  "toolkit",
  "tools",
  "web",
];
const PATH_FROM_ROOT = new RegExp(`\`((?:${SOURCE_FOLDERS.join("|")}|examples|bench)/[\\w./-]+)\``, "g");

const names = [
  ...(await readdir(ROOT)).filter((name) => name.endsWith(".md")),
  ...(await pathsIn(join(ROOT, "docs"))).filter((name) => name.endsWith(".md")).map((
    name,
  ) => `docs/${name}`),
  ...(await readdir(join(ROOT, "contributing"))).map((name) => `contributing/${name}`),
  "examples/README.md",
  ...SOURCE_FOLDERS.map((folder) => `${folder}/README.md`),
];
const pages: ReadonlyMap<string, string> = new Map(
  await Promise.all(names.map(async (name) => {
    const text = await readFile(join(ROOT, name), "utf8");
    return [name, withoutCode(text)] as const;
  })),
);

/** The anchors of a page's headings, as GitHub makes them. */
function anchors(text: string): Set<string> {
  return new Set(
    [...text.matchAll(/^#+ +(.*)$/gm)].map(([, heading = ""]) =>
      heading.trim().toLowerCase().replaceAll(/[^\p{L}\p{N}\s_-]/gu, "").replaceAll(/\s/g, "-")
    ),
  );
}

describe("the pages", () => {
  test("are found", () => assert.ok(pages.has("README.md") && pages.has("docs/project/concepts.md")));

  for (const [page, text] of pages) {
    test(`${page}: its links lead to files and headings`, () => {
      const dead = targetsOf(page, text).filter(({ path, anchor }) => {
        if (!existsSync(join(ROOT, path))) return true;
        const headings = pages.get(path);
        return anchor !== undefined && headings !== undefined && !anchors(headings).has(anchor);
      });
      assert.deepEqual(dead, []);
    });

    test(`${page}: the files it names are there`, () => {
      const named = [...text.matchAll(PATH_FROM_ROOT)];
      assert.deepEqual(
        named.map(([, path = ""]) => path).filter((path) => !existsSync(join(ROOT, path))),
        [],
      );
    });
  }

  for (const folder of SOURCE_FOLDERS) {
    const named = Array.from(
      pages.get(`${folder}/README.md`).matchAll(/`(\w[\w./-]*(?:\/|\.ts))`/g),
      ([, path]) => path,
    );

    test(`${folder}/README.md: its paths are in that folder or in the root`, () => {
      const exists = (path) => existsSync(join(ROOT, folder, path)) || existsSync(join(ROOT, path));
      assert.deepEqual(named.filter((path) => !exists(path)), []);
    });
  }

  test("of docs/ are reached from README", () => {
    // README links the index, and the index every page. The changelog links the pages of earlier releases.
    const reached = new Set(
      ["README.md", "docs/README.md"].flatMap((page) =>
        targetsOf(page, pages.get(page)!).map(({ path }) => path)
      ),
    );
    for (const { path } of targetsOf("CHANGELOG.md", pages.get("CHANGELOG.md")!)) {
      if (path.startsWith("docs/releases/")) reached.add(path);
    }
    const docs = [...pages.keys()].filter((page) => page.startsWith("docs/"));
    assert.deepEqual(docs.filter((page) => !reached.has(page)), []);
  });
});
