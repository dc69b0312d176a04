/** What becomes of events while a deployment or a queue fails. */
// test: heavy
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { Method, Service, Subscribe } from "../mod.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { OPERATOR_TOKEN, PlayedCloudflare } from "../../tests/support/fakes/played_cloudflare.ts";
import { event, kv } from "../../os/mod.ts";
import { encodeQueuedEvent } from "./internal/queued_event.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const WORKING = { MUON_MAIL_KEY: "key" };
const notes = kv("notes", z.number());
const mail = { name: "mail", open: ({ setting }) => setting("mail_key") };
const FROM_ANOTHER_WORKER = encodeQueuedEvent({
  topic: "placed",
  message: { id: "1", header: { "Content-Type": "application/json" }, body: utf8('"a"') },
});

async function worker() {
  const handled = [];

  @Service("shop", { uses: [mail, notes] })
  class Shop {
    @Method({ input: z.any() })
    async write({ text = "a", ...options }, ctx) {
      await ctx.use(notes).set("note", text.length, { publish: event("placed", text, options) });
    }

    @Method({ output: z.any() })
    read(_, ctx) {
      return ctx.use(notes).get("note");
    }

    @Method({ input: z.any() })
    async publish(options, ctx) {
      await ctx.publish("placed", "a", options);
    }

    @Subscribe("placed", { everyNode: true, retry: { attempts: 2 } })
    mail(text) {
      handled.push(text);
    }
  }

  const played = new PlayedCloudflare(Shop, WORKING);
  // This loads the lazy modules, for which the virtual clock does not wait.
  await played.call("Read");
  return Object.assign(played, {
    handled,
    async redeploy(variables) {
      played.deploy(Shop, variables);
      await played.call("Read").catch(() => {});
    },
    letters: async (method = "GET") =>
      await (await played.fetch("/.muon/dead-letters?id=all", { method, token: OPERATOR_TOKEN })).json(),
  });
}

describe("a deployment that cannot start", () => {
  test("leaves an event to a deployment hours later, with all attempts of its subscription", async () => {
    using shop = await worker();
    await shop.redeploy({});
    await shop.own.send(FROM_ANOTHER_WORKER);
    await shop.clock.advance(3 * HOUR);
    assert.deepEqual([shop.own.taken, shop.logged(/cannot start/)], [26, 25]);
    await shop.redeploy(WORKING);
    await shop.clock.advance(10 * MINUTE);
    assert.deepEqual([shop.handled, (await shop.letters()).latest], [["a"], []]);
  });

  for (
    const [lack, variables, reason] of [
      ["a secret", {}, /cannot start.*mail_key/],
      ["the binding of its queue", { ...WORKING, MUON_QUEUE: undefined }, /cannot start.*MUON_QUEUE/],
    ]
  ) {
    test(`for lack of ${lack} makes a dead letter after 12 hours, which can be delivered again`, async () => {
      using shop = await worker();
      await shop.redeploy(variables);
      await shop.own.send(FROM_ANOTHER_WORKER);
      await shop.clock.advance(12 * HOUR - MINUTE);
      assert.equal(shop.logged(/became a dead letter/), 0);
      await shop.clock.advance(HOUR);
      assert.equal(shop.logged(/became a dead letter/), 1);
      await shop.redeploy(WORKING);
      assert.match((await shop.letters()).latest[0].reason, reason);
      assert.deepEqual(await shop.letters("POST"), { again: 1 });
      await shop.clock.advance(MINUTE);
      assert.deepEqual(shop.handled, ["a"]);
    });
  }

  test("does not count the delay of a message as time that its event has waited", async () => {
    using shop = await worker();
    await shop.redeploy({});
    await shop.own.send(FROM_ANOTHER_WORKER, { delaySeconds: 13 * 3_600 });
    await shop.clock.advance(13 * HOUR + 1_000);
    assert.deepEqual([shop.logged(/cannot start/), shop.logged(/became a dead letter/)], [1, 0]);
  });

  test("fails no alarm that has nothing to publish", async () => {
    using shop = await worker();
    await shop.call("Write", {});
    await shop.clock.advance(1_000);
    await shop.redeploy({});
    await shop.clock.advance(MINUTE);
    assert.deepEqual([shop.calls.at(-1), shop.logged(/an alarm has failed/)], ["alarm", 0]);
  });

  test("repeats an alarm with growing pauses, also if its object sleeps", async () => {
    using shop = await worker();
    for (const round of [1, 2]) {
      await shop.call("Write", { delay: MINUTE });
      await shop.clock.advance(MINUTE / 2);
      await shop.redeploy({});
      for (let minute = 0; minute < 30; minute++) {
        shop.evict();
        await shop.clock.advance(MINUTE);
      }
      assert.equal(shop.logged(/an alarm has failed/), 10 * round);
      await shop.redeploy(WORKING);
      await shop.clock.advance(10 * MINUTE);
      assert.equal(shop.handled.length, round);
    }
  });
});

describe("an event for a subscription that the consumer's version lacks", () => {
  @Service("shop")
  class Earlier {
    @Subscribe("placed", { everyNode: true })
    stock() {}
  }

  async function duringRollout() {
    const shop = await worker();
    await shop.call("Publish", {});
    shop.deploy(Earlier);
    return shop;
  }

  test("waits for a version that has the subscription", async () => {
    using shop = await duringRollout();
    await shop.clock.advance(3 * HOUR);
    assert.deepEqual([shop.handled, shop.own.taken, shop.logged(/waits for a version/)], [[], 26, 1]);
    await shop.redeploy(WORKING);
    await shop.clock.advance(10 * MINUTE);
    assert.deepEqual([shop.handled, (await shop.letters()).latest], [["a"], []]);
  });

  for (const isFull of [false, true]) {
    test(`becomes a dead letter after 12 hours${isFull ? ", although the queue is full" : ""}`, async () => {
      using shop = await duringRollout();
      shop.own.isFull = isFull;
      await shop.clock.advance(12 * HOUR - MINUTE);
      assert.equal(shop.logged(/became a dead letter/), 0);
      await shop.clock.advance(HOUR);
      const { latest } = await shop.letters();
      assert.deepEqual(latest.map(({ reason }) => /subscription is closed/.test(reason)), [true]);
    });
  }
});

test("a message that is no event stays in its queue, whether or not the Worker starts", async () => {
  using shop = await worker();
  for (const variables of [{}, WORKING]) {
    await shop.redeploy(variables);
    await shop.own.send({ bucket: "uploads" });
    await shop.clock.advance(MINUTE);
  }
  assert.deepEqual([shop.retries, shop.logged(/stays in the queue/)], [[600, 600], 2]);
  assert.deepEqual((await shop.letters()).latest, []);
});

for (
  const [method, options] of [["Publish", {}], ["Publish", { delay: 9 }], ["Write", {}], ["Write", {
    delay: 9,
  }]]
) {
  test(`${method} ${JSON.stringify(options)}: each queue gets the event once, although one refuses for an hour`, async () => {
    using shop = await worker();
    shop.other.isFull = true;
    await shop.call(method, options);
    await shop.clock.advance(HOUR);
    assert.deepEqual([shop.handled, shop.other.tries, shop.logged(/a queue has refused/)], [["a"], 13, 13]);
    shop.evict();
    shop.other.isFull = false;
    await shop.clock.advance(HOUR);
    assert.deepEqual([shop.handled, shop.other.taken, shop.clock.pending], [["a"], 1, 0]);
  });
}

test("a queue that has refused many events gets one try for each pause, and then all", async () => {
  using shop = await worker();
  shop.other.isFull = true;
  for (let count = 0; count < 101; count++) await shop.call("Publish", {});
  await shop.clock.advance(MINUTE);
  assert.equal(shop.other.tries, 101 + 4);
  shop.other.isFull = false;
  await shop.clock.advance(MINUTE);
  assert.equal(shop.other.taken, 101);
});

test("publish fails if a refused message cannot be kept", async () => {
  using shop = await worker();
  shop.other.isFull = true;
  shop.failure = new Error("Network connection lost");
  assert.equal(await shop.call("Publish", {}), "unavailable");
});

describe("the event of a write", () => {
  test("waits with growing pauses while all queues refuse", async () => {
    using shop = await worker();
    for (const queue of [shop.own, shop.other]) queue.isFull = true;
    await shop.call("Write", {});
    await shop.clock.advance(HOUR);
    assert.deepEqual([shop.other.tries, shop.logged(/outbox/)], [14, 14]);
    for (const queue of [shop.own, shop.other]) queue.isFull = false;
    await shop.clock.advance(10 * MINUTE);
    assert.deepEqual([shop.handled, shop.other.taken], [["a"], 1]);
  });

  test("is not published by the alarm while its request publishes it", async () => {
    using shop = await worker();
    await shop.call("Write", { text: "timer", delay: 1_000 });
    shop.own.slowness = new Promise((resolve) => shop.clock.after(2_000, resolve));
    await shop.call("Write", { text: "slow" });
    await shop.clock.advance(MINUTE);
    assert.deepEqual(shop.handled.toSorted(), ["slow", "timer"]);
  });

  test("fails the write if it is too large for a queue", async () => {
    using shop = await worker();
    await shop.call("Write", { text: "x".repeat(125_000) });
    for (const size of [125_800, 130_000]) {
      assert.equal(await shop.call("Write", { text: "x".repeat(size) }), "resource_exhausted");
    }
    await shop.clock.advance(MINUTE);
    assert.deepEqual([await shop.call("Read"), shop.handled.length], [125_000, 1]);
  });

  test("is written only to an outbox whose format this release knows", async () => {
    using shop = await worker();
    const mark = shop.database.prepare("REPLACE INTO kv VALUES('muon.outbox/!format', 1, NULL, ?)");
    mark.run(utf8("1"));
    await shop.call("Write", { text: "a" });
    await shop.clock.advance(MINUTE);
    mark.run(utf8("2"));
    assert.equal(await shop.call("Write", { text: "bb" }), "failed_precondition");
    assert.deepEqual([await shop.call("Read"), shop.handled], [1, ["a"]]);
  });
});
