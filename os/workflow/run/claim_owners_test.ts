import assert from "node:assert/strict";
import { test } from "node:test";
import { WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";

/** Starts a step on one node that ends as a library does at an abort. Returns another node, too. */
async function stepOnOwner(world) {
  const step = { isAborted: false };
  const method = (_, flow) =>
    flow.step("answer", ({ signal }) =>
      new Promise((_, reject) =>
        signal.addEventListener("abort", () => {
          step.isAborted = true;
          reject(new Error("the model's stream has failed", { cause: signal.reason }));
        })
      ));
  const [owner, other] = [await world.node(method), await world.node(method)];
  await owner.run().start();
  await world.clock.advance(100);
  return { owner, other, step };
}

test("a cancellation reaches a step on another node at once", async () => {
  await using world = new WorkflowWorld({ polls: true });
  const { other, step } = await stepOnOwner(world);
  await world.until(other.run().cancel());
  await world.clock.advance(100);
  assert.equal(step.isAborted, true);
  assert.equal(await world.state(other.run()), "canceled");
  assert.doesNotMatch(world.logged(/step failed/).join(), /model's stream/);
  assert.match(world.logged(/step failed/).join(), /The run is canceled/);
});

for (const address of ["", "@127.0.0.1:1"]) {
  test(`the owner UUID${address} is not called, and learns of a cancellation from the store`, async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { owner, other, step } = await stepOnOwner(world);
    const claim = world.runRecord().owner;
    world.changeRunRecord({ owner: claim.split("@")[0] + address });
    owner.operations.length = 0;
    await world.until(other.run().cancel());
    await world.clock.advance(100);
    assert.deepEqual([owner.operations, step.isAborted], [[], false]);
    world.changeRunRecord({ owner: claim });
    assert.equal(await world.state(other.run(), 3_500), "canceled");
  });
}

test("a caller without a proof can only make a node read a head that it works on", async () => {
  await using world = new WorkflowWorld({ polls: true });
  const { owner } = await stepOnOwner(world);
  const ask = (request) =>
    world.until(Array.fromAsync(
      owner.mesh.call("shop", "Debug.Workflows", { workflow: "order", ...request }, {
        address: owner.service.address,
      }),
    ));
  owner.operations.length = 0;
  assert.deepEqual(await ask({ action: "reread", id: "unknown" }), []);
  assert.deepEqual(owner.operations, []);
  assert.deepEqual(await ask({ action: "reread", id: "1", runs: [], for: "cancel" }), []);
  assert.deepEqual(owner.operations.map(({ name }) => name), ["get"]);
  await assert.rejects(ask({ action: "show", id: "1" }), { status: "permission_denied" });
  await world.until(owner.run().cancel());
});
