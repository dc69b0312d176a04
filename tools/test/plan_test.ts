/** Which command runs the project's own test files, and on which runtimes. */
// test: once
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parse } from "yaml";
import { pathsIn } from "../files.ts";
import { ROOT, RUNTIMES } from "../runtimes.ts";
import { groupOf, GROUPS } from "./groups.ts";
import { readTestFile, runtimesOf } from "./plan.ts";

const read = (path) => readFileSync(join(ROOT, path), "utf8");
const files = (await pathsIn(ROOT)).filter((path) => path.endsWith("_test.ts"))
  .map((path) => readTestFile(path, read(path)));
const on = (file, ...scopes) => scopes.flatMap((scope) => runtimesOf(file, scope, RUNTIMES)).sort();
const quick = files.filter((file) => on(file, "quick").length > 0);

test("test, the rest of test:all and test:long run each file exactly once on each of its runtimes", () => {
  for (const file of files) {
    assert.deepEqual(on(file, "quick", "rest"), on(file, "all"), file.path);
    assert.deepEqual(on(file, "all", "long"), file.once ? ["bun"] : RUNTIMES.toSorted(), file.path);
  }
});

test("test runs the adapters on all runtimes, and each other file on one", () => {
  const ordinary = files.filter(({ path, installs, heavy }) =>
    !installs && !heavy && !path.endsWith("_long_test.ts")
  );
  for (const file of ordinary) {
    assert.equal(on(file, "quick").length, file.path.startsWith("adapters/") ? 3 : 1, file.path);
  }
});

test("test leaves the heavy files to the rest of test:all, and they are few", () => {
  const heavy = files.filter((file) => file.heavy);
  assert.ok(heavy.length > 0 && heavy.length < quick.length / 10, `${heavy.length} files`);
  for (const file of heavy) {
    assert.deepEqual([on(file, "quick"), on(file, "rest").length > 0], [[], true], file.path);
  }
});

test("Deno and Bun each run at least 30 % of the files of test", () => {
  for (const runtime of ["deno", "bun"]) {
    const share = quick.filter((file) => on(file, "quick").includes(runtime)).length / quick.length;
    assert.ok(share >= 0.3, `${runtime}: ${share}`);
  }
});

test("no file of test builds the package or a Go program", () => {
  const builders = quick.filter(({ path }) =>
    /from "\S*(support\/(package|project)|\/go)\.ts"/.test(read(path))
  );
  assert.deepEqual(builders.map(({ path }) => path), [], 'these files need the line "// test: installs"');
});

test("a file moves to another runtime if its own is left out", () => {
  for (const runtime of RUNTIMES) {
    assert.deepEqual(runtimesOf(readTestFile("a_test.ts", ""), "quick", [runtime]), [runtime]);
  }
});

test("a mistyped line is an error, and a line may have other spaces or CRLF", () => {
  assert.throws(
    () => readTestFile("a_test.ts", "// test: slow, on nod\n"),
    /a_test\.ts: .*on nod" is unknown/,
  );
  assert.equal(readTestFile("a_test.ts", "//test:  slow, on node\r\n").slowOn, "node");
});

test("the workflow runs each group of test:long, and no group is empty", () => {
  assert.deepEqual(parse(read(".github/workflows/tests.yml")).jobs.long.strategy.matrix.group, GROUPS);
  const used = files.filter((file) => on(file, "long").length > 0).map(({ path }) => groupOf(path));
  assert.deepEqual(new Set(used), new Set(GROUPS));
});
