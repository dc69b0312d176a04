// test: once
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { system } from "../../mod.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { assertGolden } from "../../tests/support/command.ts";
import { runMuon } from "../../tests/support/run_muon.ts";

/** It leaves a mark when it has begun, and describes its service when the folder has a file `go`. */
const SLOW_FILE = `import { existsSync, writeFileSync } from "node:fs";
writeFileSync(new URL("begun-" + process.pid, import.meta.url), "");
while (!existsSync(new URL("go", import.meta.url))) await new Promise((resolve) => setTimeout(resolve, 20));
console.log(JSON.stringify([{ name: "slow", version: "1.0.0", endpoints: [], subscriptions: [], proto: "// slow\\n" }]));`;

test("a file that loads slowly is reported as late, and --timeout gives it more time", async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "muon-describe-"));
  t.after(() => rm(folder, { recursive: true }));
  const file = join(folder, "slow.mjs");
  await writeFile(file, SLOW_FILE);
  const clock = new VirtualClock();
  const options = { system: { ...await system(), clock }, code: { registry: "memory", broker: "memory" } };
  const run = (...words) => runMuon(words, options);
  const impatient = run("proto", file, "--timeout=1s");
  const patient = ["proto", "check", "types"].map((command) => run(command, file, "--timeout=2m"));
  await until(async () => (await readdir(folder)).filter((name) => name.startsWith("begun-")).length === 4);
  await clock.advance(16_000);
  const late = await impatient;
  await writeFile(join(folder, "go"), "");
  const shown = late.text.replace(file, "slow.mjs");
  assertGolden("real/slow_file", `$ muon proto slow.mjs --timeout=1s\n${shown}exit ${late.code}\n`);
  for (const { text, code } of await Promise.all(patient)) assert.equal(code, 0, text);
});
