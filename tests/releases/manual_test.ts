/** The snippets and the examples of the last release work with the current source, after the steps of the changelog. */
// test: slow, on deno
// test: heavy
import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { before, describe, test } from "node:test";
import { pathsIn } from "../../tools/files.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { lastRelease } from "../support/releases.ts";
import { manualIn, testSnippets } from "../support/suites/manual.ts";
import { UPGRADE_EDITS } from "./upgrade_steps.ts";

const { commit, folder, skip } = lastRelease();
const scratch = join(ROOT, "tests", `.scratch-release-${process.pid}`);

if (!skip) {
  for (const { file, from, to } of UPGRADE_EDITS) {
    const text = readFileSync(join(folder, file), "utf8");
    assert.ok(text.includes(from), `${file} of ${commit} lacks ${from}`);
    writeFileSync(join(folder, file), text.replaceAll(from, to));
  }
  const manual = await manualIn(folder);
  const paths = await pathsIn(join(folder, "examples"));
  // An example with a tsconfig.json has packages or compiler options of its own.
  const isSeparate = (path) => paths.includes(`${path.split("/")[0]}/tsconfig.json`);
  const examples = paths.filter((path) => !isSeparate(path) && !path.startsWith("deno.json"));

  describe(`the manual of ${commit}`, () => {
    before(() => {
      for (const path of examples) cpSync(join(folder, "examples", path), join(scratch, "examples", path));
    });
    testSnippets(manual, scratch);
  });
}

// Declare this test after each `await`. Once all declared tests have ended, Node runs the hook that removes the release.
test("each edit follows a step of the changelog", { skip }, () => {
  const headings = readFileSync(join(ROOT, "CHANGELOG.md"), "utf8").match(/(?<=^#+ ).*/gm);
  assert.deepEqual(UPGRADE_EDITS.filter(({ step }) => !headings.includes(step)), []);
});
