/** The runner of tests, run over tests that go wrong in every way it has to notice. */
// test: once
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { spawnOn } from "../../tests/support/processes.ts";
import { currentRuntime, RUNTIMES } from "../runtimes.ts";

const GOOD = `import { describe, test } from "node:test";
import assert from "node:assert/strict";
import process from "node:process";
test("gets the name of its runtime", () => assert.ok(process.env.MUON_TEST_RUNTIME in { deno: 1, bun: 1, node: 1 }));
describe("group", () => { test("one", () => {}); test("two", () => {}); });
`;

const PROGRAMS = `import { execFileSync } from "node:child_process";
import { describe, test } from "node:test";
import { without } from "${new URL("../programs.ts", import.meta.url)}";
`;

/** A test that notes its start and its end in the file `order` of its folder. */
const noting = (name: string) =>
  `import { appendFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
const note = (text) => appendFileSync(new URL("order", import.meta.url), text);
test("takes a while", async () => { note("(${name}"); await setTimeout(300); note(")"); });
`;

/** A file that notes its process, and fails if it finds what another such file has left behind. */
const NEIGHBOUR = `import assert from "node:assert/strict";
import { appendFileSync, existsSync, mkdirSync } from "node:fs";
import process from "node:process";
import { test } from "node:test";
import { machineClock } from "${new URL("../../adapters/machine/clock.ts", import.meta.url)}";
import { sharedBy } from "${new URL("../../runtime/base/util/shared.ts", import.meta.url)}";
test("finds nothing of other files", () => {
  appendFileSync(new URL("pids", import.meta.url), process.pid + "\\n");
  assert.equal(sharedBy(machineClock, "registry", () => import.meta.url), import.meta.url);
  assert.equal(process.env.LEFT_BEHIND, undefined);
  process.env.LEFT_BEHIND = "yes";
  assert.ok(!existsSync(process.env.XDG_STATE_HOME));
  mkdirSync(process.env.XDG_STATE_HOME);
});
`;

/** A file that awaits while it loads, and on Node while nothing keeps its process alive. It notes its hooks and tests in the file `order` of its folder. */
const HOOKS = `import { appendFileSync } from "node:fs";
import { after, before, beforeEach, test } from "node:test";
import { setTimeout } from "node:timers/promises";
const note = (text) => () => appendFileSync(new URL("order", import.meta.url), text + " ");
note("load")();
await setTimeout(10);
before(note("before"));
beforeEach(note("each"));
after(note("after"));
test("one", (t) => {
  t.after(note("clean-up"));
  return setTimeout(10, undefined, { ref: "Bun" in globalThis || "Deno" in globalThis }).then(note("test"));
});
`;

/** A test that uses so many ms of CPU time, and then sleeps. */
const costing = (cpu: number, sleep: number) =>
  `import process from "node:process";
import { test } from "node:test";
const used = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000;
test("takes time", () => {
  for (const end = used() + ${cpu}; used() < end;);
  return new Promise((resolve) => setTimeout(resolve, ${sleep}));
});
`;

const FILES: Record<string, string> = {
  "good_test.ts": GOOD,
  "deeper/good_test.ts": GOOD,
  "package.json": `{ "type": "module" }`,
  "node_modules/p/never_test.ts": `throw new Error("not a test of ours");`,
  "fails/assert_test.ts": `import { test } from "node:test";
test("passes", () => {});
test("fails", () => { throw new Error("boom"); });
`,
  "fails/empty_test.ts": `export {};`,
  "fails/timer_test.ts": `import { test } from "node:test";
test("passes", () => new Promise((resolve) => {
  setTimeout(() => { throw new Error("thrown by a timer"); });
  setTimeout(resolve, 100);
}));
`,
  "fails/throws_test.ts": `import { test } from "node:test";
test("passes", () => {});
throw new Error("thrown beside the tests");
`,
  "skips/skip_test.ts": `import { test } from "node:test";
test("passes", () => {});
test.skip("is skipped", () => {});
`,
  "environment/said_test.ts": `import { test } from "node:test";
import assert from "node:assert/strict";
import process from "node:process";
test("sees what is said to tests, and no service's settings", () => {
  const { MUON_REQUIRE_BACKENDS, MUON_KV_URL, MUON_OTHER, MICRO_REGISTRY } = process.env;
  assert.deepEqual([MUON_REQUIRE_BACKENDS, MUON_KV_URL, MUON_OTHER, MICRO_REGISTRY], ["1", "u", undefined, undefined]);
});
`,
  "lasting/short_test.ts": GOOD,
  "lasting/two_long_test.ts": `import { test } from "node:test";
test("passes", () => {});
`,
  "once/one_test.ts": `// test: once\n${GOOD}`,
  "alone/a_test.ts": `// test: alone\n${noting("a")}`,
  "alone/b_test.ts": noting("b"),
  "alone/c_test.ts": `// test: alone\n${noting("c")}`,
  "shared/one_test.ts": `// test: slow, on node\n${GOOD}`,
  "split/plain_test.ts": GOOD,
  "split/host_test.ts": `// test: every runtime\n${GOOD}`,
  "split/kafka/pack_test.ts": `// test: installs\n${GOOD}`,
  "bin/git": "#!/bin/sh\n",
  "programs/declared_test.ts": `// test: programs\n${PROGRAMS}
describe("all", { skip: without("git") }, () => { test("uses git", () => void execFileSync("git")); });
`,
  "careless/undeclared_test.ts": `// test: heavy\n${PROGRAMS}
test("uses git", () => void execFileSync("git"));
`,
  "careless/half_test.ts": `// test: programs\n${PROGRAMS}
test("says so", { skip: without("git") }, () => void execFileSync("git"));
test("does not", () => void execFileSync("git"));
`,
  "unmarked/one_test.ts": `${PROGRAMS}
describe("all", { skip: without("git") }, () => { test("uses git", () => void execFileSync("git")); });
`,
  "neighbours/a_test.ts": NEIGHBOUR,
  "neighbours/b_test.ts": NEIGHBOUR,
  "neighbours/c_test.ts": `// test: own process\n${NEIGHBOUR}`,
  "exits/a_test.ts": GOOD,
  "exits/b_test.ts": `import { test } from "node:test";
test("ends the process", () => process.exit(0));
`,
  "exits/c_test.ts": GOOD,
  "strays/a_hook_test.ts": `import { after, test } from "node:test";
test("passes", () => {});
after(() => { throw new Error("thrown by a hook"); });
`,
  "strays/b_rejects_test.ts": `import { test } from "node:test";
test("passes", () => void Promise.reject(new Error("rejected at the end")));
`,
  "strays/c_late_test.ts": `import { test } from "node:test";
test("passes", () => void setTimeout(() => { throw new Error("thrown after the tests"); }, 200));
`,
  "strays/d_innocent_test.ts": `import test, { it, mock } from "node:test";
test("calls back", (t, done) => void setTimeout(done, 400));
it("has a mock", () => mock.fn()());
`,
  "strays/e_each_test.ts": `import { afterEach, test } from "node:test";
afterEach(() => { throw new Error("thrown after each"); });
test("passes", () => {});
`,
  "strays/f_callback_test.ts": `import { test } from "node:test";
test("fails", (t, done) => {
  t.after(() => { throw new Error("hides the cause"); });
  setTimeout(() => done(new Error("passed to done")));
});
`,
  "strays/g_code_test.ts": `import process from "node:process";
import { test } from "node:test";
test("passes", () => { process.exitCode = 3; });
`,
  "strays/h_hook_test.ts": `import { after, test } from "node:test";
test("passes", () => {});
after(() => { throw new Error("thrown by the last hook"); });
`,
  "hooks/a_test.ts": HOOKS,
  "hooks/b_test.ts": HOOKS,
  "costs/busy_test.ts": costing(1_000, 0),
  "costs/idle_test.ts": costing(0, 1_000),
  "hangs/hang_test.ts": `import { test } from "node:test";
test("never ends", () => new Promise((resolve) => setTimeout(resolve, 1_000_000)));
`,
};

describe("the test runner", () => {
  let root: string;

  before(async () => {
    root = await mkdtemp(join(tmpdir(), "muon-runner-"));
    for (const [file, text] of Object.entries(FILES)) {
      await mkdir(join(root, file, ".."), { recursive: true });
      await writeFile(join(root, file), text, { mode: 0o755 });
    }
  });
  after(() => rm(root, { recursive: true, force: true }));

  const run = (...args: string[]) => runIn({}, ...args);
  const runIn = async (env: Readonly<Record<string, string>>, ...args: string[]) => {
    await using runner = spawnOn("deno", "tools/test/main.ts", {
      args: [`--root=${root}`, ...args],
      env: { CI: "", PATH: join(root, "bin") + delimiter + process.env.PATH, ...env },
    });
    const code = await runner.exited;
    assert.equal(runner.stderr, "");
    return { code, stdout: runner.stdout, last: runner.stdout.trimEnd().split("\n").at(-1) };
  };

  test("sums up over the three runtimes", async () => {
    const { code, stdout, last } = await run("good");
    assert.equal(last, "18 passed, 0 failed");
    assert.equal(code, 0);
    assert.match(stdout, /^\[\d+ s\] 0\/6 runs/);
    for (const runtime of RUNTIMES) {
      assert.match(stdout, new RegExp(`^${runtime} +6 passed, 0 failed, 0 skipped in 2 files`, "m"));
    }
  });

  test("names what fails, and counts as failed what did not run", async () => {
    const { code, stdout, last } = await run("fails/");
    assert.equal(code, 1);
    assert.match(last!, /^\d+ passed, 12 failed$/, "one in each file, on each runtime");
    for (const runtime of RUNTIMES) {
      const said = (file: string, what: RegExp) =>
        assert.match(stdout, new RegExp(`${runtime}: fails/${file}_test\\.ts\\n${what.source}`));
      said("assert", /FAILED {2}fails\n[^]*boom/);
      assert.match(stdout, new RegExp(`^Failed on ${runtime}: fails/assert_test\\.ts: fails \\(.*boom`, "m"));
      said("empty", /FAILED {2}it ended with/);
      said("throws", /FAILED {2}[^]*thrown beside the tests/);
      said("timer", /FAILED {2}[^]*thrown by a timer/);
    }
    assert.match(stdout, /^deno +3 passed, 4 failed/m);
  });

  test("says what was skipped, and counts it as failed with --ci", async () => {
    const lax = await run("skips/");
    assert.deepEqual([lax.code, lax.last], [0, "3 passed, 0 failed"]);
    assert.match(lax.stdout, /Skipped: skips\/skip_test\.ts: is skipped/);
    const strict = await run("--ci", "skips/");
    assert.deepEqual([strict.code, strict.last], [1, "3 passed, 3 failed"]);
  });

  test("runs a file once if it says so", async () => {
    assert.equal((await run("once/")).last, "3 passed, 0 failed");
    assert.match((await run("--runtime=deno", "once/")).stdout, /^deno +3 passed/m);
  });

  test("runs a file after the others, with none beside it, if it says so", async () => {
    assert.equal((await run("--runtime=bun", "--jobs=4", "alone/")).last, "3 passed, 0 failed");
    assert.equal(await readFile(join(root, "alone/order"), "utf8"), "(b)(a)(c)");
  });

  test("a file passes if it skips all for want of a program, and the end says how to install that", async () => {
    const { code, stdout } = await run("--bare", "programs/");
    assert.equal(code, 0, stdout);
    assert.match(stdout, /need git\. To run them:\n.*apt-get install .* git\n\n0 passed, 0 failed\n$/);
  });

  test("with --ci, a test fails if it uses a program without saying so", async () => {
    assert.equal((await run("--ci", "programs/")).last, "3 passed, 0 failed");
    assert.equal((await run("--runtime=bun", "careless/")).last, "3 passed, 0 failed");
    const { code, stdout, last } = await run(`--root=${join(root, "careless")}`, "--ci", "--all");
    assert.deepEqual([code, last], [1, "6 passed, 4 failed"]);
    assert.match(stdout, /deno: undeclared_test\.ts\nFAILED {2}uses git/);
    assert.match(stdout, /bun: half_test\.ts\nFAILED {2}does not/);
  });

  test("test uses no program that the machine has, and the stage ci runs the tests that it leaves out", async () => {
    const flags = [`--root=${join(root, "programs")}`, "--ci"];
    assert.match((await run(...flags)).stdout, /starts no servers.*\n\n0 passed, 0 failed\n$/);
    assert.equal((await run(...flags, "--all", "--stage=ci")).last, "1 passed, 0 failed");
  });

  test("a file fails if it needs a program and lacks the line, because no stage would run its tests", async () => {
    const { code, stdout } = await run(`--root=${join(root, "unmarked")}`);
    assert.match(stdout, /FAILED {2}it needs git, so it needs the line "\/\/ test: programs"/);
    assert.equal(code, 1);
  });

  for (const runtime of RUNTIMES) {
    test(`files share a process on ${runtime}, but neither variables nor stored data`, async () => {
      const processesWith = async (...flags) => {
        assert.equal((await run(`--runtime=${runtime}`, ...flags, "neighbours/")).last, "3 passed, 0 failed");
        const pids = await readFile(join(root, "neighbours/pids"), "utf8");
        await rm(join(root, "neighbours/pids"));
        return new Set(pids.trim().split("\n")).size;
      };
      assert.equal(await processesWith(), 2);
      assert.equal(await processesWith("--isolate"), 3);
    });

    test(`names the file that ends a shared process on ${runtime}, also with the code 0`, async () => {
      const { code, stdout } = await run(`--runtime=${runtime}`, "exits/");
      assert.match(stdout, /: exits\/b_test\.ts\nFAILED {2}its process, which 3 files share, ended early/);
      assert.match(stdout, /^Runs: 0 passed, 1 failed, 2 missing$/m);
      assert.equal(code, 1);
    });

    test(`the hooks of a file run around its own tests only, on ${runtime}`, async () => {
      assert.equal((await run(`--runtime=${runtime}`, "hooks/")).last, "2 passed, 0 failed");
      const order = await readFile(join(root, "hooks/order"), "utf8");
      await rm(join(root, "hooks/order"));
      assert.equal(order, "load before each test clean-up after ".repeat(2));
    });
  }

  for (const runtime of ["deno", "node"]) {
    test(`a stray error fails its own file, and no other that shares the process, on ${runtime}`, async () => {
      const { stdout } = await run(`--runtime=${runtime}`, "strays/");
      assert.match(stdout, /^Failed on \w+: strays\/a_hook_test\.ts: .*thrown by a hook/m);
      assert.match(stdout, /^Failed on \w+: strays\/b_rejects_test\.ts: .*rejected at the end/m);
      assert.match(stdout, /^Failed on \w+: strays\/c_late_test\.ts: .*thrown after the tests/m);
      assert.match(stdout, /^Failed on \w+: strays\/e_each_test\.ts: .*thrown after each/m);
      assert.match(stdout, /^Failed on \w+: strays\/f_callback_test\.ts: .*passed to done/m);
      assert.match(stdout, /^Failed on \w+: strays\/g_code_test\.ts: /m);
      assert.match(stdout, /^Failed on \w+: strays\/h_hook_test\.ts: .*thrown by the last hook/m);
      assert.match(stdout, /^Runs: 1 passed, 7 failed, 0 missing$/m);
    });
  }

  for (const flags of [[], ["--isolate"]]) {
    test(`lists the CPU time and the wall time of the dearest files ${flags}`.trim(), async () => {
      const { stdout } = await run("--runtime=bun", "--dearest=2", ...flags, "costs/");
      const [busy, idle] = stdout.matchAll(/^ +([\d.]+) s +([\d.]+) s {2}bun +costs\/(\w+)_test/gm)
        .map(([, cpu, wall, name]) => ({ name, cpu: Number(cpu), wall: Number(wall) }));
      assert.deepEqual([busy.name, idle.name], ["busy", "idle"]);
      assert.ok(busy.cpu >= 0.95 && idle.cpu < idle.wall && idle.wall >= 0.95, stdout);
    });
  }

  test("slow tests run only with --long, and then no others", async () => {
    const runtime = `--runtime=${currentRuntime()}`;
    assert.equal((await run(runtime, "lasting/")).last, "3 passed, 0 failed");
    assert.equal((await run(runtime, "--long", "lasting/")).last, "1 passed, 0 failed");
  });

  test("a slow file runs on one runtime, with --long on the others, and on all if it is named", async () => {
    const on = async (...args: string[]) =>
      (await run(`--root=${join(root, "shared")}`, ...args)).stdout.match(/^\w+(?= +3 passed)/gm);
    assert.deepEqual(await on("--all"), ["node"]);
    assert.deepEqual(await on("--long"), ["deno", "bun"]);
    assert.deepEqual(await on("one"), RUNTIMES);
  });

  test("test and the stages ci and rest together run what --all runs", async () => {
    const last = async (...args) => (await run(`--root=${join(root, "split")}`, ...args)).last;
    assert.equal(await last(), "6 passed, 0 failed");
    assert.equal(await last("--all", "--stage=ci"), "9 passed, 0 failed");
    assert.equal(await last("--all", "--stage=rest"), "12 passed, 0 failed");
    assert.equal(await last("--all"), "27 passed, 0 failed");
    assert.equal(await last("--all", "--group=kafka"), "9 passed, 0 failed");
  });

  test("says what is wrong with its command line", async () => {
    for (
      const [args, message] of [
        [["--group=kafk"], /--group=kafk: there are .*kafka/],
        [["--long", "--stage=ci"], /cannot be combined/],
        [["--all", "--stage=long"], /--stage=long: there are quick, ci, rest/],
        [["good", "nosuch"], /No test file has "nosuch"/],
        [["./lasting/two"], /leaves out .* deno task test:long lasting\/two_long_test\.ts/],
        [["--long", join(root, "once")], /leaves out .* deno task test once\/one_test\.ts/],
        [["--minutes=soon"], /--minutes=soon: a number above 0/],
        [["--jobs=0"], /--jobs=0: a whole number/],
      ]
    ) {
      const { code, stdout } = await run(...args);
      assert.match(stdout, message);
      assert.equal(code, 1);
    }
  });

  test("ends what hangs, and names it", async () => {
    const { code, stdout, last } = await run("--timeout=1", "hangs/");
    assert.deepEqual([code, last], [1, "0 passed, 3 failed"]);
    assert.match(stdout, /hangs\/hang_test\.ts\nFAILED {2}it had not ended after 1 s, and was killed/);
    assert.match(stdout, /^Failed on bun: hangs\/hang_test\.ts: it had not ended .* Its last line:/m);
  });

  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
    test(`${signal} to the task alone ends the run`, async () => {
      await using task = spawnOn("deno", "tools/task.ts", {
        args: ["test", `--root=${root}`, "--runtime=bun", "--timeout=60", "hangs/"],
      });
      await task.ready(/0\/1 runs/);
      assert.equal(await task.stop(signal), 130);
      assert.doesNotMatch(task.stdout, /was killed/);
    });
  }

  test("passes on what is said to tests, and no settings of services", async () => {
    const env = { MUON_REQUIRE_BACKENDS: "1", MUON_KV_URL: "u", MUON_OTHER: "x", MICRO_REGISTRY: "kv" };
    const { last } = await runIn(env, "environment/");
    assert.equal(last, "3 passed, 0 failed");
  });

  test("a run that finds no test fails", async () => {
    const { code, last } = await run("no such file");
    assert.deepEqual([code, last], [1, "0 passed, 1 failed"]);
  });
});
