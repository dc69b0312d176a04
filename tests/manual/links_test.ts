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
import { placeOf } from "../../tools/check/floors.ts";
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

    // The folders of engines/ all have the same parts, which its README describes once.
    if (folder === "engines") continue;
    test(`${folder}/README.md: names each of its folders`, async () => {
      const parts = new Set(
        (await pathsIn(join(ROOT, folder))).flatMap((path) => path.match(/^[^/]+\//) ?? []),
      );
      assert.deepEqual([...parts].filter((part) => !named.includes(part)), []);
    });
  }

  test("of the source folders name the floors that the lint checks", () => {
    for (const folder of SOURCE_FOLDERS) {
      const { floor } = placeOf(`${folder}/mod.ts`);
      const hasOneFloor = typeof floor === "number" && floor < placeOf("mod_test.ts").floor;
      if (!hasOneFloor) continue;
      assert.match(pages.get(`${folder}/README.md`), new RegExp(`is on \\[floor ${floor}\\]`));
      assert.match(pages.get("CONTRIBUTING.md"), new RegExp(`\\(${folder}/README.md\\) +\\| ${floor} `));
    }
  });

  test("name commits only where they stand for the data of a release", () => {
    // Git's short and full hashes. Without both a digit and a letter, a match would be a word or a number.
    const hash = /\b(?=[a-f]*\d)(?=\d*[a-f])(?:[\da-f]{7,10}|[\da-f]{40})\b/g;
    const muonInHex = "6d756f6e";
    const naming = [...pages]
      .filter(([, text]) => text.match(hash)?.some((found) => found !== muonInHex))
      .map(([page]) => page);
    assert.deepEqual(naming, ["contributing/stored_formats.md"]);
  });

  test("speak of no preview, and of the edition only to upgrade", () => {
    const aboutUpgrades = ["CHANGELOG.md", "docs/releases/0.2.0.md", "contributing/stored_formats.md"];
    const found = [...pages].filter(([page, text]) =>
      /\bpreviews?\s+(?:up to )?\d/i.test(text) ||
      (/\bedition\b/i.test(text) && !aboutUpgrades.includes(page))
    );
    assert.deepEqual(found.map(([page]) => page), []);
  });

  test("of docs/ speak of earlier releases only where these are the subject", () => {
    const aboutReleases = [
      "docs/guides/upgrading.md",
      "docs/releases/0.2.0.md",
    ];
    const history = /\b(?:earlier|older|old|previous)\s+releases?\b/gi;
    const found = [...pages]
      .filter(([page]) => page.startsWith("docs/") && !aboutReleases.includes(page))
      .flatMap(([page, text]) => (text.match(history) ?? []).map((words) => `${page}: ${words}`));
    assert.deepEqual(found, []);
  });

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
