/**
 * Runs every `*_test.ts` on Deno, Bun and Node, each file in its own process. The last line is the total of the three
 * runtimes: `N passed, N failed`.
 *
 * ```
 * deno task test [--runtime=deno,bun,node] [--jobs=4] [--timeout=600] [--ci] [--bare] [--root=folder] [part of a path]…
 * deno task test:long [the same]
 * ```
 *
 * `test:long` is `--long`: it runs the files `*_long_test.ts`, which take too long for every change. Without it, they
 * are left out. A file with the line `// test: slow, on node` is shared between the two: `test` runs it on that runtime,
 * and `test:long` on the others. If a part of its path is given, `test` runs it on all.
 *
 * What does not run counts as failed: a file without tests, and a file that fails outside of its tests or does not end in
 * time. A file with the line `// test: once` runs on one runtime only, and one with `// test: alone` after the others,
 * with none beside it.
 *
 * `--bare` hides all programs that a fresh machine lacks. With `--ci`, or `CI` in the environment, every file has to pass
 * that way, too: a file sees those programs only once it asks for one (`without` of programs.ts), and then runs a second
 * time without them, on one runtime. In the first run, a skipped test counts as failed.
 *
 * Tests do not see `MUON_*` and `MICRO_*` variables, which configure services. There are two exceptions:
 * `MUON_REQUIRE_BACKENDS` (if true, a missing backend is a failure, as in CI) and `MUON_KV_URL`, the address of a
 * remote KV.
 *
 * @module
 */

import { readFileSync, rmSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { availableParallelism, tmpdir } from "node:os";
import { join, relative, sep } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { createBarePath } from "./bare_path.ts";
import { filesIn } from "./files.ts";
import { ROOT, type Runtime, RUNTIMES } from "./runtimes.ts";
import { killAll, runFile } from "./test_file.ts";
import { Output } from "./test_output.ts";

/** The line of a file that runs on one runtime only. */
const ONCE = /^\/\/ test: once\b/m;
/** The line of a file that needs the machine for itself. */
const ALONE = /^\/\/ test: alone\b/m;
/** The line of a file that runs on its other runtimes in `test:long`. */
const SHARED = /^\/\/ test: slow, on (\w+)$/m;
/** Imports of the files that take longest: they start processes or servers, or run a conformance suite. */
const SLOW = /from "[^"]*(processes\.ts|child_process|programs\.ts|support\/|conformance\/)/;

const { values: flags, positionals: parts } = parseArgs({
  allowPositionals: true,
  options: {
    runtime: { type: "string", default: RUNTIMES.join(",") },
    // Two for each core, as many tests wait for servers.
    jobs: { type: "string", default: String(Math.min(availableParallelism() * 2, 8)) },
    timeout: { type: "string" },
    long: { type: "boolean", default: false },
    bare: { type: "boolean", default: false },
    root: { type: "string", default: ROOT },
    ci: { type: "boolean", default: !["", "0", "false"].includes(process.env.CI ?? "") },
  },
});
const runtimes = flags.runtime.split(",").map(asRuntime);
const jobs = asCount("jobs", flags.jobs);
const timeout = asCount("timeout", flags.timeout ?? (flags.long ? "1800" : "600")) * 1000;

const files = (await filesIn(flags.root))
  .map((path) => relative(flags.root, path).split(sep).join("/"))
  .filter((file) => file.endsWith("_test.ts"))
  .filter((file) => parts.length === 0 || parts.some((part) => file.includes(part)))
  .filter((file) => runtimesOf(file).length > 0);
if (files.length === 0) {
  const wanted = parts.map((part) => `"${part}"`).join(" or ");
  console.log(`No ${flags.long ? "*_long_test.ts" : "*_test.ts"} has ${wanted} in its path.`);
  console.log("\n0 passed, 1 failed");
  process.exit(1);
}

const shared = await mkdtemp(join(tmpdir(), "muon-tests-"));
process.on("exit", () => {
  killAll();
  rmSync(shared, { recursive: true, force: true, maxRetries: 3 });
});
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => process.exit(130));

const fullPath = process.env.PATH ?? "";
const PATH = flags.ci || flags.bare ? await createBarePath(join(shared, ".bin")) : fullPath;
const common = { root: flags.root, shared, timeout };
const hidden = { ...common, strict: false, env: { PATH, MUON_TEST_BARE: "true" } };
const usual = {
  ...common,
  strict: flags.ci,
  env: { PATH, ...(flags.ci && { MUON_TEST_PATH: fullPath, MUON_REQUIRE_BACKENDS: "true" }) },
};

const output = new Output(files.length);
const alone = files.filter((file) => ALONE.test(textOf(file)));
const together = files.filter((file) => !alone.includes(file));
// The slow files first, so that the quick ones keep all cores busy until the end.
const queue = [...new Set([...together.filter((file) => SLOW.test(textOf(file))), ...together])];
await Promise.all(Array.from({ length: jobs }, async () => {
  for (let file = queue.shift(); file !== undefined; file = queue.shift()) await runEverywhere(file);
}));
for (const file of alone) await runEverywhere(file);
process.exitCode = output.finish() ? 0 : 1;

/** Runs a file on one runtime after the other, so that it never competes with itself for a port or a folder. */
async function runEverywhere(file: string): Promise<void> {
  using _ = output.running(file);
  const needy: Runtime[] = [];
  for (const runtime of runtimesOf(file)) {
    const outcome = await runFile(file, { runtime, ...(flags.bare ? hidden : usual) });
    output.add(outcome);
    if (outcome.needsPrograms) needy.push(runtime);
  }
  if (flags.ci && !flags.bare && needy.length > 0) {
    output.add(await runFile(file, { runtime: quickest(needy), ...hidden }), { repeat: true });
  }
}

/** Returns the runtimes on which this run has a file. */
function runtimesOf(file: string): readonly Runtime[] {
  const [, usual] = SHARED.exec(textOf(file)) ?? [];
  if (usual !== undefined && (flags.long || parts.length === 0)) {
    return runtimes.filter((runtime) => (runtime === asRuntime(usual)) !== flags.long);
  }
  if (file.endsWith("_long_test.ts") !== flags.long) return [];
  return ONCE.test(textOf(file)) ? [quickest(runtimes)] : runtimes;
}

function quickest(among: readonly Runtime[]): Runtime {
  return among.includes("bun") ? "bun" : among[0]!;
}

function textOf(file: string): string {
  return readFileSync(join(flags.root, file), "utf8");
}

function asRuntime(name: string): Runtime {
  const runtime = RUNTIMES.find((one) => one === name);
  if (runtime === undefined) throw new TypeError(`--runtime=${name}: there are ${RUNTIMES.join(", ")}`);
  return runtime;
}

function asCount(flag: string, text: string): number {
  const count = Number(text);
  if (!Number.isInteger(count) || count < 1) {
    throw new RangeError(`--${flag}=${text}: a whole number above 0`);
  }
  return count;
}
