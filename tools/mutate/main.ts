/**
 * Runs StrykerJS on source files, in a copy of the tree. Stryker makes small changes to the code, the mutants. The
 * command prints each mutant that no test notices, and fails if there is one.
 *
 * ```
 * deno task mutate PATH[:FIRST-LAST]… [--tests=PART,…] [--sample=150] [--seed=1] [--runtime=bun] [--jobs=2]
 * ```
 *
 * `FIRST-LAST` are lines. The command first runs the test files near each path and near the files that import it,
 * or with `--tests` those that have one of the parts in their path. It then runs each mutant with the files that have
 * reached its code. `--sample` tries only so many mutants, which `--seed` picks.
 *
 * @module
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, rmSync } from "node:fs";
import { chmod, mkdtemp, realpath } from "node:fs/promises";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { asCount, asRuntime } from "../flag_values.ts";
import { binaryOf, ROOT } from "../runtimes.ts";
import { fromNpm } from "../servers/install.ts";
import { copyTree } from "./copy.ts";
import { PASSABLE, PLUGIN_NAME, type Settings, writeSettings } from "./settings.ts";
import { sourceOf, testsFor } from "./targets.ts";

const USAGE =
  "deno task mutate PATH[:FIRST-LAST]… [--tests=PART,…] [--sample=150] [--seed=1] [--runtime=bun] [--jobs=2]";
const STRYKER = "@stryker-mutator/core@10.1.1";
/** Stryker's own time limits are out of the way, because the runner gives each test file a limit. */
const DAY = 86_400_000;

try {
  process.exitCode = await main();
} catch (error) {
  console.error((error as Error).message);
  process.exitCode = 2;
}

async function main(): Promise<number> {
  const { values: flags, positionals: targets } = parseArgs({
    allowPositionals: true,
    options: {
      help: { type: "boolean" },
      tests: { type: "string" },
      sample: { type: "string" },
      seed: { type: "string", default: "1" },
      runtime: { type: "string", default: "bun" },
      jobs: { type: "string", default: String(availableParallelism()) },
      root: { type: "string", default: ROOT },
    },
  });
  if (flags.help) {
    console.log(USAGE);
    return 0;
  }
  if (targets.length === 0) throw new TypeError(`Name a source file: ${USAGE}`);
  const sources = [...new Set(targets.map((target) => sourceOf(target, flags.root)))];
  const chosen = {
    tests: await testsFor(sources, { root: flags.root, parts: flags.tests?.split(",") }),
    runtime: asRuntime(flags.runtime),
    sample: flags.sample === undefined ? undefined : asCount("sample", flags.sample),
    seed: asCount("seed", flags.seed),
  };
  const jobs = asCount("jobs", flags.jobs);
  const stryker = join(fromNpm(STRYKER), "@stryker-mutator", "core", "dist", "src", "index.js");

  const folder = await realpath(await mkdtemp(join(tmpdir(), "muon-mutate-")));
  process.on("exit", () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
  await chmod(folder, PASSABLE);
  const settings: Settings = { ...chosen, original: flags.root, copy: join(folder, "tree"), folder };
  await copyTree(settings, sources);
  const options = JSON.stringify(strykerOptions(settings, { targets, jobs }));

  console.log(
    `Running ${settings.tests.length} test files in a copy of the tree, to see which mutants they reach.`,
  );
  if (flags.tests === undefined) console.log("That may take minutes. --tests=PART names fewer files.");
  const child = spawn(binaryOf("node"), [join(ROOT, "tools", "mutate", "stryker.ts"), stryker, options], {
    cwd: settings.copy,
    env: { ...process.env, ...writeSettings(settings) },
    stdio: ["ignore", "inherit", "inherit"],
  });
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => child.kill(signal));
  const [code] = await once(child, "exit");
  return code ?? 1;
}

function strykerOptions(
  { copy }: Settings,
  { targets, jobs }: { readonly targets: readonly string[]; readonly jobs: number },
): object {
  // The runner of the copy starts the copy's own programs. A tree that `--root` names may have no tools.
  const plugins = [copy, ROOT].map((root) => join(root, "tools", "mutate", "plugins.ts")).find(existsSync);
  return {
    mutate: targets,
    concurrency: jobs,
    plugins: [plugins],
    testRunner: PLUGIN_NAME,
    reporters: [PLUGIN_NAME],
    ignorers: [PLUGIN_NAME],
    coverageAnalysis: "perTest",
    // The tree is a copy already.
    inPlace: true,
    disableTypeChecks: false,
    timeoutMS: DAY,
    dryRunTimeoutMinutes: DAY / 60_000,
    logLevel: "warn",
    // Stryker would rewrite the real file with an API that TypeScript 7 does not have.
    tsconfigFile: "absent.json",
  };
}
