/** External topics on Kafka, beside librdkafka. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect, createService } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { python, shopOptions, testExternalTopics, unusedName } from "../../../tests/support/company.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { without } from "../../../tools/programs.ts";
import { createTopic } from "../test_support/brokers.ts";

const { skip, address, url } = await serverOrSkip("kafka");
const order = { broker: "kafka", address };

async function create(partitions = 1) {
  const topic = unusedName();
  await createTopic(address, topic, { partitions });
  return { topic, queue: unusedName(), url, order };
}

describe("external topics on Kafka", { skip: skip || without("python") }, () => {
  testExternalTopics({ create, missing: () => url });

  test("with consistent_random, a key has librdkafka's partition, and a tombstone has no value", async () => {
    const { topic, queue } = await create(6);
    const keys = Array.from({ length: 30 }, (_, n) => `größe-${n}`);
    await python({ ...order, send: keys.map((key) => ({ topic, key, body: "1" })) });
    await using mesh = await connect(shopOptions({ [topic]: `${url}?partitioner=consistent_random` }).mesh);
    await Promise.all(keys.map((key) => mesh.publish(topic, null, { key, tombstone: true })));
    const records = await python({ ...order, topic, queue, receive: 60 });
    const placesOf = (body) =>
      records.filter((one) => one.body === body).map(({ key, partition }) => `${key} ${partition}`).sort();
    assert.equal(placesOf(null).length, 30);
    assert.deepEqual(placesOf(null), placesOf("1"));
  });

  test("one queue reads two topics, and muon events shows every record", async () => {
    const [first, second] = [await create(), await create()];
    const { service, mesh } = shopOptions({ [first.topic]: url, [second.topic]: url });
    await python({
      ...order,
      send: [
        ...["1", "<a/>", null].map((body) => ({ topic: first.topic, body, key: "k" })),
        { topic: second.topic, body: "2" },
      ],
    });
    const got = [];
    await using shop = createService(service);
    for (const { topic } of [first, second]) {
      shop.subscribe(topic, (event) => void got.push(event), { queue: first.queue, from: "first" });
    }
    await shop.start();
    await until(() => got.length === 2);
    assert.deepEqual(got.sort(), [1, 2]);
    const lines = (await runMuon(`events ${first.topic} --json`, { code: mesh })).trim().split("\n");
    assert.deepEqual(
      lines.map((line) => JSON.parse(line)).map(({ event, raw, tombstone }) => [event, raw, tombstone]),
      [[1, undefined, undefined], ["<a/>", true, undefined], [null, undefined, true]],
    );
  });

  for (
    const [name, { hasCommit, from, expected }] of Object.entries({
      "in a group with a commit, a partition without a commit begins at its first record": {
        hasCommit: true,
        expected: ["later 0", "later 1", "later 2", "waiting 0", "waiting 1", "waiting 2"],
      },
      'with from: "new", a partition without a commit begins at its end': {
        hasCommit: true,
        from: "new",
        expected: ["later 0", "later 1", "later 2", "waiting 0"],
      },
      "a new group begins at the end": {
        expected: ["later 0", "later 1", "later 2"],
      },
    })
  ) {
    test(name, async () => {
      const { topic, queue } = await create(3);
      const send = (word, partitions) =>
        python({
          ...order,
          send: partitions.map((partition) => ({ topic, partition, body: `"${word} ${partition}"` })),
        });
      await send("handled", [0]);
      if (hasCommit) await python({ ...order, topic, queue, receive: 1 });
      await send("waiting", [0, 1, 2]);
      const { service } = shopOptions({ [topic]: url });
      const got = [];
      await using shop = createService(service)
        .subscribe(topic, (event) => void got.push(event), { queue, from, concurrency: 1 });
      await shop.start();
      await send("later", [0, 1, 2]);
      await until(() => got.filter((event) => event.startsWith("later")).length === 3);
      assert.deepEqual(got.sort(), expected);
    });
  }

  test("a takeover skips no record of a topic without a commit, also after muon has committed in the group", async () => {
    const [{ topic: read, queue }, { topic: unread }] = [await create(), await create()];
    const send = (topic, word) => python({ ...order, send: [{ topic, body: `"${word}"` }] });
    await send(read, "handled");
    await python({ ...order, topic: read, queue, receive: 1 });
    for (const topic of [read, unread]) await send(topic, "waiting");
    for (const topic of [read, unread]) {
      const got = [];
      await using shop = createService(shopOptions({ [topic]: url }).service)
        .subscribe(topic, (event) => void got.push(event), { queue, concurrency: 1 });
      await shop.start();
      await send(topic, "later");
      await until(() => got.includes("later"));
      assert.deepEqual(got, ["waiting", "later"]);
    }
  });

  test("a new queue with two topics is no takeover of its own group", async () => {
    const [{ topic: first, queue }, { topic: second }] = [await create(), await create()];
    const send = (word) =>
      python({ ...order, send: [first, second].map((topic) => ({ topic, body: `"${word}"` })) });
    await send("earlier");
    const got = [];
    await using shop = createService(shopOptions({ [first]: url, [second]: url }).service);
    for (const topic of [first, second]) {
      shop.subscribe(topic, (event) => void got.push(event), { queue, concurrency: 1 });
    }
    await shop.start();
    await send("later");
    await until(() => got.filter((event) => event === "later").length === 2);
    assert.deepEqual(got, ["later", "later"]);
  });

  test("a compressed backlog arrives whole and in order, in a subscription and in a read", async () => {
    const { topic, queue } = await create(2);
    const send = Array.from(
      { length: 3_000 },
      (_, n) => ({ topic, key: `${n % 2}`, partition: n % 2, body: `[${n},"${"x".repeat(3_000)}"]` }),
    );
    await python({ ...order, send, settings: { "compression.type": "zstd", "batch.num.messages": 100 } });
    const got = [[], []];
    await using shop = createService(shopOptions({ [topic]: url }).service)
      .subscribe(topic, ([n]) => void got[n % 2].push(n), { queue, from: "first" });
    await shop.start();
    await until(() => got.flat().length === 3_000);
    const all = [...send.keys()];
    assert.deepEqual(got, [0, 1].map((rest) => all.filter((n) => n % 2 === rest)));
    const read = await Array.fromAsync(shop.read(topic), ({ event }) => event[0]);
    assert.deepEqual(read.sort((a, b) => a - b), all);
  });
});
