/**
 * The conformance suite for monitors of service health.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Monitor, ServiceHealth } from "../../../os/mod.ts";
import {
  collectStream,
  eventually,
  type PartSuite,
  registerDeadNode,
  testDefinerOf,
  testServiceOf,
} from "./part.ts";

const shopDefinition = testServiceOf("shop", (shouldFail: boolean) => assert.ok(!shouldFail));
const statesOf = (
  { state, nodes }: ServiceHealth,
) => [state, ...nodes.map(({ node, state }) => `${node} ${state}`)];

/** Defines the conformance tests for a monitor. The tests let minutes pass, so give the harness a virtual clock. */
export function testMonitor(suite: PartSuite<Monitor>): void {
  const run = testDefinerOf("monitor", suite);

  run("nodes are up, not ready or silent, with the check that says so", async ({ part, start, advance }) => {
    const firstNode = await start(shopDefinition, { id: "a" });
    await start(shopDefinition, { id: "b", checks: { db: () => assert.fail("pg://u:hunter2@db is down") } });
    await registerDeadNode(firstNode, "shop");
    // Simulate a dead node whose port another service has taken over.
    await registerDeadNode(firstNode, "stock", firstNode.address);
    await advance(1_000);
    const userServices = (await part.services()).filter(({ service }) => !service.startsWith("muon."));
    assert.deepEqual(userServices.map(statesOf), [[
      "degraded",
      "shop-a up",
      "shop-b not ready",
      "shop-dead silent",
    ], [
      "down",
      "stock-dead silent",
    ]]);
    assert.deepEqual(userServices[0]!.nodes[1]!.failing, { db: "pg://u:[redacted]@db is down" });
    assert.deepEqual(await part.status("shop"), userServices[0]);
    assert.deepEqual(statesOf(await part.status("nobody")), ["down"]);
  });

  run("a watch begins with the current state, and reports each change once", async (harness) => {
    const { part, start, advance } = harness;
    let failureCount: number | undefined;
    const service = await start(shopDefinition, {
      id: "a",
      checks: { db: () => failureCount === undefined || assert.fail(`${++failureCount} failures`) },
    });
    await start(testServiceOf("stock", () => {}));
    const { since } = (await part.check("shop")).nodes[0]!;
    await using changes = collectStream((signal) => part.watch({ service: "shop", signal }));
    await eventually(harness, () => changes.items.length === 1);
    await advance(30_000);
    assert.equal((await part.status("shop")).nodes[0]!.since, since);
    failureCount = 0;
    await advance(10_000);
    assert.equal(changes.items.length, 2);
    await advance(30_000);
    failureCount = undefined;
    assert.deepEqual(statesOf(await part.check("shop")), ["up", "shop-a up"]);
    await service.stop();
    await eventually(harness, () => changes.items.length >= 4);
    assert.deepEqual(changes.items.map(({ previous, state }) => `${previous} > ${state}`), [
      "unknown > up",
      "up > not ready",
      "not ready > up",
      "up > gone",
    ]);
    assert.deepEqual(statesOf(await part.status("shop")), ["down", "shop-a gone"]);
    await advance(300_000);
    assert.deepEqual(statesOf(await part.status("shop")), ["down"]);
  });

  run("a node whose check hangs is not ready, and not silent", async (harness) => {
    await harness.part.services();
    await harness.start(shopDefinition, { checks: { db: () => new Promise(() => {}) } });
    await harness.advance(15_000);
    const [{ state, failing } = assert.fail()] = (await harness.part.status("shop")).nodes;
    assert.deepEqual([state, failing], ["not ready", { db: "not done after 1000 ms" }]);
  });

  run("stats has the counters of each node, without the monitor's own calls", async ({ part, start }) => {
    const service = await start(shopDefinition, { id: "a" });
    for (const shouldFail of [false, false, true]) {
      await service.call("shop", "Test.Run", shouldFail).catch(() => {});
    }
    await registerDeadNode(service, "shop");
    await part.check("shop");
    const nodes = new Map((await part.stats("shop")).map((each) => [each.node, each]));
    assert.deepEqual([nodes.get("shop-a")!.stats!.requests, nodes.get("shop-a")!.stats!.errors], [3, 1]);
    assert.match(nodes.get("shop-dead")!.error!, /127\.0\.0\.1:1/);
  });
}
