import assert from "node:assert/strict";
import { test } from "node:test";
import { debugAsOwner } from "../../../tests/support/owner_debug.ts";
import { WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { encodeRunRecord, runIndexValueOf } from "../store/run_record.ts";
import { WorkflowKeys } from "../store/keys.ts";

test("the search for runs without code tells ended runs from others, and reads few entries", async () => {
  await using world = new WorkflowWorld();
  const node = await world.node(() => {});
  const now = Math.floor(world.clock.wall());
  const store = (service, workflow, { count, due = now - 500, unfinished = () => true }) => {
    const keys = new WorkflowKeys(service, workflow);
    for (let n = 0; n < count; n++) {
      const head = { version: 1, ...!unfinished(n) && { ended: 1 } };
      world.memory.commit([
        { key: keys.of("run", `${n}`), value: encodeRunRecord(head) },
        { key: keys.due(due + n % 400, `${n}`), value: runIndexValueOf(head) },
      ]);
    }
  };
  store("a", "ended", { count: 3, unfinished: () => false });
  store("a", "late/one", { count: 22, unfinished: (n) => n === 21 });
  store("b", "later", { count: 50, due: now + 1 });
  store("b", "many", { count: 1_500, unfinished: () => false });
  store("b", "served", { count: 50 });
  store("c", "now", { count: 50, due: now });
  world.memory.commit([{ key: "muon.flow/due/damaged", value: new Uint8Array(1) }]);
  node.operations.length = 0;
  const request = { workflow: "order", action: "orphans", served: ["b/served"] };
  const [{ orphans }] = await debugAsOwner(world, "Debug.Workflows", request);
  assert.deepEqual(orphans.map(Object.values), [
    ["a", "ended", 3, 500, true],
    ["a", "late/one", 1, 479, false],
    ["b", "many", 1_000, 500, true],
    ["c", "now", 1, 0, false],
  ]);
  assert.ok(node.operations.length < 50, `${node.operations.length} operations`);
});
