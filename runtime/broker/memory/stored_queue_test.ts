import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { VirtualClock } from "../../../testing.ts";
import { RetryShare } from "../internal/retry_share.ts";
import { StoredMemoryQueue } from "./stored_queue.ts";

function queueWith(ids, clock) {
  const queue = new StoredMemoryQueue("q", clock);
  for (const id of ids) queue.add({ message: messageOf(`${id}`), time: 0 });
  return queue;
}

describe("a stored queue", () => {
  test("hands out the due entries in the order of their offers", async () => {
    const clock = new VirtualClock();
    const queue = queueWith("abcd", clock);
    const [a, b, c] = queue.take(3, new RetryShare());
    queue.offer(a, 300);
    queue.offer(b, 500);
    queue.offer(c, 100);
    await clock.advance(300);
    assert.deepEqual(queue.take(9, new RetryShare()).map(({ message }) => message.id), ["d", "a", "c"]);
    assert.equal(queue.untilNext, 200);
    await clock.advance(200);
    assert.deepEqual([queue.take(9, new RetryShare()), queue.untilNext], [[b], Infinity]);
  });

  test("does not look at each postponed entry in each take", () => {
    const count = 1_000;
    let uses = 0;
    // Each sum and each comparison with the present time converts it to a number.
    const time = { valueOf: () => (uses++, 0) };
    const queue = queueWith([], Object.assign(new VirtualClock(), { now: () => time }));
    for (let id = 0; id < count; id++) {
      queue.add({ message: messageOf(`${id}`), time: 0 });
      queue.offer(queue.take(1, new RetryShare())[0], 60_000);
    }
    assert.deepEqual([queue.take(1, new RetryShare()), queue.untilNext], [[], 60_000]);
    assert.ok(uses < 10 * count, `The time was used ${uses} times`);
  });
});
