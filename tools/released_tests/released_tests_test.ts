// test: once
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { isUnedited, publicTestsIn } from "./selection.ts";
import { replaceSource } from "./tree.ts";
import { unacceptedFailures } from "./verdict.ts";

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
  await replaceSource(release, withText("// new"));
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
  assert.deepEqual(await replaceSource(release, checkout), ["os/a.ts: gone"]);
  assert.deepEqual(await load(release, "os/a.ts"), { kept: "new", moved: "new", gone: "old" });
  assert.deepEqual(await load(release, "os/deleted.ts"), { inMovedFile: "new" });
  assert.deepEqual(await load(release, "mod.ts"), { kept: "new" });
});

test("the files that run use an entry or start programs", async () => {
  const usesEntry = 'import {\n  run,\n} from "../mod.ts";';
  const root = treeOf({
    "os/direct_test.ts": usesEntry,
    "os/helped_test.ts": 'import { world } from "../tests/world.ts";',
    "os/named_test.ts": 'import { kv } from "@muon/muon/os";',
    "os/program_test.ts": 'import { spawnOn } from "../tests/processes.ts";',
    "tests/world.ts": usesEntry,
    "os/private.ts": usesEntry,
    "os/private_test.ts": 'import type { Mesh } from "../mod.ts";\nimport { a } from "./private.ts";',
    "os/packs_test.ts": `// test: installs\n${usesEntry}`,
    "os/a_long_test.ts": usesEntry,
    "tools/a_test.ts": usesEntry,
  });
  assert.deepEqual(
    (await publicTestsIn(root)).map(({ path }) => path),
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

test("a test counts as unedited only if all that it can expect is unchanged", async () => {
  const files = {
    "tests/same_test.ts": 'import { a } from "../mod.ts";',
    "tests/helped_test.ts": 'import { a } from "./support/a.ts";',
    "tests/fixture_test.ts": 'read(join(ROOT, "tests/fixtures/a.json"));',
  };
  const withText = (text) => ({
    ...files,
    "mod.ts": text,
    "tests/support/a.ts": text,
    "tests/edited_test.ts": text,
  });
  const release = treeOf({ ...withText("// old"), "tests/deleted_test.ts": "// old" });
  const checkout = treeOf(withText("// new"));
  for (const name of ["same", "helped", "fixture", "edited", "deleted"]) {
    assert.equal(await isUnedited(`tests/${name}_test.ts`, release, checkout), name === "same", name);
  }
});

test("a test that has only moved into a folder of tests/ is unedited", async () => {
  const release = treeOf({
    "tests/moved_test.ts": 'import { a, b } from "../mod.ts";\ncheck(1);',
    "tests/changed_test.ts": 'import { a } from "../mod.ts";\ncheck(1);',
    "tests/elsewhere_test.ts": 'import { a } from "../mod.ts";',
  });
  const checkout = treeOf({
    "tests/calls/moved_test.ts": '// test: heavy\nimport {\n  a,\n  b,\n} from "../../mod.ts";\ncheck(1);',
    "tests/calls/changed_test.ts": 'import { a } from "../../mod.ts";\ncheck(2);',
    "tests/calls/elsewhere_test.ts": 'import { a } from "../../plugin.ts";',
  });
  for (const name of ["moved", "changed", "elsewhere"]) {
    assert.equal(await isUnedited(`tests/${name}_test.ts`, release, checkout), name === "moved", name);
  }
});
