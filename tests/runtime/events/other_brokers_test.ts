/** A publisher may have another broker than its subscriber. */
// test: programs
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { connect, createService, SILENT, topic } from "../../../mod.ts";
import { event, kv } from "../../../os/mod.ts";
import { BROKER_ABILITIES } from "../../../runtime/broker/internal/abilities.ts";
import { createOtherBrokerFinder } from "../../../runtime/events/internal/other_brokers.ts";
import { outboxes } from "../../../runtime/events/outboxes.ts";
import { simulate, VirtualClock } from "../../../testing.ts";
import { checkBrokers } from "../../../toolkit/cli/internal/check_events.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";

const [paid, seen, unheard] = ["order.paid", "order.seen", "order.unheard"].map((name) =>
  topic(name, z.string())
);
const brokerName = { name: "broker name", open: (context) => context.brokerName() };
const orders = kv("orders", z.string());

function world(body) {
  return simulate(async (sim) => {
    const [handled, errors] = [[], []];
    let started = 0;
    const log = {
      ...SILENT,
      error: (message, fields) => errors.push({ message, ...fields }),
      with: () => log,
    };
    const start = (name, options, prepare = () => {}) =>
      sim.spawn(`${name} ${started++}`, async (system) => {
        const service = createService({ system, name, registry: "file", log: SILENT, ...options });
        prepare(service);
        await service.start();
        return service;
      }).result;
    const subscribe = (on, options = { everyNode: true }) => (service) =>
      service.subscribe(on, (id) => void handled.push(`${on.name} ${id}`), options);
    await body({ sim, start, subscribe, log, handled, errors });
  }, { seeds: 2 });
}

test("an outbox keeps events for a durable subscriber on another broker, and delays no other event", () =>
  world(async ({ sim, start, subscribe, log, handled, errors }) => {
    const startShipping = () =>
      start("shipping", { broker: "sqlite" }, subscribe(paid, { queue: "shipping" }));
    const shipping = await startShipping();
    await start("viewer", { broker: "sqlite" }, subscribe(unheard, { queue: "viewer", durable: false }));
    await start("audit", { broker: "http" }, subscribe(seen));
    const wrong = await start("orders", { broker: "http", uses: [orders], log });
    for (const id of ["1", "2"]) {
      for (const on of [paid, seen, unheard]) {
        await wrong.use(orders).set(id, id, { publish: event(on, id) });
      }
    }
    await sim.sleep(1_000);
    assert.deepEqual(handled.splice(0), ["order.seen 1", "order.seen 2"]);
    const waiting = errors.filter(({ message }) => message.startsWith("events stay in the outbox, because"));
    assert.deepEqual(waiting.map(({ topic }) => topic), ["order.paid"]);
    assert.match(waiting[0].reason, /subscriber shipping uses sqlite:/);

    await shipping.stop();
    await sim.sleep(10_000);
    await wrong.use(orders).set("3", "3", { publish: event(paid, "3") });
    await sim.sleep(1_000);
    await wrong.stop();
    await startShipping();
    const repaired = await start("orders", { broker: "sqlite", uses: [orders] });
    await sim.sleep(10_000);
    assert.deepEqual(handled, []);
    const [{ misdirected: [{ broker, events }] }] = await repaired.use(outboxes).states();
    assert.equal(events, 3);
    await repaired.use(outboxes).reassign(broker, repaired.use(brokerName));
    await sim.sleep(5_000);
    assert.deepEqual(handled, ["order.paid 1", "order.paid 2", "order.paid 3"]);
  }));

test("every other publisher fails, and the doctor reports the mismatch", () =>
  world(async ({ sim, start, subscribe, log }) => {
    const { registry } = await start(
      "shipping",
      { broker: "sqlite" },
      subscribe(paid, { queue: "shipping" }),
    );
    const findings = async () =>
      checkBrokers([...await registry.getService("shipping"), ...await registry.getService("orders")]);
    assert.deepEqual(await findings(), []);
    await start("orders", { broker: "http" });
    assert.match((await findings())[0].what, /sqlite \(shipping\) and http \(orders\)/);

    const mesh = await sim.spawn(
      "script",
      (system) => connect({ system, registry: "file", broker: "http", log }),
    ).result;
    for (const id of ["1", "2"]) {
      await assert.rejects(mesh.publish(paid, id), /reaches no queue: .* http, .* shipping uses sqlite:/);
    }
    assert.equal((await mesh.publish(unheard, "1")).accepted, 0);
  }));

test("a listener hides no wrong broker, but a queue of a stopped service makes the broker right", () =>
  world(async ({ sim, start, subscribe }) => {
    await start("shipping", { broker: "sqlite:/us.db" }, subscribe(paid, { queue: "shipping" }));
    const shop = await start("orders", { broker: "sqlite:/eu.db", uses: [orders] }, subscribe(paid));
    const refusedCount = async () => {
      await shop.use(orders).set("1", "1", { publish: event(paid, "1") });
      await sim.sleep(2_000);
      return (await shop.use(outboxes).states())[0].refused;
    };
    await assert.rejects(shop.publish(paid, "1"), { message: /reaches no queue/, notProcessed: true });
    assert.deepEqual(await Array.fromAsync(shop.read(paid)), []);
    await assert.rejects(shop.publish(paid, "1", { delay: 1_000 }), { notProcessed: true });
    assert.equal(await refusedCount(), 1);

    const local = await start(
      "billing",
      { broker: "sqlite:/eu.db", registry: "memory" },
      subscribe(paid, { queue: "billing" }),
    );
    await local.stop();
    await sim.sleep(2_000);
    await shop.publish(paid, "2");
    assert.equal(await refusedCount(), 1);
  }));

test("a subscriber counts as elsewhere by its patterns, until it or another subscriber has this broker", async () => {
  const clock = new VirtualClock();
  let services = [];
  const registry = {
    watch: async function* () {
      yield { type: "sync", services };
    },
  };
  const find = createOtherBrokerFinder(registry, { clock, broker: { can: {} }, brokerName: () => "http" });
  const subscriber = (name, topic, broker) => ({
    name,
    nodes: [],
    endpoints: [{ metadata: { topic, durable_on: broker } }],
  });
  const found = async (...records) => {
    services = [null, ...records];
    await clock.advance(2);
    return (await find("order.paid", { maxAge: 1, isUnheard: false }))?.service;
  };
  for (
    const [pattern, expected] of [["order", undefined], ["*.seen", undefined], ["order.*", "a"], [">", "a"]]
  ) {
    assert.equal(await found(subscriber("a", pattern, "sqlite")), expected, pattern);
  }
  assert.equal(
    await found(subscriber("a", "order.paid", "sqlite"), subscriber("b", "order.paid", "http")),
    undefined,
  );
  assert.equal(
    await found(subscriber("a", "order.seen", "sqlite"), subscriber("b", "order.seen", "http")),
    undefined,
  );
  assert.equal(await found(subscriber("c", "order.paid", "sqlite")), "c");
  assert.equal(await found(subscriber("c", "order.paid", undefined)), undefined);
});

/** Returns the service that a publisher finds elsewhere. Each subscriber is `[service, broker, isDurable = true]`. */
async function findElsewhere(broker, subscribers) {
  const services = subscribers.map(([name, address, isDurable = true]) => ({
    name,
    nodes: [{ metadata: { broker: address.split(":")[0] } }],
    endpoints: [{ metadata: { topic: "paid", ...isDurable && { durable_on: address } } }],
  }));
  const registry = {
    watch: async function* () {
      yield { type: "sync", services };
    },
  };
  const find = createOtherBrokerFinder(registry, {
    clock: new VirtualClock(),
    broker: { can: BROKER_ABILITIES[broker.name], ...broker },
    brokerName: () => `${broker.name}://a`,
  });
  return (await find("paid", { maxAge: 1, isUnheard: false }))?.service;
}

const denied = () => Promise.reject(new Error("This account may not list the queues"));

for (
  const broker of [
    { name: "jetstream", queues: denied },
    // Kafka lists only the queues that the account may see.
    { name: "kafka", queues: () => Promise.resolve([]) },
    { name: "googlepubsub" },
    { name: "nats" },
    { name: "nsq" },
    { name: "redis", queues: denied },
  ]
) {
  test(`${broker.name} cannot say which queues it has, so only another kind of broker counts as elsewhere`, async () => {
    const [onSqlite, atOtherAddress] = [["shipping", "sqlite:/events.db"], ["mail", `${broker.name}://b`]];
    assert.equal(await findElsewhere(broker, [onSqlite]), "shipping");
    assert.equal(await findElsewhere(broker, [atOtherAddress]), undefined);
    assert.equal(await findElsewhere(broker, [onSqlite, atOtherAddress]), undefined);
    // On a durable broker, such a subscription is only a listener.
    assert.equal(
      await findElsewhere(broker, [onSqlite, [...atOtherAddress, false]]),
      BROKER_ABILITIES[broker.name].durable ? "shipping" : undefined,
    );
    assert.equal(await findElsewhere(broker, [[...onSqlite, false]]), undefined);
  });
}

test("NATS finds an event for a queue on SQLite, and reaches JetStream by any address", {
  skip: without("nats"),
}, async () => {
  await using server = await startServer("nats");
  const { port } = server;
  const options = { registry: "memory", log: SILENT };
  const handled = [];
  const subscriberOf = (name, broker) =>
    createService({ ...options, name, broker })
      .subscribe(paid, (id) => void handled.push(`${name} ${id}`), { queue: name });
  const publish = async (broker, id) => {
    await using mesh = await connect({ ...options, broker });
    await mesh.publish(paid, id);
  };
  await using shipping = subscriberOf("shipping", `sqlite:${server.setup.folder}/events.db`);
  await shipping.start();
  for (const kind of ["nats", "jetstream"]) {
    await assert.rejects(publish(`${kind}://127.0.0.1:${port}`, "refused"), /shipping uses sqlite:/);
  }

  // The leading zero makes a second address, which muon cannot tell from another server's.
  await using billing = subscriberOf("billing", `jetstream://127.0.0.1:0${port}`);
  await billing.start();
  for (const kind of ["nats", "jetstream"]) await publish(`${kind}://127.0.0.1:${port}`, kind);
  await until(() => handled.includes("billing nats") && handled.includes("billing jetstream"));

  // The registry no longer shows this queue, but JetStream does.
  await billing.stop();
  await publish(`jetstream://127.0.0.1:${port}`, "waits");
});
