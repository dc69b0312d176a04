// test: once
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { assertGolden } from "../../tests/support/command.ts";
import { runMuon } from "../../tests/support/run_muon.ts";

const SLOW_FILE = `setTimeout(() => {
  console.log(JSON.stringify([{ name: "slow", version: "1.0.0", endpoints: [], subscriptions: [], proto: "// slow\\n" }]));
}, 16_000);`;

test("a file that loads slowly is reported as late, and --timeout gives it more time", async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "muon-describe-"));
  t.after(() => rm(folder, { recursive: true }));
  const file = join(folder, "slow.mjs");
  await writeFile(file, SLOW_FILE);
  const run = (...words) => runMuon(words, { code: { registry: "memory", broker: "memory" } });
  const [late, ...patient] = await Promise.all([
    run("proto", file, "--timeout=1s"),
    ...["proto", "check", "types"].map((command) => run(command, file, "--timeout=2m")),
  ]);
  const shown = late.text.replace(file, "slow.mjs");
  assertGolden("real/slow_file", `$ muon proto slow.mjs --timeout=1s\n${shown}exit ${late.code}\n`);
  for (const { text, code } of patient) assert.equal(code, 0, text);
});
