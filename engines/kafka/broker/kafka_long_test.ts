import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  compatibilityPartitioner,
  Consumer,
  Producer,
  stringDeserializers,
  stringSerializers,
} from "@platformatic/kafka";
import { produceV9 } from "@platformatic/kafka/apis";
import { connect, SILENT } from "../../../mod.ts";
import { BrokerHistory } from "../../../os/event/broker_history.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { publishInSequence } from "../../../testing/conformance/broker/sequences.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { administer, collect, createTopic, logged, open } from "../test_support/brokers.ts";

const { skip, address, url } = await serverOrSkip("kafka");
const client = { clientId: "foreign", bootstrapBrokers: [address] };

/** Writes records with the package's own producer. */
async function produce(messages): Promise<void> {
  const producer = new Producer({ ...client, serializers: stringSerializers, retries: 30, retryDelay: 100 });
  await producer.send({ messages, compression: "gzip" }).finally(() => producer.close());
}

const create = (topic: string, partitions: number) => createTopic(address, topic, { partitions });

/** Makes one of the next requests to write fail, as if the right to the topic were missing for a moment. */
function denyWrite(number: number) {
  const { api } = produceV9;
  const original = api.async;
  const seen = { requests: 0 };
  const denied = { responses: [{ partitionResponses: [{ index: 0, errorCode: 29, errorMessage: null }] }] };
  api.async = (...args) => ++seen.requests === number ? Promise.resolve(denied) : original(...args);
  return { seen, [Symbol.dispose]: () => void (api.async = original) };
}

describe("kafka broker", { skip }, () => {
  for (
    const { title, topic, bytes, limit, denied } of [
      { title: "needs two requests", topic: "split", bytes: 120_000, limit: "1048588", denied: 1 },
      { title: "is halved for the topic's limit", topic: "halved", bytes: 2_000, limit: "10000", denied: 2 },
    ]
  ) {
    test(`no event passes a failed event in a batch that ${title}`, async () => {
      await createTopic(address, topic, { settings: { "max.message.bytes": limit } });
      await using here = await open(url);
      await here.publish(topic, messageOf("0"));
      using denial = denyWrite(denied);
      const ids = [..."12345678"];
      await publishInSequence(
        { here },
        ids.map((id) => [topic, { ...messageOf(id, "x".repeat(bytes)), key: "ada" }]),
      );
      assert.ok(denial.seen.requests > denied);
      const stored = await Array.fromAsync(here.read(topic, {}));
      assert.deepEqual(stored.map(({ message }) => message.id), ["0", ...ids]);
    });
  }

  test("another consumer reads the body, the headers and the key, in Java's partition", async () => {
    await using broker = await open(`${url}?partitions=6`);
    await using micro = await open(`${url}?format=micro`);
    const keys = [..."abcdefgh"];
    for (const key of keys) await broker.publish("out", { ...messageOf(key, '{"n":1}'), key });
    await micro.publish("out", messageOf("wrapped"));
    const consumer = new Consumer({ ...client, groupId: "foreign", deserializers: stringDeserializers });
    const got = [];
    for await (
      const record of await consumer.consume({ topics: ["out"], mode: "earliest", maxWaitTime: 100 })
    ) {
      if (got.push(record) === 9) break;
    }
    await consumer.close(true);
    for (const key of keys) {
      const { value, headers, partition } = got.find((record) => record.key === key);
      assert.deepEqual([value, headers.get("tenant"), headers.get("Micro-Id")], ['{"n":1}', "acme", key]);
      assert.equal(partition, compatibilityPartitioner({}, Buffer.from(key)) % 6);
    }
    assert.equal(JSON.parse(got.find(({ key }) => !key).value).Header["Micro-Id"], "wrapped");
  });

  test("records of other producers arrive, also a tombstone and Avro", async () => {
    await create("in", 1);
    await using broker = await open(url);
    const got = await collect(broker, "in", { queue: "q" });
    const envelope = JSON.stringify({
      Header: { "Micro-ID": "go", "Content-Type": "application/json" },
      Body: btoa("2"),
    });
    await produce(
      ["1", envelope, undefined, "\0\0\0\0\x01a"].map((value) => ({ topic: "in", key: "k", value })),
    );
    await until(() => got.length === 4);
    assert.deepEqual(
      got.map(({ id, key, body, header }) => [id, key, text(body), header["Micro-Tombstone"]]),
      [
        ["0-0", "k", "1", undefined],
        ["go", "k", "2", undefined],
        ["0-2", "k", "", "true"],
        ["0-3", "k", "\0\0\0\0\x01a", undefined],
      ],
    );
  });

  for (const compression of ["gzip", "snappy", "lz4", "zstd"]) {
    test(`${compression} makes an event fit that is larger than its topic allows`, async () => {
      await using broker = await open(`${url}?compression=${compression}&partitions=1`);
      const body = "x".repeat(2_000_000);
      await broker.publish(compression, messageOf("1", body));
      const [{ message }] = await Array.fromAsync(broker.read(compression, {}));
      assert.ok(text(message.body) === body);
    });
  }

  test("only committed transactions are delivered and read", async () => {
    await create("tx", 1);
    await using broker = await open(url);
    const got = await collect(broker, "tx", { queue: "q" });
    const producer = new Producer({
      ...client,
      serializers: stringSerializers,
      idempotent: true,
      transactionalId: "tx",
      retries: 100,
      retryDelay: 100,
    });
    for (const [value, end] of [["1", "abort"], ["2", "commit"], ["3", "abort"]]) {
      const transaction = await producer.beginTransaction();
      await transaction.send({ messages: [{ topic: "tx", value }] });
      await transaction[end]();
    }
    await producer.close();
    await broker.publish("tx", messageOf("last", "4"));
    await until(() => got.length === 2);
    const read = (await Array.fromAsync(broker.read("tx", {}))).map(({ message }) => message);
    for (const messages of [got, read]) assert.deepEqual(messages.map(({ body }) => text(body)), ["2", "4"]);
  });

  test("events that Kafka has deleted are reported to a queue, and refused to a reader", async () => {
    const { lines, log } = logged();
    await using broker = await open(`${url}?partitions=1`, { log });
    await (await broker.subscribe("short", () => {}, { queue: "q" })).drain();
    for (const id of "1234") await broker.publish("short", messageOf(id));
    const [{ position }] = await Array.fromAsync(broker.read("short", {}));
    const topics = [{ name: "short", partitions: [{ partition: 0, offset: 3n }] }];
    await administer(address, (admin) => admin.deleteRecords({ topics }));
    const got = await collect(broker, "short", { queue: "q" });
    await until(() => got.length === 1);
    assert.match(lines.join("\n"), /deleted events before they were handled.*events=3/);
    await assert.rejects(Array.fromAsync(broker.read("short", { from: { after: position } })), {
      status: "out_of_range",
    });
  });

  test("a queue whose offsets Kafka has dropped says so, and skips nothing", async () => {
    const { lines, log } = logged();
    await using broker = await open(url, { log });
    await broker.publish("idle", messageOf("before the queue"));
    await (await broker.subscribe("idle", () => {}, { queue: "q", from: "new" })).drain();
    await broker.publish("idle", messageOf("meanwhile"));
    await administer(address, (admin) => admin.deleteGroups({ groups: ["q.idle"] }));
    const got = await collect(broker, "idle", { queue: "q" });
    await until(() => got.length > 0);
    await sleep(200);
    assert.deepEqual(got.map(({ id }) => id), ["meanwhile"]);
    assert.match(lines.join("\n"), /offsets of this queue are gone, because its group was deleted or/);
  });

  test("partitions that are added are read from their beginning", async () => {
    await create("grows", 1);
    await using broker = await open(url);
    const all = [await collect(broker, "grows", { queue: "q" }), await collect(broker, "grows")];
    await administer(
      address,
      (admin) => admin.createPartitions({ topics: [{ name: "grows", count: 2, assignments: null }] }),
    );
    await until(
      () =>
        produce([{ topic: "grows", partition: 1, value: "1" }]).then(() =>
          all[0].some(({ id }) => id === "1-0")
        ),
      { despiteErrors: true },
    );
    await until(() => all[1].some(({ id }) => id === "1-0"));
  });

  test("a group of another program is taken over at its offsets, and serves several topics", async () => {
    for (const topic of ["one", "two"]) await create(topic, 1);
    await using broker = await open(`${url}?groups=plain`);
    for (const id of "12") await broker.publish("one", messageOf(id));
    const topics = [{ name: "one", partitionOffsets: [{ partition: 0, offset: 1n }] }];
    await administer(address, (admin) => admin.alterConsumerGroupOffsets({ groupId: "billing", topics }));
    const one = await collect(broker, "one", { queue: "billing" });
    const two = [];
    const second = await broker.subscribe("two", ({ message }) => void two.push(message), {
      queue: "billing",
    });
    await broker.publish("two", messageOf("3"));
    await until(() => one.length + two.length === 2);
    assert.deepEqual([one[0].id, two[0].id], ["2", "3"]);
    await second.drain();
    await until(() => broker.deleteQueue("two", "billing").catch(() => false), { despiteErrors: true });
    const left = (await broker.queues()).filter(({ queue }) => queue === "billing");
    assert.deepEqual(left.map(({ topic }) => topic), ["one"]);
  });

  test("a record that is too large fails alone, and the others of its key stay in order", async () => {
    const configs = [{ name: "max.message.bytes", value: "2000" }];
    await administer(
      address,
      (admin) => admin.createTopics({ topics: ["small"], partitions: 1, replicas: 1, configs }),
    );
    await using broker = await open(url);
    const ids = Array.from({ length: 30 }, (_, i) => `${i}`);
    const results = await Promise.allSettled(
      ids.map((id) =>
        broker.publish("small", { ...messageOf(id, "x".repeat(id === "7" ? 3_000 : 9)), key: "k" })
      ),
    );
    assert.deepEqual(ids.filter((_, i) => results[i].status === "rejected"), ["7"]);
    const read = await Array.fromAsync(broker.read("small", {}));
    assert.deepEqual(read.map(({ message }) => message.id), ids.filter((id) => id !== "7"));
  });

  test("a handler that hangs does not hold up other keys of a partition that should move", async () => {
    const { lines, log } = logged();
    await using first = await open(`${url}?partitions=2`, { log });
    await using second = await open(url);
    const hang = Promise.withResolvers();
    const got = new Set();
    let hanging = 0;
    const handle = async ({ message }) => {
      if (!message.key.startsWith("hang")) return void got.add(message.id);
      hanging++;
      await hang.promise;
    };
    const publish = (key) => first.publish("stuck", { ...messageOf(key), key });
    await first.subscribe("stuck", handle, { queue: "q", concurrency: 32 });
    try {
      for (let i = 0; i < 8; i++) await publish(`hang${i}`);
      await until(() => hanging === 8);
      await second.subscribe("stuck", handle, { queue: "q" });
      for (let i = 0; i < 8; i++) await publish(`well${i}`);
      await until(() => got.size === 8);
      await until(() => lines.some((line) => /partition cannot move/.test(line)));
    } finally {
      hang.resolve();
    }
  });

  test("namespaces are apart", async () => {
    await using staging = await open(url, { namespace: "staging" });
    await using plain = await open(url);
    const got = [
      await collect(staging, "apart", { queue: "q" }),
      await collect(plain, "apart", { queue: "q" }),
    ];
    await staging.publish("apart", messageOf("staging"));
    await plain.publish("apart", messageOf("plain"));
    await until(() => got.flat().length === 2);
    assert.deepEqual(got.map((messages) => messages.map(({ id }) => id)), [["staging"], ["plain"]]);
    assert.deepEqual((await staging.queues()).map(({ topic, queue }) => [topic, queue]), [["apart", "q"]]);
  });

  test("a search until a time finds events behind a later one", async () => {
    await create("times", 1);
    const now = Date.now();
    await produce([0, 900, 1].map((ms) => ({ topic: "times", value: `${ms}`, timestamp: BigInt(now + ms) })));
    await using mesh = await connect({ registry: "memory", broker: url, log: SILENT });
    const found = await Array.fromAsync(new BrokerHistory(mesh).search({ topic: "times", until: now + 500 }));
    assert.deepEqual(found.map(({ event }) => event), [0, 1]);
  });

  test("a wrong address, a later format and a lease that the server refuses name their cause", async () => {
    await assert.rejects(open("127.0.0.1:1"), /Kafka at 127.0.0.1:1: no connection.*ECONNREFUSED/);
    await create("muon.ns.later.muon.format.2", 1);
    await assert.rejects(open(url, { namespace: "later" }), /written by a later version/);
    await using hasty = await open(url, { lease: 100 });
    await assert.rejects(hasty.subscribe("hasty", () => {}, { queue: "q" }), /--broker_lease must be within/);
  });
});
