/** A recheck runs none of the program's functions. */
// test: once
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { LimitWorld } from "../../../tests/support/worlds/limit_world.ts";
import { away } from "../../../tests/support/worlds/workflow_world.ts";
import { limit } from "../../mod.ts";

const QUEUE = { durable: true, concurrency: 50 };
const EVENTS = Array.from({ length: 6 }, (_, n) => `a${n}`);
const MINUTE = 60_000;
const SLOW = { rate: 1 / 60, burst: 1 };
const eachMinute = EVENTS.map((event, n) => `${event} ${n * MINUTE}`);
const wrapped = (inner) => (next) => inner(next);
const notes = (world) => world.memory.list("muon.limits/waiting/");

/** Lets time pass in short steps, as a long step of a virtual clock skips rechecks. */
async function advance({ clock }, ms) {
  for (let passed = 0; passed < ms; passed += 10_000) await clock.advance(10_000);
}

/** Counts how often an interceptor before the limits, and their `by`, run for each event. */
function counting(world) {
  const runs = new Map();
  const count = (what) => void runs.set(what, (runs.get(what) ?? 0) + 1);
  const audit = (next) => (call) => (count(`audit ${call.input}`), next(call));
  return {
    most: (event = "") => Math.max(...[...runs].filter(([what]) => what.endsWith(event)).map(([, n]) => n)),
    subscriber(limits, { wrap = (inner) => inner, ...options } = {}) {
      const interceptors = [limits].flat().map((one, at) =>
        wrap(limit({ shared: true, by: (_, event) => (count(`by ${at} ${event}`), event[0]), ...one }))
      );
      return world.subscriber(SLOW, { ...QUEUE, interceptors: [audit, ...interceptors], ...options });
    },
  };
}

test("an event that waits for a rate passes the interceptors and by twice, on any node", async () => {
  await using world = new LimitWorld();
  const { subscriber, most } = counting(world);
  const first = await subscriber(SLOW);
  await world.publish(first, ...EVENTS);
  await world.clock.advance(MINUTE / 2);
  await subscriber(SLOW);
  await subscriber(SLOW);
  await first.service.stop();
  await advance(world, 5 * MINUTE);
  assert.deepEqual([world.began, most(), notes(world)], [eachMinute, 2, []]);
});

test("so does an event that waits for hours, or at a limit inside another interceptor", async () => {
  for (const [limits, options] of [[{ rate: 1 / 3_600, burst: 1 }, {}], [SLOW, { wrap: wrapped }]]) {
    await using world = new LimitWorld();
    const { subscriber, most } = counting(world);
    await world.publish(await subscriber(limits, options), "a0", "a1");
    await advance(world, 60 * MINUTE);
    assert.deepEqual([world.began, most()], [["a0 0", `a1 ${1_000 / limits.rate}`], 2]);
  }
});

test("so does a backlog that gets a raised rate", async () => {
  await using world = new LimitWorld();
  const { subscriber, most } = counting(world);
  const slow = await subscriber(SLOW);
  await world.publish(slow, ...EVENTS);
  await slow.service.stop();
  await subscriber({ rate: 1, burst: 1 });
  await world.clock.advance(20_000);
  assert.deepEqual([world.began.length, most()], [EVENTS.length, 2]);
});

test("rechecks that arrive together at a raised rate do not all take the one free turn for theirs", async () => {
  await using world = new LimitWorld();
  const { subscriber, most } = counting(world);
  const slow = await subscriber(SLOW);
  await world.publish(slow, ...EVENTS);
  await slow.service.stop();
  await world.clock.advance(20_000);
  await world.publish(await subscriber({ rate: 1, burst: 1 }), "a9");
  await world.clock.advance(20_000);
  assert.deepEqual([world.began.length, most()], [EVENTS.length + 1, 2]);
});

test("an event that waits at a later limit keeps its turn at an earlier limit", async () => {
  await using world = new LimitWorld();
  const { subscriber, most } = counting(world);
  await world.publish(await subscriber([{ rate: 100 }, { rate: 1 / 1_200, burst: 1 }]), "a0", "a1");
  await advance(world, 19 * MINUTE);
  const bookings = world.memory.list("muon.limits/").filter(({ key }) => /^[^/]+\/\w{32}\//.test(key));
  await world.clock.advance(MINUTE);
  assert.deepEqual([world.began, most(), bookings.length], [["a0 0", "a1 1200000"], 2, 2]);
});

for (const limits of [{ concurrency: 1 }, { concurrency: 1, rate: 100 }]) {
  test(`with ${JSON.stringify(limits)}, a recheck that finds no slot passes no interceptor`, async () => {
    await using world = new LimitWorld();
    const { subscriber, most } = counting(world);
    const node = await subscriber(limits, { takes: 20 * MINUTE, timeout: Infinity });
    await world.publish(node, "a0");
    await world.clock.advance(20 * MINUTE);
    await world.publish(node, "a1", ...Array.from({ length: 20 }, (_, n) => `a1${n}`));
    // The first events get the returns of the next 15 s, so this one has rechecks.
    await world.publish(node, "a2");
    await advance(world, 19 * MINUTE);
    const runs = most("a2");
    await Promise.all([node.service.stop(), world.clock.advance(2 * MINUTE)]);
    assert.equal(runs, 1);
    // The event never comes again, so its entry must expire.
    assert.notDeepEqual(notes(world), []);
    await world.clock.advance(60 * MINUTE);
    assert.deepEqual(notes(world), []);
  });
}

test("events without an id are recognized by their content", async () => {
  await using world = new LimitWorld();
  const { subscriber, most } = counting(world);
  const { service } = await subscriber(SLOW);
  for (const event of EVENTS) {
    const header = { "Content-Type": "application/json" };
    await service.broker.publish("hook", { id: "", header, body: utf8(`"${event}"`) });
  }
  await advance(world, 6 * MINUTE);
  // They hold no booking, so two of them can find the same turn free.
  assert.deepEqual([world.began.length, most()], [EVENTS.length, 3]);
});

test("an event that an earlier release has postponed passes the interceptors once more", async () => {
  await using world = new LimitWorld();
  const { subscriber, most } = counting(world);
  await world.publish(await subscriber(SLOW), ...EVENTS);
  world.memory.commit(notes(world).map(({ key }) => ({ key, value: null })));
  await advance(world, 5 * MINUTE);
  assert.deepEqual([world.began, most()], [eachMinute, 3]);
});

test("an event leaves a limit that its subscription no longer has", async () => {
  await using world = new LimitWorld();
  const { subscriber } = counting(world);
  const old = await subscriber({ ...SLOW, name: "old" });
  await world.publish(old, ...EVENTS);
  await old.service.stop();
  await subscriber({ rate: 100, name: "new" });
  await world.clock.advance(11_000);
  assert.deepEqual([world.began.length, notes(world)], [EVENTS.length, []]);
});

test("while the store is away, a waiting event goes on waiting, and one that reaches no limit is handled", async () => {
  await using world = new LimitWorld();
  const skipped = [];
  const skip = (next) => (call) => call.input === "b" ? void skipped.push(call.input) : next(call);
  const node = await world.subscriber(SLOW, { interceptors: [skip, limit({ shared: true, ...SLOW })] });
  await world.publish(node, "a0", "a1");
  const { around } = node;
  node.around = away;
  await world.publish(node, "b");
  await world.clock.advance(15_000);
  assert.deepEqual(skipped, ["b"]);
  node.around = around;
  await world.clock.advance(45_000);
  assert.deepEqual(world.began, eachMinute.slice(0, 2));
});
