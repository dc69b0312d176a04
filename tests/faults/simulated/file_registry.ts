/**
 * A world for the `file` registry.
 *
 * @module
 */

import assert from "node:assert/strict";
import { createService } from "../../../mod.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { createFileRegistry } from "../../../runtime/registry/file/file.ts";
import { applyEvent } from "../../../runtime/registry/internal/hub.ts";
import type { Simulation } from "../../../testing.ts";
import { causeFaults } from "./faults.ts";

/** Services and watchers crash and hang at any point. Afterwards, all list exactly the nodes that run. */
export async function fileRegistry(sim: Simulation): Promise<void> {
  const fixedIds = sim.pick([true, false]);
  const times = { registerTtl: 6_000, registerInterval: 2_000 };
  const services = ["a", "b", "c", "d"].map((name) =>
    sim.spawn(name, async (system) => {
      const address = `127.0.0.1:${1000 + system.platform.pid}`;
      await createService({ system, name: "shop", address, ...times, ...(fixedIds ? { id: name } : {}) })
        .start();
      return address;
    })
  );
  const watchers = ["x", "y"].map((name) =>
    sim.spawn(name, (system) => {
      const view = { registry: createFileRegistry({ system }), records: [] as ServiceRecord[] };
      void (async () => {
        for await (const event of view.registry.watch(name === "x" ? { service: "shop" } : {})) {
          view.records = applyEvent(view.records, event);
          sim.note(`${name} sees ${addresses(view.records)}`);
        }
      })();
      return view;
    })
  );
  const check = async () => {
    const running = (await Promise.all(services.filter((it) => it.running).map((it) => it.result))).sort();
    for (const { name, result } of watchers) {
      const { registry, records } = await result;
      assert.deepEqual(addresses(records), running, `the watch of ${name} does not show ${running}`);
      assert.deepEqual(addresses(await registry.getService("shop")), running);
    }
  };
  const duration = sim.pick([200, 3_000, 20_000]);
  await causeFaults(sim, {
    victims: [...services, ...watchers],
    faults: ["crash", "crash", "block"],
    duration,
  });
  await sim.sleep(times.registerInterval + 1_500);
  await check();
  sim.pick(services).crash();
  await sim.sleep(1_500);
  await check();
}

function addresses(records: readonly ServiceRecord[]): string[] {
  return records.flatMap(({ nodes }) => nodes.map(({ address }) => address)).sort();
}
