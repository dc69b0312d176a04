/** A few seeds of each world. `deno task simulate --seeds 1000` runs more. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { currentRuntime } from "../../tools/runtimes.ts";
import { spawnOn } from "../processes.ts";
import { runWorld, summaryOf, WORLDS } from "./worlds.ts";

const SEEDS = 2;
/** Seeds that have failed before. */
const REGRESSIONS: readonly (readonly [world: string, seed: number, title: string])[] = [
  ["drain", 14, "a virtual host that stops waits for the requests of connections that it has accepted"],
  ["http_queue", 463, "the http broker loses no event for a queue that was slow a long time ago"],
];

test("each world passes, with the same packets and results as on Bun", async () => {
  await using bun = currentRuntime() === "bun"
    ? undefined
    : spawnOn("bun", "tools/simulate.ts", { args: ["--seeds", `${SEEDS}`] });
  let summaries = "";
  for (const name of Object.keys(WORLDS)) {
    summaries += `${summaryOf(name, await runWorld(name, { seeds: SEEDS }))}\n`;
  }
  if (bun === undefined) return;
  assert.equal(await bun.exited, 0, bun.stderr);
  assert.equal(summaries, bun.stdout);
});

for (const [world, seed, title] of REGRESSIONS) {
  test(title, async () => void await runWorld(world, { seeds: [seed] }));
}
