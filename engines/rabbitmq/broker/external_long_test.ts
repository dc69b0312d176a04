/** External topics on RabbitMQ, beside pika. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import { connect, createService } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { python, shopOptions, testExternalTopics, unusedName } from "../../../tests/support/company.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { without } from "../../../tools/programs.ts";
import { foreignClient } from "../test_support/brokers.ts";

const { skip, address, url } = await serverOrSkip("rabbitmq");

async function create(options = { durable: true }, queue = unusedName()) {
  const [exchange, topic] = [unusedName(), unusedName()];
  await using client = await foreignClient(url);
  await client.assertExchange(exchange, "topic");
  await client.assertQueue(queue, options);
  await client.bindQueue(queue, exchange, topic);
  return {
    topic,
    queue,
    exchange,
    url: `${url}?exchange=${exchange}&bind=true`,
    order: { broker: "rabbitmq", address, exchange },
  };
}

describe("external topics on RabbitMQ", { skip: skip || without("python") }, () => {
  testExternalTopics({ create, missing: () => `${url}?exchange=${unusedName()}&bind=true` });

  test("headers set properties, and a handler reads them under the same names", async () => {
    const { topic, queue, url, order } = await create();
    const { service } = shopOptions({ [topic]: url });
    const headers = { correlation_id: "c1", reply_to: "inbox", type: "Bill", app_id: "shop", priority: "5" };
    await using mesh = await connect(shopOptions({ [topic]: url }).mesh);
    await mesh.publish(topic, 1, { id: "e1", headers, contentType: "application/vnd.bill+json" });
    await assert.rejects(mesh.publish(topic, 1, { headers: { priority: "high" } }), /number from 0 to 255/);
    const [{ properties: { timestamp: _, ...properties } }] = await python({ ...order, queue, receive: 1 });
    const expected = {
      ...headers,
      priority: 5,
      content_type: "application/vnd.bill+json",
      message_id: "e1",
      delivery_mode: 2,
    };
    assert.deepEqual(properties, expected);
    await python({ ...order, send: [{ topic, body: "1", properties }] });
    let got;
    await using shop = createService(service).subscribe(topic, (_, ctx) => void (got = ctx.eventHeaders), {
      queue,
    });
    await shop.start();
    assert.deepEqual(await until(() => got), { ...headers, "Content-Type": "application/vnd.bill+json" });
  });

  test("one queue takes the topics of two exchanges, and each method gets its own", async () => {
    const first = await create();
    const second = await create(undefined, first.queue);
    const got = [];
    await using shop = createService(
      shopOptions({ [first.topic]: first.url, [second.topic]: second.url }).service,
    );
    for (const { topic } of [first, second]) {
      shop.subscribe(topic, (event) => void got.push(event === topic), { queue: first.queue });
    }
    await shop.start();
    for (let n = 0; n < 20; n++) for (const { topic } of [first, second]) await shop.publish(topic, topic);
    await until(() => got.length === 40);
    assert.deepEqual(got, Array(40).fill(true));
    assert.deepEqual(await Array.fromAsync(shop.deadLetters), []);
  });

  test("a letter whose routing key is no listed topic is found by its queue", async () => {
    const [own, others] = [await create(), await create()];
    await using client = await foreignClient(url);
    await using running = new AsyncDisposableStack();
    const shops = [];
    for (const { topic, queue, exchange, url } of [others, own]) {
      const shop = running.use(createService(shopOptions({ [topic]: url }).service));
      await shop.subscribe(topic, () => {}, { queue }).start();
      await client.bindQueue(queue, exchange, "stray");
      client.publish(exchange, "stray", Buffer.from("1"));
      await until(() => shop.deadLetters.total === 1);
      shops.push(shop);
    }
    const { deadLetters } = shops.at(-1);
    const letters = await Array.fromAsync(deadLetters);
    assert.deepEqual(letters.map(({ topic, queue }) => [topic, queue]), [["stray", own.queue]]);
    assert.equal(await deadLetters.remove(letters[0]), true);
  });

  test("with dead_letters=reject, the queue's own exchange gets a letter under its routing key, also after a retry", async () => {
    await using client = await foreignClient(url);
    const failed = await create();
    const { topic, queue, exchange, url: at } = await create({
      durable: true,
      deadLetterExchange: failed.exchange,
    });
    await client.bindQueue(failed.queue, failed.exchange, topic);
    const attempts = [];
    const { service } = shopOptions({ [topic]: `${at}&dead_letters=reject` });
    await using shop = createService(service).subscribe(topic, (event, { eventAttempt }) => {
      attempts.push(`${event} ${eventAttempt}`);
      if (event === "later") return { retry: 600_000 };
      throw new Error("a bug");
    }, { queue, retry: { attempts: 2, backoff: 1 } });
    await shop.start();
    for (const body of ["no JSON", '"bad"', '"later"']) client.publish(exchange, topic, Buffer.from(body));
    const letters = await python({ ...failed.order, queue: failed.queue, receive: 2 });
    assert.deepEqual(letters.map(({ body }) => body).sort(), ['"bad"', "no JSON"]);
    assert.deepEqual(attempts.sort(), ["bad 1", "bad 2", "later 1"]);
    assert.deepEqual(await Array.fromAsync(shop.deadLetters), []);
    await shop.stop();
    const { fields, content } = await until(() => client.get(queue));
    assert.deepEqual([fields.routingKey, String(content)], [topic, '"later"']);
  });

  for (
    const [options, refusal] of [
      [{ durable: true, arguments: { "x-queue-type": "stream" } }, /is a stream/],
      [{ durable: true, arguments: { "x-queue-type": "stream", "x-max-age": "7D" } }, /is a stream/],
      [{ durable: false }, /is not durable/],
      [{ durable: true, autoDelete: true }, /has auto-delete/],
      [{ durable: true, arguments: { "x-queue-type": "quorum" } }],
      [{ durable: true, deadLetterExchange: "failed" }],
    ]
  ) {
    test(`a queue with ${JSON.stringify(options)} is ${refusal ? "refused" : "accepted"}`, async () => {
      const { topic, queue, url } = await create(options);
      const start = async (more) => {
        await using shop = createService(shopOptions({ [topic]: url }).service);
        await shop.subscribe(topic, () => {}, { queue, ...more }).start();
      };
      await (refusal ? assert.rejects(start(), refusal) : start());
      await using client = await foreignClient(url.split("?")[0]);
      assert.equal((await client.checkQueue(queue)).queue, queue, "a refusal deletes no queue");
      const isStream = options.arguments?.["x-queue-type"] === "stream";
      await (isStream ? assert.rejects(start({ durable: false }), refusal) : start({ durable: false }));
    });
  }

  test("with bind=false, a queue keeps the bindings of its operator", async () => {
    const [exchange, queue] = [unusedName(), unusedName()];
    await using client = await foreignClient(url);
    await client.assertExchange(exchange, "topic");
    await client.assertQueue(queue);
    for (const key of ["order.paid", "invoice"]) await client.bindQueue(queue, exchange, key);
    const at = `${url}?exchange=${exchange}&bind=false`;
    const { service } = shopOptions({ "order.*": at, invoice: at });
    const send = (...keys) => {
      for (const key of keys) client.publish(exchange, key, Buffer.from(`"${key}"`));
      return client.waitForConfirms();
    };
    const [ofQueue, ofNode] = [[], []];
    await using shop = createService(service)
      .subscribe("order.*", (event) => void ofQueue.push(event), { queue, concurrency: 1 })
      .subscribe("invoice", () => {}, { queue })
      .subscribe("order.*", (event) => void ofNode.push(event), { everyNode: true });
    await shop.start();
    await send("order.sent", "order.paid");
    await until(() => ofQueue.includes("order.paid") && ofNode.length === 2);
    assert.deepEqual(ofQueue, ["order.paid"]);
    await shop.stop();
    await send("order.sent", "order.paid", "invoice");
    assert.equal((await client.checkQueue(queue)).messageCount, 2);
  });

  test("without the option bind, a queue fails the start, and the others work", async () => {
    const { topic, queue, url } = await create();
    const { service } = shopOptions({ [topic]: url.replace("&bind=true", "") });
    await using refused = createService(service).subscribe(topic, () => {}, { queue });
    await assert.rejects(refused.start(), /must say whether muon may bind.*bind=false.*bind=true/);
    const got = [];
    await using shop = createService(service).subscribe(topic, (n) => void got.push(n), { everyNode: true });
    await shop.start();
    await shop.publish(topic, 1);
    await until(() => got.length === 1);
  });

  test("a number that the client has rounded reaches neither the handler nor a dead letter", async () => {
    const { topic, queue, exchange, url: at } = await create();
    const seen = [];
    await using shop = createService({ ...shopOptions({ [topic]: at }).service, namespace: "rounded" })
      .subscribe(topic, (_, { eventHeaders }) => (seen.push(eventHeaders), { deadLetter: "a bug" }), {
        queue,
      });
    await shop.start();
    await using client = await foreignClient(url);
    const [safe, id] = [2n ** 53n - 1n, 590518626939830271n].map((value) => ({ "!": "long", value }));
    client.publish(exchange, topic, Buffer.from("1"), { headers: { safe, id, nested: { ids: [id] } } });
    await until(() => shop.deadLetters.total === 1);
    assert.deepEqual([seen[0].safe, seen[0].id], ["9007199254740991", undefined]);
    const { properties: { headers } } = await until(() => client.get("muon.ns.rounded.muon.dead"));
    assert.deepEqual([headers.safe, headers.id, headers.nested], [2 ** 53 - 1, undefined, undefined]);
  });

  test("with bind=false, a missing queue fails the start, and is not created", async () => {
    const { topic, url } = await create();
    const queue = unusedName();
    for (const _ of [1, 2]) {
      await using shop = createService(
        shopOptions({ [topic]: url.replace("bind=true", "bind=false") }).service,
      );
      await assert.rejects(shop.subscribe(topic, () => {}, { queue }).start(), /does not exist.*bind=true/);
    }
  });

  test("an event comes back through the company's queue for delays, with its topic and its id", async () => {
    await using client = await foreignClient(url);
    const [delay, back] = [unusedName(), unusedName()];
    const { topic, queue, exchange, url: at } = await create({
      deadLetterExchange: "",
      deadLetterRoutingKey: delay,
    });
    await client.assertQueue(delay, {
      messageTtl: 10,
      deadLetterExchange: exchange,
      deadLetterRoutingKey: back,
    });
    await client.bindQueue(queue, exchange, back);
    const other = unusedName();
    const rejecting = `${at}&dead_letters=reject`;
    const seen = [];
    await using shop = createService(shopOptions({ [topic]: rejecting, [other]: rejecting }).service)
      .subscribe(other, () => void seen.push("the other method"), { queue })
      .subscribe(topic, (event, { eventId, uniqueEventId }) => {
        seen.push([event, eventId, uniqueEventId]);
        return seen.length < 3 ? { deadLetter: "not yet" } : undefined;
      }, { queue });
    await shop.start();
    await shop.publish(topic, 5, { id: "e1" });
    await until(() => seen.length === 3);
    assert.deepEqual(seen, Array(3).fill([5, "e1", seen[0][2]]));
  });

  for (
    const [options, refusal] of [
      [{}, /has no dead letter exchange that muon can see/],
      [{ deadLetterExchange: "gone" }, /exchange "gone", which does not exist/],
      [{ deadLetterExchange: "amq.fanout" }],
      [{ deadLetterExchange: "", deadLetterRoutingKey: "failed" }],
      [undefined],
    ]
  ) {
    const kind = options === undefined ? "that muon creates" : `with ${JSON.stringify(options)}`;
    test(`with dead_letters=reject, a queue ${kind} ${refusal ? "is refused" : "gets its letter"}`, async () => {
      const { topic, queue, url } = await create(options);
      const { service, lines } = shopOptions({ [topic]: `${url}&dead_letters=reject` });
      await using shop = createService({ ...service, namespace: unusedName().slice(5).replace(/^/, "n") })
        .subscribe(topic, () => ({ deadLetter: "a bug" }), { queue: options ? queue : unusedName() });
      if (refusal) return await assert.rejects(shop.start(), refusal);
      await shop.start();
      await shop.publish(topic, 1);
      assert.match(
        await until(() => lines.find((line) => line.includes("a bug"))),
        /was rejected to the server/,
      );
      assert.doesNotMatch(lines.join(), /became a dead letter/);
    });
  }

  test("on one virtual host, the queue from before a topic was external is listed once, and neither queue is deleted", async () => {
    const { topic, queue, url: at } = await create();
    const { service, mesh } = shopOptions({ [topic]: at });
    for (const [events, more] of [[3, { externalTopics: {} }], [1, {}]]) {
      const options = { broker: url, ...more };
      await using stopped = createService({ ...service, ...options }).subscribe(topic, () => {}, { queue });
      await stopped.start();
      await stopped.stop();
      await using publisher = await connect({ ...mesh, ...options });
      for (let n = 0; n < events; n++) await publisher.publish(topic, n);
    }
    const muon = (line) => runMuon(`${line} --timeout 60s`, { code: { ...mesh, broker: url } });
    const listed = async () => {
      const { queues, stranded } = JSON.parse(await muon("events --json"));
      return [queues, stranded?.queues].map((all) => all?.filter((one) => one.topic === topic));
    };
    const state = (waiting) => ({ topic, queue, members: 0, waiting });
    assert.deepEqual(await listed(), [[state(1)], [state(3)]]);
    assert.deepEqual((await muon("doctor")).match(new RegExp(`${topic} has 3 events.*`, "g")), [
      `${topic} has 3 events in the queue ${queue} of muon's own broker, although the topic is external`,
    ]);
    assert.match(
      await muon(`events --delete_queue ${queue} --topic ${topic}`),
      /deletes no queue of the external topic/,
    );
    assert.deepEqual(await listed(), [[state(1)], [state(3)]]);
  });

  test("a URL without an exchange is refused", async () => {
    await using mesh = await connect(shopOptions({ orders: url }).mesh);
    await assert.rejects(mesh.publish("orders", 1), /must name its exchange: add \?exchange=NAME/);
  });
});
