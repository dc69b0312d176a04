import assert from "node:assert/strict";
import { test } from "node:test";
import { MINUTE, WorkflowWorld } from "../../support/worlds/workflow_world.ts";

test("500 runs that meet a typo end after its fix, and none is refunded or charged twice", {
  timeout: 120_000,
}, async () => {
  await using world = new WorkflowWorld();
  const effects = [];
  const release = (review) =>
    world.node(async (_, flow) => {
      await flow.step("charge", () => void effects.push("charge"), {
        undo: () => void effects.push("refund"),
      });
      await flow.step("review", review, { retry: { backoff: 0 } });
    }, { onFault: "block" });
  const ids = Array.from({ length: 500 }, (_, n) => `${n}`);
  const states = () => [...new Set(ids.map((id) => world.runRecord(id).state))];
  const bad = await release(() => undefined.mail);
  for (const id of ids) await bad.run(id).start();
  await world.clock.advance(0);
  assert.deepEqual(states(), ["blocked"]);
  await bad.stop();
  await release(() => {});
  await world.clock.advance(MINUTE);
  assert.deepEqual([states(), effects], [["done"], ids.map(() => "charge")]);
});
