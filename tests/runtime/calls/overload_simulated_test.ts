/** The queue against overload in a simulated process, whose handlers block its event loop. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, Method, Service, SILENT } from "../../../mod.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../../runtime/registry/memory/memory.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { simulate } from "../../../testing/simulate.ts";
import { definition } from "../../support/worlds/service_world.ts";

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

test("only a read-only method lets a call pass the canceled calls that it replaces", () =>
  simulate(async (simulation) => {
    @Service("catalog")
    class Catalog {
      @Method({ readOnly: true })
      async search() {
        await this.save();
      }

      @Method()
      async save() {
        node.block(300);
        await simulation.sleep(0);
      }
    }
    const options = { registry: "file", broker: "memory", log: SILENT };
    const node = simulation.spawn(
      "node",
      (system) => createService({ ...options, system }).handle(Catalog).start(),
    );
    await node.result;
    await simulation.spawn("caller", async (system) => {
      const catalog = (await connect({ ...options, system, policy: { timeout: 60_000 } })).client("catalog");
      await catalog.search();
      const waits = {};
      for (const method of ["save", "search"]) {
        for (let key = 0; key < 30; key++) {
          await using _canceled = catalog[method]();
          await sleep(system.clock, 80);
        }
        const began = system.clock.now();
        await catalog[method]();
        waits[method] = system.clock.now() - began;
      }
      assert.ok(waits.save > 5_000 && waits.search < 1_500, JSON.stringify(waits));
    }).result;
  }, { seeds: 1, verify: false }));
