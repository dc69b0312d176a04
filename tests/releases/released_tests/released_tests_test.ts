// test: once
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { spawnOn } from "../../support/processes.ts";
import { RUNTIMES } from "../../../tools/runtimes.ts";
import { expectGolden } from "./golden.ts";
import { publicTestsIn } from "./selection.ts";
import { entriesIn, replaceSource } from "./tree.ts";
import { unacceptedFailures, withFailingTests } from "./verdict.ts";

const parent = mkdtempSync(join(tmpdir(), "muon-trees-"));
after(() => rmSync(parent, { recursive: true }));

function treeOf(files) {
  const root = mkdtempSync(join(parent, "tree-"));
  const manifests = {
    "deno.json": '{ "exports": { ".": "./mod.ts" } }',
    "package.json": '{ "type": "module" }',
  };
  for (const [path, text] of Object.entries({ ...manifests, ...files })) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return root;
}

/** Stands for the runner of a release. A first line such as `// heavy` sets that mark. */
const readTestFile = (path, text) => ({ path, marks: new Set(text.match(/(?<=^\/\/ ).+/)) });
const testsIn = async (root) => await publicTestsIn(root, { entries: await entriesIn(root), readTestFile });

const load = async (root, path) => ({ ...await import(pathToFileURL(join(root, path)).href) });

test("the source is replaced, and the tests and what they expect are not", async () => {
  const ofTests = [
    "os/a_test.ts",
    "tests/support/a.ts",
    "testing/conformance/kv.ts",
    "toolkit/cli/golden/a.txt",
  ];
  const ofSource = ["mod.ts", "os/a.ts", "testing/in_memory.ts", "toolkit/web/page/a.js"];
  const withText = (text) =>
    treeOf(Object.fromEntries([...ofTests, ...ofSource].map((path) => [path, text])));
  const release = withText("// old");
  await replaceSource(release, withText("// new"), {});
  for (const path of ofTests) assert.equal(readFileSync(join(release, path), "utf8"), "// old", path);
  for (const path of ofSource) assert.equal(readFileSync(join(release, path), "utf8"), "// new", path);
});

test("a private export that has moved or gone still loads, and a public export does not", async () => {
  const release = treeOf({
    "mod.ts": 'export const kept = "old", removed = "old";',
    "os/a.ts": 'export const kept = "old", moved = "old", gone = "old";',
    "os/deleted.ts": 'export const inMovedFile = "old";',
  });
  const checkout = treeOf({
    "mod.ts": 'export const kept = "new";',
    "os/a.ts": 'export const kept = "new";',
    "runtime/b.ts": 'export const moved = "new", inMovedFile = "new";',
  });
  assert.deepEqual(await replaceSource(release, checkout, { "os/deleted.ts": null }), ["os/a.ts: gone"]);
  assert.deepEqual(await load(release, "os/a.ts"), { kept: "new", moved: "new", gone: "old" });
  assert.deepEqual(await load(release, "os/deleted.ts"), { inMovedFile: "new" });
  assert.deepEqual(await load(release, "mod.ts"), { kept: "new" });
});

for (const runtime of RUNTIMES) {
  test(`on ${runtime}, the old path of a file leads to the one instance of the current file`, async () => {
    const release = treeOf({
      "mod.ts": "export {};",
      "runtime/nats/nats.ts": 'export default { age: "old" }; export const state = {};',
      "runtime/nats/vectors.json": '"old"',
      "runtime/nats/literal.ts": 'export const literal = "old";',
      "toolkit/tool.ts": 'console.log("old");',
      "tests/a.ts": `
        import { readFileSync } from "node:fs";
        import * as entry from "../mod.ts";
        import plugin, { state } from "../runtime/nats/nats.ts";
        import { literal } from "../runtime/nats/literal.ts";
        const vectors = JSON.parse(readFileSync(new URL("../runtime/nats/vectors.json", import.meta.url), "utf8"));
        console.log([plugin.age, literal, vectors, state === entry.state, plugin === entry.plugin].join());`,
    });
    const checkout = treeOf({
      "mod.ts": 'export { default as plugin, state } from "./engines/nats/broker/nats.ts";',
      "engines/nats/broker/nats.ts":
        'import { literal } from "../../../os/literal.ts"; export default { age: literal }; export const state = {};',
      "engines/nats/broker/vectors.json": '"new"',
      "os/literal.ts": 'export const literal = "new";',
      "toolkit/cli/tool.ts": 'console.log("new");',
    });
    const moves = {
      "runtime/nats/": "engines/nats/broker/",
      "runtime/nats/literal.ts": "os/literal.ts",
      "toolkit/tool.ts": "toolkit/cli/tool.ts",
    };
    assert.deepEqual(await replaceSource(release, checkout, moves), []);
    for (
      const [path, expected] of [["tests/a.ts", "new,new,new,true,true\n"], ["toolkit/tool.ts", "new\n"]]
    ) {
      await using program = spawnOn(runtime, join(release, path), { cwd: release });
      assert.deepEqual([await program.exited, program.stdout], [0, expected], program.stderr);
    }
  });
}

test("a module that has moved gets back its private exports, and an entry gets back none", async () => {
  const release = treeOf({
    "mod.ts": 'export const kept = "old", removed = "old";',
    "os/a.ts": 'export const own = "old", split = "old", gone = "old";',
    "tests/support/fake.ts": 'export const gone = "of a helper";',
  });
  const checkout = treeOf({
    "src/mod.ts": 'export const kept = "new";',
    "os/a/a.ts": 'export const own = "new";',
    "os/a/split.ts": 'export const split = "new";',
    "engines/fake.ts": 'export const gone = "of a helper";',
  });
  const moves = {
    "mod.ts": "src/mod.ts",
    "os/a.ts": "os/a/a.ts",
    "tests/support/fake.ts": "engines/fake.ts",
  };
  assert.deepEqual(await replaceSource(release, checkout, moves), ["os/a.ts: gone"]);
  assert.deepEqual(await load(release, "os/a.ts"), { own: "new", split: "new", gone: "old" });
  assert.deepEqual(await load(release, "mod.ts"), { kept: "new" });
});

test("a renamed export is the current code, also in a file that is renamed or split", async () => {
  const release = treeOf({
    "mod.ts": "export {};",
    "os/a.ts": 'export const hungry = "old", split = "old", taken = "old";',
    "os/surprises.ts": 'export const surprises = "old";',
  });
  const checkout = treeOf({
    "mod.ts": "export {};",
    "os/a.ts": 'export const needsFetch = "new";',
    "os/b.ts": 'export const apart = "new";',
    "os/warnings.ts": 'export const taken = "new";',
  });
  const renames = {
    "os/a.ts": { hungry: "needsFetch", split: "apart" },
    "os/surprises.ts": { surprises: "taken" },
  };
  const ofRelease = await replaceSource(release, checkout, { "os/surprises.ts": "os/warnings.ts" }, renames);
  assert.deepEqual(ofRelease, ["os/a.ts: taken"]);
  assert.deepEqual(await load(release, "os/a.ts"), {
    needsFetch: "new",
    hungry: "new",
    split: "new",
    taken: "old",
  });
  assert.equal((await load(release, "os/surprises.ts")).surprises, "new");
});

test("a table of renames that does not describe the checkout is refused", async () => {
  const withExport = (name) =>
    treeOf({ "mod.ts": `export const ${name} = 1;`, "os/a.ts": `export const ${name} = 1;` });
  for (const [path, from, to] of [["os/a.ts", "a", "typo"], ["os/a.ts", "typo", "b"], ["mod.ts", "a", "b"]]) {
    await assert.rejects(
      replaceSource(withExport("a"), withExport("b"), {}, { [path]: { [from]: to } }),
      new RegExp(`renamed.ts:\\s+${path}: ${from} is no private export`),
    );
  }
});

test("a table that does not describe the checkout is refused", async () => {
  const [a, b] = ["export const a = 1; export default 1;", "export const b = 1; export default 1;"];
  const checkout = treeOf({ "engines/a.ts": a, "os/b.ts": b, "tests/a.ts": a });
  const replace = (moves) =>
    replaceSource(treeOf({ "os/a.ts": a, "os/b.ts": b, "tests/deleted.ts": "" }), checkout, moves);
  const right = { "os/a.ts": "engines/a.ts" };
  assert.deepEqual(await replace(right), []);
  assert.deepEqual(await replace({ "os/": "engines/", "os/b.ts": "os/b.ts" }), []);
  const wrong = [
    [{}, "os/a.ts is gone."],
    [{ "os/a.ts": "engines/typo.ts" }, "os/a.ts should be at engines/typo.ts, but there is no such file."],
    [{ "os/a.ts": "os/b.ts" }, "os/b.ts has none of the exports of os/a.ts, such as a."],
    [{ "os/a.ts": "tests/a.ts" }, "os/a.ts has become a part of the tests"],
    [{ "os/": "engines/" }, "os/b.ts still exists"],
    [{ ...right, "os/b.ts": null }, "os/b.ts still exists"],
    [{ ...right, "os/typo.ts": "engines/a.ts" }, "No file of the release has moved from os/typo.ts"],
    [{ ...right, "os": "engines" }, "No file of the release has moved from os to"],
    [
      { ...right, "tests/deleted.ts": "tests/typo.ts" },
      "No file of the release has moved from tests/deleted.ts",
    ],
  ];
  for (const [moves, problem] of wrong) {
    await assert.rejects(replace(moves), ({ message }) => {
      assert.ok(message.includes(`moved.ts:\n  ${problem}`), message);
      return true;
    });
  }
});

test("the files that run use an entry or start programs", async () => {
  const usesEntry = 'import {\n  run,\n} from "../mod.ts";';
  const root = treeOf({
    "os/direct_test.ts": usesEntry,
    "os/helped_test.ts": 'import { world } from "../tests/world.ts";',
    "os/named_test.ts": 'import { kv } from "@muon/muon/os";',
    "os/program_test.ts": 'import { spawnOn } from "../tests/support/processes.ts";',
    "tests/world.ts": usesEntry,
    "os/private.ts": usesEntry,
    "os/private_test.ts": 'import type { Mesh } from "../mod.ts";\nimport { a } from "./private.ts";',
    "os/packs_test.ts": `// installs\n${usesEntry}`,
    "os/a_long_test.ts": usesEntry,
    "tools/a_test.ts": usesEntry,
  });
  assert.deepEqual(
    (await testsIn(root)).map(({ path }) => path),
    ["os/direct_test.ts", "os/helped_test.ts", "os/named_test.ts", "os/program_test.ts"],
  );
});

test("an entry accepts one failure in one file, and must go when its test passes", () => {
  const left = (outcome) =>
    unacceptedFailures({ file: "a_test.ts", missing: [], ...outcome }, [{ file: "a_test.ts", test: "adds" }]);
  assert.deepEqual(left({ failed: ["adds"] }), []);
  assert.deepEqual(left({ failed: ["adds", "adds more", "adds"] }), ["adds more", "adds"]);
  assert.deepEqual(left({ failed: ["adds"], file: "b_test.ts" }), ["adds"]);
  assert.match(left({ failed: [] }).join(), /^did not fail.*: adds$/);
  assert.deepEqual(left({ failed: [], missing: ["redis"] }), []);
});

test("only the tests that would end their process fail at their start", () => {
  const source = 'test("a b", () => {});\nfor (const name of ["a", "b"]) {\n  test(name, () => {});\n}';
  const failed = [];
  new Function("test", withFailingTests(source, ["a", "b"]))((name, body) => {
    try {
      body();
    } catch {
      failed.push(name);
    }
  });
  assert.deepEqual(failed, ["a", "b"]);
});

test("--quick runs the golden test, and the light files that need no program and no private source", async () => {
  const usesEntry = 'import { run } from "../mod.ts";';
  const root = treeOf({
    "mod.ts": "",
    "os/private.ts": "",
    "os/light_test.ts": `${usesEntry}\nimport { z } from "zod";\nimport { world } from "../tests/world.ts";`,
    "tests/world.ts": 'import { a } from "../os/private.ts";',
    "os/private_test.ts": `${usesEntry}\nimport { a } from "./private.ts";`,
    "os/alone_test.ts": `// alone\n${usesEntry}`,
    "os/heavy_test.ts": `// heavy\n${usesEntry}`,
    "os/slow_test.ts": `// slow, on node\n${usesEntry}`,
    "os/server_test.ts": `${usesEntry}\nimport { serverOrSkip } from "../tests/server.ts";`,
    "tests/server.ts": 'import { without } from "../tools/programs.ts";',
    "toolkit/cli/golden_test.ts": '// heavy\nimport { run } from "../../mod.ts";\nassertGolden("a", run());',
  });
  const tests = await testsIn(root);
  assert.equal(tests.length, 7);
  assert.deepEqual(
    tests.filter(({ quick }) => quick).map(({ path, golden }) => [path, golden]),
    [["os/light_test.ts", false], ["toolkit/cli/golden_test.ts", true]],
  );
});

test("only light files that need no process of their own share one", async () => {
  const marks = ["once", "programs", "own process", "alone", "heavy", "very heavy", "slow, on bun"];
  const files = marks.map((mark) => [`${mark}_test.ts`, `// ${mark}\nimport { run } from "./mod.ts";`]);
  const tests = await testsIn(treeOf({ "mod.ts": "", ...Object.fromEntries(files) }));
  assert.equal(tests.length, marks.length);
  assert.deepEqual(tests.filter(({ shares }) => shares).map(({ path }) => path), [
    "once_test.ts",
    "programs_test.ts",
  ]);
});

const GOLDEN = "toolkit/cli/golden/real/a.txt";
const TRANSCRIPT = "$ muon a\nfirst\nsecond\nthird\n";
const lineOf = (line, was, now) => ({ file: "real/a.txt", line, was, now });

test("an entry accepts one line of a golden file, and must go when the line is as before", async () => {
  const root = treeOf({ [GOLDEN]: TRANSCRIPT });
  const differences = await expectGolden(root, [
    lineOf(1, "$ muon a", ["$ muon a", "added"]),
    lineOf(2, "first", []),
    { ...lineOf(3, "secon", ["change"]), isPart: true },
  ]);
  const afterPrinting = (text) => (writeFileSync(join(root, GOLDEN), text), differences());
  assert.deepEqual(await afterPrinting("$ muon a\nadded\nchanged\nthird\n"), []);
  for (const [text, shown] of [["changed\nbroken", /broken/], ["second\nthird", /second/]]) {
    const [difference, ...more] = await afterPrinting(`$ muon a\nadded\n${text}\n`);
    assert.deepEqual([difference.path, more], [GOLDEN, []]);
    assert.match(difference.text, shown);
    assert.deepEqual(await differences(), [], "the next test file is not blamed");
  }
});

test("a new line of help needs no entry, and hides no change in the same file", async () => {
  const root = treeOf({ [GOLDEN]: `$ muon help\na\n\n${TRANSCRIPT}` });
  const differences = await expectGolden(root, []);
  writeFileSync(join(root, GOLDEN), `$ muon help\na\nadded\n\n${TRANSCRIPT}`);
  assert.deepEqual(await differences(), []);
  writeFileSync(join(root, GOLDEN), `$ muon help\na\nadded\n\n${TRANSCRIPT}fourth\n`);
  const [{ text }] = await differences();
  assert.deepEqual([text.includes("fourth"), text.includes("added")], [true, false]);
});

test("a reworded text is expected in its new words, on every line", async () => {
  const root = treeOf({ [GOLDEN]: TRANSCRIPT });
  const differences = await expectGolden(root, [], { ir: "IR" });
  writeFileSync(join(root, GOLDEN), "$ muon a\nfIRst\nsecond\nthIRd\n");
  assert.deepEqual(await differences(), []);
  writeFileSync(join(root, GOLDEN), TRANSCRIPT);
  assert.equal((await differences()).length, 1);
});

test("an entry for a golden file must name a line of output", async () => {
  const wrong = [
    [[{ ...lineOf(2, "first", []), file: "b.txt" }], /b\.txt:2 .* no such file/],
    [[lineOf(3, "first", [])], /a\.txt:3 .* that line is "second"/],
    [[lineOf(2, "first\nsecond", [])], /that line is "first"/],
    [[lineOf(2, "first", []), lineOf(2, "first", ["other"])], /two entries/],
    [[lineOf(1, "$ muon a", ["$ muon b"])], /a command must stay/],
    [[{ ...lineOf(1, "muon a", ["muon b"]), isPart: true }], /is a command/],
    [[{ ...lineOf(2, "second", []), isPart: true }], /exactly once/],
  ];
  for (const [entries, error] of wrong) {
    await assert.rejects(expectGolden(treeOf({ [GOLDEN]: TRANSCRIPT }), entries), error);
  }
});
