/** The streams, subjects and consumers of other teams on NATS. */
// test: programs
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect, createService } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { shopOptions, unusedName } from "../../../tests/support/company.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { operatorOf } from "../test_support/operator.ts";

const { skip, address } = await serverOrSkip("nats");
const url = `jetstream://${address}`;
const own = { registry: "memory", transport: "memory", broker: url, logLevel: "error" };

describe("other teams on NATS", { skip }, () => {
  test("looking at a subject creates no stream, and a person who follows gets the first event", async () => {
    await using other = await operatorOf(address);
    const streams = () => Array.fromAsync(other.manager.streams.names());
    const before = await streams();
    assert.equal(await runMuon("events price.get", { code: own }), "No stored event matches.\n");
    await using mesh = await connect(own);
    assert.deepEqual(await Array.fromAsync(mesh.read("price.get")), []);
    const events = mesh.read("price.get", { from: "new", follow: true, inspectOnly: true })
      [Symbol.asyncIterator]();
    const first = events.next();
    await Array.fromAsync(mesh.read("price.get"));
    assert.deepEqual(await streams(), before);
    await mesh.publish("price.get", 5);
    assert.equal((await first).value.event, 5);
    await events.return();
    await other.client.publish("price.get", '{"Header":{"Micro-Topic":1}}');
    await other.client.publish("price.get", Uint8Array.of(255));
    assert.match(
      await runMuon("events price.get", { code: own }),
      /5\n.*Header.*\n.*"=\?binary\?B\?\/w==\?="\n$/,
    );
    await assert.rejects(Array.fromAsync(mesh.read("price.get")), /cannot read the delivery/);
  });

  for (const isExternal of [false, true]) {
    test(`a pattern in one stream keeps each event's topic through a dead letter; external: ${isExternal}`, async () => {
      await using other = await operatorOf(address);
      const name = unusedName();
      await other.manager.streams.add({ name, subjects: [`${name}.>`] });
      const options = isExternal ? shopOptions({ [`${name}.>`]: url }).service : { ...own, name: "shop" };
      const got = [];
      await using shop = createService(options).subscribe(`${name}.*.made`, (event, { endpoint }) => {
        got.push(`${event} ${endpoint.slice(name.length)}`);
        if (got.length === 1) return { deadLetter: "a bug" };
      }, { queue: "all", concurrency: 1 });
      await shop.start();
      for (const [n, rest] of ["41.made", "42.paid", "43.made"].entries()) {
        await other.client.publish(`${name}.${rest}`, `${n}`);
      }
      await until(() => got.length === 2);
      const letter = await until(async () => (await Array.fromAsync(shop.deadLetters))[0]);
      assert.equal(letter.topic, `${name}.41.made`);
      await shop.deadLetters.redrive(letter);
      await until(() => got.length === 3);
      assert.deepEqual(got, ["0 .41.made", "2 .43.made", "0 .41.made"]);
      const queues = (await shop.broker.queues()).filter(({ topic }) => topic.startsWith(name));
      assert.deepEqual(queues.map(({ topic, queue }) => [topic, queue]), [[`${name}.*.made`, "all"]]);
    });
  }

  test("a pattern is refused unless one stream has all its subjects", async () => {
    await using mesh = await connect(own);
    const subscribe = (topic) => mesh.broker.subscribe(topic, () => {});
    // A program that asks first must subscribe to each topic.
    assert.equal(mesh.broker.can.wildcard, false);
    for (const topic of ["user.a", "user.b"]) {
      await assert.rejects(subscribe("user.*"), {
        status: "unimplemented",
        message: /no single stream has all subjects of the pattern "user\.\*"/,
      });
      await mesh.publish(topic, 1);
    }
    await assert.rejects(subscribe("user.>"), /no single stream/);
    for (const wrong of ["user.#", "user.a*", "user.>.a"]) {
      await assert.rejects(subscribe(wrong), /would never deliver/);
    }
  });

  test("two subjects of a stream cannot share a queue, also at the first start", async () => {
    await using other = await operatorOf(address);
    const name = unusedName();
    await other.manager.streams.add({ name, subjects: [`${name}.>`] });
    await using shop = createService(shopOptions({ [`${name}.>`]: url }).service);
    for (const end of ["placed", "cancelled"]) {
      shop.subscribe(`${name}.${end}`, () => {}, { queue: "billing" });
    }
    await assert.rejects(shop.start(), /has other subjects/);
  });

  test("a work queue can be joined only from its first event, and the error says so", async () => {
    await using other = await operatorOf(address);
    const name = unusedName();
    await other.manager.streams.add({ name, subjects: [name], retention: "workqueue" });
    await using mesh = await connect(shopOptions({ [name]: url }).mesh);
    await assert.rejects(
      mesh.broker.subscribe(name, () => {}, { queue: "q" }),
      /subscribe with from: "first"/,
    );
    await mesh.broker.subscribe(name, () => {}, { queue: "q", from: "first" });
  });

  test("a consumer that muon cannot continue is refused", async () => {
    await using other = await operatorOf(address);
    const name = unusedName();
    await other.manager.streams.add({ name, subjects: [`${name}.>`] });
    const add = (config) => other.manager.consumers.add(name, { ack_policy: "explicit", ...config });
    await add({ durable_name: "wide" });
    await add({ durable_name: "pushed", filter_subject: `${name}.a`, deliver_subject: "inbox" });
    for (const ack_policy of ["all", "none"]) {
      await add({ durable_name: ack_policy, filter_subject: `${name}.a`, ack_policy });
    }
    await add({ durable_name: "limited", filter_subject: `${name}.a`, max_deliver: 3 });
    await using mesh = await connect(shopOptions({ [`${name}.>`]: url }).mesh);
    const subscribe = (queue, topic = `${name}.a`) => mesh.broker.subscribe(topic, () => {}, { queue });
    await assert.rejects(subscribe("wide"), /has other subjects/);
    await assert.rejects(subscribe("pushed"), /pushes its events/);
    for (const policy of ["all", "none"]) await assert.rejects(subscribe(policy), /has ack_policy.*are lost/);
    await assert.rejects(subscribe("limited"), /has max_deliver 3.*set it to -1/);
    await assert.rejects(
      mesh.broker.deleteQueue(`${name}.a`, "limited"),
      /deletes no queue of the external topic/,
    );
    assert.equal((await other.manager.consumers.info(name, "limited")).name, "limited");
    await assert.rejects(subscribe("a.b"), /a queue is the name of a consumer/);
    await subscribe("wide", `${name}.>`);
    assert.deepEqual((await mesh.broker.queues()).map(({ topic, queue }) => [topic, queue]), [[
      `${name}.>`,
      "wide",
    ]]);
  });

  test("an external subject without a stream has the headers of NATS, in both directions", async () => {
    await using other = await operatorOf(address);
    const got = [];
    await using shop = createService(shopOptions({ "bell.*": `nats://${address}` }).service)
      .subscribe("bell.in", (event, ctx) => void got.push([event, ctx.uniqueEventId]), {
        queue: "q",
        durable: false,
      });
    await shop.start();
    const heard = other.nats.subscribe("bell.out", { max: 1 });
    for (const _ of [1, 2]) other.nats.publish("bell.in", '{"Header":{},"Body":"MQ=="}');
    await other.nats.flush();
    await shop.publish("bell.out", { at: new Date(0) }, { headers: { Team: "a" } });
    const [message] = await Array.fromAsync(heard);
    assert.deepEqual([message.string(), message.headers.get("Team")], [
      '{"at":"1970-01-01T00:00:00.000Z"}',
      "a",
    ]);
    await until(() => got.length === 2);
    assert.deepEqual(got[0][0], { Header: {}, Body: "MQ==" });
    assert.notEqual(got[0][1], got[1][1]);
    await assert.rejects(shop.publish("bell.out", 1, { headers: { Team: "a\r\nb" } }), /no line break/);
  });
});
