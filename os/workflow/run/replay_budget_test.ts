import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { away, MINUTE, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";

const options = { signals: { go: z.void() } };
/** How long a journal takes to read. Each lease would end if the runs waited for each other after their claims. */
const READ = 4_000;

/** Parks runs whose heads claim these sizes, and slows down the reading of journals. `reads` has the second at which each began. */
async function nodeWith(world, sizes) {
  const method = async (_, flow) => {
    await flow.sleep("pause", MINUTE);
    await flow.step("work", () => world.sleep(MINUTE));
  };
  const node = await world.node(method, options);
  for (const [id, mebibytes] of sizes.entries()) {
    await node.run(`${id}`).start();
    await world.clock.advance(0);
    world.changeRunRecord({ mebibytes }, `${id}`);
  }
  const due = world.clock.wall() + MINUTE;
  const reads = {};
  node.around = async (perform, { name, key }) => {
    if (name !== "list" || !key.includes("/log/")) return await perform();
    reads[key.split("/").at(-2)] = Math.round((world.clock.wall() - due) / 1_000);
    await world.sleep(READ);
    return await perform();
  };
  return { node, method, reads, states: () => sizes.map((_, id) => world.runRecord(`${id}`).state) };
}

describe("large journals", () => {
  test("are replayed in turn and in order, keep their leases, and do not delay small ones", async () => {
    await using world = new WorkflowWorld();
    const { node, reads, states } = await nodeWith(world, [16, 15, 16, 1, 40, 16, undefined]);
    await world.clock.advance(MINUTE + 1_000);
    await node.run("5").send("go");
    await world.clock.advance(2 * MINUTE);
    assert.deepEqual(reads, { 0: 0, 1: 0, 2: 4, 3: 4, 4: 8, 5: 12, 6: 0 });
    assert.deepEqual([new Set(states()), world.logged(/lease|taken over/)], [new Set(["done"]), []]);
  });

  test("free their room once, also if the store fails", async () => {
    await using world = new WorkflowWorld();
    const { node, reads, states } = await nodeWith(world, [32, 32, 32]);
    const slowly = node.around;
    node.around = (perform, operation) => {
      if (operation.name !== "commit") return perform();
      node.around = slowly;
      return away();
    };
    await world.clock.advance(3 * MINUTE);
    assert.deepEqual([reads, states()], [{ 0: 8, 1: 0, 2: 4 }, ["done", "done", "done"]]);
  });

  test("that wait for their turn are left to another node, and are not claimed by a node that stops", async () => {
    for (const stops of [false, true]) {
      await using world = new WorkflowWorld();
      const { node, method, reads, states } = await nodeWith(world, [32, 32]);
      await world.clock.advance(MINUTE + 1_000);
      if (stops) await node.stop();
      await world.node(method, options);
      await world.clock.advance(2 * MINUTE);
      assert.deepEqual([reads, states(), world.logged(/taken over/)], [{ 0: 0 }, ["done", "done"], []]);
    }
  });

  test("have their size in the head at once, and lose it with a restart", async () => {
    await using world = new WorkflowWorld();
    const sizes = [];
    const { run } = await world.node(async (isFirst, flow) => {
      if (!isFirst) return await flow.sleep("pause", MINUTE);
      for (let n = 0; n < 6; n++) {
        await flow.step(
          `step ${n}`,
          () => (sizes.push(world.runRecord().mebibytes ?? 0), new Uint8Array(250_000)),
        );
      }
      return flow.restart(false);
    });
    await run().start(true);
    await world.clock.advance(1_000);
    assert.deepEqual([sizes, world.runRecord().mebibytes], [[0, 0, 0, 0, 0, 1], undefined]);
  });
});
