import assert from "node:assert/strict";
import { test } from "node:test";
import { given, parseValue } from "../../config/internal/flag_values.ts";
import { seeded } from "../../base/system/random.ts";
import { TopicTable } from "./table.ts";

const parse = (text) => parseValue("routes", given({ kind: "routes" }, text, "X").values, "X");

test("the flag keeps the commas of a URL", () => {
  const urls = [
    "kafka://a:9092,b:9092",
    "kafka://a,b?mechanism=oauthbearer&oauth_extensions=a=b,c=d&oauth_url=https://login/token",
    "amqp://shop:se,cr=et@a,b/?exchange=sales&management=http://mq",
    "jetstream://a:4222,nats://b:4222",
    "nats://",
  ];
  const random = seeded(134);
  for (let round = 0; round < 200; round++) {
    const entries = ["orders", "a.*.b", "user/7", "x:y", "all.>"].filter(() => random.next() < 0.6)
      .concat("last").map((topic) => [topic, urls[Math.floor(random.next() * urls.length)]]);
    const text = entries.map((entry) => entry.join("=")).join(random.next() < 0.5 ? "," : ", ");
    assert.deepEqual(parse(text), Object.fromEntries(entries), text);
  }
});

test("a wrong value is refused without its password", () => {
  for (
    const wrong of [
      "amqp://a:secret@mq/?exchange=b",
      "a,b=amqp://a:secret@mq",
      "a=kafka",
      "a=nats://,a=nats://secret",
    ]
  ) {
    assert.throws(
      () => parse(wrong),
      ({ message }) => /^X (must|names)/.test(message) && !message.includes("secret"),
    );
  }
  for (
    const [urls, message] of [
      [{ a: "redis://:secret@a" }, /must begin with one of kafka:\/\/, rabbitmq/],
      [{ a: "kafka://a:secret@a?format=micro" }, /has no envelope/],
      [{ "muon.config.changed": "nats://" }, /muon's own/],
      [{ "a.#": "nats://" }, /is no pattern/],
      [{ "a.>.b": "nats://" }, /is no pattern/],
      [{ "a b": "nats://" }, /without white space/],
      [{ "a.*": "nats://", "*.b": "kafka://" }, /"a\.\*" and "\*\.b" overlap/],
    ]
  ) {
    assert.throws(
      () => new TopicTable(urls),
      (error) => message.test(error.message) && !error.message.includes("secret"),
    );
  }
});

test("a topic or a pattern has the broker of the entry that covers it", () => {
  const table = new TopicTable({
    "a.*": "amqp://a",
    "a.b": "amqp://a",
    "b.>": "kafka://b",
    "*.x.y": "kafka://b",
    c: undefined,
  });
  const nameOf = (topic) => table.find(topic)?.name;
  assert.deepEqual(table.destinations.map(({ name }) => name), ["rabbitmq", "kafka"]);
  assert.deepEqual(["a.b", "a.c", "a.*"].map(nameOf), Array(3).fill("rabbitmq"));
  assert.deepEqual(["b.c", "b.c.d", "b.*.d", "b.#", "z.x.y"].map(nameOf), Array(5).fill("kafka"));
  assert.deepEqual(["a", "a.b.c", "a.>", "a.#", "b", "c", "muon.x.y"].map(nameOf), Array(7).fill(undefined));
  for (const topic of ["a.>", "a.#", "*.b", ">", "a.b.#"]) {
    assert.throws(() => table.checkUndivided(topic), /another broker/, topic);
  }
  for (const topic of ["a", "c.*", "*", "a.*", "a.*.c", "muon.>"]) table.checkUndivided(topic);
});
