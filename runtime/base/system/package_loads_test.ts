/** Needs a fresh process: once a real system exists, a load reads the manifest in real time, and the clock runs ahead. */
// test: own process
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, jsonLogger } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import memory from "../../../os/store/drivers/memory.ts";
import { definePlugin } from "../../../plugin.ts";
import { createVirtualSystem, VirtualClock } from "../../../testing.ts";
import { sleep } from "./clock.ts";
import { loadPackage } from "./packages.ts";

/** Starts a service whose store loads a package and then connects, each for so many ms. */
async function startWith({ loads, connects, fails = false }) {
  const clock = new VirtualClock();
  const slow = definePlugin({
    kind: "kv",
    name: "slow",
    async create(context) {
      const load = () =>
        sleep(clock, loads).then(() => fails ? Promise.reject(new Error("offline")) : { a: 1 });
      await loadPackage("nsqjs", { neededBy: "The store", load });
      await sleep(clock, connects);
      return await memory.create(context);
    },
  });
  const lines = [];
  let startedAt;
  await using service = createService({
    name: "shop",
    system: createVirtualSystem({ clock }),
    registry: "memory",
    plugins: [slow],
    settings: { kv: "slow:" },
    uses: [kv("stock", z.number())],
    log: jsonLogger((line) => lines.push(line)),
    beforeStart: () => void (startedAt = clock.now() - began),
  });
  const began = clock.now();
  const failure = service.start().catch((error) => error);
  await clock.advance(200_000);
  return {
    failure: await failure,
    startedAt,
    isLate: lines.some((line) => line.includes("starts without it")),
  };
}

test("the time in which a package loads counts against no limit of the start", async () => {
  for (const loads of [4_900, 12_000, 100_000]) {
    const expected = { failure: undefined, startedAt: loads + 4_000, isLate: false };
    assert.deepEqual(await startWith({ loads, connects: 4_000 }), expected);
  }
});

test("after a package has loaded, a silent server has the usual time", async () => {
  const expected = { failure: undefined, startedAt: 12_000 + 5_000, isLate: true };
  assert.deepEqual(await startWith({ loads: 12_000, connects: 20_000 }), expected);
});

test("a package that fails to load after a long time still fails the start", async () => {
  const { failure, startedAt } = await startWith({ loads: 60_000, connects: 0, fails: true });
  assert.match(failure.message, /needs the package nsqjs, which cannot be loaded \(offline\)/);
  assert.equal(startedAt, undefined);
});
