/** The shift of a worker on the edge. edge/cloudflare/workflows_test.ts runs it on workerd. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { definitionOf, SILENT } from "../../../mod.ts";
import { createHostedJob } from "../../../runtime/mesh/jobs.ts";
import { Values } from "../../../runtime/base/model/context.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { newTraceparent } from "../../../runtime/base/model/trace.ts";
import { DAY, MINUTE, shopWith, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";

/** `shift` works as an alarm does. It returns how long it took, and in how many ms the next run is due. */
async function edgeWith(world, method, options) {
  const Shop = shopWith(method, options);
  const definition = definitionOf(Shop);
  const scheduler = (await world.mesh()).use(definition.jobs[0].scheduler);
  const { operations, dependencies: { system } } = await scheduler.engineOf("shop");
  const how = { system, stopping: new AbortController().signal, components: { log: SILENT } };
  const job = createHostedJob({ definition, implementation: new Shop() }, definition.jobs[0], how);
  const metadata = Metadata.from({ traceparent: newTraceparent(system.entropy) });
  return {
    start: (id) => operations.start({ id }, { metadata, values: new Values(), remaining: () => Infinity }),
    shift() {
      const began = world.clock.wall();
      return world.until(
        scheduler.runIfDue(job).then((next) => [world.clock.wall() - began, next - world.clock.wall()]),
      );
    },
  };
}

test("a shift ends when no run is due, and says when the next is", async () => {
  await using world = new WorkflowWorld();
  const method = (_, flow) => flow.step("a", () => world.sleep(700)).then(() => flow.sleep("s", DAY));
  const { start, shift } = await edgeWith(world, method, { concurrency: 2 });
  assert.deepEqual(await shift(), [0, Infinity]);
  for (const id of "abc") await start(id);
  assert.deepEqual(await shift(), [1_400, DAY - 700]);
});

test("a shift begins no step after nine minutes, and leaves its run due", async () => {
  await using world = new WorkflowWorld();
  const { start, shift } = await edgeWith(world, async (_, flow) => {
    for (const name of "abcd") await flow.step(name, () => world.sleep(4 * MINUTE));
  });
  await start("1");
  assert.deepEqual([await shift(), await shift()], [[12 * MINUTE, 0], [4 * MINUTE, 30 * DAY]]);
});
