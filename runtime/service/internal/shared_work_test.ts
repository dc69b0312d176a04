/** What a node learns about shared work from the other nodes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { queueWork, takenByOthers } from "./shared_work.ts";

const queueAt = (name: string) =>
  queueWork({ service: "s", topic: "orders", queue: "q" }, { broker: { name } } as never);
const QUEUE = queueAt("redis");

/** Returns whether the queue is taken, if the other nodes give these responses to `Debug.Work`. */
async function isTaken(...responses: unknown[]): Promise<boolean> {
  const askNode = ({ response }: { response: unknown }) => response;
  const components = {
    selector: { ready() {}, candidates: () => responses.map((response) => ({ response })) },
    system: { clock: new VirtualClock() },
  };
  return (await takenByOthers([QUEUE], { mesh: { askNode }, components } as never)).has(QUEUE);
}

test("a node takes a queue only if it has that queue at the same broker", async () => {
  assert.equal(await isTaken({ work: [QUEUE.key] }), true);
  assert.equal(await isTaken({ work: [queueAt("kafka").key] }), false);
});

test("a silent node does not delay the result once another node takes the work", async () => {
  assert.equal(await isTaken(new Promise(() => {}), { work: [QUEUE.key] }), true);
});
