/** What a long outage does to a run, by default and with `onFault`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";

for (
  const [options, expected] of [[{}, ["blocked", "charge"]], [{ onFault: "fail" }, [
    "failed",
    "charge",
    "refund",
  ]]]
) {
  test(`a long outage leaves a run ${expected[0]} with ${JSON.stringify(options)}`, async () => {
    await using world = new WorkflowWorld();
    const effects = [];
    const order = async (_, flow) => {
      await flow.step("charge", () => void effects.push("charge"), {
        undo: () => void effects.push("refund"),
      });
      await flow.step("ship", () => Promise.reject(new Error("The warehouse is away")));
    };
    const { run } = await world.node(order, options);
    await run().start();
    assert.deepEqual([await world.state(run(), 20 * MINUTE), ...effects], expected);
  });
}
