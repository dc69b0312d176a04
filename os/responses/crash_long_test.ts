/** `once` when a node dies, in the simulator. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService } from "../../mod.ts";
import { sleep } from "../../plugin.ts";
import { simulate } from "../../testing.ts";
import { statusOf } from "../../tests/support/worlds/auth_world.ts";
import { shopWith } from "../../tests/support/worlds/shortcuts.ts";
import { once } from "../mod.ts";
import { CLAIM_GRACE_PERIOD } from "./internal/claims.ts";

const K = { idempotencyKey: "k" };
const ONCE = { interceptors: [once({ compare: () => "anyone" })] };

/** Crashes the node that runs the handler, 50 ms after it has begun. */
function crashing({ idempotent = false, second = ONCE, takes }, check) {
  return simulate(async (sim) => {
    let runs = 0;
    const node = (name, options) => {
      const process = sim.spawn(name, (system) => {
        const run = async () => {
          if (++runs === 1) sim.clock.after(50, () => process.crash());
          await sleep(system.clock, takes);
          return runs;
        };
        // The response is stored, and does not leave the node before the crash.
        const slow = (next) => async (call) => (await Promise.all([next(call), sleep(system.clock, 100)]))[0];
        const definition = shopWith({ interceptors: [slow, ...options.interceptors], idempotent }, {
          version: name,
        });
        return createService({ system, settings: { kv: "sqlite:" } }).handle(definition, { run }).start();
      });
      return process.result;
    };
    await node("1.0.0", ONCE);
    await node("2.0.0", second);
    const mesh = await sim.spawn("client", (system) => connect({ system })).result;
    const strategy = {
      name: "oldest",
      pick: (all) => all.find(({ service }) => service.version === "1.0.0") ?? all[0],
    };
    await check((options) => mesh.call("shop", "Shop.Run", 1, { strategy, ...options }), sim);
    assert.equal(runs, idempotent ? 2 : 1);
  }, { seeds: 10 });
}

test("the client retries with the same key if a node dies before it has responded", () =>
  crashing({ takes: 0 }, async (call) => assert.equal(await call(), 1)));

test("it does not retry on a version without once", () =>
  crashing({ takes: 0, second: { interceptors: [] } }, async (call) => {
    await assert.rejects(call(), { status: "unavailable", notProcessed: false });
  }));

test("if a node dies in the handler, repeats wait for its deadline; then only an idempotent method runs again", async () => {
  for (const idempotent of [false, true]) {
    await crashing({ takes: 100, idempotent }, async (call) => {
      assert.equal(await statusOf(call(K)), "deadline_exceeded");
      assert.equal(
        await statusOf(call({ ...K, timeout: 30_000 + CLAIM_GRACE_PERIOD })),
        idempotent ? "ok" : "aborted",
      );
    });
  }
});
