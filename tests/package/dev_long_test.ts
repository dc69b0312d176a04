/**
 * `muon new` and `muon dev` from the packed package, as a new user runs them. The tests print their times.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, readFile, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { binaryOf, currentRuntime, ROOT, RUNTIMES } from "../../tools/runtimes.ts";
import { type Spawned, spawnOn, spawnProgram } from "../support/processes.ts";
import { launchChromium } from "../support/chromium.ts";
import { builtPackage } from "../support/package.ts";

const RELOADS = 100;
const QUIET = ["--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
const exec = promisify(execFile);
const runtime = currentRuntime();

let folder: string;
let env: Record<string, string>;
let dev: Spawned;
/** When the first command was typed. */
let began: number;

function muon(...args: readonly string[]): Spawned {
  const cwd = join(folder, "hello");
  const start = runtime === "deno" ? ["run", "-A", "--quiet"] : [];
  return spawnProgram(binaryOf(runtime), {
    args: [...start, join(cwd, "node_modules/@muon/muon/dist/bin/muon.mjs"), ...args],
    cwd,
    env,
  });
}

const report = (text: string) => console.log(`measured on ${runtime}: ${text}`);
const since = (time: number) => Math.round(performance.now() - time);

before(async () => {
  folder = await realpath(await mkdtemp(join(tmpdir(), "muon-dev-")));
  env = { MUON_REGISTRY_ADDRESS: join(folder, "nodes"), MUON_BROKER_ADDRESS: join(folder, "events.db") };
  const { tarball } = await builtPackage();
  began = performance.now();
  const npx = ["--yes", ...QUIET, `--package=${tarball}`];
  await exec("npx", [...npx, "muon", "new", "hello", "--runtime", runtime], { cwd: folder });
  await exec(runtime === "node" ? "npm" : binaryOf(runtime), ["install"], { cwd: join(folder, "hello") });
  dev = muon("dev", "--web_address", ":0", "--api_address", ":0");
  await dev.ready(/web +http/);
});
after(async () => {
  await dev?.stop("SIGINT");
  await rm(folder, { recursive: true, force: true });
});

test(
  "three commands lead from an empty folder to a call on the page",
  { skip: without("chromium") },
  async () => {
    await using browser = await launchChromium();
    const page = await browser.newPage();
    await page.goto(`${(await dev.ready(/web +(\S+)/))[1]}#/services/hello/hello`);
    await (await page.waitForSelector("#field-input-name"))!.type("Ada\n");
    await page.waitForFunction(() => document.body.innerText.includes("Hello Ada"));
    report(`${since(began)} ms from an empty folder to a call on the page`);
  },
);

test("a Python program is called after one command", async () => {
  const started = performance.now();
  const program = ["python3", join(ROOT, "examples/sidecar/scorer.py")];
  const sidecar = muon("sidecar", "--sidecar_address", ":0", "--server_name", "ml.scorer", "--", ...program);
  try {
    await sidecar.ready(/ready/);
    await using call = muon("call", "ml.scorer", "score", "text=good");
    await call.ready(/"score":1/);
    report(`${since(started)} ms from muon sidecar to the output of muon call`);
  } finally {
    await sidecar.stop();
  }
});

test(`no call is lost in ${RELOADS} reloads, with 1,000 calls a second from each runtime`, async () => {
  const file = join(folder, "hello", "main.ts");
  // A retry of an idempotent method would hide a lost call.
  const source = (await readFile(file, "utf8")).replace("readOnly: true,", "");
  assert.doesNotMatch(source, /readOnly|idempotent/);
  await using stack = new AsyncDisposableStack();
  // The callers are outside the project, whose muon.json names its namespace.
  const callers = RUNTIMES.map((each) =>
    stack.use(spawnOn(each, "tests/fixtures/steady_caller.ts", { env: { ...env, MUON_NAMESPACE: "hello" } }))
  );
  await Promise.all(callers.map((caller) => caller.ready(/Hello John/)));
  const times: number[] = [];
  for (let version = 1; version <= RELOADS; version++) {
    await writeFile(file, source.replace("${this.greeting}", `v${version}`));
    const saved = performance.now();
    await Promise.all(callers.map((caller) => caller.ready(new RegExp(`v${version} John`))))
      .catch((error) => assert.fail(`${error}\n${dev.stdout}\n${dev.stderr}`));
    times.push(since(saved));
    await until(() => dev.stdout.match(/^ready/gm)!.length > version);
  }
  times.sort((a, b) => a - b);
  report(`new code responds ${times[RELOADS / 2]} ms after saving (median; ${times[0]} to ${times.at(-1)})`);
  for (const caller of callers) caller.endInput();
  for (const [at, caller] of callers.entries()) {
    const { calls, lost, rate } = JSON.parse((await caller.ready(/^\{.*\n/m))[0]);
    report(`${lost} of ${calls} calls from ${RUNTIMES[at]} lost, at ${rate} a second`);
    assert.equal(lost, 0, caller.stderr);
  }
});
