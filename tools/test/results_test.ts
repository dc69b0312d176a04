/** A pass of the test runner that is interrupted, and goes on. */
// test: once
// test: posix
// test: heavy
// test: programs
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { without } from "../programs.ts";

/** A file that notes its start. It waits while a file `NAME.waits` exists, and fails if `NAME.fails` does. */
const fileOf = (name) =>
  `// test: own process
import assert from "node:assert/strict";
import { appendFileSync, existsSync } from "node:fs";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
const beside = (file) => new URL(file, import.meta.url);
test("${name}", async () => {
  appendFileSync(beside("started"), "${name}");
  while (existsSync(beside("${name}.waits"))) await setTimeout(20);
  assert.ok(!existsSync(beside("${name}.fails")));
});
`;

function project(names) {
  const root = mkdtempSync(join(tmpdir(), "muon-pass-"));
  const write = (file, text = "") => writeFileSync(join(root, file), text);
  const remove = (file) => rmSync(join(root, file), { force: true });
  for (const name of names) write(`${name}_test.ts`, fileOf(name));
  const started = () => existsSync(join(root, "started")) ? readFileSync(join(root, "started"), "utf8") : "";
  const start = (args = [], env = {}) => {
    remove("started");
    return spawnOn("deno", "tools/test/main.ts", {
      args: [`--root=${root}`, "--all", "--runtime=bun", "--jobs=1", ...args],
      env: { CI: "", ...env },
    });
  };
  const run = async (args, env) => {
    await using runner = start(args, env);
    return { code: await runner.exited, stdout: runner.stdout, started: started() };
  };
  return {
    root,
    write,
    remove,
    started,
    start,
    run,
    [Symbol.dispose]: () => rmSync(root, { recursive: true }),
  };
}

test("a killed pass goes on with what has failed, then with what has no result, and repeats nothing else", async () => {
  using pass = project("abcd");
  assert.equal((await pass.run()).started, "abcd");
  pass.write("b.fails");
  pass.write("c.waits");
  await using killed = pass.start();
  await until(() => pass.started() === "abc");
  await killed.stop("SIGKILL");
  pass.remove("b.fails");
  pass.remove("c.waits");
  pass.write("0_test.ts", fileOf("0"));

  const { code, stdout, started } = await pass.run(["--continue"]);
  assert.equal(started, "b0cd", "c and d have passed only in the earlier pass");
  assert.match(stdout, /^Runs: 5 passed, 0 failed, 0 missing\n[^]*\n5 passed, 0 failed\n$/m);
  assert.equal(code, 0);
  assert.equal((await pass.run(["--continue"])).started, "");
});

test("a sitting ends at its time, and the run that it has cut short is missing", async () => {
  using pass = project("abc");
  await pass.run(["a_test"]);
  pass.write("b.waits");
  const { code, stdout } = await pass.run(["--continue", "--minutes=0.02"]);
  assert.match(stdout, /^Runs: 1 passed, 0 failed, 2 missing$/m);
  assert.match(stdout, /without a result: 2\. .*--continue/);
  assert.equal(code, 1);

  pass.remove("b.waits");
  const next = await pass.run(["--continue", "--minutes=60"]);
  assert.deepEqual([next.code, next.started], [0, "bc"]);
});

test("nothing is taken from saved results without the flag, in CI, or from a damaged file", async () => {
  using pass = project("ab");
  await pass.run();
  assert.equal((await pass.run()).started, "ab");
  assert.equal((await pass.run(["--continue"], { CI: "true" })).started, "ab");
  pass.write(".test-results/b_test.ts.bun.json", '{ "pas');
  assert.equal((await pass.run(["--continue"])).started, "b");
});

test("a run that lacks a program is missing, and runs again", async () => {
  using pass = project("a");
  const needsGit = `// test: heavy\nimport { without } from "${new URL(
    "../programs.ts",
    import.meta.url,
  )}";\n`;
  pass.write("b_test.ts", `${needsGit}${fileOf("b")}test("uses git", { skip: without("git") }, () => {});\n`);
  await pass.run(["--bare"]);
  const { stdout, started } = await pass.run(["--bare", "--continue"]);
  assert.equal(started, "b");
  assert.match(stdout, /^Runs: 1 passed, 0 failed, 1 missing$/m);
  assert.match(stdout, /^Missing on bun: b_test\.ts: it needs git$/m);
});

test("the summary counts the runs of each commit", { skip: without("git") }, async () => {
  using pass = project("abc");
  const git = (...args) => execFileSync("git", args, { cwd: pass.root, encoding: "utf8" }).trim();
  pass.write(".gitignore", ".test-results/\nstarted\n*.fails\n");
  git("init", "--quiet");
  git("add", ".");
  git("-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "--quiet", "--message=First");
  pass.write("b.fails");
  pass.write("c.fails");
  await pass.run();
  pass.remove("b.fails");
  pass.write("b_test.ts", `${fileOf("b")}\n`);

  const { code, stdout } = await pass.run(["--continue"]);
  const commit = git("rev-parse", "--short", "HEAD");
  assert.deepEqual(stdout.match(/^ {2}at \w+( with changes)?: .*/gm), [
    `  at ${commit}: 1 passed, 0 failed, 0 missing`,
    `  at ${commit} with changes: 1 passed, 1 failed, 0 missing`,
  ]);
  assert.equal(code, 1);
});
