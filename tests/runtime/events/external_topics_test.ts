/** External topics in memory, and the options of `publish` for the records of other programs. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as z from "zod";
import { connect, createService, SILENT, topic } from "../../../mod.ts";
import { accountOf, allowAnyone, event, kv } from "../../../os/mod.ts";
import { createMemoryBroker } from "../../../runtime/broker/memory/memory.ts";
import { system } from "../../../preset.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../support/command.ts";

const externalTopics = { orders: "kafka://company.invalid" };
const rows = kv("rows", z.number());
const ACCOUNT = '{"id":"root","scopes":["admin"],"claims":{"aud":"muon","sub":"root"}}';

/** Starts a service. `sent` has the messages of "orders" and "own" as the broker gets them. */
async function shop(options = {}, subscribe = () => {}) {
  const lines = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const broker = createMemoryBroker({ system: await system() });
  // A tombstone needs a key, which only a broker with order takes.
  broker.can = { ...broker.can, ordered: true };
  const sent = [];
  for (const name of ["orders", "own"]) {
    await broker.subscribe(name, ({ message }) => void sent.push({ ...message, body: text(message.body) }));
  }
  const service = createService({
    ...inMemory(),
    name: "shop",
    broker,
    externalTopics,
    log,
    uses: [rows],
    ...options,
  });
  subscribe(service);
  await service.start();
  return Object.assign(service, { sent, lines, raw: broker });
}

const namesOf = ({ header }) =>
  Object.keys(header).filter((name) => !/^(traceparent|Micro-(Id|Topic|Time))$/.test(name));

test("an external topic gets plain JSON, and the other topics keep their bytes", async () => {
  const got = [];
  const orders = topic("orders", z.object({ at: z.date(), note: z.string() }));
  await using service = await shop(
    {},
    (service) =>
      service.subscribe(
        orders,
        (order, { eventTime }) => void got.push([order.at, Date.now() - eventTime < 60_000]),
        { everyNode: true },
      ),
  );
  const order = { at: new Date(0), note: "x".repeat(30_000) };
  await service.publish(orders, order);
  await service.publish("own", { at: new Date(0) });
  await until(() => service.sent.length === 2 && got.length === 1);
  assert.deepEqual(service.sent.map(namesOf), [["Content-Type"], [
    "Content-Type",
    "Muon-Event",
    "Micro-Body-Hash",
  ]]);
  assert.equal(service.sent[0].body, JSON.stringify(order));
  assert.deepEqual(got, [[new Date(0), true]]);
  await assert.rejects(service.publish("orders", new Map()), /Cannot encode the event for orders/);
  await assert.rejects(
    service.use(rows).set("a", 1, { publish: event("orders", new Map()) }),
    /Cannot encode/,
  );
  await assert.rejects(
    service.publish("orders", 1, { delay: 5 }),
    /external topic "orders" keeps no events for later/,
  );
  await assert.rejects(
    service.broker.publish("orders", service.sent[0], { at: 1 }),
    /keeps no events for later/,
  );
});

test("an external topic neither accepts nor carries an account, a token or a fence", async () => {
  const got = {};
  await using service = await shop({ settings: { event_credentials: "keep" } }, (service) => {
    for (const name of ["orders", "own"]) {
      service.subscribe(name, (_, ctx) => void (got[name] = [accountOf(ctx)?.id, ctx.eventHeaders]), {
        everyNode: true,
        interceptors: [allowAnyone],
      });
    }
  });
  const trusted = {
    "Micro-Verified-Account": ACCOUNT,
    "muon-fence": "a@1",
    "muon-owner-token": "t",
    team: "a",
  };
  for (const name of ["orders", "own"]) {
    await service.raw.publish(name, { id: "1", header: trusted, body: utf8("1") });
  }
  await until(() => got.orders && got.own);
  assert.equal(got.own[0], "root");
  assert.deepEqual(got.orders, [undefined, { team: "a" }]);
  delete got.orders;
  await service.raw.publish("orders", { id: "2", header: { AUTHORIZATION: "Bearer t" }, body: utf8("1") });
  assert.deepEqual(await until(() => got.orders), [undefined, {}]);

  service.sent.length = 0;
  await service.broker.publish("orders", { id: "3", header: { ...trusted, cookie: "a" }, body: utf8("1") });
  const options = { metadata: { authorization: "Bearer t" }, headers: { Cookie: "a" } };
  await service.publish("orders", 1, options);
  await service.use(rows).set("a", 1, { publish: event("orders", 1, options) });
  await until(() => service.sent.length === 3);
  assert.deepEqual(service.sent.map(namesOf), [["team"], ["Content-Type"], ["Content-Type"]]);
  assert.equal(service.lines.filter((line) => line.includes("credentials are left out")).length, 1);
});

test("a read of an external topic has no header that muon trusts", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-external-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const options = { ...inMemory(), broker: "sqlite", brokerAddress: join(folder, "events.db"), log: SILENT };
  await using company = await connect(options);
  const header = { "Micro-Verified-Account": ACCOUNT, team: "a" };
  await company.broker.publish("orders", { id: "1", header, body: utf8("1") });
  await using mesh = await connect({ ...options, externalTopics });
  const stored = await Array.fromAsync(mesh.broker.read("orders", { from: "first" }));
  assert.deepEqual(stored.map(({ message }) => message.header), [{ team: "a" }]);
});

for (const name of ["orders", "own"]) {
  for (const way of ["publish", "an outbox"]) {
    test(`${way} writes headers, bytes and tombstones to the topic ${name}`, async () => {
      await using service = await shop();
      const publish = (...args) =>
        way === "publish"
          ? service.publish(...args)
          : service.use(rows).set("a", 1, { publish: event(...args) });
      const [bytes, headers] = [utf8("<a/>"), {
        "content-type": "text/xml",
        Tenant: "ä\n",
        "X-Auth-Token": "secret",
      }];
      const first = publish(name, bytes, { raw: true, headers, metadata: { tenant: "b" } });
      [bytes[1], headers.Tenant] = [0, "changed"];
      await first;
      await publish(name, utf8("1"), { raw: true });
      await publish(name, { a: 1 }, { headers: { "Content-Type": "application/cloudevents+json" } });
      await publish(topic(name, z.object({})), null, { key: "k", tombstone: true });
      await until(() => service.sent.length === 4);
      const own = ({ header }) => Object.fromEntries(namesOf({ header }).map((name) => [name, header[name]]));
      assert.deepEqual(service.sent.map((message) => [message.body, own(message)]), [
        ["<a/>", { "content-type": "text/xml", Tenant: "ä\n" }],
        ["1", { "Content-Type": "application/octet-stream" }],
        ['{"a":1}', { "Content-Type": "application/cloudevents+json" }],
        ["", { "Micro-Tombstone": "true" }],
      ]);
      for (
        const [value, options, message] of [
          [1, { headers: { "micro-verified-account": ACCOUNT } }, /muon reserves that name/],
          [1, { headers: { "X-Micro-Id": "1" } }, /muon reserves that name/],
          [1, { headers: { "Muon-Event": "AQ==" } }, /muon reserves that name/],
          [1, { headers: { n: 1 } }, /must be a text/],
          [1, { headers: new Map([["a", "b"]]) }, /must be an object/],
          [1, { headers: { "Content-Type": "text/xml" } }, /text\/xml/],
          ["text", { raw: true }, /must be a Uint8Array/],
          [1, { raw: "yes" }, /must be a boolean/],
          [1, { key: "k", tombstone: true }, /publish null/],
          [null, { tombstone: true }, /with the option "key"/],
        ]
      ) await assert.rejects(async () => await publish(name, value, options), message);
      assert.equal(service.sent.length, 4);
    });
  }
}

test("the options contentType and headers must not name different content types", async () => {
  await using service = await shop();
  const publish = (headers) => service.publish("own", 1, { contentType: "application/cbor", headers });
  for (const headers of [{ a: "b" }, { "content-type": "application/cbor" }]) await publish(headers);
  await assert.rejects(publish({ "content-type": "application/json" }), /different content types/);
});

for (const way of ["publish", "an outbox"]) {
  test(`in the options of ${way}, an inherited member counts only if it has the option's type`, async () => {
    await using service = await shop();
    const publish = (value, options) =>
      way === "publish"
        ? service.publish("own", value, options)
        : service.use(rows).set("a", 1, { publish: event("own", value, options) });
    await publish(1, new Request("http://localhost/", { headers: { cookie: "a" } }));
    await publish(2, Object.create({ headers: { host: "a", cookie: ["a"] }, raw: {}, tombstone: "yes" }));
    await publish(utf8("3"), Object.create({ headers: { Tenant: "a", Unset: undefined }, raw: true }));
    await publish(null, Object.create({ key: "k", headers: null, tombstone: true }));
    await until(() => service.sent.length === 4);
    assert.deepEqual(service.sent.map((message) => [message.body, ...namesOf(message)]), [
      ["1", "Content-Type"],
      ["2", "Content-Type"],
      ["3", "Content-Type", "Tenant"],
      ["", "Micro-Tombstone"],
    ]);
    await assert.rejects(async () => await publish(1, Object.create({ raw: true })), /must be a Uint8Array/);
  });
}

test("a process without the route leaves an outbox's event for an external topic waiting", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-external-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const settings = { kv: `sqlite:${join(folder, "kv.db")}` };
  {
    await using writer = await shop({ settings });
    writer.raw.publish = () => Promise.reject(new Error("away"));
    await writer.use(rows).set("a", 1, { publish: event("orders", 1) });
  }
  await using stranger = await shop({ settings, externalTopics: {} });
  await until(() =>
    stranger.lines.some((line) => line.includes("waits for a process that lists this topic"))
  );
  await using routed = await shop({ settings });
  await until(() => routed.sent.length === 1);
  assert.deepEqual(stranger.sent, []);
});

test("the command finds the letters from before a topic was external, and asks only the brokers of --topic", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-external-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const own = {
    registry: "memory",
    broker: "sqlite",
    brokerAddress: join(folder, "events.db"),
    logLevel: "error",
  };
  {
    await using before = createService({ ...own, name: "shop", transport: "memory", log: SILENT })
      .subscribe("bell", () => ({ deadLetter: "old" }), { queue: "q" });
    await before.start();
    await before.publish("bell", 1);
    await until(() => before.deadLetters.total === 1);
  }
  const code = { ...own, externalTopics: { bell: "nats://company.invalid", ...externalTopics } };
  assert.match(await runMuon("events --topic bell", { code }), /bell +q +old/);
  assert.match(await runMuon("events --again all --topic bell", { code }), /without that external topic/);
  assert.match(await runMuon("events --discard all --topic bell --yes", { code }), /^Deleted 1 dead letter/);
});

test("each topic has the abilities of its broker, and a broker that is not used is not asked", async () => {
  const options = { registry: "memory", transport: "memory", name: "shop", logLevel: "error" };
  const urls = { "bell.>": "nats://company.invalid", ...externalTopics };
  const start = async (name, how) => {
    await using service = createService({ ...options, externalTopics: urls }).subscribe(name, () => {}, how);
    await service.start();
  };
  await assert.rejects(start("bell.a", { queue: "q" }), /the nats broker does not keep events/);
  await start("own", { everyNode: true });
  await using mesh = await connect({ registry: "memory", logLevel: "error", externalTopics: urls });
  assert.throws(() => mesh.read("bell.a"), /the nats broker does not keep events/);
  await assert.rejects(mesh.broker.subscribe("*", () => {}), /matches the external topic "orders"/);
  await assert.rejects(
    connect({ registry: "memory", externalTopics: { a: "redis://a" } }),
    /must begin with one of/,
  );
  await assert.rejects(
    async () => await connect({ externalTopics: "a=nats://a:secret@b" }),
    ({ message }) => message.includes("must be an object") && !message.includes("secret"),
  );
});
