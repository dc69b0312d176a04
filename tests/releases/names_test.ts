/** A name that the last release's manual shows as code is still in the source, or the changelog says what became of it. */
// test: once
// test: heavy
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { pathsIn } from "../../tools/files.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { lastRelease } from "../support/releases.ts";
import { manualIn } from "../support/suites/manual.ts";

const NOT_SHIPPED = /^(?:bench|examples|tests|tools)\/|_test\.ts$|\/test_support\//;
const COMMENT_OR_STRING = /^ *(?:\/\/|\/\*\*|\*) .*|"(?:\\.|[^"\n])*"|'(?:\\.|[^'\n])*'|`.*`/gm;

const { commit, folder, skip } = lastRelease();

/**
 * Returns the identifiers of a text that have several words. A flag, a variable and a metric are identifiers, too. A single
 * word, such as `quote`, is in any source by chance, and so proves nothing.
 */
function namesIn(text) {
  return new Set(text.match(/\w+/g).filter((name) => /[a-z][A-Z]|[a-z]_[a-z]|[A-Z]_[A-Z]/.test(name)));
}

/** Returns the names in a checkout's source, without its comments and the sentences of its messages. */
async function namesInSource(root) {
  const paths = (await pathsIn(root)).filter((path) => path.endsWith(".ts") && !NOT_SHIPPED.test(path));
  const texts = await Array.fromAsync(paths, (path) => readFile(join(root, path), "utf8"));
  return namesIn(texts.join("\n").replace(COMMENT_OR_STRING, (text) => text.includes(" ") ? "" : text));
}

/** Returns the names in the code blocks and code spans of a page. Each ends with as many backticks as it begins. */
function namesInCode(markdown) {
  return namesIn(markdown.match(/(`+)[^]*?(?<!`)\1(?!`)/g).join("\n"));
}

test(`the names in the manual of ${commit} are in the source or in the changelog`, { skip }, async () => {
  // manual_test.ts compiles the blocks of TypeScript.
  const shown = namesInCode(
    [...(await manualIn(folder)).values()].join("\n").replace(/^```ts\n[^]*?^```$/gm, ""),
  );
  const released = shown.intersection(await namesInSource(folder));
  assert.ok(["createService", "stopTimeout", "server_address"].every((name) => released.has(name)));
  // Only the section of the coming release counts: an earlier one may show the name for another reason.
  const [, comingRelease] = (await readFile(join(ROOT, "CHANGELOG.md"), "utf8")).split(/^## /m);
  const explained = namesInCode(comingRelease);
  assert.deepEqual([...released.difference(await namesInSource(ROOT)).difference(explained)], []);
});
