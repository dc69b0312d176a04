/** What a relay does when one of several brokers is slow or away. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { inKv, inSqlite } from "../../../tests/support/outbox/storages.ts";
import { down, numbers, start } from "../../../tests/support/outbox/world.ts";

const options = {
  externalTopics: { "order.>": "kafka://company.invalid", stock: "nats://partner.invalid" },
};
const silent = () => new Promise(() => {});
const isOrder = (topic) => topic.startsWith("order.");

for (const [name, storage] of Object.entries({ "a store": inKv, SQLite: inSqlite })) {
  for (const [how, fail, first] of [["refuses", down, 0], ["is silent", silent, 250]]) {
    test(`in ${name}, a broker that ${how} holds up other brokers for ${first} ms, and then never again`, async () => {
      await using world = await start(storage);
      let away = true;
      const shop = await world.process("a", (topic) => away && isOrder(topic) ? fail() : undefined, options);
      const delays = [];
      for (const n of numbers(60)) {
        await shop.write(`order.${n % 30}`, `order ${n}`);
        const written = world.clock.wall();
        await shop.write(n % 2 ? "mail" : "stock", n);
        await world.clock.advance(1_000);
        delays.push(shop.times[n] - written);
      }
      assert.deepEqual(delays, [first, ...Array(59).fill(0)]);
      assert.deepEqual([/events wait.*"broker"/, /published again/].map(world.logged), [1, 0]);
      away = false;
      await world.until(() => shop.heard.length >= 120);
      await world.clock.advance(1_000);
      const orders = shop.heard.slice(60);
      assert.deepEqual(orders.toSorted(), numbers(60).map((n) => `order ${n}`).sort());
      assert.ok(numbers(30).every((n) => orders.indexOf(`order ${n}`) < orders.indexOf(`order ${+n + 30}`)));
      assert.equal(world.logged(/published again/), 1);
    });
  }

  test(`in ${name}, a slow broker keeps the order of a key, and of the topics that wait for that key`, async () => {
    await using world = await start(storage);
    const slow = (topic) => isOrder(topic) ? sleep(world.clock, 1_000) : undefined;
    const shop = await world.process("a", slow, options);
    await shop.write("order.1", "a1", { key: "a" });
    await shop.write("mail", "a2", { key: "a" });
    await shop.write("order.1", "a3", { key: "a" });
    await world.clock.advance(500);
    // The relay meets these events when the broker is late already.
    await shop.write("order.2", "b1", { key: "b" });
    await shop.write("stock", "b2", { key: "b" });
    await shop.write("mail", "after a2");
    await shop.write("bell", "other", { key: "c" });
    await world.clock.advance(250);
    assert.deepEqual(shop.heard, ["other"]);
    await world.until(() => shop.heard.length === 7);
    const heard = (pattern) => shop.heard.filter((word) => pattern.test(word));
    assert.deepEqual([/^a\d/, /^b/, /a2/].map(heard), [["a1", "a2", "a3"], ["b1", "b2"], ["a2", "after a2"]]);
  });

  for (const [how, fail, first] of [["refuses", down, 3_100], ["is silent", silent, 5_000]]) {
    test(`in ${name}, a broker that ${how} holds up its keys for ${first} ms, and then never again`, async () => {
      await using world = await start(storage);
      const shop = await world.process("a", (topic) => isOrder(topic) ? fail() : undefined, options);
      const delays = [];
      for (const n of numbers(5)) {
        const written = world.clock.wall();
        for (const topic of [`order.${n}`, "mail"]) await shop.write(topic, n, { key: n });
        await world.clock.advance(7_000);
        delays.push(shop.times[n] - written);
      }
      assert.deepEqual(delays, [first, 0, 0, 0, 0]);
    });
  }
}

test("while all brokers respond, events keep their order across them", async () => {
  await using world = await start(inSqlite);
  const topics = ["order.a", "mail", "mail", "stock", "order.b"];
  const shop = await world.process("a", (topic) => sleep(world.clock, isOrder(topic) ? 200 : 1), options);
  for (const n of numbers(20)) await shop.write(topics[n % 5], n);
  await world.until(() => shop.heard.length === 20);
  assert.deepEqual(shop.heard, numbers(20));
});

test("no process repeats the events of a slow broker, and the events of all processes pass them", async () => {
  await using world = await start(inSqlite);
  const slow = (topic) => isOrder(topic) ? sleep(world.clock, 4_000) : undefined;
  const [first, second] = [await world.process("a", slow, options), await world.process("a", slow, options)];
  await first.write("order.1", "order");
  await world.clock.advance(3_000);
  await second.write("mail", "mail");
  await world.clock.advance(250);
  assert.deepEqual([...first.heard, ...second.heard], ["mail"]);
  await world.clock.advance(20_000);
  assert.deepEqual([...first.tried, ...second.tried].map(({ word }) => word), ["order", "mail"]);
  assert.deepEqual((await first.state()).lanes, []);
});

test("a broker that fails has the usual pauses", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a", down, options);
  await shop.write("mail", "1");
  await world.clock.advance(20_000);
  const pauses = shop.tried.slice(1).map(({ time }, at) => time - shop.tried[at].time);
  assert.deepEqual(pauses, [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000]);
});

test("a topic that fails alone holds up only its own broker, and only for a while", async () => {
  await using world = await start(inSqlite);
  let denied = true;
  const shop = await world.process(
    "a",
    (topic) => denied && topic === "order.secret" ? down() : undefined,
    options,
  );
  for (const topic of ["order.secret", "order.open", "mail"]) await shop.write(topic, topic);
  await world.clock.advance(3_000);
  assert.deepEqual(shop.heard, ["mail"]);
  await world.clock.advance(100);
  assert.deepEqual(shop.heard, ["mail", "order.open"]);
  denied = false;
  await world.clock.advance(6_000);
  assert.deepEqual(shop.heard, ["mail", "order.open", "order.secret"]);
});

test("a process that reaches none of its brokers leaves the lane to a process that does", async () => {
  await using world = await start(inSqlite);
  const cutOff = await world.process("a", silent, options);
  for (const topic of ["order.1", "stock", "mail"]) {
    await cutOff.write(topic, topic);
    await world.clock.advance(3_300);
  }
  await world.clock.advance(60_000);
  const other = await world.process("a", undefined, options);
  await world.clock.advance(15_000);
  assert.deepEqual(other.heard, ["order.1", "stock", "mail"]);
});

for (const delay of [1_000, 3_000]) {
  test(`a stop waits for a broker that takes ${delay} ms, and leaves neither its event nor a timer`, async () => {
    await using world = await start(inSqlite);
    const shop = await world.process(
      "a",
      (topic) => isOrder(topic) ? sleep(world.clock, delay) : undefined,
      options,
    );
    for (const topic of ["order.1", "mail"]) await shop.write(topic, topic);
    await Promise.all([shop.stop(), world.clock.advance(delay)]);
    assert.deepEqual([shop.heard, world.clock.pending], [["mail", "order.1"], 0]);
    const next = await world.process("a", undefined, options);
    await world.clock.advance(1_000);
    assert.deepEqual(next.heard, []);
  });
}

test("a stop tries a broker that pauses once more", async () => {
  await using world = await start(inSqlite);
  let away = true;
  const shop = await world.process("a", () => away ? down() : undefined, options);
  await shop.write("order.1", "1");
  await world.clock.advance(8_000);
  away = false;
  await shop.stop();
  assert.deepEqual(shop.heard, ["1"]);
});

test("a broker does not count as working because a slow broker's backlog fills the pages", async () => {
  await using world = await start(inSqlite);
  let isBack = false;
  const fails = (topic) => isBack && topic === "stock" ? sleep(world.clock, 1_000) : down();
  const shop = await world.process("a", fails, options);
  for (const n of numbers(250)) await shop.write("stock", n);
  await shop.write("order.1", "order");
  await world.clock.advance(20_000);
  isBack = true;
  await world.until(() => shop.heard.length > 120, 1_000);
  assert.equal(world.logged(/published again/), 1);
});

test("a stop begins no further event after 2 seconds, also if a key changes its broker", async () => {
  await using world = await start(inSqlite);
  const writer = await world.process("a", down, options);
  for (const n of numbers(40)) await writer.write(n % 2 ? "mail" : "stock", n, { key: "k" });
  await writer.stop();
  const shop = await world.process("a", () => sleep(world.clock, 200), options);
  await Promise.all([shop.stop(), world.clock.advance(10_000)]);
  assert.deepEqual(shop.heard, numbers(11));
});
