/**
 * The conformance suite for routers.
 *
 * @module
 */

import assert from "node:assert/strict";
import { byVersion, type CallOptions } from "../../mod.ts";
import { routed, type Router } from "../../os/mod.ts";
import { eventually, type PartHarness, type PartSuite, testDefinerOf, testServiceOf } from "./part.ts";

export type { PartHarness, PartSuite } from "./part.ts";

const service = "shop";
const canary = { service, id: "canary", version: "^2", share: 0.1 };
const beta = { service, id: "beta", version: "2.0.0", when: { Tenant: "beta" } };
const asBeta = { metadata: { tenant: "beta" } };

/**
 * Starts one node for each major version, and a caller. The returned `count` makes calls, and counts how often each
 * version responds.
 */
async function startVersions({ start }: PartHarness<Router>, majors: readonly number[]) {
  const nodes = [];
  for (const major of majors) nodes.push(await start(testServiceOf(service, () => major, `${major}.0.0`)));
  const caller = await start(() => {}, { name: "caller", callInterceptors: [routed] });
  const count = async (calls: number, options?: CallOptions) => {
    const counts: Record<number, number> = {};
    for (let callIndex = 0; callIndex < calls; callIndex++) {
      const major = await caller.call<number>(service, "Test.Run", undefined, options);
      counts[major] = (counts[major] ?? 0) + 1;
    }
    return counts;
  };
  return { nodes, count };
}

/**
 * Defines the conformance tests for a router. Give the services of the harness seeded random numbers, because one test
 * is statistical.
 */
export function testRouter(suite: PartSuite<Router>): void {
  const run = testDefinerOf("router", suite);

  run("routes are created, read, updated and deleted, and keep their order", async ({ part }) => {
    const other = { ...canary, service: "shop.other" };
    for (const route of [canary, other, { ...beta, before: "canary" }]) await part.create(route);
    assert.deepEqual(await part.search(), [beta, canary, other]);
    await part.update({ ...beta, share: 0.5 });
    assert.deepEqual(await part.search({ service }), [{ ...beta, share: 0.5 }, canary]);
    await assert.rejects(part.create(canary), { status: "already_exists" });
    await part.delete(beta);
    assert.deepEqual([await part.read(beta), await part.read(canary)], [undefined, canary]);
    await assert.rejects(part.delete(beta), { status: "not_found", message: /it has canary/ });
    await assert.rejects(part.update(beta), { status: "not_found" });
    for (
      const invalidFields of [{ share: 10 }, { version: ">>2" }, { service: "a/b" }, { when: { a: 1 } }, {
        shares: 0.1,
      }]
    ) {
      await assert.rejects(part.create({ ...beta, ...invalidFields } as never), {
        status: "invalid_argument",
      });
    }
    await Promise.all([..."abcde"].map((id) => part.create({ ...canary, id })));
    assert.equal((await part.search({ service })).length, 6, "concurrent writes lose no route");
  });

  run("shares are within 3 standard deviations, however many nodes a version has", async (harness) => {
    await harness.part.create(canary);
    await harness.part.create({ service, id: "next", version: "3.0.0", share: 0.6 });
    const counts = await (await startVersions(harness, [1, 2, 2, 3])).count(1_000);
    for (const [major, share] of [[1, 0.3], [2, 0.1], [3, 0.6]] as const) {
      assert.ok(
        Math.abs(counts[major]! - 1_000 * share) <= 3 * Math.sqrt(1_000 * share * (1 - share)),
        JSON.stringify(counts),
      );
    }
  });

  run(
    "metadata chooses the version from the first call on, and a change applies to running callers",
    async (harness) => {
      const { part } = harness;
      await part.create(beta);
      const { count } = await startVersions(harness, [1, 2]);
      assert.deepEqual(
        await Promise.all(Array.from({ length: 20 }, () => count(1, asBeta))),
        Array(20).fill({ 2: 1 }),
      );
      assert.deepEqual(await count(20), { 1: 20 });
      const selected = await Promise.all([part.select({ service, ...asBeta }), part.select({ service })]);
      assert.deepEqual(selected.map(({ route, nodes }) => [route, ...nodes.map(({ version }) => version)]), [[
        "beta",
        "2.0.0",
      ], [undefined, "1.0.0"]]);
      assert.deepEqual(await part.stats(service), { weights: {} });
      await part.update({ ...beta, version: "1.0.0" });
      await eventually(harness, async () => (await count(20, asBeta))[1] === 20);
      await part.delete(beta);
      await eventually(harness, async () => Object.keys(await count(20, asBeta)).length === 2);
    },
  );

  run(
    "a caller's own filter wins, and another version serves if the chosen one has no node",
    async (harness) => {
      await harness.part.create(beta);
      const { count, nodes } = await startVersions(harness, [1, 2]);
      assert.deepEqual(await count(10, { ...asBeta, filters: [byVersion("^1")] }), { 1: 10 });
      await nodes[0]!.stop();
      assert.deepEqual(await count(10), { 2: 10 });
      assert.equal((await harness.part.select({ service })).nodes[0]!.version, "2.0.0");
    },
  );
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type { NewRoute, Route, RouteKey, SelectRequest } from "../../os/router/router.ts";
