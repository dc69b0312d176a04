/** Moves between kafkajs, muon and a mirrored cluster, and the bytes of other programs' records. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createRequire } from "node:module";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Connection, Consumer } from "@platformatic/kafka";
import { offsetCommitV8 } from "@platformatic/kafka/apis";
import { bytesOfText, connect, createService, SILENT, system as machine } from "../../../mod.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { fromNpm } from "../../../tools/servers/install.ts";
import { administer, collect, createTopic, logged, open } from "../test_support/brokers.ts";

const { skip, address, port, url } = await serverOrSkip("kafka");
const plain = `${url}?groups=plain`;
const kafkajs = skip ? undefined : createRequire(import.meta.url)(join(fromNpm("kafkajs@2.2.4"), "kafkajs"));
const client = kafkajs && new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });

async function send(topic: string, messages): Promise<void> {
  const producer = client.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({ topic, messages }).finally(() => producer.disconnect());
}

async function consume(topic: string, groupId: string, { autoCommit = true } = {}) {
  const consumer = client.consumer({ groupId, maxWaitTimeInMs: 100 });
  const got = [];
  const joined = new Promise((resolve) => consumer.on(consumer.events.GROUP_JOIN, resolve));
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    autoCommit,
    eachMessage: ({ message, partition }) => void got.push({ ...message, partition }),
  });
  // If a new cluster has no coordinator yet, `run` resolves, and kafkajs joins later.
  await joined;
  return { got, stop: () => consumer.disconnect(), [Symbol.asyncDispose]: () => consumer.disconnect() };
}

/** Commits for partition 0 from outside the group, as a mirror does. */
async function commit(group: string, name: string, { offset, metadata }): Promise<void> {
  const connection = new Connection("mirror");
  await connection.connect("127.0.0.1", port);
  const partitions = [{
    partitionIndex: 0,
    committedOffset: offset,
    committedLeaderEpoch: -1,
    committedMetadata: metadata,
  }];
  await offsetCommitV8.api.async(connection, group, -1, "", null, [{ name, partitions }]).finally(() =>
    connection.close()
  );
}

const valuesOf = (messages) => messages.map(({ body, value }) => text(body ?? value)).sort();
const inOrder = (values: string) => Array.from(values, (value) => ({ key: "k", value }));
const toEach = (name: string) =>
  [0, 1].map((partition) => ({ partition, key: "k", value: name + partition }));

describe("kafka broker and other clients", { skip }, () => {
  test("a takeover skips no record of a group that has never committed", async () => {
    await createTopic(address, "quiet", { partitions: 2 });
    // Kafka soon forgets a group without members and commits, so the other client stays until muon is there.
    await using before = await consume("quiet", "idle", { autoCommit: false });
    await send("quiet", toEach("a"));
    await using mesh = await connect({
      registry: "memory",
      externalTopics: { quiet: url },
      log: logged().log,
    });
    const got = [];
    await mesh.broker.subscribe("quiet", ({ message }) => void got.push(message), { queue: "idle" });
    await before.stop();
    await until(() => got.length === 2);
    assert.deepEqual(valuesOf(got), ["a0", "a1"]);
  });

  test("muon waits beside kafkajs, takes over, and hands the group back", async () => {
    await createTopic(address, "move", { partitions: 2 });
    await using before = await consume("move", "billing");
    const { lines, log } = logged();
    const system = await machine();
    let ahead = 0;
    const clock = { ...system.clock, now: () => system.clock.now() + ahead };
    await using broker = await open(plain, { log, system: { ...system, clock } });
    // A deploy that is rolled back leaves a queue without commits, which has lost nothing.
    await (await broker.subscribe("move", () => {}, { queue: "billing" })).drain();
    const got = [];
    const subscription = await broker.subscribe("move", ({ message }) => void got.push(message), {
      queue: "billing",
    });
    assert.match(lines.join(), /takes it over when they have left topic=move group=billing/);
    assert.doesNotMatch(lines.join(), /are gone/);
    assert.deepEqual([subscription.problem, subscription.warnings], [undefined, []]);
    ahead = 300_000;
    assert.match(subscription.warnings.join(), /still use the group "billing"/);

    await send("move", toEach("a"));
    await until(() => before.got.length === 2);
    await before.stop();
    await send("move", toEach("b"));
    await until(() => got.length >= 2);
    assert.deepEqual(subscription.warnings, []);
    await subscription.drain();
    await send("move", toEach("c"));
    await using after = await consume("move", "billing");
    await until(() => after.got.length >= 2);
    assert.deepEqual([before.got, got, after.got].map(valuesOf), [["a0", "a1"], ["b0", "b1"], ["c0", "c1"]]);

    await after.stop();
    await administer(address, (admin) => admin.deleteGroups({ groups: ["billing"] }));
    await collect(broker, "move", { queue: "billing" });
    assert.match(lines.join(), /are gone/);
  });

  test("kafkajs repeats nothing after muon has stopped with one key ahead of another", async () => {
    await createTopic(address, "busy");
    const all = Array.from({ length: 60 }, (_, i) => ({ key: i === 20 ? "quick" : "slow", value: `${i}` }));
    await send("busy", all);
    await using broker = await open(plain);
    const got = [];
    const handle = ({ message }) => sleep(30).then(() => void got.push(message));
    const subscription = await broker.subscribe("busy", handle, { queue: "busy", from: "first" });
    await until(() => got.some(({ key }) => key === "quick"));
    await subscription.drain();
    await using after = await consume("busy", "busy");
    await until(() => valuesOf(after.got).includes("59"));
    assert.deepEqual(valuesOf([...got, ...after.got]), all.map(({ value }) => value).sort());
  });

  test("a member that stops does not catch up for ever", async () => {
    await createTopic(address, "behind");
    await send("behind", [...inOrder("1".repeat(200)), { key: "quick", value: "2" }]);
    await using broker = await open(plain);
    const keys = [];
    const handle = ({ message }) => sleep(100).then(() => void keys.push(message.key));
    const subscription = await broker.subscribe("behind", handle, { queue: "behind", from: "first" });
    await until(() => keys.includes("quick"));
    await subscription.drain();
    assert.ok(keys.length < 200);
  });

  for (const [from, expected] of [["new", ["b0", "b1"]], ["first", ["a1", "b0", "b1"]]]) {
    test(`in another client's group, a partition without a commit begins at "${from}"`, async () => {
      await createTopic(address, from, { partitions: 2 });
      await send(from, toEach("a"));
      await commit(from, from, { offset: 1n, metadata: "" });
      await using broker = await open(plain);
      const got = await collect(broker, from, { queue: from, from });
      await send(from, toEach("b"));
      await until(() => expected.every((value) => valuesOf(got).includes(value)));
      assert.deepEqual(valuesOf(got), expected);
    });
  }

  test("muon also waits beside a consumer of Kafka 4's protocol", async () => {
    await createTopic(address, "modern", { partitions: 2 });
    const other = new Consumer({
      clientId: "other",
      bootstrapBrokers: [address],
      groupId: "modern",
      groupProtocol: "consumer",
    });
    const { lines, log } = logged();
    await using broker = await open(plain, { log });
    (await other.consume({ topics: ["modern"], maxWaitTime: 100 })).resume();
    const got = await collect(broker, "modern", { queue: "modern" }).finally(() =>
      sleep(1_500).then(() => other.close(true))
    );
    assert.match(lines.join(), /takes it over when they have left/);
    await send("modern", toEach("a"));
    await until(() => got.length === 2);
  });

  test("a mirrored commit counts without its runs, also if muon.queues was mirrored", async () => {
    await createTopic(address, "mirror");
    await send("mirror", inOrder("1234"));
    await send("muon.queues", [{
      key: "mirror 0123abcd-0000 q",
      value: "0",
      headers: { "Muon-Cluster": "source" },
    }]);
    await commit("q.mirror", "mirror", { offset: 2n, metadata: "muon1 0123abcd 1w1 1d" });
    await using broker = await open(url);
    assert.equal((await broker.queues()).find(({ topic }) => topic === "mirror").waiting, 2);
    const got = await collect(broker, "mirror", { queue: "q" });
    await until(() => valuesOf(got).includes("4"));
    assert.deepEqual(valuesOf(got), ["3", "4"]);
  });

  test("a late commit for a deleted topic skips nothing of the next topic of that name", async () => {
    await using broker = await open(`${url}?partitions=1`);
    await (await broker.subscribe("again", () => {}, { queue: "q" })).drain();
    const [{ topics }] = await administer(
      address,
      (admin) => admin.listConsumerGroupOffsets({ groups: ["q.again"] }),
    );
    await administer(address, (admin) => admin.deleteTopics({ topics: ["again"] }));
    await createTopic(address, "again");
    await send("again", inOrder("123"));
    await commit("q.again", "again", { offset: 2n, metadata: topics[0].partitions[0].metadata });
    const got = await collect(broker, "again", { queue: "q" });
    await until(() => valuesOf(got).includes("3"));
    assert.deepEqual(valuesOf(got), ["1", "2", "3"]);
  });

  test("with ?envelope=marked, JSON that looks like an envelope arrives whole", async () => {
    const bare = '{"Header":{"Subject":"hi"},"Body":""}';
    await using broker = await open(`${url}?envelope=marked&partitions=1`);
    const got = await collect(broker, "mails");
    await send("mails", [{ value: bare }]);
    await until(() => got.length === 1);
    const [{ message }] = await Array.fromAsync(broker.read("mails", {}));
    assert.deepEqual([text(got[0].body), text(message.body)], [bare, bare]);
  });

  test("binary keys and headers and tombstones survive a dead letter, its redrive, and a republish", async () => {
    for (const topic of ["changes", "republished", "forwarded"]) {
      await createTopic(address, topic, { partitions: 5 });
    }
    const records = [
      { key: Buffer.from([0, 0xfe]), value: "1", headers: { lsn: Buffer.from([0x80]) } },
      { key: Buffer.from([0, 0xff]), value: null, headers: { lsn: Buffer.from([0x81]) } },
    ];
    const service = createService({
      name: "feed",
      registry: "memory",
      transport: "memory",
      broker: url,
      log: SILENT,
    });
    const seen = [];
    let mended = false;
    service.subscribe("changes", async (event, ctx) => {
      if (!mended) return { deadLetter: "not yet" };
      await ctx.publish("republished", event, { key: ctx.eventKey });
      seen.push([[...bytesOfText(ctx.eventKey)], [...bytesOfText(ctx.eventHeaders.lsn)], event]);
    }, { queue: "q", tombstones: true });
    await service.start();
    await using _service = { [Symbol.asyncDispose]: () => service.stop() };
    await using broker = await open(url);
    await send("changes", records);
    await until(async () => (await Array.fromAsync(broker.deadLetters)).length === 2, {
      despiteErrors: true,
    });
    mended = true;
    for await (const letter of broker.deadLetters) {
      await broker.publish("forwarded", letter.message);
      await broker.deadLetters.redrive(letter);
    }
    await until(() => seen.length === 2);
    assert.deepEqual(seen.sort(), [[[0, 0xfe], [0x80], 1], [[0, 0xff], [0x81], null]]);

    const [original, republished, forwarded] = await Promise.all(
      ["changes", "republished", "forwarded"].map(async (topic) => {
        await using reader = await consume(topic, `reader-${topic}`);
        await until(() => reader.got.length === 2);
        return reader.got.sort((a, b) => a.key.compare(b.key)).map((
          { key, partition, value, headers },
        ) => [key, partition, value, headers.lsn]);
      }),
    );
    assert.deepEqual(forwarded, original);
    assert.deepEqual(republished.map((row) => row.slice(0, 2)), original.map((row) => row.slice(0, 2)));
  });
});
