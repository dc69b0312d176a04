/**
 * Worlds for the queues of the brokers `sqlite` and `http`.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import { connect, createService, MuonError, Service, Subscribe, topic } from "../../../mod.ts";
import { sleep, type System } from "../../../plugin.ts";
import type { Simulation } from "../../../testing.ts";
import { causeFaults, spread } from "./faults.ts";

const placed = topic("order.placed", z.number());

/** Starts three members of one queue. `handled` lists the events whose handler has finished. */
async function startQueue(sim: Simulation, broker: string) {
  const handled: number[] = [];
  const main = async (system: System) => {
    @Service("mailer")
    class Mailer {
      @Subscribe(placed, { queue: "mailer", durable: false })
      async mail(id: number) {
        await sleep(system.clock, 200 * system.random.next() * (id % 2));
        handled.push(id);
        sim.note(`handled ${id}`);
      }
    }
    const service = createService({ system, broker }).handle(Mailer);
    await service.start();
    return service;
  };
  const members = ["a", "b", "c"].map((name) => sim.spawn(name, main));
  await Promise.all(members.map(({ result }) => result));
  return { members, handled };
}

/** Publishers and subscribers crash and hang. Every published event is handled, in the order of its key. */
export async function sqliteQueue(sim: Simulation): Promise<void> {
  const { members, handled } = await startQueue(sim, "sqlite");
  const duration = sim.pick([2_000, 20_000]);
  const published: number[] = [];
  let next = 0;
  const shop = sim.spawn("shop", async (system) => {
    const mesh = await connect({ system, broker: "sqlite" });
    while (next < 40) {
      const id = next++;
      await mesh.publish(placed, id, { key: `customer ${id % 3}` });
      published.push(id);
      await sleep(system.clock, duration / 20 * system.random.next());
    }
  });
  await causeFaults(sim, { victims: [...members, shop], faults: ["crash", "crash", "block"], duration });
  await shop.result;
  const missing = () => published.filter((id) => !handled.includes(id));
  for (let seconds = 0; seconds < 120 && missing().length > 0; seconds++) await sim.sleep(1_000);
  assert.deepEqual(missing(), [], `events were lost: ${missing()}`);
  for (const key of [0, 1, 2]) {
    const order = [...new Set(handled)].filter((id) => id % 3 === key);
    assert.deepEqual(order, order.toSorted((a, b) => a - b), `events overtook others of their key: ${order}`);
  }
}

/** Subscribers hang and are cut off. Every accepted event is handled. A crash would lose those in an inbox. */
export async function httpQueue(sim: Simulation): Promise<void> {
  const { members, handled } = await startQueue(sim, "http");
  const mesh = await sim.spawn("shop", (system) => connect({ system, broker: "http" })).result;
  sim.setNetwork({ latency: [0.1, sim.pick([1, 40])], loss: sim.pick([0, 0.03]) });
  const duration = sim.pick([2_000, 10_000]);
  const accepted: number[] = [];
  await Promise.all([
    causeFaults(sim, { victims: members, faults: ["block", "partition"], duration }),
    spread(sim, { count: 30, duration }, async (id) => {
      try {
        if ((await mesh.publish(placed, id)).accepted > 0) accepted.push(id);
      } catch (error) {
        if (!(error instanceof MuonError)) throw error;
        sim.note(`publish ${id}: ${error.status}`);
      }
    }),
  ]);
  sim.setNetwork({ loss: 0 });
  await sim.sleep(30_000);
  const burst = [100, 101, 102];
  await Promise.all(burst.map((id) => mesh.publish(placed, id)));
  await sim.sleep(1_000);
  assert.deepEqual(
    burst.filter((id) => !handled.includes(id)),
    [],
    "events were lost after the faults had ended",
  );
  assert.deepEqual(accepted.filter((id) => !handled.includes(id)), [], "accepted events were lost");
}

/** Subscribers stop gracefully and start again, one after the other. Every event is handled exactly once. */
export async function queueDrain(sim: Simulation): Promise<void> {
  const broker = sim.seed % 2 === 0 ? "http" : "sqlite";
  const { members, handled } = await startQueue(sim, broker);
  const mesh = await sim.spawn("shop", (system) => connect({ system, broker })).result;
  sim.setNetwork({ latency: [0.1, sim.pick([1, 10, 40])] });
  for (const [round, member] of members.entries()) {
    await Promise.all([
      spread(sim, { count: 10, duration: 200 }, async (id) => {
        assert.equal((await mesh.publish(placed, 10 * round + id)).accepted, 1);
      }),
      sim.sleep(sim.between(0, 200)).then(async () => {
        sim.note(`stop ${member.name}`);
        await (await member.result).stop();
        member.restart();
        await member.result;
      }),
    ]);
  }
  await sim.sleep(15_000);
  assert.deepEqual(handled.toSorted((a, b) => a - b), Array.from({ length: 30 }, (_, id) => id));
}
