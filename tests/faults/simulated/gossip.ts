/**
 * A world for the `gossip` registry.
 *
 * @module
 */

import assert from "node:assert/strict";
import { type ServiceRecord, sleep } from "../../../plugin.ts";
import { createGossipRegistry } from "../../../runtime/registry/gossip/gossip.ts";
import type { Simulation } from "../../../testing.ts";
import { causeFaults } from "./faults.ts";

/** Time in which all must agree after the last fault, in ms. A change that every packet missed waits for a push/pull. */
const AGREEMENT = 65_000;

/**
 * Members change their records while they crash, hang and are cut off. Nobody ever sees a record that its owner did not
 * write. Afterwards, all agree on the live members and on their records.
 */
export async function gossip(sim: Simulation): Promise<void> {
  const duration = sim.pick([2_000, 15_000, 70_000]);
  const written = new Set<string>();
  const seen = new Set<string>();
  sim.setNetwork({
    latency: [0.1, sim.pick([1, 60])],
    loss: sim.pick([0, 0.1]),
    duplication: sim.pick([0, 0.2]),
  });
  const processes = Array.from(
    { length: sim.pick([2, 4, 7]) },
    (_, index) =>
      sim.spawn(`m${index}`, async (system) => {
        const registry = await createGossipRegistry({ system, seeds: ["host0", "host1"], insecure: true });
        void (async () => {
          for await (const event of registry.watch()) {
            for (const node of nodesOf(event.type === "sync" ? event.services : [event.service])) {
              seen.add(node);
            }
          }
        })();
        const own = new Map<string, ServiceRecord>();
        do {
          const id = `m${index}-${sim.pick([1, 2, 3])}`;
          // Some records do not fit into a datagram.
          const padding = Array.from({ length: sim.pick([1, 1, 200]) }, () => sim.random.next()).join();
          const nodes = [{ id, address: `10.9.9.9:${written.size}`, metadata: { padding } }];
          const record = { name: "shop", version: "1", metadata: {}, endpoints: [], nodes };
          written.add(nodesOf([record])[0]!);
          if (sim.random.next() < 0.4 && own.delete(id)) await registry.deregister(record);
          else await registry.register(own.set(id, record).get(id)!, { ttl: 3_600_000 });
          await sleep(system.clock, sim.pick([0, sim.between(0, duration / 2)]));
        } while (sim.elapsed < duration);
        return { registry, own };
      }, { machine: `host${index % 5}` }),
  );

  await causeFaults(sim, { victims: processes, faults: ["crash", "block", "partition"], duration });
  const members = await Promise.all(processes.map(({ result }) => result));
  sim.setNetwork({ loss: 0 });
  const expected = JSON.stringify([
    members.map(({ registry }) => registry.members()[0]!.name).sort(),
    nodesOf(members.flatMap(({ own }) => [...own.values()])),
  ]);
  for (const end = sim.elapsed + AGREEMENT;; await sim.sleep(1_000)) {
    const views = await Promise.all(
      members.map(async ({ registry }) =>
        JSON.stringify([
          registry.members().map(({ name }) => name).sort(),
          registry.away ? "no ring" : nodesOf(await registry.getService("shop")),
        ])
      ),
    );
    const wrong = views.findIndex((view) => view !== expected);
    if (wrong < 0) break;
    assert.ok(sim.elapsed < end, `m${wrong} sees ${views[wrong]}, not ${expected}`);
  }
  assert.deepEqual([...seen].filter((node) => !written.has(node)), [], "records were seen that nobody wrote");
}

function nodesOf(records: readonly ServiceRecord[]): string[] {
  return records.flatMap(({ nodes }) => nodes.map(({ id, address }) => `${id} ${address}`)).sort();
}
