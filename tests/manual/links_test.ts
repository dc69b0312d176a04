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

const names = [
  ...(await readdir(ROOT)).filter((name) => name.endsWith(".md")),
  ...(await pathsIn(join(ROOT, "docs"))).filter((name) => name.endsWith(".md")).map((
    name,
  ) => `docs/${name}`),
  ...(await readdir(join(ROOT, "contributing"))).map((name) => `contributing/${name}`),
  "examples/README.md",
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
      const named = [
        ...text.matchAll(
          /`((?:runtime|engines|os|web|toolkit|adapters|tests|tools|examples|bench)\/[\w./-]+)`/g,
        ),
      ];
      assert.deepEqual(
        named.map(([, path = ""]) => path).filter((path) => !existsSync(join(ROOT, path))),
        [],
      );
    });
  }

  test("name commits only in the guide to upgrading", () => {
    // Git's short and full hashes. Without both a digit and a letter, a match would be a word or a number.
    const hash = /\b(?=[a-f]*\d)(?=\d*[a-f])(?:[\da-f]{7,10}|[\da-f]{40})\b/g;
    const muonInHex = "6d756f6e";
    const naming = [...pages]
      .filter(([, text]) => text.match(hash)?.some((found) => found !== muonInHex))
      .map(([page]) => page);
    assert.deepEqual(naming, ["docs/guides/upgrading.md"]);
  });

  test("of docs/ speak of earlier releases only where these are the subject", () => {
    const aboutReleases = [
      "docs/guides/upgrading.md",
      "docs/reference/stored_formats.md",
      "docs/tested.md",
    ];
    const history = /\bpreviews?\s+\d|\b(?:earlier|older|old|previous)\s+releases?\b/gi;
    const found = [...pages]
      .filter(([page]) => page.startsWith("docs/") && !aboutReleases.includes(page))
      .flatMap(([page, text]) => (text.match(history) ?? []).map((words) => `${page}: ${words}`));
    assert.deepEqual(found, []);
  });

  test("of docs/ are reached from README", () => {
    // README links the index, and the index every page.
    const reached = new Set(
      ["README.md", "docs/README.md"].flatMap((page) =>
        targetsOf(page, pages.get(page)!).map(({ path }) => path)
      ),
    );
    const docs = [...pages.keys()].filter((page) => page.startsWith("docs/"));
    assert.deepEqual(docs.filter((page) => !reached.has(page)), []);
  });
});
