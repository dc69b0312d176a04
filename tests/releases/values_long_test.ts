/** Values that the current code packs, between it and the last release: directly, and through the gateways of both. */
import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { addMovedModules } from "../../tools/releases.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { spawnOn } from "../support/processes.ts";
import { randomValue } from "../support/random_values.ts";
import { lastRelease } from "../support/releases.ts";

const PROGRAM = "tests/fixtures/releases/values.ts";
const SEEDS = 90;

const { commit, folder, skip } = lastRelease();

/** Whether a text in a value ends in the first half of a surrogate pair. */
function endsInHalf(value, seen = new Set()) {
  if (typeof value === "string") return /[\ud800-\udbff]$/.test(value);
  if (typeof value !== "object" || value === null || seen.has(value)) return false;
  return Object.values(value).some((part) => endsInHalf(part, seen.add(value)));
}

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
  // Two results have changed on purpose. CBOR now carries the key `__proto__`, which the release refuses. And a stream
  // holds back half an emoji at the end of a field, where the release sends U+FFFD.
  const refusesKey = released!.calls.map((result) => result.includes('"__proto__"'));
  const streamHasHalf = (seed) => endsInHalf(randomValue(seed)) || endsInHalf(randomValue(3 * seed));
  // Of the results for a seed, the stream's is the last.
  const isComparable = (at, perSeed) =>
    at % perSeed < perSeed - 1 || !streamHasHalf(Math.floor(at / perSeed));
  const comparable = ({ calls, responses }) => ({
    calls: calls.filter((_, at) => !refusesKey[at] && isComparable(at, 3)),
    responses: responses.filter((_, at) => isComparable(at, 2)),
  });
  assert.ok(comparable(released).calls.length > 2.5 * SEEDS);
  for (const other of others) assert.deepEqual(comparable(other), comparable(released));
});
