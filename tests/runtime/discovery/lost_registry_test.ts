/** Records that are gone: because their nodes cannot renew them, or because somebody has removed them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { failuresOf, once, shop } from "../../support/worlds/shop.ts";

const SHORT = { service: { registerTtl: 3_000 } };
const hostsOf = (calls) => [...new Set(calls.map(({ by }) => by))].sort();

for (const transport of ["ws", "http"]) {
  test(`nodes that have lost the registry keep their callers over ${transport}`, () =>
    once(async (sim) => {
      const { load, registry, registryFaults, caller } = await shop(sim, ["a", "b"], {
        ...SHORT,
        client: { transport },
      });
      await load(500);
      registryFaults.set("a", "unavailable").set("b", "unavailable");
      const calls = await load(15_000);
      assert.deepEqual([await registry.getService("shop"), failuresOf(calls)], [[], []]);
      assert.deepEqual(hostsOf(calls.slice(-10)), ["a", "b"]);
      assert.equal(caller.stderr.match(/node kept without a record/g).length, 2);
    }));
}

test("a caller that makes no call while the record expires finds the node, too", () =>
  once(async (sim) => {
    const { call, registryFaults } = await shop(sim, ["a"], SHORT);
    await call("read");
    registryFaults.set("a", "unavailable");
    await sim.sleep(100_000);
    assert.equal((await call("write")).by, "a");
  }));

test("a node that an operator removes gets no further call, also after it has been kept once", () =>
  once(async (sim) => {
    const { load, registryFaults, remove, ran } = await shop(sim, ["a"], {
      service: { registerTtl: 20_000 },
    });
    await load(200);
    registryFaults.set("a", "unavailable");
    await sim.sleep(21_000);
    assert.deepEqual(failuresOf(await load(200)), []);
    registryFaults.clear();
    await sim.sleep(2_000);
    await remove("a");
    const before = ran.length;
    const calls = await load(500);
    assert.equal(ran.length, before);
    assert.ok(calls.every(({ error, took }) => /No node of service "shop"/.test(error.detail) && took < 20));
  }));

for (const status of ["permission_denied", "unauthenticated", "not_found"]) {
  test(`a node whose renewals the registry refuses with ${status} is dropped`, () =>
    once(async (sim) => {
      const { load, registryFaults } = await shop(sim, ["a", "b"], SHORT);
      await load(500);
      registryFaults.set("b", status);
      await sim.sleep(4_000);
      assert.deepEqual(hostsOf(await load(1_000)), ["a"]);
    }));
}

test("a node that is not ready is not kept", () =>
  once(async (sim) => {
    const { load, registryFaults, start } = await shop(sim, [], SHORT);
    let isUp = true;
    await start("a", "a", { checks: { database: () => assert.ok(isUp) } }).result;
    await load(500);
    isUp = false;
    registryFaults.set("a", "unavailable");
    await load(12_000);
    assert.deepEqual(failuresOf(await load(100)), ["write unavailable"]);
  }));

for (const end of ["crashes", "stops", "vanishes"]) {
  test(`a kept node is dropped when it ${end}`, () =>
    once(async (sim) => {
      const { load, registryFaults, nodes, call } = await shop(sim, ["a"], SHORT);
      await load(200);
      registryFaults.set("a", "unavailable");
      await sim.sleep(4_000);
      assert.equal((await call("read")).by, "a");
      if (end === "crashes") nodes.a.crash();
      else if (end === "stops") await (await nodes.a.result).stop();
      else sim.partition("a");
      await sim.sleep(13_000);
      const { error, took } = await call("read");
      assert.ok(/No node of service "shop"/.test(error.detail) && took < 20, error.message);
    }));
}

test("a kept node stays while it is busy", () =>
  once(async (sim) => {
    const { load, registryFaults, nodes, call } = await shop(sim, ["a"], SHORT);
    await load(200);
    registryFaults.set("a", "unavailable");
    await sim.sleep(4_000);
    await call("read");
    nodes.a.block(12_000);
    await sim.sleep(11_000);
    assert.equal((await call("write")).by, "a");
  }));

test("a kept node is dropped if it reaches the registry again, and its record does not come back", () =>
  once(async (sim) => {
    const { load, registryFaults, call } = await shop(sim, ["a"], SHORT);
    await load(200);
    registryFaults.set("a", "unavailable");
    await sim.sleep(4_000);
    await call("read");
    registryFaults.set("a", "permission_denied");
    await sim.sleep(7_000);
    assert.equal((await call("read")).by, "a", "the watch of the caller may lag behind");
    await sim.sleep(4_000);
    assert.match((await call("read")).error.detail, /No node of service "shop"/);
  }));

test("calls wait for an only node whose record has expired while it was blocked", () =>
  once(async (sim) => {
    const { load, nodes } = await shop(sim, ["a"], SHORT);
    await load(200);
    nodes.a.block(8_000);
    assert.deepEqual(failuresOf(await load(9_000, { timeout: 60_000 })), []);
  }));

test("calls wait for an only node that gossip has removed while it was blocked", () =>
  once(async (sim) => {
    const options = { registry: `gossip://${sim.addressOf("a")}` };
    const { load, nodes, mesh } = await shop(sim, ["a"], {
      env: { MUON_GOSSIP_INSECURE: "true" },
      service: options,
      client: { ...options, waitFor: ["shop"] },
    });
    await load(200);
    nodes.a.block(15_000);
    const calls = load(17_000, { timeout: 60_000 });
    await sim.sleep(14_000);
    assert.deepEqual(await mesh.registry.getService("shop"), []);
    assert.deepEqual(failuresOf(await calls), []);
  }));

test("calls do not wait long for an only node whose host is gone", () =>
  once(async (sim) => {
    const { call, remove } = await shop(sim, ["a"]);
    await call("read");
    sim.partition("a");
    await remove("a");
    const { error, took } = await call("read", { timeout: 60_000 });
    assert.ok(/No node of service "shop"/.test(error.detail) && took < 2_500, `${took} ${error.message}`);
  }));

test("calls do not wait for a blocked node when another one has registered", () =>
  once(async (sim) => {
    const { call, remove, nodes, start } = await shop(sim, ["a"]);
    await call("read");
    nodes.a.block(60_000);
    await remove("a");
    const read = call("read");
    await sim.sleep(2_000);
    start("b");
    assert.equal((await read).by, "b");
  }));
