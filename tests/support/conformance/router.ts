/**
 * The conformance suite for routers.
 *
 * @module
 */

import assert from "node:assert/strict";
import { byVersion, type CallOptions } from "../../../mod.ts";
import { routed, type Router } from "../../../os/mod.ts";
import { eventually, type PartHarness, type PartSuite, testDefinerOf, testServiceOf } from "./part.ts";

const service = "shop";
const canaryRoute = { service, id: "canary", version: "^2", share: 0.1 };
const betaRoute = { service, id: "beta", version: "2.0.0", when: { Tenant: "beta" } };
const asBeta = { metadata: { tenant: "beta" } };

/**
 * Starts one node for each major version, and a caller. The returned `count` makes calls, and counts how often each
 * version responds.
 */
async function startVersions({ start }: PartHarness<Router>, majors: readonly number[]) {
  const nodes = [];
  for (const majorVersion of majors) {
    nodes.push(await start(testServiceOf(service, () => majorVersion, `${majorVersion}.0.0`)));
  }
  const caller = await start(() => {}, { name: "caller", callInterceptors: [routed] });
  const countCallsByVersion = async (calls: number, options?: CallOptions) => {
    const callCountsByVersion: Record<number, number> = {};
    for (let callIndex = 0; callIndex < calls; callIndex++) {
      const majorVersion = await caller.call<number>(service, "Test.Run", undefined, options);
      callCountsByVersion[majorVersion] = (callCountsByVersion[majorVersion] ?? 0) + 1;
    }
    return callCountsByVersion;
  };
  return { nodes, count: countCallsByVersion };
}

/**
 * Defines the conformance tests for a router. Give the services of the harness seeded random numbers, because one test
 * is statistical.
 */
export function testRouter(suite: PartSuite<Router>): void {
  const run = testDefinerOf("router", suite);

  run("routes are created, read, updated and deleted, and keep their order", async ({ part }) => {
    const otherServiceRoute = { ...canaryRoute, service: "shop.other" };
    for (const route of [canaryRoute, otherServiceRoute, { ...betaRoute, before: "canary" }]) {
      await part.create(route);
    }
    assert.deepEqual(await part.search(), [betaRoute, canaryRoute, otherServiceRoute]);
    await part.update({ ...betaRoute, share: 0.5 });
    assert.deepEqual(await part.search({ service }), [{ ...betaRoute, share: 0.5 }, canaryRoute]);
    await assert.rejects(part.create(canaryRoute), { status: "already_exists" });
    await part.delete(betaRoute);
    assert.deepEqual([await part.read(betaRoute), await part.read(canaryRoute)], [undefined, canaryRoute]);
    await assert.rejects(part.delete(betaRoute), { status: "not_found", message: /it has canary/ });
    await assert.rejects(part.update(betaRoute), { status: "not_found" });
    for (
      const invalidFields of [{ share: 10 }, { version: ">>2" }, { service: "a/b" }, { when: { a: 1 } }, {
        shares: 0.1,
      }]
    ) {
      await assert.rejects(part.create({ ...betaRoute, ...invalidFields } as never), {
        status: "invalid_argument",
      });
    }
    await Promise.all([..."abcde"].map((id) => part.create({ ...canaryRoute, id })));
    assert.equal((await part.search({ service })).length, 6, "concurrent writes lose no route");
  });

  run("shares are within 3 standard deviations, however many nodes a version has", async (harness) => {
    await harness.part.create(canaryRoute);
    await harness.part.create({ service, id: "next", version: "3.0.0", share: 0.6 });
    const callCountsByVersion = await (await startVersions(harness, [1, 2, 2, 3])).count(1_000);
    for (const [majorVersion, share] of [[1, 0.3], [2, 0.1], [3, 0.6]] as const) {
      assert.ok(
        Math.abs(callCountsByVersion[majorVersion]! - 1_000 * share) <=
          3 * Math.sqrt(1_000 * share * (1 - share)),
        JSON.stringify(callCountsByVersion),
      );
    }
  });

  run(
    "metadata chooses the version from the first call on, and a change applies to running callers",
    async (harness) => {
      const { part } = harness;
      await part.create(betaRoute);
      const { count } = await startVersions(harness, [1, 2]);
      assert.deepEqual(
        await Promise.all(Array.from({ length: 20 }, () => count(1, asBeta))),
        Array(20).fill({ 2: 1 }),
      );
      assert.deepEqual(await count(20), { 1: 20 });
      const selections = await Promise.all([part.select({ service, ...asBeta }), part.select({ service })]);
      assert.deepEqual(
        selections.map(({ route, nodes }) => [route, ...nodes.map(({ version }) => version)]),
        [[
          "beta",
          "2.0.0",
        ], [undefined, "1.0.0"]],
      );
      assert.deepEqual(await part.stats(service), { weights: {} });
      await part.update({ ...betaRoute, version: "1.0.0" });
      await eventually(harness, async () => (await count(20, asBeta))[1] === 20);
      await part.delete(betaRoute);
      await eventually(harness, async () => Object.keys(await count(20, asBeta)).length === 2);
    },
  );

  run(
    "a caller's own filter wins, and another version serves if the chosen one has no node",
    async (harness) => {
      await harness.part.create(betaRoute);
      const { count, nodes } = await startVersions(harness, [1, 2]);
      assert.deepEqual(await count(10, { ...asBeta, filters: [byVersion("^1")] }), { 1: 10 });
      await nodes[0]!.stop();
      assert.deepEqual(await count(10), { 2: 10 });
      assert.equal((await harness.part.select({ service })).nodes[0]!.version, "2.0.0");
    },
  );
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type { NewRoute, Route, RouteKey, SelectRequest } from "../../../os/router/router.ts";
