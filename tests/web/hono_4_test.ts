/** Runs the tests of sites once more, in a copy of the project that has Hono 4. */
// test: once
// test: heavy
import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathsIn } from "../../tools/files.ts";
import { linkPackagesWithHono4 } from "../../tools/hono_4.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { runFile } from "../../tools/test/file.ts";
import { readTestFile, timeLimitOf } from "../../tools/test/plan.ts";

const shared = realpathSync(mkdtempSync(join(tmpdir(), "muon-hono-4-")));
after(() => rmSync(shared, { recursive: true }));
const root = join(shared, "project");

const paths = await pathsIn(ROOT);
for (const path of paths) cpSync(join(ROOT, path), join(root, path));
await linkPackagesWithHono4(root);

const files = paths
  .filter((path) => /^(tests\/web|runtime\/service(\/internal)?)\/\w+(?<!_long)_test\.ts$/.test(path))
  .map((path) => ({ path, text: readFileSync(join(root, path), "utf8") }))
  .filter(({ text }) => /^import .* from "hono[/"]/m.test(text))
  .map(({ path, text }) => readTestFile(path, text))
  .filter(({ marks }) => !marks.has("very heavy"));

test("the copy has Hono 4, and tests that use it", () => {
  assert.ok("mount" in new (createRequire(join(root, "mod.ts"))("hono").Hono)());
  assert.ok(files.length >= 10);
});

for (const file of files) {
  test(`${file.path} passes on Hono 4`, async () => {
    const options = { runtime: "bun", root, shared, timeout: timeLimitOf(file), env: {} } as const;
    const { failed, output } = await runFile(file.path, options);
    assert.deepEqual(failed, [], output);
  });
}
