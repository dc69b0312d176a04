// test: once
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../runtime/base/system/clock.ts";
import { LimitWorld } from "../../tests/support/worlds/limit_world.ts";
import { limit } from "../mod.ts";

/** A durable queue has room for any backlog, and keeps the times of postponed events over a deploy. */
const QUEUE = { durable: true, concurrency: 500 };

/** Publishes events together. Each key is a letter. */
async function fill(world, { service }, count, keys = "a") {
  await Promise.all(
    Array.from({ length: count }, (_, n) => service.publish("hook", keys[n % keys.length] + n)),
  );
  await world.clock.advance(0);
}

/** Lets time pass until a number of events have begun. Returns the seconds that this has taken. */
async function secondsUntil(world, count) {
  let seconds = 0;
  for (; world.began.length < count && seconds < 2_000; seconds++) await world.clock.advance(1_000);
  // A world cannot end while its handlers sleep.
  await world.clock.advance(6_000);
  return seconds;
}

/** Returns the most events that have begun within a time. */
function mostWithin(world, ms) {
  const times = world.began.map((line) => Number(line.split(" ")[1]));
  return Math.max(...times.map((time, n) => times.findLastIndex((other) => other < time + ms) - n + 1));
}

/** Starts a node with interceptors of the test around its limit. */
function subscriberWith(world, limits, { before = (next) => next, after = (next) => next }) {
  return world.subscriber({ rate: 1 }, {
    ...QUEUE,
    interceptors: [before, limit({ shared: true, ...limits }), after],
  });
}

for (const [concurrency, takes, count] of [[50, 1_000, 600], [40, 100, 1_200], [5, 3_000, 50]]) {
  test(`${concurrency} slots stay in use while ${count} events of ${takes} ms wait`, async () => {
    await using world = new LimitWorld();
    await world.subscriber({ concurrency }, { ...QUEUE, takes });
    await fill(world, await world.subscriber({ concurrency }, { ...QUEUE, takes }), count);
    const seconds = await secondsUntil(world, count);
    assert.ok(seconds <= 2 + 1.2 * count / concurrency * takes / 1_000, `${seconds} s`);
    assert.equal(mostWithin(world, takes), concurrency);
  });
}

test("slots fill again when handlers become faster", async () => {
  await using world = new LimitWorld();
  let takes = 6_000;
  const after = (next) => (call) => sleep(world.clock, takes).then(() => next(call));
  await fill(world, await subscriberWith(world, { concurrency: 2 }, { after }), 200);
  await world.clock.advance(60_000);
  takes = 100;
  const seconds = await secondsUntil(world, 200);
  assert.ok(seconds <= 30, `${seconds} s`);
});

for (
  const { from, to, keys, takes = 0, seconds: most } of [
    { from: { rate: 1 }, to: { rate: 100 }, keys: "a", seconds: 16 },
    { from: { rate: 1 / 3_600 }, to: { rate: 10 }, keys: "abcdefghij", seconds: 18 },
    { from: { rate: 1, concurrency: 9 }, to: { rate: 30, concurrency: 9 }, keys: "a", seconds: 22 },
    { from: { concurrency: 1 }, to: { concurrency: 100 }, keys: "a", takes: 3_000, seconds: 25 },
  ]
) {
  test(`a backlog follows a change from ${JSON.stringify(from)} to ${JSON.stringify(to)}`, async () => {
    await using world = new LimitWorld();
    const slow = await world.subscriber(from, { ...QUEUE, takes });
    await fill(world, slow, 600, keys);
    await world.clock.advance(20_000);
    await Promise.all([slow.service.stop(), world.clock.advance(takes)]);
    await world.publish(await world.subscriber(to, { ...QUEUE, takes }), "a-new");
    const seconds = await secondsUntil(world, 601);
    assert.ok(seconds <= most, `${seconds} s`);
  });
}

test("a backlog follows a lower rate at once", async () => {
  await using world = new LimitWorld();
  const fast = await world.subscriber({ rate: 10, burst: 1 }, QUEUE);
  await fill(world, fast, 100);
  await fast.service.stop();
  await world.subscriber({ rate: 1 }, QUEUE);
  const seconds = await secondsUntil(world, 100);
  assert.ok(seconds >= 98 && seconds <= 102, `${seconds} s`);
  assert.ok(mostWithin(world, 10_000) <= 12);
});

test("rechecks keep the order of a backlog, and write nothing", async () => {
  await using world = new LimitWorld();
  const events = Array.from({ length: 60 }, (_, n) => `a${n}`);
  await world.publish(await world.subscriber({ rate: 1 }, QUEUE), ...events);
  await world.clock.advance(60_000);
  assert.deepEqual(world.began, events.map((event, n) => `${event} ${n * 1_000}`));
  assert.equal(world.commits, 2 * 60 - 1);
});

for (const limits of [{ rate: 2, burst: 1 }, { concurrency: 1 }]) {
  for (const [what, isDeleted, left] of [["all", () => true, 0], ["half of the", (n) => n % 2 === 0, 100]]) {
    test(`with ${JSON.stringify(limits)}, ${what} waiting events are deleted, and keep no turn`, async () => {
      await using world = new LimitWorld();
      let deletes = false;
      const before = (next) => (call) =>
        deletes && call.input[0] === "a" && isDeleted(Number(call.input.slice(1))) ? undefined : next(call);
      const after = (next) => (call) => sleep(world.clock, 500).then(() => next(call));
      const node = await subscriberWith(world, limits, { before, after });
      await fill(world, node, 200);
      deletes = true;
      await world.clock.advance(3_000);
      await fill(world, node, 10, "b");
      const seconds = await secondsUntil(world, left + 10);
      // An interceptor sees an event only at its turn, which is then lost.
      assert.ok(seconds <= 5 + 1.4 * (left + 10) / 2, `${seconds} s`);
    });
  }
}

test("a backlog of events without an id uses each turn", async () => {
  await using world = new LimitWorld();
  const { service } = await world.subscriber({ rate: 1 });
  const message = {
    id: "",
    header: { "Content-Type": "application/json" },
    body: new TextEncoder().encode('"a"'),
  };
  for (let n = 0; n < 60; n++) await service.broker.publish("hook", message);
  await world.clock.advance(60_000);
  assert.deepEqual(world.began, Array.from({ length: 60 }, (_, n) => `a ${n * 1_000}`));
});

test("events that find no slot together come again one after another", async () => {
  await using world = new LimitWorld();
  await fill(world, await world.subscriber({ concurrency: 1 }, { ...QUEUE, takes: 3_000 }), 2_000);
  await world.clock.advance(10_000);
  const before = world.deliveries;
  await world.clock.advance(30_000);
  const perSecond = (world.deliveries - before) / 30;
  await Promise.all([world[Symbol.asyncDispose](), world.clock.advance(3_000)]);
  assert.ok(perSecond <= 85, `${perSecond} deliveries a second`);
});
