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
import { isPartial, readTestFile, runsOf } from "./plan.ts";

const read = (path) => readFileSync(join(ROOT, path), "utf8");
const files = (await pathsIn(ROOT)).filter((path) => path.endsWith("_test.ts"))
  .map((path) => readTestFile(path, read(path)));
const runs = files.flatMap((file) => runsOf(file, RUNTIMES));
const inStage = (...stages) => runs.filter(({ stage }) => stages.includes(stage));
const quick = inStage("quick").map(({ file }) => file);
const planOf = (text, allowed = RUNTIMES) =>
  runsOf(readTestFile("a_test.ts", text), allowed).map(({ stage, runtime }) => `${stage} ${runtime}`).sort();

test("the stages together run each whole file exactly once on each of its runtimes", () => {
  for (const file of files) {
    const runtimes = runsOf(file, RUNTIMES).filter((run) => !isPartial(run)).map(({ runtime }) => runtime);
    assert.deepEqual(runtimes, file.marks.has("once") ? ["bun"] : RUNTIMES, file.path);
  }
});

test("the lines of a file decide its stages", () => {
  for (
    const [marks, expected] of [
      [[], ["quick bun", "rest deno", "rest node"]],
      [["once"], ["quick bun"]],
      [["every runtime"], ["ci deno", "ci node", "quick bun"]],
      [["programs"], ["ci bun", "quick bun", "rest deno", "rest node"]],
      [["heavy"], ["ci bun", "rest deno", "rest node"]],
      [["heavy", "every runtime"], ["ci bun", "ci deno", "ci node"]],
      [["very heavy", "once"], ["rest bun"]],
      [["slow, on node"], ["ci node", "long bun", "long deno"]],
      [["slow, on node", "programs"], ["ci node", "long bun", "long deno", "quick bun"]],
    ]
  ) {
    assert.deepEqual(planOf(marks.map((mark) => `// test: ${mark}\n`).join("")), expected, String(marks));
  }
});

test("no run of test sees the machine's programs", () => {
  assert.deepEqual(inStage("quick").filter(({ hidden }) => !hidden), []);
});

test("test has a file of each part of the product", () => {
  const partsOf = (files) =>
    new Set(
      files.flatMap(({ path }) =>
        /^(adapters|edge|interop|os|runtime|toolkit|web)\/\w+\//.exec(path)?.[0] ?? []
      ),
    );
  assert.deepEqual(partsOf(files).difference(partsOf(quick)), new Set());
});

test("CI runs the adapters on all runtimes", () => {
  const late = inStage("rest").filter(({ file }) => file.path.startsWith("adapters/"));
  assert.deepEqual(
    late.map(({ file }) => file.path),
    [],
    'these files need the line "// test: every runtime"',
  );
});

test("CI runs the snippets of the manual, installs the package, and keeps the tests of each server", () => {
  const inCi = new Set(inStage("quick", "ci").filter((run) => !isPartial(run)).map(({ file }) => file.path));
  const ofServers = inStage("rest").map(({ file }) => file.path)
    .filter((path) =>
      /^(engines|interop\/(grpc|go_micro)|os\/(store|outbox)|runtime\/(broker|registry|transport))\//.test(
        path,
      )
    );
  const wanted = ["tests/manual/docs_test.ts", "tests/package/package_test.ts", ...ofServers];
  assert.deepEqual(wanted.filter((path) => !inCi.has(path)), []);
});

test("no file of test builds the package or a Go program", () => {
  const builders = quick.filter(({ path }) =>
    /from "\S*(support\/(package|project)|\/go)\.ts"/.test(read(path))
  );
  assert.deepEqual(builders.map(({ path }) => path), [], 'these files need the line "// test: installs"');
});

test("a file moves to another runtime if its own is left out", () => {
  for (const runtime of RUNTIMES) {
    assert.deepEqual(planOf("", [runtime]), [`quick ${runtime}`]);
  }
});

test("a mistyped line is an error, and a line may have other spaces or CRLF", () => {
  assert.throws(
    () => readTestFile("a_test.ts", "// test: slow, on nod\n"),
    /a_test\.ts: .*on nod" is unknown/,
  );
  assert.deepEqual([...readTestFile("a_test.ts", "//test:  slow, on node\r\n").marks], ["slow, on node"]);
});

test("the workflow runs each group of test:long, and no group is empty", () => {
  assert.deepEqual(parse(read(".github/workflows/tests.yml")).jobs.long.strategy.matrix.group, GROUPS);
  const used = inStage("long").map(({ file }) => groupOf(file.path));
  assert.deepEqual(new Set(used), new Set(GROUPS));
});
