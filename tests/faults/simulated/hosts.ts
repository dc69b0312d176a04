/**
 * Worlds for calls between hosts: hosts that go silent, connections that are forgotten, and addresses that are reused.
 *
 * @module
 */

import assert from "node:assert/strict";
import { connect, createService } from "../../../mod.ts";
import type { Simulation } from "../../../testing.ts";
import { failuresOf, Shop, shop } from "../../support/worlds/shop.ts";

const HOSTS = ["a", "b", "c"];

/**
 * One host at a time goes silent, has its connections forgotten, or is blocked. No read fails, and no write runs twice.
 * Only the writes of the first seconds fail, and none at a node that is blocked. The host gets calls again soon after.
 */
export async function silentHosts(sim: Simulation): Promise<void> {
  const selector = sim.pick(["random", "roundrobin", "p2c"]);
  const { nodes, load, ranTwice } = await shop(sim, HOSTS, { client: { selector } });
  sim.setNetwork({ latency: [0.1, sim.pick([1, 40])] });
  await load(1_000);
  for (let round = 0; round < 2; round++) {
    const [host, fault] = [sim.pick(HOSTS), sim.pick(["silence", "forget", "block"])];
    const [began, length] = [sim.elapsed, sim.between(0, sim.pick([2_000, 7_000]))];
    if (fault === "silence") void sim.sleep(length).then(sim.partition(host));
    if (fault === "forget") sim.forgetConnections(host);
    if (fault === "block") nodes[host]!.block(length);
    const calls = await load(length + 3_000, { timeout: 8_000 });
    const failed = calls.filter(({ error }) => error !== undefined);
    sim.note(`${failuresOf(calls)}`);
    assert.deepEqual(failed.filter(({ method }) => fault === "block" || method === "read"), []);
    const first = Math.min(...failed.map(({ at }) => at));
    assert.deepEqual(failed.filter(({ at }) => at > first + 1_500), [], `the fault began at ${began} ms`);
    const twice = ranTwice();
    assert.deepEqual(
      calls.filter(({ id, method }) => twice.includes(id) && (fault === "block" || method === "write")),
      [],
    );
    // A connect and an ejection take this long together.
    await load(10_000, { timeout: 8_000 });
    assert.ok(
      (await load(600, { strategy: "roundrobin" })).some(({ by }) => by === host),
      `${host} is not back`,
    );
  }
}

/** The nodes of two namespaces crash and take each other's addresses. No call runs in the other namespace. */
export async function reusedAddresses(sim: Simulation): Promise<void> {
  const namespaces = sim.pick([["production", "staging"], [undefined, "staging"]]);
  const transport = ["ws", "http", "ws", "mucp"][sim.seed % 4]!;
  const ran: number[][] = [[], []];
  const start = (port: number, side: number, name: string) =>
    sim.spawn(name, async (system) => {
      // Otherwise the registry would notice that a process has ended, and remove its record at once.
      Object.assign(system.platform, { processes: undefined });
      const options = { system, namespace: namespaces[side], address: `127.0.0.1:${port}` };
      await createService(options).handle(new Shop(system, ran[side]!)).start();
    });
  const nodes = [0, 1, 2, 3].map((n) => start(8_000 + n, n % 2, `node${n}`));
  await Promise.all(nodes.map(({ result }) => result));
  const callers = await Promise.all(
    namespaces.map((namespace, side) =>
      sim.spawn(`caller${side}`, (system) => connect({ system, namespace, transport })).result
    ),
  );
  for (let id = 0; id < 120; id++) {
    if (id % 20 === 10) {
      const n = sim.pick([0, 1, 2, 3]);
      nodes[n]!.crash();
      nodes[n] = start(8_000 + n, sim.pick([0, 1]), `node${n}.${id}`);
    }
    const call = callers[id % 2]!.client<Shop>("shop").write({ id, wait: 0 });
    await call.catch(({ status }) => assert.equal(status, "unavailable"));
    await sim.sleep(sim.between(0, 200));
  }
  for (const [side, ids] of ran.entries()) {
    assert.ok(ids.length > 0);
    assert.deepEqual(ids.filter((id) => id % 2 !== side), [], "calls ran in the other namespace");
  }
}
