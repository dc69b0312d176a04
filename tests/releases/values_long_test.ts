/** Values that the current code packs, between it and the last release: directly, and through the gateways of both. */
import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { addMovedModules } from "../../tools/releases.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { spawnOn } from "../support/processes.ts";
import { lastRelease } from "../support/releases.ts";

const PROGRAM = "tests/fixtures/releases/values.ts";
const SEEDS = 90;

const { commit, folder, skip } = lastRelease();

test(`services, callers and gateways of ${commit} and current ones give the same results`, {
  skip,
  timeout: 180_000,
}, async () => {
  for (const file of [PROGRAM, "tests/support/random_values.ts"]) {
    cpSync(join(ROOT, file), join(folder, file));
  }
  addMovedModules(commit, folder);
  const results: { readonly calls: string[]; readonly responses: string[] }[] = [];
  for (const serving of [folder, ROOT]) {
    const registry = mkdtempSync(join(folder, "registry-"));
    const env = { MICRO_REGISTRY: "file", MICRO_REGISTRY_ADDRESS: registry, MICRO_BROKER: "memory" };
    const start = (cwd: string, file: string, args: string[]) =>
      spawnOn(currentRuntime(), join(cwd, file), { args, env, cwd });
    await using service = start(serving, PROGRAM, ["serve"]);
    await service.ready(/ready/);
    for (const calling of [folder, ROOT]) {
      await using gateway = start(calling, "toolkit/cli/muon.ts", ["api", "--api_address=127.0.0.1:0"]);
      await gateway.ready(/muon api on/);
      const [url] = /http:\S+/.exec(gateway.stdout)!;
      await using caller = start(calling, PROGRAM, [url, String(SEEDS)]);
      assert.equal(await caller.exited, 0, caller.stderr);
      results.push(JSON.parse(caller.stdout));
    }
  }
  const [released, ...others] = results;
  assert.ok(released!.calls.filter((result) => result.startsWith("ok")).length > 2 * SEEDS);
  assert.ok(released!.responses.filter((result) => result.startsWith("200")).length > SEEDS);
  for (const other of others) assert.deepEqual(other, released);
});
