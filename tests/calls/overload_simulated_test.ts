/** The queue against overload in a simulated process, whose handlers block its event loop. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, SILENT } from "../../mod.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../runtime/registry/memory.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { simulate } from "../../testing/simulate.ts";
import { definition } from "../support/worlds/service_world.ts";

/** Sends a node twice the calls that it can handle, and counts the outcomes of 40 calls in the middle of that peak. */
async function peak(options: { overloadQueue?: boolean }): Promise<Record<string, number>> {
  let outcomes;
  await simulate(async (simulation) => {
    outcomes = {};
    const store = new MemoryRegistryStore(simulation.clock);
    const optionsOf = (system) => ({
      system,
      registry: createMemoryRegistry({ system, store }),
      broker: "memory",
      log: SILENT,
    });
    const node = simulation.spawn(
      "node",
      (system) =>
        createService({ ...optionsOf(system), ...options }).handle(definition, {
          async hello() {
            node.block(20);
            await sleep(system.clock, 0);
          },
          hang() {},
        }).start(),
    );
    await node.result;
    await simulation.spawn("caller", async (system) => {
      const mesh = await connect({ ...optionsOf(system), policy: { retries: 0, timeout: 400 } });
      const calls = [];
      for (let at = 0; at < 1_800; at += 10, await sleep(system.clock, 10)) {
        const outcome = mesh.call("greeter", "Greeter.Hello").then(() => "ok", ({ status }) => status);
        calls.push(
          outcome.then((name) => at >= 1_000 && at < 1_400 && (outcomes[name] = (outcomes[name] ?? 0) + 1)),
        );
      }
      await Promise.all(calls);
    }).result;
  }, { seeds: 1, verify: false });
  return outcomes;
}

test("a simulated node answers at nearly its capacity, and refuses the other calls in time", async () => {
  const outcomes = await peak({});
  assert.ok(outcomes.ok >= 16 && outcomes.resource_exhausted >= 16, JSON.stringify(outcomes));
});

test("without the queue, it refuses no call, and answers none in time", async () => {
  assert.deepEqual(await peak({ overloadQueue: false }), { deadline_exceeded: 40 });
});
