import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createMemoryBroker } from "../../runtime/broker/memory/memory.ts";
import { createVirtualSystem } from "../../testing.ts";
import { LimitWorld } from "../../tests/support/worlds/limit_world.ts";
import { away } from "../../tests/support/worlds/workflow_world.ts";
import { limit } from "../mod.ts";

test("events wait for their turn on all nodes, use up no attempt, and delay no other key", async () => {
  await using world = new LimitWorld();
  const node = await world.subscriber({ rate: 2 }, { concurrency: 1 });
  await world.subscriber({ rate: 2 }, { concurrency: 1 });
  await world.publish(node, "a1", "a2", "a3", "a4", "a5", "b1");
  await world.clock.advance(900);
  await world.publish(node, "a6");
  await world.clock.advance(1_100);
  assert.deepEqual(world.began, ["a1 0", "a2 0", "b1 0", "a3 500", "a4 1000", "a5 1500", "a6 2000"]);
  assert.deepEqual([world.deliveries, world.commits], [3 + 4 * 2, 3 + 4 * 2]);
  assert.deepEqual(world.logged(/"(warn|error)"/), []);
  await world.clock.advance(12_000);
  assert.deepEqual(world.memory.list("muon.limits/"), []);
});

test("events that arrive together share commits, also if their bookings do not fit into one", async () => {
  await using world = new LimitWorld();
  const node = await world.subscriber({ rate: 1 });
  const arrived = Promise.withResolvers();
  node.around = (perform) => arrived.promise.then(perform);
  await world.publish(node, ..."a".repeat(12));
  arrived.resolve();
  await world.clock.advance(0);
  assert.equal(world.commits, 3);
  await world.clock.advance(11_000);
  assert.deepEqual([world.began.length, world.deliveries], [12, 23]);
});

test("an event that another member gets early keeps its turn", async () => {
  await using world = new LimitWorld();
  const first = await world.subscriber({ rate: 1 / 60 });
  await world.publish(first, "a1", "a2", "a3");
  await world.subscriber({ rate: 1 / 60 });
  await Promise.all([first.service.stop(), world.clock.advance(120_000)]);
  assert.deepEqual(world.began, ["a1 0", "a2 60000", "a3 120000"]);
});

test("events get through a limit for each key and a limit for all, in either order", async () => {
  const limits = [
    limit({ shared: true, rate: 1, by: (_, event) => event[0] }),
    limit({ shared: true, rate: 2 }),
  ];
  for (const interceptors of [limits, limits.toReversed()]) {
    await using world = new LimitWorld();
    await world.publish(await world.subscriber({ rate: 1 }, { interceptors }), ..."abc".repeat(5));
    await world.clock.advance(6_000);
    assert.ok(world.began.length < 15);
    await world.clock.advance(9_000);
    assert.equal(world.began.length, 15);
  }
});

test("an event that a later limit postpones has not used its turn at an earlier limit", async () => {
  await using world = new LimitWorld();
  const interceptors = [limit({ shared: true, rate: 1 / 60, burst: 3 }), limit({ shared: true, rate: 1 })];
  await world.publish(await world.subscriber({ rate: 1 }, { interceptors }), ..."abcd");
  await world.clock.advance(60_000);
  assert.deepEqual(world.began, ["a 0", "b 1000", "c 2000", "d 60000"]);
});

test("an event that its handler postpones has used its turn", async () => {
  await using world = new LimitWorld();
  let runs = 0;
  const interceptors = [
    limit({ shared: true, rate: 1 }),
    () => () => ++runs < 3 ? { retry: 10, counted: false } : undefined,
  ];
  await world.publish(await world.subscriber({ rate: 1 }, { interceptors }), "a");
  await world.clock.advance(1_999);
  assert.equal(runs, 2);
  await world.clock.advance(1);
  assert.equal(runs, 3);
});

test("events without an id get their turns", async () => {
  await using world = new LimitWorld();
  const { service } = await world.subscriber({ rate: 1 });
  const message = {
    id: "",
    header: { "Content-Type": "application/json" },
    body: new TextEncoder().encode('"a"'),
  };
  for (let n = 0; n < 3; n++) await service.broker.publish("hook", message);
  await world.clock.advance(2_000);
  assert.deepEqual(world.began, ["a 0", "a 1000", "a 2000"]);
});

test("events wait while the store is away, and then keep the rate", async () => {
  await using world = new LimitWorld();
  const node = await world.subscriber({ rate: 1 });
  const { around } = node;
  node.around = away;
  await world.publish(node, "a", "a");
  await world.clock.advance(40_000);
  node.around = around;
  await world.clock.advance(30_000);
  assert.deepEqual(world.began, ["a 62000", "a 63000"]);
  assert.deepEqual([/cannot be counted/, /counted again/].map((line) => world.logged(line).length), [1, 1]);
});

test("concurrency holds on all nodes for longer than a lease, also beside a rate", async () => {
  await using world = new LimitWorld();
  const node = await world.subscriber({ concurrency: 2, rate: 100 }, { takes: 45_050 });
  await world.subscriber({ concurrency: 2, rate: 100 }, { takes: 45_050 });
  await world.publish(node, "a1", "a2", "a3", "b1");
  await world.clock.advance(100_000);
  assert.deepEqual(world.began, ["a1 0", "a2 0", "b1 0", "a3 45100"]);
});

test("a backlog behind a concurrency costs a few deliveries an event", async () => {
  await using world = new LimitWorld();
  await world.publish(await world.subscriber({ concurrency: 1 }, { takes: 600 }), ..."a".repeat(100));
  await world.clock.advance(85_000);
  assert.equal(world.began.length, 100);
  assert.ok(world.deliveries < 600, `${world.deliveries} deliveries`);
});

test("the lease of a node that is cut off expires, and the node says so when it is back", async () => {
  await using world = new LimitWorld();
  const first = await world.subscriber({ concurrency: 1 }, { takes: 55_000, durable: false });
  await world.subscriber({ concurrency: 1 }, { durable: false });
  await world.publish(first, "a1", "a2");
  const { around } = first;
  first.around = away;
  await world.clock.advance(35_000);
  first.around = around;
  await world.clock.advance(20_000);
  assert.deepEqual(world.began, ["a1 0", "a2 30000"]);
  assert.equal(world.logged(/lost its lease/).length, 1);
});

test("a handler that hangs beyond its timeout does not keep its lease", async () => {
  await using world = new LimitWorld();
  await world.publish(
    await world.subscriber({ concurrency: 1 }, { takes: 50_000, timeout: 1_000 }),
    "a1",
    "a2",
  );
  await world.clock.advance(80_000);
  assert.deepEqual(world.began, ["a1 0", "a2 30000"]);
});

test("an event that breaks by is refused by its schema", async () => {
  await using world = new LimitWorld();
  const interceptors = [limit({ rate: 1, shared: true, by: (_, event) => event.customer })];
  const topic = { name: "hook", schema: z.object({ customer: z.string() }) };
  const node = await world.node(
    (service) => service.subscribe(topic, () => {}, { everyNode: true, interceptors }),
    {
      name: "hooks",
    },
  );
  await world.publish(node, null);
  assert.equal(world.logged(/event refused/).length, 1);
});

test("the start says where a limit cannot work", async () => {
  await using world = new LimitWorld();
  const subscribe = (service, options) =>
    service.subscribe("hook", () => {}, { queue: "hooks", durable: false, ...options });
  const name = "hooks";
  const local = { interceptors: [limit({ rate: 1 })] };
  await world.node(subscribe, { name, ...local });
  await assert.rejects(world.node((service) => subscribe(service, local), { name }), /"hook".*shared: true/);

  const shared = { interceptors: [limit({ rate: 1, shared: true })] };
  await assert.rejects(
    world.node((service) => subscribe(subscribe(service), shared), { name }),
    /a queue of its own/,
  );
  await using broker = createMemoryBroker({ system: createVirtualSystem() });
  broker.can = { ...broker.can, postpone: undefined };
  const refusal = /cannot postpone an event.*--broker sqlite/;
  await assert.rejects(world.node((service) => subscribe(service, shared), { name, broker }), refusal);
  await assert.rejects(world.node(subscribe, { name, broker, ...shared }), refusal);
  await assert.rejects(broker.subscribe("hook", () => {}, { postpones: true }), refusal);
});

test("the limits of two subscriptions count apart, also inside another interceptor", async () => {
  for (const wrap of [(inner) => inner, (inner) => (next) => inner(next)]) {
    await using world = new LimitWorld();
    const got = [];
    const { service } = await world.node((service) => {
      for (const topic of ["mail", "sms"]) {
        service.subscribe(topic, () => void got.push(topic), {
          everyNode: true,
          interceptors: [wrap(limit({ rate: 1, shared: true }))],
        });
      }
    }, { name: "hooks" });
    for (const topic of ["mail", "mail", "sms"]) await service.publish(topic, 1);
    await world.clock.advance(999);
    const early = got.toSorted();
    await world.clock.advance(1);
    assert.deepEqual([early, got.length], [["mail", "sms"], 3]);
  }
});
