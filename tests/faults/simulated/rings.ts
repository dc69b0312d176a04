/**
 * Worlds for callers on a gossip ring, whose view is wrong for a moment: after a restart of the seeds, after a
 * partition, and after a crash.
 *
 * @module
 */

import assert from "node:assert/strict";
import { connect, createService } from "../../../mod.ts";
import type { Simulation } from "../../../testing.ts";
import { Shop } from "../../support/worlds/shop.ts";

const KEYS = ["AAAAAAAAAAAAAAAAAAAAAA==", "BBBBBBBBBBBBBBBBBBBBBA=="];

/** Returns the variables of a member of the ring that has these seeds. */
function ringOf(sim: Simulation, seeds: readonly string[], { key = KEYS[0]!, label = "shop" } = {}) {
  return {
    MUON_REGISTRY: `gossip://${seeds.map((host) => sim.addressOf(host))}`,
    MUON_GOSSIP_KEY: key,
    MUON_GOSSIP_LABEL: label,
  };
}

function startShop(sim: Simulation, name: string, { machine = name, env = {}, ran = [] as number[] }) {
  return sim.spawn(name, async (system) => {
    const options = { system, address: `${sim.addressOf(machine)}:8080`, insecure: true };
    await createService(options).handle(new Shop(system, ran)).start();
  }, { machine, env });
}

function startCaller(sim: Simulation, name: string, { machine = name, env = {}, transport = "ws" }) {
  return sim.spawn(name, (system) => connect({ system, transport }), { machine, env });
}

/** All seeds restart together, and find each other before their ring finds them. Their first calls succeed. */
export async function restartedSeeds(sim: Simulation): Promise<void> {
  const hosts = ["a", "b", "c"].slice(0, sim.pick([2, 3]));
  const env = ringOf(sim, hosts);
  sim.setNetwork({ latency: [0.1, sim.pick([1, 20])] });
  const startSeeds = (round: number) =>
    hosts.map((machine) => startCaller(sim, `${machine}${round}`, { machine, env }));
  let seeds = startSeeds(0);
  await startShop(sim, "shop", { env }).result;
  for (let round = 1; round <= 3; round++) {
    await sim.sleep(sim.between(5_000, 8_000));
    for (const { result } of seeds) await (await result)[Symbol.asyncDispose]();
    await sim.sleep(sim.between(0, 1_000));
    seeds = startSeeds(round);
    await Promise.all(
      seeds.map(async ({ result }) =>
        await (await result).client<Shop>("shop").write({ id: round, wait: 0 })
      ),
    );
  }
}

/**
 * A partition heals just after the other side has given up a service's only node. A caller on the side of that node
 * loses no call.
 */
export async function staleVerdicts(sim: Simulation): Promise<void> {
  const env = ringOf(sim, ["shop"]);
  sim.setNetwork({ latency: [0.1, sim.pick([1, 20])] });
  await startShop(sim, "shop", { env }).result;
  const shop = (await startCaller(sim, "caller", { env }).result).client<Shop>("shop");
  const other = await startCaller(sim, "other", { env }).result;
  const isListedThere = async () => (await other.registry.getService("shop").catch(() => [])).length > 0;
  const call = async () => void await Promise.all([shop.write({ id: 0, wait: 0 }), sim.sleep(20)]);
  for (let round = 0; round < 3; round++) {
    while (!await isListedThere()) await call();
    const heal = sim.partition("other");
    while (await isListedThere()) await call();
    heal();
    for (let n = 0; n < 100; n++) await call();
  }
}

/**
 * Nodes of two rings without a namespace crash and take each other's address. No call runs in the other ring, and a
 * node that restarts at its address gets the next call.
 */
export async function foreignRings(sim: Simulation): Promise<void> {
  const difference = sim.pick([{ key: KEYS[1]! }, { label: "staging" }]);
  const rings = [ringOf(sim, ["caller0"]), ringOf(sim, ["caller1"], difference)];
  const transport = ["ws", "http", "mucp"][sim.seed % 3]!;
  const ran: number[][] = [[], []];
  const shops = await Promise.all(
    rings.map(async (env, side) =>
      (await startCaller(sim, `caller${side}`, { env, transport }).result).client<Shop>("shop")
    ),
  );
  let node: { crash(): void } | undefined;
  for (const [round, side] of [0, 0, 1, 0, 1, 1].entries()) {
    node?.crash();
    await (node = startShop(sim, `node${round}`, { machine: "pool", env: rings[side], ran: ran[side] }))
      .result;
    await sim.sleep(200);
    for (let n = 0; n < 10; n++, await sim.sleep(sim.between(0, 200))) {
      await shops[side]!.write({ id: side, wait: 0 });
      void shops[1 - side]!.write({ id: 1 - side, wait: 0 }, { timeout: 100 }).catch(() => {});
    }
  }
  for (const [side, ids] of ran.entries()) {
    assert.deepEqual(ids.filter((id) => id !== side), [], "calls ran in the other ring");
  }
}
