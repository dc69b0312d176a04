import assert from "node:assert/strict";
import { test } from "node:test";
import { PlayedQueue } from "../../tests/support/fakes/played_queue.ts";
import { PausableSubscription } from "./pausable_subscription.ts";

test("disposing hands back the events of the current subscription, and of one that still drains", async () => {
  const former = new PlayedQueue();
  const current = new PlayedQueue();
  const next = [former, current];
  const subscription = new PausableSubscription(() => Promise.resolve(next.shift()!.consumer));
  await subscription.resume();
  await former.deliver("a");
  subscription.pause();
  await subscription.resume();
  await current.deliver("b");
  assert.equal(former.told.length, 0);
  await subscription[Symbol.asyncDispose]();
  assert.deepEqual([former.told, current.told], [["release a#1 begun"], ["release b#1 begun"]]);
});

test("a subscription that the broker returns after the stop is closed", async () => {
  const queue = new PlayedQueue();
  const joining = Promise.withResolvers<typeof queue.consumer>();
  const subscription = new PausableSubscription(() => joining.promise);
  const resuming = subscription.resume();
  await subscription.drain();
  joining.resolve(queue.consumer);
  await resuming;
  await queue.deliver("a");
  assert.deepEqual(queue.started, []);
});
