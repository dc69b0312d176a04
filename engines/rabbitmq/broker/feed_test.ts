import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { ChannelConsumer } from "./feed.ts";

/** Stops a consumer that has room for one message, and returns after how many ms it is canceled. */
async function canceledAfter({ messageCount, deliveredAfter = 60_000 }) {
  const clock = new VirtualClock();
  const began = clock.now();
  let canceled;
  const channel = {
    on: () => channel,
    prefetch() {},
    consume: (_, receive) => clock.after(deliveredAfter, () => receive({ fields: { deliveryTag: 1 } })),
    checkQueue: () => Promise.resolve({ messageCount }),
    cancel: () => Promise.resolve(canceled = clock.now() - began),
  };
  const site = { ...createVirtualSystem({ clock }), rabbit: { inTime: (result) => result } };
  const feed = new ChannelConsumer(channel, site, { queue: "q", prefetch: 1, receive() {}, ended() {} });
  await feed.start();
  await Promise.all([feed.stop(), clock.advance(0).then(() => clock.advance(5_000))]);
  return canceled;
}

test("a consumer is not canceled while a slow server has yet to deliver from its backlog", async () => {
  assert.equal(await canceledAfter({ messageCount: 5, deliveredAfter: 190 }), 200);
});

test("a consumer is canceled soon if its queue is empty, and after a second if it gets nothing of a backlog", async () => {
  assert.equal(await canceledAfter({ messageCount: 0 }), 20);
  assert.equal(await canceledAfter({ messageCount: 5 }), 1_000);
});
