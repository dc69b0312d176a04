/** Events for later, and other things that `publish` needs of its broker. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, MuonError, SILENT } from "../../mod.ts";
import { isOfCall } from "../base/model/errors.ts";
import { system } from "../../preset.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { RefusedMessage } from "../broker/broker.ts";
import { createMemoryBroker } from "../broker/memory/memory.ts";
import { LazyBroker } from "../../edge/core/internal/lazy_broker.ts";
import { normalizedServerName } from "./internal/broker_name.ts";

const DAY = 86_400_000;

test("an event comes after its delay or at its time, unless it is canceled or replaced", async () => {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const broker = createMemoryBroker({ system });
  const start = clock.wall();
  const heard = [];
  await using service = createService({ ...inMemory(), name: "shop", system, broker, log: SILENT })
    .subscribe("due", (word) => void heard.push([word, clock.wall() - start]), { everyNode: true })
    .subscribe("paid", async (id, ctx) => void heard.push(await ctx.cancelEvent("due", id)), {
      everyNode: true,
    });
  await service.start();
  await service.publish("due", "at", { at: new Date(start + 2_000) });
  await service.publish("due", "replaced", { delay: 500, id: "1" });
  await service.publish("due", "delay", { delay: 1_000, id: "1" });
  await service.publish("due", "replaced", { delay: 500, id: "2" });
  await service.publish("due", "past", { at: new Date(0), id: "2" });
  const { id } = await service.publish("due", "canceled", { delay: 1 });
  assert.deepEqual(await broker.scheduled(), [{ topic: "due", count: 3, next: start + 1 }]);
  await service.publish("paid", id);
  await clock.advance(5_000);
  assert.deepEqual(heard, [["past", 0], true, ["delay", 1_000], ["at", 2_000]]);
  assert.equal(await service.cancelEvent("due", "1"), false);
});

test("an event's time is when it was published or became due, also at a retry", async () => {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const start = clock.wall();
  const times = [];
  await using service = createService({
    ...inMemory(),
    name: "shop",
    system,
    broker: createMemoryBroker({ system }),
    log: SILENT,
  })
    .subscribe("due", (word, { eventTime, eventAttempt }) => {
      times.push(`${word} ${eventTime - start}`);
      return eventAttempt === 1 ? { retry: 100 } : undefined;
    }, { everyNode: true });
  await service.start();
  await clock.advance(7);
  await service.publish("due", "now");
  await service.publish("due", "past", { at: new Date(0) });
  await service.publish("due", "later", { delay: 1_000 });
  await clock.advance(5_000);
  assert.deepEqual(times.sort(), ["later 1007", "later 1007", "now 7", "now 7", "past 7", "past 7"]);
});

test("the memory broker waits longer than a timer can, and for room", async () => {
  const clock = new VirtualClock();
  await using broker = createMemoryBroker({
    system: createVirtualSystem({ clock }),
    policy: { capacity: 1 },
  });
  const heard = [];
  const slow = ({ message }) =>
    new Promise((done) => clock.after(50, () => done(void heard.push(message.id))));
  await broker.subscribe("t", slow, { concurrency: 1 });
  const at = clock.wall() + 90 * DAY;
  for (const id of "abcd") await broker.publish("t", { id, header: {}, body: new Uint8Array() }, { at });
  await clock.advance(90 * DAY - 1);
  assert.deepEqual(heard, []);
  await clock.advance(1_000);
  assert.deepEqual(heard, [..."abcd"]);
});

test("a caller learns nothing about the broker from a cancellation that fails", async () => {
  const broker = createMemoryBroker({ system: createVirtualSystem() });
  broker.cancel = broker.publish = () => Promise.reject(new MuonError("unavailable", "Redis at 10.0.0.2"));
  await using service = createService({ ...inMemory(), name: "shop", broker, log: SILENT });
  await service.start();
  for (const call of [() => service.cancelEvent("due", "1"), () => service.publish("due", 1)]) {
    await assert.rejects(call, (error) => error.status === "unavailable" && isOfCall(error));
  }
});

test("wrong times are refused", async () => {
  await using mesh = await connect({ ...inMemory(), log: SILENT });
  for (const delay of [-1, NaN, Infinity, "5s", 4e12]) {
    await assert.rejects(mesh.publish("t", 1, { delay }), /"delay" must be ms from 0/);
  }
  for (const at of [Date.now(), "2030-01-01", new Date(NaN), new Date(8e15)]) {
    await assert.rejects(mesh.publish("t", 1, { at }), /"at" must be a Date/);
  }
  await assert.rejects(mesh.publish("t", 1, { at: new Date("9999-01-01") }), /current value is 9999-01-01T/);
  await assert.rejects(mesh.publish("t", 1, { at: new Date(), delay: 1 }), /not both/);
  await assert.rejects(mesh.publish("t", 1, { delay: 1, required: true }), /cannot be required/);
  await assert.rejects(mesh.cancelEvent("t", undefined), /id of an event must be/);
});

test("a broker refuses events for later, keys and required events if it cannot honour them", async () => {
  const sent = [];
  const broker = {
    name: "own",
    can: { uncounted: true },
    publish: (_, { id }) => Promise.resolve({ id, accepted: sent.push(id) }),
    subscribe() {},
    async [Symbol.asyncDispose]() {},
  };
  await using mesh = await connect({ ...inMemory(), broker, log: SILENT });
  const refusal = {
    status: "unimplemented",
    message: /own broker keeps no events for later.*--broker memory/,
  };
  for (const delay of [0, 1]) await assert.rejects(mesh.publish("t", 1, { delay }), refusal);
  // The process's store can hold timers.
  assert.equal(await mesh.cancelEvent("t", "1"), false);
  const refusalOf = (message) => ({ status: "unimplemented", notProcessed: true, message });
  await assert.rejects(
    mesh.publish("t", 1, { key: "" }),
    refusalOf(/has a key.*keeps no order.*--broker sqlite/),
  );
  await assert.rejects(mesh.publish("t", 1, { required: true }), refusalOf(/is required.*cannot tell/));
  assert.deepEqual(sent, []);
  await mesh.publish("t", 1, { required: false });
  await mesh.publish("muon.changed", 1, { key: "a", required: true });
  assert.equal(sent.length, 2);
});

test("the memory broker refuses a key, but not in a test, whose queues keep the order", async () => {
  await using inTest = await connect({ ...inMemory(), log: SILENT });
  await inTest.publish("t", 1, { key: "a" });
  const broker = createMemoryBroker({ system: await system() });
  await using mesh = await connect({ ...inMemory(), broker, log: SILENT });
  await assert.rejects(mesh.publish("t", 1, { key: "a" }), /memory broker keeps no order/);
});

test("a broker that connects at its first use refuses the first key, too", async () => {
  const part = createMemoryBroker({ system: await system() });
  const broker = new LazyBroker("memory", () => Promise.resolve({ part, closing: part }));
  await using mesh = await connect({ ...inMemory(), broker, log: SILENT });
  await assert.rejects(mesh.publish("t", 1, { key: "a" }), /memory broker keeps no order/);
});

test("the http broker refuses an event that is too large for good", async () => {
  await using mesh = await connect({
    ...inMemory(),
    broker: "http",
    limits: { maxMessage: 2_000 },
    log: SILENT,
  });
  await assert.rejects(mesh.publish("t", "x".repeat(3_000)), RefusedMessage);
});

test("a broker's name has no credentials, and is the same for the same servers", () => {
  for (
    const [address, expected] of [
      [undefined, "127.0.0.1:6379"],
      ["redis://LOCALHOST/0", "127.0.0.1:6379"],
      ["rediss://ada:se,c/r@e?t@db:7000/2?tls=1", "db:7000/2"],
      ["redis://db?password=se@cret", "db:6379"],
      ["redis://secret@b:1,redis://ada:secret@a:1", "a:1,b:1"],
      ["ada:secret@b:1,a:1", "a:1,b:1"],
      ["ada:secret@b:1,ada:secret@a:1", "a:1,b:1"],
      ["ada:se?cr=et@db", "db:6379"],
    ]
  ) assert.equal(normalizedServerName("redis", address), `redis://${expected}`);
  assert.equal(normalizedServerName("sqlite", '/my "ü"/e.db'), "sqlite:/my%20%22%C3%BC%22/e.db");
  const [a, b] = ["a", "b"].map((end) => normalizedServerName("sqlite", "x".repeat(500) + end));
  assert.ok(a !== b && a.length <= 160);
});
