import assert from "node:assert/strict";
import { test } from "node:test";
import { ship, ShippingWorld } from "../../../tests/support/worlds/shipping_world.ts";
import { away, MINUTE } from "../../../tests/support/worlds/workflow_world.ts";

const range = (length) => Array.from({ length }, (_, n) => n);

/** Starts a parent whose children all end after a minute, and lets that time almost pass. */
async function parentOf(world, count) {
  await world.shipping(async (n, flow) => (await flow.sleep("work", MINUTE), n));
  const node = await world.node((_, flow) => Promise.all(range(count).map((n) => ship(flow, n, {}, `${n}`))));
  await node.run().start();
  await world.clock.advance(MINUTE - 1);
  return node;
}

test("children that end together do not wait for each other's notices in a store that is far away", async () => {
  await using world = new ShippingWorld();
  const node = await parentOf(world, 40);
  node.around = (perform) => world.sleep(40).then(perform);
  await world.clock.advance(1_500);
  const { state } = world.runRecord();
  assert.deepEqual(await world.until(node.run().result()), range(40));
  node.around = (perform) => perform();
  await world.clock.advance(MINUTE);
  assert.deepEqual([state, world.logged(/cannot tell the parent/).length], ["done", 0]);
});

test("notices whose shared commit has failed are not confirmed", async () => {
  await using world = new ShippingWorld();
  const node = await parentOf(world, 5);
  node.around = (perform, { name }) => world.sleep(20).then(name === "commit" ? away : perform);
  await world.clock.advance(1_000);
  node.around = (perform) => perform();
  assert.equal(await world.state(node.run(), 5_000), "done");
});
