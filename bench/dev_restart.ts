/**
 * Measures the time from a save under `muon dev` to the answer of the new code, beside the plain start of that service.
 * `README.md` has the command.
 *
 * @module
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { askToStop, stoppable } from "../toolkit/process/child_process.ts";
import { binaryOf, ROOT, type Runtime, RUNTIMES } from "../tools/runtimes.ts";

/** Pause between two requests, and between two measurements, in ms. */
const PAUSE = { request: 5, round: 700 };
/** Longest wait for a start or an answer, in ms. */
const PATIENCE = 60_000;

const { values: flags, positionals: [workspace] } = parseArgs({
  allowPositionals: true,
  options: {
    runtime: { type: "string", default: RUNTIMES.join() },
    rounds: { type: "string", default: "5" },
    files: { type: "string", default: "services/*/main.ts" },
    entry: { type: "string", default: "services/articles/main.ts" },
    edit: { type: "string", default: "services/articles/service.ts" },
    class: { type: "string", default: "Articles" },
    method: { type: "string", default: "tags" },
    path: { type: "string", default: "/api/tags" },
  },
});
if (workspace === undefined) throw new TypeError("Name the folder of a workspace: see bench/README.md");
const cwd = resolve(workspace);
const edited = join(cwd, flags.edit);
const original = readFileSync(edited, "utf8");
const state = mkdtempSync(join(tmpdir(), "muon-bench-"));
const installed = join(cwd, "node_modules", "@muon", "muon", "dist", "bin", "muon.mjs");
const muon = existsSync(installed) ? installed : join(ROOT, "toolkit", "cli", "muon.ts");
let version = Date.now();
process.on("SIGINT", () => process.exit(130));
process.on("exit", () => {
  writeFileSync(edited, original);
  rmSync(state, { recursive: true, force: true });
});

console.log("Medians in ms. After a save, both processes answer for a moment.");
for (const runtime of flags.runtime.split(",") as Runtime[]) await measure(runtime);

async function measure(runtime: Runtime): Promise<void> {
  const times = { plain: [] as number[], first: [] as number[], only: [] as number[] };
  // The first round fills the runtime's caches, and is not counted.
  const rounds = Number(flags.rounds) + 1;
  await using dev = start(runtime, [
    muon,
    "dev",
    flags.files,
    "--json",
    "--web_address=:0",
    "--api_address=:0",
  ]);
  const api = await dev.printed(/"api":"([^"]+)"/);
  for (let round = 0; round < rounds; round++) {
    const saved = save();
    // Earlier requests would take CPU from the start, which the plain start is spared.
    await dev.printed(/"(started)"/);
    await until(() => isNew(api));
    let only = performance.now();
    times.first.push(only - saved);
    while (performance.now() < only + PAUSE.round) {
      if (!await isNew(api)) only = performance.now();
      await delay(PAUSE.request);
    }
    times.only.push(only - saved);
    times.plain.push(await plainStart(runtime));
  }
  const plain = median(times.plain.slice(1));
  const shown = ([_, ...all]: readonly number[]): string =>
    `${median(all)} (${(median(all) / plain).toFixed(2)} ×)`;
  console.log(
    `${runtime}: plain start ${plain}, first new answer ${shown(times.first)}, last old answer ${
      shown(times.only)
    }`,
  );
}

/** Returns the time from the start of the service alone to its answer, in ms. */
async function plainStart(runtime: Runtime): Promise<number> {
  const began = performance.now();
  await using service = start(runtime, [
    flags.entry,
    "--public_address=127.0.0.1:0",
    `--registry_address=${join(state, "plain")}`,
  ]);
  const address = await service.printed(/"public":"([^"]+)"/);
  await until(() => isNew(`http://${address}`));
  return performance.now() - began;
}

/** Saves the file so that the method names a new version in a header. Returns the time. */
function save(): number {
  const method = `${flags.class}.prototype.${flags.method}`;
  writeFileSync(
    edited,
    `${original}
const measured = ${method};
${method} = function (input, ctx) {
  ctx.setHeader({ "x-saved": "${++version}" });
  return measured.call(this, input, ctx);
};
`,
  );
  return performance.now();
}

async function isNew(url: string): Promise<boolean> {
  const response = await fetch(url + flags.path);
  const body = await response.text();
  if (!response.ok) throw new Error(`${flags.path} returned ${response.status}: ${body}`);
  return response.headers.get("x-saved") === String(version);
}

/** Starts a program. `printed` waits for new output, and returns the group of its pattern. */
function start(
  runtime: Runtime,
  args: readonly string[],
): { printed(pattern: RegExp): Promise<string> } & AsyncDisposable {
  const tsx = (): string => pathToFileURL(createRequire(join(cwd, "package.json")).resolve("tsx")).href;
  const before = runtime === "deno"
    ? ["run", "-A"]
    : runtime === "node" && args[0]!.endsWith(".ts")
    ? ["--import", tsx()]
    : [];
  const env = { ...process.env, XDG_STATE_HOME: state, MUON_REGISTRY_ADDRESS: join(state, "nodes") };
  const child = stoppable((variables) =>
    spawn(binaryOf(runtime), [...before, ...args], { cwd, env: { ...env, ...variables } })
  );
  const ended = once(child, "exit");
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => output += chunk);
  return {
    async printed(pattern) {
      await until(() => pattern.test(output) || child.exitCode !== null);
      if (child.exitCode !== null) throw new Error(`${args.join(" ")} has ended:\n${output}`);
      const [, found] = pattern.exec(output)!;
      output = "";
      return found!;
    },
    async [Symbol.asyncDispose]() {
      askToStop(child);
      await ended;
    },
  };
}

async function until(holds: () => boolean | Promise<boolean>): Promise<void> {
  for (const end = performance.now() + PATIENCE; !await holds(); await delay(PAUSE.request)) {
    if (performance.now() > end) throw new Error(`Still false after ${PATIENCE} ms: ${holds}`);
  }
}

function median(values: readonly number[]): number {
  return Math.round(values.toSorted((a, b) => a - b)[values.length >> 1]!);
}
