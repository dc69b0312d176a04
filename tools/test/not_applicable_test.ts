/** Tests that do not apply: what each runtime shows of them, and how the runner counts them. */
// test: once
// test: heavy
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { binaryOf, currentRuntime, runCommand, RUNTIMES } from "../runtimes.ts";
import { runFile } from "./file.ts";

const IMPORTS = `import { describe, test } from "node:test";
import { ifApplicable, notApplicable } from "${new URL(
  "../../testing/conformance/not_applicable.ts",
  import.meta.url,
)}";
const lacking = ifApplicable(async () => { await null; notApplicable('it lacks <a> & "b"'); });
`;

const FILES: Readonly<Record<string, string>> = {
  "package.json": `{ "type": "module" }`,
  "some_test.ts": `${IMPORTS}
test("applies", ifApplicable(() => {}));
test("at the top", lacking);
describe("group", () => { test("passes", () => {}); test("in a group", lacking); });`,
  "none_test.ts": `${IMPORTS}
describe("group", () => { test("the only one", lacking); });`,
  "skipped_test.ts": `${IMPORTS}
describe("one", () => { test("same name", lacking); });
describe("two", () => { test("same name", { skip: "no server" }, () => {}); });`,
  "fails_test.ts": `${IMPORTS}
test("throws", ifApplicable(() => { throw new Error("boom"); }));
test("cannot clean up", ifApplicable(() => { try { notApplicable("why"); } finally { throw new Error("boom"); } }));
test("is not wrapped", () => notApplicable("why"));`,
};

/** How a plugin's author runs a file, and what that prints for a test that does not apply. */
const PLAIN = {
  deno: { args: ["test", "--no-check"], shown: /not applicable: it lacks <a> & "b" \.\.\. ignored/ },
  bun: { args: ["test"], shown: /not applicable: it lacks <a> & "b"[^]*\(skip\) group > the only one/ },
  node: { args: ["--test", "--test-reporter=tap"], shown: /the only one # SKIP not applicable: it lacks/ },
};

describe("a test that does not apply", () => {
  let root = "";
  before(async () => {
    root = await mkdtemp(join(tmpdir(), "muon-not-applicable-"));
    for (const [name, text] of Object.entries(FILES)) await writeFile(join(root, name), text);
  });
  after(() => rm(root, { recursive: true, force: true }));

  for (const runtime of RUNTIMES) {
    const run = (file: string) => runFile(file, { runtime, root, shared: root, timeout: 60_000, env: {} });

    test(`is neither passed, skipped nor failed, on ${runtime}`, async () => {
      const { passed, failed, skipped, notApplicable } = await run("some_test.ts");
      assert.deepEqual({ passed, failed, skipped }, { passed: 2, failed: [], skipped: [] });
      assert.deepEqual(notApplicable.map((name) => name.replace("group > ", "")).toSorted(), [
        'at the top: it lacks <a> & "b"',
        'in a group: it lacks <a> & "b"',
      ]);
    });

    test(`may be the only one of its file, on ${runtime}`, async () => {
      const { passed, failed, notApplicable } = await run("none_test.ts");
      assert.deepEqual([passed, failed, notApplicable.length], [0, [], 1]);
    });

    test(`does not excuse a skipped test of the same name, on ${runtime}`, async () => {
      const { passed, failed, skipped, notApplicable } = await run("skipped_test.ts");
      assert.deepEqual([passed, failed.length, skipped.length, notApplicable.length], [0, 0, 1, 1]);
      assert.match(skipped[0]!, /same name$/);
    });

    test(`hides no error, on ${runtime}`, async () => {
      const { passed, failed, notApplicable } = await run("fails_test.ts");
      assert.deepEqual([passed, failed, notApplicable], [
        0,
        ["throws", "cannot clean up", "is not wrapped"],
        [],
      ]);
    });

    test(`is shown as skipped with its reason by the test command of ${runtime}`, () => {
      const { args, shown } = PLAIN[runtime];
      const { status, stdout, stderr } = spawnSync(binaryOf(runtime), [...args, "./none_test.ts"], {
        cwd: root,
        env: { ...process.env, NO_COLOR: "1", NODE_TEST_CONTEXT: undefined },
        encoding: "utf8",
      });
      assert.equal(status, 0, stdout + stderr);
      assert.match(stdout + stderr, shown);
    });
  }

  test("is counted in the summary of each runtime, and not in the last line", () => {
    const { file, args, env } = runCommand(currentRuntime(), "tools/test/main.ts", [
      `--root=${root}`,
      `--runtime=${RUNTIMES.join(",")}`,
      "--ci",
      "some_test.ts",
    ]);
    const { status, stdout } = spawnSync(file, args, { env: { ...process.env, ...env }, encoding: "utf8" });
    assert.equal(status, 0, stdout);
    for (const runtime of RUNTIMES) {
      const line = `^${runtime} +2 passed, 0 failed, 0 skipped in 1 files, 2 not applicable `;
      assert.match(stdout, new RegExp(line, "m"));
    }
    assert.match(stdout, /^Not applicable: at the top: it lacks <a> & "b"$/m);
    assert.equal(stdout.trimEnd().split("\n").at(-1), "6 passed, 0 failed");
  });
});
