/** A few seeds of each world. `deno task simulate --seeds 1000` runs more. */
// test: slow, on node
// test: very heavy
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { spawnOn } from "../../support/processes.ts";
import { sharedFolder } from "../../support/shared.ts";
import { runWorld, summaryOf, WORLDS } from "./worlds.ts";

const SEEDS = 2;
/** Seeds that have failed before. */
const REGRESSIONS: readonly (readonly [world: string, seed: number, title: string])[] = [
  ["drain", 14, "a virtual host that stops waits for the requests of connections that it has accepted"],
  ["http_queue", 463, "the http broker loses no event for a queue that was slow a long time ago"],
];

test("each world passes, with the same packets and results on every runtime", async () => {
  let summaries = "";
  for (const name of Object.keys(WORLDS)) {
    summaries += `${summaryOf(name, await runWorld(name, { seeds: SEEDS }))}\n`;
  }
  // The first runtime of a run leaves its results for the others.
  const first = await sharedFolder("worlds", (folder) => writeFile(join(folder, "summaries"), summaries));
  assert.equal(summaries, await readFile(join(first, "summaries"), "utf8"));
});

test("the task prints the summary of a world", async () => {
  await using task = spawnOn("bun", "tools/simulate/main.ts", { args: ["drain", "--seeds", "1"] });
  const summary = summaryOf("drain", await runWorld("drain", { seeds: 1 }));
  assert.deepEqual([await task.exited, task.stdout], [0, `${summary}\n`], task.stderr);
});

for (const [world, seed, title] of REGRESSIONS) {
  test(title, async () => void await runWorld(world, { seeds: [seed] }));
}
