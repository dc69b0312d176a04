import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { createService, definitionOf, Service, SILENT } from "../../../mod.ts";
import { Every, lock, Workflow, workflows } from "../../../os/mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../../testing.ts";

const HOUR = 3_600_000;

/** An hourly job starts a run for each customer. It fails at `b` until the test has set `isDown` to `false`. */
function billing(startOptionsOf = (_id) => ({})) {
  const clock = new VirtualClock({ start: 0 });
  const system = createVirtualSystem({ clock });
  const world = { clock, isDown: true, billed: [], outcomes: [] };
  @Service("billing")
  class Billing {
    @Every(HOUR)
    async bill(_, ctx) {
      try {
        for (const id of ["a", "b", "c"]) {
          if (id === "b" && world.isDown) throw new Error("The database is down");
          await workflows(ctx, "billing").invoice(id).start(undefined, startOptionsOf(id));
        }
        world.outcomes.push("ok");
      } catch (error) {
        world.outcomes.push(error.status ?? "down");
        throw error;
      }
    }

    @Workflow()
    async invoice(_, flow) {
      await flow.step("bill", () => void world.billed.push(flow.id));
    }
  }
  const create = () => createService({ ...inMemory(), system, log: SILENT }).handle(Billing);
  const runByHand = (node) =>
    node.use(definitionOf(Billing).jobs[0].scheduler).runOnDemand(
      "billing/bill",
      new AbortController().signal,
    );
  return Object.assign(world, { create, runByHand });
}

async function failHalfway(world, node) {
  await node.start();
  await world.clock.advance(HOUR + 10_000);
  assert.deepEqual([world.outcomes, world.billed], [["down"], ["a"]]);
  world.isDown = false;
}

describe("after a job has failed halfway", () => {
  test("a run by hand starts the missing runs, and can be repeated", async () => {
    const world = billing();
    await using node = world.create();
    await failHalfway(world, node);
    for (let n = 0; n < 2; n++) await Promise.all([world.runByHand(node), world.clock.advance(10_000)]);
    assert.deepEqual([world.outcomes, world.billed], [["down", "ok", "ok"], ["a", "b", "c"]]);
  });

  test("a run by hand starts them also if it counts for a missed time", async () => {
    const world = billing();
    await using first = world.create();
    await failHalfway(world, first);
    // Hold the job's lock, so that the operator waits for it while the next time passes.
    const lease = await first.use(lock("muon.jobs")).for("billing/bill").acquire();
    await world.clock.advance(HOUR);
    const result = world.runByHand(first);
    await world.clock.advance(100);
    await lease.release();
    await Promise.all([result, world.clock.advance(10_000)]);
    assert.deepEqual([world.outcomes, world.billed], [["down", "ok"], ["a", "b", "c"]]);
  });

  test("a scheduled run is still refused, because its ids may lack the period", async () => {
    const world = billing();
    await using node = world.create();
    await failHalfway(world, node);
    await Promise.all([world.runByHand(node), world.clock.advance(HOUR)]);
    assert.deepEqual(world.outcomes, ["down", "ok", "failed_precondition"]);
  });

  test("a scheduled run starts the missing runs if each start has its id as idempotencyKey", async () => {
    const world = billing((id) => ({ idempotencyKey: id }));
    await using node = world.create();
    await failHalfway(world, node);
    await world.clock.advance(2 * HOUR);
    assert.deepEqual([world.outcomes, world.billed], [["down", "ok", "ok"], ["a", "b", "c"]]);
  });
});
