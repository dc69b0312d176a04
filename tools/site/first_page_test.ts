// test: once
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { snippetsOf } from "../../tests/support/snippets.ts";
import { ROOT } from "../runtimes.ts";
import { firstPageOf } from "./first_page.ts";

const readme = await readFile(join(ROOT, "README.md"), "utf8");

test("the first page begins with the README's service and client", () => {
  const page = firstPageOf(readme);
  assert.deepEqual([...page.matchAll(/^```\w+\n(?:\/\/ (\S+))?/gm)].slice(0, 2).map(([, file]) => file), [
    "main.ts",
    "client.ts",
  ]);
  assert.equal(snippetsOf(page).length, snippetsOf(readme).length);
});

test("the first page has each line of the README once", () => {
  const linesOf = (text) => text.split("\n").sort();
  assert.deepEqual(linesOf(firstPageOf(readme).replace(/^---[^]*?---\n\n/, "")), linesOf(readme));
});

test("a README without the example is an error", () => {
  assert.throws(() => firstPageOf("# muon\n\n## Install\n"), /README\.md has no heading "## Write a service/);
});
