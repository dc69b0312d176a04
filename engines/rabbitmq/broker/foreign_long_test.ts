/** The queues, exchanges and messages of other programs on RabbitMQ. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { deflateSync, gzipSync } from "node:zlib";
import { createService, SILENT } from "../../../mod.ts";
import { bytesOfText } from "../../../runtime/base/util/binary_text.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { collectDeliveries, messageIdsOf } from "../../../testing/conformance/broker/harness.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { foreignClient, open, recordedLog, unique } from "../test_support/brokers.ts";

const { skip, url, port } = await serverOrSkip("rabbitmq");

/** Another team's exchange and queue, which have the same name. The queue is bound to `a`, `b` and `c`. */
async function team(type = "topic") {
  const queue = unique();
  const client = await foreignClient(url);
  await client.deleteQueue("muon.dead");
  await client.assertExchange(queue, type);
  await client.assertQueue(queue, { arguments: { "x-queue-type": "quorum" } });
  for (const topic of "abc") await client.bindQueue(queue, queue, topic);
  const address = `${url}?exchange=${queue}&queue={queue}`;
  return Object.assign(client, {
    queue,
    address,
    service: () => createService({ name: "s", registry: "memory", broker: address, log: SILENT }),
    send: (topic, id, headers = {}) =>
      client.publish(queue, topic, Buffer.from(`"${id}"`), { messageId: id, headers }),
  });
}

describe("a queue with several bindings", { skip }, () => {
  test("each method gets its topic once, while services start and stop", async () => {
    await using other = await team();
    const sent = Array.from({ length: 900 }, (_, i) => `${"abc"[i % 3]}${i}`);
    for (const id of sent) other.send(id[0], id);
    const got = [];
    while (got.length < sent.length) {
      const goal = Math.min(sent.length, got.length + 150);
      await using service = other.service();
      for (const topic of "abc") {
        service.subscribe(topic, async (event, { eventAttempt }) => {
          got.push(`${topic} ${event} ${eventAttempt}`);
          await sleep(topic === "a" ? 40 : 1);
        }, { queue: other.queue, concurrency: 8 });
      }
      await service.start();
      await until(() => got.length >= goal);
    }
    assert.deepEqual(got.sort(), sent.map((id) => `${id[0]} ${id} 1`).sort());
    for (const queue of [other.queue, "muon.dead"]) {
      assert.equal((await other.checkQueue(queue)).messageCount, 0);
    }
  });

  test("events wait for a subscription that joins late or has left, and only strays become letters", async () => {
    await using other = await team();
    await using broker = await open(other.address);
    for (const topic of "abc") other.send(topic, topic);
    const a = await collectDeliveries(broker, "a", other.queue);
    await sleep(300);
    const b = [];
    const join = () => broker.subscribe("b", (delivery) => void b.push(delivery), { queue: other.queue });
    const first = await join();
    await until(() => b.length === 1);
    await first.drain();
    other.send("b", "b2");
    other.send("x", "a2", { CC: ["a"] });
    other.sendToQueue(other.queue, Buffer.from("1"), { messageId: "plain" });
    await until(() => broker.deadLetters.total === 2);
    await join();
    await until(() => b.length === 2);
    assert.deepEqual([messageIdsOf(a), messageIdsOf(b), b[1].attempt], [["a", "a2"], ["b", "b2"], 1]);
    assert.deepEqual(messageIdsOf(await Array.fromAsync(broker.deadLetters)).sort(), ["c", "plain"]);
  });

  test("a subscription that leaves does not interrupt another's event, and deleting its topic keeps the queue", async () => {
    await using other = await team();
    await using broker = await open(other.address);
    const { queue } = other;
    const finish = Promise.withResolvers();
    const got = [];
    other.send("b", "b");
    await other.waitForConfirms();
    const a = await broker.subscribe("a", () => {}, { queue });
    const b = await broker.subscribe("b", (delivery) => (got.push(delivery), finish.promise), { queue });
    await until(() => got.length === 1);
    await a.drain();
    finish.resolve();
    await b.drain();
    assert.equal(await broker.deleteQueue("a", queue), true);
    for (const topic of "ab") other.send(topic, topic);
    await other.waitForConfirms();
    const left = (await broker.queues()).filter((state) => state.queue === queue);
    assert.deepEqual([messageIdsOf(got), left.map(({ topic, waiting }) => [topic, waiting])], [["b"], [[
      "b",
      1,
    ]]]);
  });

  test("from a fanout exchange, the only topic gets messages without a routing key, and no other topic", async () => {
    await using other = await team("fanout");
    await using broker = await open(other.address);
    const got = await collectDeliveries(broker, "a", other.queue);
    other.send("", "plain");
    other.send("b", "b");
    await until(() => got.length === 1 && broker.deadLetters.total === 1);
    assert.deepEqual(messageIdsOf(got), ["plain"]);
    assert.match((await Array.fromAsync(broker.deadLetters))[0].reason, /fanout exchange, subscribe to ">"/);
  });
});

describe("other programs on RabbitMQ", { skip }, () => {
  test("a pattern on a direct exchange is refused, unless an operator has bound the queue", async () => {
    await using other = await team("direct");
    const { log, lines } = recordedLog();
    await using broker = await open(other.address, { log });
    await assert.rejects(collectDeliveries(broker, "*", unique()), /has the type direct/);
    const got = await collectDeliveries(broker, "*", other.queue);
    other.send("a", "a");
    await until(() => got.length === 1);
    assert.match(lines.join(), /knows no patterns/);
  });

  test("with ?envelope=marked, JSON that looks like an envelope arrives whole", async () => {
    const bare = '{"Header":{"Subject":"hi"},"Body":""}';
    await using other = await team();
    await using broker = await open(`${other.address}&envelope=marked`);
    await broker.subscribe("a", ({ message }) => ({ deadLetter: text(message.body) }), {
      queue: other.queue,
    });
    other.publish(other.queue, "a", Buffer.from(bare));
    await until(() => broker.deadLetters.total === 1);
    const [{ reason, message }] = await Array.fromAsync(broker.deadLetters);
    assert.deepEqual([reason, text(message.body)], [bare, bare]);
  });

  test("the count of dead letters is 0 after an operator has deleted their queues", async () => {
    await using other = await team();
    await using broker = await open(other.address);
    const subscription = await broker.subscribe("a", () => ({ deadLetter: "no" }), { queue: other.queue });
    other.send("a", "1");
    await until(() => broker.deadLetters.total === 1);
    await subscription.drain();
    for (const queue of ["muon.dead", "muon.expired"]) await other.deleteQueue(queue);
    await broker.deadLetters.refreshSize();
    assert.equal(broker.deadLetters.size, 0);
  });

  test("a handler gets properties, binary headers and decompressed bodies, also in a retry", async () => {
    await using other = await team();
    const got = [];
    await using service = other.service().subscribe("a", (event, { eventAttempt, eventHeaders }) => {
      if (eventAttempt === 1) return { retry: 0 };
      got.push([event, eventHeaders]);
    }, { queue: other.queue });
    await service.start();
    const properties = {
      contentType: "application/vnd.masstransit+json",
      correlationId: "c",
      replyTo: "r",
      type: "t",
      headers: { bytes: Buffer.of(255) },
    };
    for (
      const [contentEncoding, encode] of [["gzip:UTF-8", gzipSync], ["deflate", deflateSync], [
        "utf-8",
        Buffer.from,
      ]]
    ) {
      other.publish(other.queue, "a", encode("7"), { ...properties, contentEncoding });
    }
    await until(() => got.length === 3);
    for (const [event, { correlation_id, reply_to, type, bytes }] of got) {
      assert.deepEqual([event, correlation_id, reply_to, type, ...bytesOfText(bytes)], [
        7,
        "c",
        "r",
        "t",
        255,
      ]);
    }
  });

  test("a compressed body that is too large or damaged becomes a dead letter as it is", async () => {
    await using other = await team();
    await using broker = await open(other.address, { maxMessage: 1_000 });
    const got = await collectDeliveries(broker, "a", other.queue);
    const bodies = {
      fits: gzipSync(Buffer.alloc(1_000)),
      large: gzipSync(Buffer.alloc(1_001)),
      damaged: Buffer.from("{}"),
    };
    for (const [messageId, body] of Object.entries(bodies)) {
      other.publish(other.queue, "a", body, { messageId, contentEncoding: "gzip" });
    }
    await until(() => got.length === 1 && broker.deadLetters.total === 2);
    const [large, damaged] = await Array.fromAsync(broker.deadLetters);
    assert.match(large.reason, /more than 1000 bytes/);
    assert.match(damaged.reason, /cannot be decompressed/);
    assert.deepEqual([messageIdsOf(got), Buffer.from(large.message.body)], [["fits"], bodies.large]);
  });

  test("?connection_timeout= and ?heartbeat= say when a server counts as silent", async () => {
    const silent = await breakableLink(port);
    const link = await breakableLink(port);
    const { log, lines } = recordedLog();
    silent.freeze();
    const opening = open(`${silent.address},${link.address}?connection_timeout=500&heartbeat=1`, { log });
    // The defaults would need 5 s to connect, and at least 10 s to notice the silence.
    await using broker = await Promise.race([opening, sleep(4_500)]);
    assert.ok(broker);
    link.freeze();
    await sleep(6_000);
    assert.match(lines.join(), /Heartbeat timeout/);
    silent.kill();
    link.kill();
  });
});
