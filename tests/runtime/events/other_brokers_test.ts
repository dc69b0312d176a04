/** A publisher may have another broker than its subscriber. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { connect, createService, SILENT, topic } from "../../../mod.ts";
import { event, kv } from "../../../os/mod.ts";
import { createOtherBrokerFinder } from "../../../runtime/events/internal/other_brokers.ts";
import { outboxes } from "../../../runtime/events/outboxes.ts";
import { simulate, VirtualClock } from "../../../testing.ts";
import { checkBrokers } from "../../../toolkit/cli/internal/check_events.ts";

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
    await assert.rejects(shop.publish(paid, "1"), { message: /reaches no queue/, notProcessed: false });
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
