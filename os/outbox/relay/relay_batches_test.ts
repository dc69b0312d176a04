/** A relay whose broker takes batches keeps the order of events, whatever fails. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { MuonError } from "../../../mod.ts";
import { createBroker, RefusedMessage } from "../../../plugin.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { createVirtualSystem } from "../../../testing.ts";
import { inKv, inSqlite } from "../../../tests/support/outbox/storages.ts";
import { down, numbers, start } from "../../../tests/support/outbox/world.ts";

/**
 * Starts a process whose broker is 5 ms away. `fails` returns the error for an event; the events before it in its batch are
 * stored. `wrap` changes the broker as a program might.
 */
async function startShop(world, { fails = () => undefined, wrap = (broker) => broker, ...options } = {}) {
  const [stored, requests] = [[], []];
  async function publishAll(messages, { signal }) {
    requests.push(messages.length);
    await sleep(world.clock, 5, { signal });
    for (const { topic, message } of messages) {
      const word = JSON.parse(text(message.body));
      const failure = await fails(topic, word, signal);
      if (failure !== undefined) throw failure;
      stored.push(word);
    }
    return messages.map(() => 1);
  }
  const broker = createBroker({
    name: "redis",
    address: "a",
    can: { ordered: true, durable: false, ack: false, replay: false, delay: false, wildcard: false },
    publish: async (topic, message, options) => (await publishAll([{ topic, message }], options))[0],
    publishAll,
    listen() {},
    async [Symbol.asyncDispose]() {},
  }, { system: { clock: world.clock, platform: { endOfTurn: setImmediate } }, limits: { maxMessage: 100 } });
  return { ...await world.process("a", undefined, { ...options, broker: wrap(broker) }), stored, requests };
}

/** Leaves numbered events behind, on three topics in turn. */
async function leaveEvents(world, count) {
  const writer = await world.process("a", down);
  for (const word of numbers(count)) await writer.write(`topic${word % 3}`, word);
  await writer.stop();
}

test("a backlog leaves SQLite in pages that grow, and a store in batches of 100", async () => {
  for (const [storage, expected] of [[inSqlite, [100, 400, 200]], [inKv, Array(7).fill(100)]]) {
    await using world = await start(storage);
    await leaveEvents(world, 700);
    const shop = await startShop(world);
    await world.until(() => shop.stored.length === 700, 5);
    assert.deepEqual([shop.stored, shop.requests], [numbers(700), expected]);
  }
});

test("pages stay small with a broker that takes one event at a time", async () => {
  await using world = await start(inSqlite);
  await world.leave("a", numbers(250));
  const left = new Set();
  const shop = await world.process("a", async () => {
    left.add((await world.column("SELECT 1 FROM muon_outbox")).length);
    await sleep(world.clock, 5);
  });
  await world.until(() => shop.heard.length === 250, 500);
  assert.deepEqual([...left], [250, 150, 50]);
});

test("an event that the server or the limits refuse is set aside alone", async () => {
  await using world = await start(inSqlite);
  await world.leave("a", ["0", "refused", "1", "x".repeat(200), "2", "invalid", "3"]);
  const errors = { refused: new RefusedMessage("no"), invalid: new TypeError("no") };
  const shop = await startShop(world, { fails: (_, word) => errors[word] });
  await world.until(() => shop.stored.includes("3"));
  assert.deepEqual([[...new Set(shop.stored)], (await shop.state()).refused], [numbers(4), 3]);
});

test("an event that was in one batch with an event that is left to its service follows that event again", async () => {
  await using world = await start(inSqlite);
  const writer = await world.process("a", down, { service: "media" });
  for (const word of ["refused", "later"]) await writer.write("a", word, { key: "k" });
  await writer.stop();
  const fails = (_, word) => word === "refused" ? new RefusedMessage("no") : undefined;
  const shop = await startShop(world, { fails });
  await world.until(async () => (await shop.state()).refused === 1);
  await shop.stop();
  const media = await world.process("a", undefined, { service: "media" });
  await world.until(() => media.heard.length === 2);
  assert.deepEqual(media.heard, ["refused", "later"]);
});

test("while the broker is away, only the oldest event is tried", async () => {
  await using world = await start(inSqlite);
  await leaveEvents(world, 50);
  let away = true;
  const shop = await startShop(world, { fails: () => away ? down() : undefined });
  await world.until(() => shop.requests.length === 6, 50);
  assert.deepEqual(shop.requests, [50, 1, 1, 1, 1, 1]);
  away = false;
  await world.until(() => shop.stored.length === 50);
  assert.deepEqual(shop.stored, numbers(50));
});

test("a batch without a response is sent again after 5 s, and no event of it goes ahead", async () => {
  await using world = await start(inSqlite);
  await leaveEvents(world, 5);
  const hangs = (signal) => sleep(world.clock, 60_000, { signal });
  const shop = await startShop(world, {
    fails: (_topic, _word, signal) => shop.requests.length === 1 ? hangs(signal) : undefined,
  });
  await world.clock.advance(5_099);
  assert.deepEqual(shop.requests, [5]);
  await world.until(() => shop.stored.length === 5, 1);
  assert.deepEqual([shop.stored, world.logged(/events wait.*does not respond/)], [numbers(5), 1]);
});

test("the events at the end of a long queue do not time out while the queue moves", async () => {
  await using world = await start(inSqlite);
  await world.leave("a", ["refused", ...numbers(20)]);
  const fails = (_, word) => word === "refused" ? new RefusedMessage("no") : sleep(world.clock, 400);
  const shop = await startShop(world, { fails });
  await world.until(() => shop.stored.length === 20);
  assert.deepEqual([shop.stored, world.logged(/events wait/)], [numbers(20), 0]);
});

const INTERCEPTORS = {
  "takes less time for later events": (clock) => (next) => async (invocation) => {
    await sleep(clock, 20 - invocation.input);
    return await next(invocation);
  },
  "lets one event pass at a time"() {
    let last = Promise.resolve();
    return (next) => (invocation) => last = last.catch(() => {}).then(() => next(invocation));
  },
  "repeats what has failed": (clock) => (next) => (invocation) =>
    next(invocation).catch(() => sleep(clock, 20 - invocation.input).then(() => next(invocation))),
};

for (const [name, create] of Object.entries(INTERCEPTORS)) {
  test(`the events of an earlier release keep their order with an interceptor that ${name}`, async () => {
    await using world = await start(inSqlite);
    await leaveEvents(world, 20);
    world.sql.exec(`UPDATE muon_outbox SET header = json_remove(header, '$."Micro-Outbox-Intercepted"')`);
    let failures = 2;
    const fails = (_, word) => word === "7" && failures-- > 0 ? down() : undefined;
    const shop = await startShop(world, { fails, callInterceptors: [create(world.clock)] });
    await world.until(() => shop.stored.includes("19"));
    assert.deepEqual([...new Set(shop.stored)], numbers(20));
  });
}

test("a program that has replaced its broker's publish sees every event", async () => {
  await using world = await start(inSqlite);
  await leaveEvents(world, 5);
  const seen = [];
  function wrap(broker) {
    const publish = broker.publish.bind(broker);
    return Object.assign(broker, {
      publish: (topic, message) => (seen.push(topic), publish(topic, message)),
    });
  }
  const shop = await startShop(world, { wrap });
  await world.until(() => shop.stored.length === 5);
  assert.deepEqual([seen.length, shop.stored], [5, numbers(5)]);
});

test("under random failures, no event is stored before all earlier events are", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    await using world = await start(inSqlite);
    await leaveEvents(world, 120);
    const { random } = createVirtualSystem({ seed });
    const fails = () => random.next() < 0.02 ? new MuonError("unavailable", `seed ${seed}`) : undefined;
    const shop = await startShop(world, { fails });
    await world.until(() => shop.stored.includes("119"));
    assert.deepEqual([...new Set(shop.stored)], numbers(120), `seed ${seed}`);
  }
});

test("an event waits until another broker has confirmed the batch with its key", async () => {
  await using world = await start(inSqlite);
  const options = { externalTopics: { order: "kafka://company.invalid" } };
  const writer = await world.process("a", down, options);
  for (const key of numbers(2)) {
    for (const name of ["order", "mail"]) await writer.write(name, name + key, { key });
  }
  await writer.stop();
  const storedBefore = {};
  const wrap = (broker) => {
    const publish = broker.publish.bind(broker);
    broker.publish = (topic, message, options) => {
      storedBefore[JSON.parse(text(message.body))] = [...shop.stored];
      return publish(topic, message, options);
    };
    return broker;
  };
  let shop = { stored: [] };
  shop = await startShop(world, { ...options, wrap });
  await world.until(() => shop.stored.length === 4, 5);
  for (const key of numbers(2)) assert.ok(storedBefore[`mail${key}`].includes(`order${key}`));
});
