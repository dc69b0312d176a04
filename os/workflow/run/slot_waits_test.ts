import assert from "node:assert/strict";
import { test } from "node:test";
import { MINUTE, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";

/** Starts runs whose steps take some time on a node with two slots, and returns the warnings after ten minutes. */
async function warningsAfter(ids: string, ms: number) {
  await using world = new WorkflowWorld({ polls: true });
  const method = (_, flow) => flow.step("answer", () => world.sleep(ms), { timeout: Infinity });
  const { run } = await world.node(method, { concurrency: 2 });
  for (const id of ids) await run(id).start();
  await world.clock.advance(10 * MINUTE);
  return world.logged(/all slots/);
}

test("the log says once that runs wait long for a slot, and names the option", async () => {
  const warnings = await warningsAfter("abcdef", 3 * MINUTE);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /option concurrency/);
});

test("full slots are no reason to warn if no run waits, or none waits long", async () => {
  assert.deepEqual(await warningsAfter("ab", 3 * MINUTE), []);
  assert.deepEqual(await warningsAfter("abcd", 20_000), []);
});
