/** The broker and the transport `rabbitmq`. They share a file, as the server takes seconds to start. */
// test: slow, on node
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { QueueOperator } from "../../../runtime/events/queue_operator.ts";
import { connect, createService, SILENT } from "../../../mod.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { collectDeliveries, messageIdsOf } from "../../../testing/conformance/broker/harness.ts";
import { publishInSequence } from "../../../testing/conformance/broker/sequences.ts";
import { testTransport } from "../../../testing/conformance/transport.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { foreignClient, open, Pinger, rabbitHarness, recordedLog, unique } from "../test_support/brokers.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import transport from "../transport/rabbitmq.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";

const { skip, url, address, port } = await serverOrSkip("rabbitmq");

testBuiltInBroker({
  name: "rabbitmq",
  skip,
  bounded: false,
  create: (settings) => rabbitHarness(url, settings),
});
testTransport({ name: "rabbitmq", skip, create: () => transport({ address: url }) });

describe("rabbitmq broker", { skip }, () => {
  test("another client reads muon's events, and muon keeps a Date", async () => {
    const [topic, got] = [unique(), []];
    await using service = createService({ name: "s", registry: "memory", broker: url, log: SILENT })
      .subscribe(topic, (event) => void got.push(event), { everyNode: true });
    await service.start();
    await using client = await foreignClient(url);
    const { queue } = await client.assertQueue("", { exclusive: true });
    await client.bindQueue(queue, "muon", topic);
    const { id } = await service.publish(topic, { at: new Date(0) }, { metadata: { tenant: "acme" } });
    const { content, properties: { headers, contentType, messageId, deliveryMode } } = await client.get(
      queue,
    );
    assert.deepEqual(
      [text(content), headers.tenant, contentType, messageId, deliveryMode],
      ['{"at":"1970-01-01T00:00:00.000Z"}', "acme", "application/json", id, 2],
    );
    await until(() => got.length === 1);
    assert.deepEqual(got, [{ at: new Date(0) }]);
  });

  test("a queue is bound again after its exchange was deleted, and that is logged", async () => {
    const [exchange, { log, lines }] = [unique(), recordedLog()];
    await using broker = await open(`${url}?exchange=${exchange}`, { log, lease: 1_000 });
    await using client = await foreignClient(url);
    const got = await collectDeliveries(broker, "a", exchange);
    await client.deleteExchange(exchange);
    await until(() => lines.some((line) => line.includes("the exchange was deleted")));
    await until(async () => (await broker.publish("a", messageOf("1"))).accepted === 1, {
      despiteErrors: true,
    });
    await client.unbindQueue(`${exchange}.a`, exchange, "a");
    await until(async () => (await broker.publish("a", messageOf("2"))).accepted === 1, {
      despiteErrors: true,
    });
    await until(() => got.length === 2);
  });

  test("an event of a topic that the queue was bound to earlier does not reach the handler", async () => {
    await using broker = await open(`${url}?queue={queue}`, { namespace: "old" });
    await using later = await open(`${url}?queue={queue}`, { namespace: "old" });
    await (await broker.subscribe("user.created", () => {}, { queue: "mail" })).drain();
    const got = await collectDeliveries(later, "*.deleted.>", "mail");
    for (const topic of ["user.created", "user.deleted.for.good"]) {
      await broker.publish(topic, messageOf(topic));
    }
    await until(() => got.length === 1 && later.deadLetters.total === 1);
    assert.deepEqual(messageIdsOf(got), ["user.deleted.for.good"]);
    const [{ reason }] = await Array.fromAsync(later.deadLetters);
    assert.match(reason, /also bound to "user.created"/);
  });

  test("a foreign message keeps its id, topic and properties through a retry and as a dead letter", async () => {
    const [exchange, got] = [unique(), []];
    await using broker = await open(`${url}?exchange=${exchange}`);
    await using client = await foreignClient(url);
    await broker.subscribe("a.>", (delivery) => (got.push(delivery), { retry: 0 }), {
      queue: exchange,
      retry: { attempts: 2 },
    });
    const headers = { count: 7, bytes: Buffer.from("ä"), table: { a: 1 } };
    for (const topic of ["a", "a.b.c"]) {
      client.publish(exchange, topic, Buffer.from("9007199254740993"), {
        headers,
        replyTo: "me",
        userId: "guest",
      });
    }
    await until(() => broker.deadLetters.total === 1);
    assert.deepEqual(got.map(({ topic, attempt }) => [topic, attempt]), [["a.b.c", 1], ["a.b.c", 2]]);
    assert.deepEqual(got[1].message, got[0].message);
    const { id, header: { "muon-occurrence": occurrence, ...header }, body } = got[0].message;
    assert.match(id, /^\w{32}$/);
    assert.match(occurrence, /^\/\w{16}$/);
    assert.equal(text(body), "9007199254740993");
    assert.deepEqual(header, {
      count: "7",
      bytes: "ä",
      reply_to: "me",
      "Content-Type": "application/json",
      "Micro-Topic": "a.b.c",
    });
    const { properties } = await client.get("muon.dead", { noAck: true });
    assert.deepEqual([properties.replyTo, properties.headers.table], ["me", { a: 1 }]);
  });

  test("?format=micro writes Go Micro's envelope, which every broker reads", async () => {
    const topic = unique();
    await using broker = await open(url);
    await using wrapping = await open(`${url}?format=micro`);
    await using client = await foreignClient(url);
    const got = await collectDeliveries(broker, topic);
    const { queue } = await client.assertQueue("", { exclusive: true });
    await client.bindQueue(queue, "muon", topic);
    await wrapping.publish(topic, { ...messageOf("1"), key: "k" });
    assert.equal(JSON.parse(text((await client.get(queue)).content)).Body, "e30=");
    await until(() => got.length === 1);
    assert.deepEqual([text(got[0].message.body), got[0].message.key], ["{}", "k"]);
  });

  test("an operator's queue is used as it is, and reports that it is full", async () => {
    const [topic, queue] = [unique(), unique()];
    await using client = await foreignClient(url);
    await client.assertQueue(queue, { maxLength: 1, overflow: "reject-publish" });
    await using broker = await open(`${url}?queue={queue}`);
    await (await broker.subscribe(topic, () => {}, { queue })).drain();
    await broker.publish(topic, messageOf("1"));
    await assert.rejects(broker.publish(topic, messageOf("2")), { status: "resource_exhausted" });
    assert.equal((await client.checkQueue(queue)).messageCount, 1);
    await collectDeliveries(broker, `${topic}.a`, queue);
    await assert.rejects(broker.subscribe(`${topic}.*`, () => {}, { queue }), /would share the queue/);
  });

  test("a queue that fills up ends a batch, and other queues do not get the next batch in vain", async () => {
    const [topic, small, large] = [unique(), unique(), unique()];
    await using client = await foreignClient(url);
    await using here = await open(url);
    await client.assertQueue(small, { maxLength: 2, overflow: "reject-publish" });
    await client.assertQueue(large);
    for (const queue of [small, large]) await client.bindQueue(queue, "muon", topic);
    const publish = async (ids: string) => {
      const results = await publishInSequence({ here }, [...ids].map((id) => [topic, messageOf(id)]));
      return results.map((result) => result.reason?.status ?? result.value.id);
    };
    assert.deepEqual(await publish("12345"), ["1", "2", "resource_exhausted", "unavailable", "unavailable"]);
    await client.purgeQueue(large);
    assert.deepEqual(await publish("345"), ["resource_exhausted", "unavailable", "unavailable"]);
    assert.equal((await client.checkQueue(large)).messageCount, 1);
  });

  test("the rest of a batch is not sent on a new channel after its signal is aborted", async () => {
    const [topic, link] = [unique(), await breakableLink(port)];
    await using here = await open(link.address);
    await using there = await open(url);
    const got = await collectDeliveries(there, topic, "q");
    await here.publish(topic, messageOf("before"));
    link.freeze();
    const timeout = new AbortController();
    const options = { signal: timeout.signal, inSequence: { sequence: {}, queued() {} } };
    const results = Promise.allSettled([..."123"].map((id) => here.publish(topic, messageOf(id), options)));
    await new Promise((resolve) => setImmediate(resolve));
    timeout.abort();
    assert.deepEqual((await results).map(({ status }) => status), ["rejected", "rejected", "rejected"]);
    link.cut();
    link.thaw();
    await here.publish(topic, messageOf("after"));
    await until(() => messageIdsOf(got).includes("after"));
    link.kill();
    assert.deepEqual(messageIdsOf(got), ["before", "after"]);
  });

  test("queues are apart whatever dots they have, and so are namespaces", async () => {
    const name = unique();
    await using plain = await open(url);
    await using staging = await open(url, { namespace: name });
    const got = [
      await collectDeliveries(plain, "b.c", name),
      await collectDeliveries(plain, "c", `${name}.b`),
      await collectDeliveries(staging, ">", name),
    ];
    for (const topic of ["b.c", "c"]) await plain.publish(topic, messageOf(topic));
    await staging.publish("c", messageOf("staging"));
    await until(() => got.flat().length === 3);
    assert.deepEqual(got.map(messageIdsOf), [["b.c"], ["c"], ["staging"]]);
    assert.deepEqual((await staging.queues()).map(({ topic }) => topic), [">"]);
  });

  test("a message that the server has given up is a dead letter, and can be delivered again", async () => {
    const namespace = unique();
    await using broker = await open(url, { namespace });
    await using client = await foreignClient(url);
    await (await broker.subscribe("t", () => {}, { queue: "q" })).drain();
    await broker.publish("t", messageOf("1"));
    client.reject(await client.get(`muon.ns.${namespace}.q.t`), false);
    let letter;
    await until(async () => ([letter] = await Array.fromAsync(broker.deadLetters))[0]);
    assert.deepEqual([letter.topic, letter.reason], ["t", "RabbitMQ has given it up: rejected"]);
    const got = await collectDeliveries(broker, "t", "q");
    await broker.deadLetters.redrive(letter);
    await until(() => got.length === 1);
    assert.deepEqual([got[0].topic, got[0].message.id, got[0].attempt], ["t", "1", 1]);
  });

  test("a queue and an exchange that were deleted are created again", async () => {
    const { log, lines } = recordedLog();
    const name = unique();
    await using broker = await open(`${url}?exchange=${name}`, { log });
    await using client = await foreignClient(url);
    const got = await collectDeliveries(broker, "t", name);
    await broker.publish("nobody", messageOf("0"));
    await client.deleteExchange(name);
    assert.equal((await broker.publish("t", messageOf("1"))).accepted, 0);
    await client.deleteQueue(`${name}.t`);
    await until(() => lines.some((line) => line.includes("the queue was lost")));
    await broker.publish("t", messageOf("2"));
    await until(() => got.length === 1);
  });

  test("no event is lost with a connection, and the next server of the address is tried", async () => {
    const [first, second] = [await breakableLink(port), await breakableLink(port)];
    await using broker = await open(`${first.address},${second.address}`, { namespace: unique() });
    const got = await collectDeliveries(broker, "t", "q");
    await broker.publish("t", messageOf("before"));
    first.freeze();
    const published = Array.from({ length: 20 }, (_, i) => broker.publish("t", messageOf(`${i}`)));
    first.kill();
    first.thaw();
    await Promise.all(published);
    await until(() => new Set(messageIdsOf(got)).size === 21);
    await broker[Symbol.asyncDispose]();
    second.kill();
  });

  test("a pause outlasts a lost connection, ends with its queue, and can follow a resume while a handler runs", async () => {
    const namespace = unique();
    const link = await breakableLink(port);
    using _ = { [Symbol.dispose]: () => link.kill() };
    const { log, lines } = recordedLog();
    await using member = await open(link.address, { namespace, log });
    await using operator = await open(url, { namespace });
    const queue = new QueueOperator(operator, { topic: "t", name: "mail" });
    const [got, finished] = [[], Promise.withResolvers()];
    const subscription = await member.subscribe("t", ({ message: { id }, attempt }) => {
      got.push(`${id}:${attempt}`);
      return id === "long" ? finished.promise : undefined;
    }, { queue: "mail" });
    await using client = await foreignClient(url);
    const hasConsumers = async (count) =>
      (await client.checkQueue(`muon.ns.${namespace}.mail.t`)).consumerCount === count;

    await operator.publish("t", messageOf("long"));
    await until(() => got.length === 1);
    assert.match((await queue.pause()).retention, /"expires"/);
    await sleep(500);
    await queue.resume();
    // The server still counts the canceled consumer, which has the running event.
    await until(() => hasConsumers(2));
    await queue.pause();
    finished.resolve();
    await until(() => hasConsumers(0));

    await operator.publish("t", messageOf("held"));
    link.cut();
    await until(() => lines.some((line) => line.includes("events are received again")));
    await until(async () => (await operator.queues())[0].members === 1);
    const [{ paused, waiting }] = await operator.queues();
    assert.deepEqual([paused, waiting, got], [true, 1, ["long:1"]]);
    await queue.resume();
    await until(() => got.length === 2);
    assert.equal(got[1], "held:1");

    await queue.pause();
    await subscription.drain();
    await operator.deleteQueue("t", "mail");
    const later = await collectDeliveries(member, "t", "mail");
    await operator.publish("t", messageOf("new"));
    await until(() => later.length === 1);
  });

  test("a pause stops a busy queue within two seconds, and no event of its backlog loses an attempt", async () => {
    const namespace = unique();
    await using broker = await open(url, { namespace });
    await using other = await open(url, { namespace });
    const queue = new QueueOperator(broker, { topic: "t", name: "mail" });
    const attempts = [];
    let handlerTime = 50;
    const handle = ({ attempt }) => (attempts.push(attempt), sleep(handlerTime));
    for (const member of [broker, other]) {
      await member.subscribe("t", handle, { queue: "mail", concurrency: 4 });
    }
    await Promise.all(Array.from({ length: 1_000 }, (_, n) => broker.publish("t", messageOf(`${n}`))));
    await queue.pause();
    await sleep(2_000);
    const [{ members, waiting }] = await broker.queues();
    assert.ok(waiting > 0);
    assert.deepEqual([members, attempts.length], [2, 1_000 - waiting]);
    handlerTime = 0;
    await queue.resume();
    await until(() => attempts.length === 1_000);
    assert.deepEqual(new Set(attempts), new Set([1]));
  });

  test("a pause is refused for a consumer that does not listen, and where muon does not own the queue", async () => {
    const exchange = unique();
    await using client = await foreignClient(url);
    await using own = await open(`${url}?exchange=${exchange}`);
    const pause = (broker, topic) => new QueueOperator(broker, { topic, name: exchange }).pause();
    const got = await collectDeliveries(own, "t", exchange);
    const { consumerTag } = await client.consume(`${exchange}.t`, () => {});
    await assert.rejects(pause(own, "t"), { detail: /not paused, because 1 of its members may ignore/ });
    await client.cancel(consumerTag);
    await own.publish("t", messageOf("1"));
    await until(() => got.length === 1);

    await using external = await open(`${url}?exchange=${exchange}&bind=true&queue={queue}.{topic}`, {
      external: new Map(),
    });
    await collectDeliveries(external, "x", exchange);
    await assert.rejects(pause(external, "x"), { detail: /does not pause .* on an external topic/ });
    await assert.rejects(client.checkQueue(`muon.signal.${exchange}.x`), /NOT_FOUND/);
  });

  test("what RabbitMQ cannot do is refused", async () => {
    await using broker = await open(url);
    await assert.rejects(broker.subscribe("user/+", () => {}), { status: "unimplemented" });
    await assert.rejects(broker.subscribe("t", () => {}, { from: "first" }), { status: "unimplemented" });
    await assert.rejects(broker.publish("t", messageOf("1"), { at: 2e12 }), { status: "unimplemented" });
    await assert.rejects(broker.publish("ä".repeat(200), messageOf("1")), /at most 255 bytes/);
    for (const queue of ["amq", "muon", "q".repeat(230)]) {
      await assert.rejects(broker.subscribe("t", () => {}, { queue }), /the name of a queue must/);
    }
    for (const header of [{ a: "€".repeat(20_000) }, { ["a".repeat(256)]: "" }, { CC: "other" }]) {
      await assert.rejects(broker.publish("t", { ...messageOf("1"), header }), RefusedMessage);
    }
  });

  test("a start that fails names the cause, and not the password", async () => {
    for (
      const [wrong, expected] of [
        [`amqp://guest:hunter2@${address}`, /RabbitMQ at 127[\d.:]+: it refuses the user or the password/],
        [`amqp://${address}/shop`, /no virtual host "shop"/],
        [`amqp://guest:hunter2@${address}?durable=true`, /Its options are exchange, queue, format/],
      ]
    ) {
      await assert.rejects(
        open(wrong),
        ({ message }) => expected.test(message) && !message.includes("hunter2"),
      );
    }
    const namespace = unique();
    await using client = await foreignClient(url);
    await client.assertExchange(`muon.ns.${namespace}.muon.format.2`, "fanout");
    await assert.rejects(open(url, { namespace }), /written by a later version of muon/);
  });
});

describe("rabbitmq transport", { skip }, () => {
  test("a call fails with the connection to the server, and the node keeps its address", async () => {
    const link = await breakableLink(port);
    const options = { registry: "memory", broker: "memory", namespace: unique(), log: SILENT };
    const started = Promise.withResolvers<void>();
    const service = createService({
      ...options,
      name: "s",
      transport: `amqp://${link.address}`,
      stopTimeout: 0,
    })
      .handle(new Pinger(started.resolve));
    await service.start();
    await using mesh = await connect({ ...options, transport: url });
    const client = mesh.client("s");
    const hanging = assert.rejects(client.hang(), { status: "unavailable" });
    await started.promise;
    link.cut();
    await until(async () => await client.ping() === "pong", { despiteErrors: true });
    await hanging;
    await service.stop();
    link.kill();
  });
});
