import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, Service, SILENT, Subscribe } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";

const CONFLICT = /"billing" and "mailer" both have the queue "orders" of "placed".*sharedQueue: true/;

const FOREIGN = /queue "orders" of "placed" belongs to the service "mailer".*--release orders/;

function services(options) {
  const shared = { ...inMemory({ isolated: true }), log: SILENT, ...options };
  const create = (name, options, { topic = "placed", ...more } = {}) =>
    createService({ ...shared, name, ...more }).subscribe(topic, () => {}, { queue: "orders", ...options });
  return { shared, create };
}

test("a service does not start with a queue that another service has", async () => {
  const { create } = services();
  await using mailer = create("mailer");
  await mailer.start();
  await using billing = create("billing");
  await assert.rejects(billing.start(), FOREIGN);
  for (const args of [["mailer"], ["billing", { queue: "bills" }], ["stock", {}, { topic: "paid" }]]) {
    await using other = create(...args);
    await other.start();
  }
  assert.equal((await mailer.publish("placed", 1)).accepted, 2);
});

test("of two services with one queue that start together, at most one runs", async () => {
  const { create } = services();
  await using mailer = create("mailer");
  await using billing = create("billing");
  const starts = await Promise.allSettled([mailer.start(), billing.start()]);
  assert.match(
    starts.find(({ status }) => status === "rejected")?.reason.message,
    /queue "orders" of "placed" belongs to/,
  );
  assert.equal(starts.filter(({ status }) => status === "fulfilled").length, 1);
});

/** Registers a node of another service whose one method has these queues of "placed". */
function registerNode({ registry }, id, ...queues) {
  const endpoints = queues.map((own_queue) => (
    {
      name: "Stock.Count",
      request: null,
      response: null,
      metadata: { subscriber: "true", topic: "placed", own_queue },
    }
  ));
  const nodes = [{ id, address: `stock:${id}`, metadata: {} }];
  return registry.register({ name: "stock", version: "1", metadata: {}, endpoints, nodes }, { ttl: 60_000 });
}

test("a stopped service keeps its queue, and starts again whoever else runs", async () => {
  const { create, shared } = services();
  await using mesh = await connect(shared);
  {
    await using mailer = create("mailer");
    await mailer.start();
  }
  await using billing = create("billing").subscribe("paid", () => {}, { queue: "bills" });
  await assert.rejects(billing.start(), FOREIGN);
  assert.equal((await mesh.publish("paid", 1)).accepted, 0, "a refused service creates no queue");
  await registerNode(mesh, "1", "orders");
  await using mailer = create("mailer");
  await mailer.start();
});

test("a queue without an owner is refused while any node of another service has it", async () => {
  for (const broker of [{}, { broker: "http" }]) {
    for (
      const nodes of [[["orders"]], [["a"], ["orders"]], [["a", "orders"], ["a"]], [["a", "a"], ["orders"]]]
    ) {
      const { create, shared } = services(broker);
      await using mesh = await connect(shared);
      for (const [index, queues] of nodes.entries()) await registerNode(mesh, `${index + 1}`, ...queues);
      await using billing = create("billing", { durable: !("broker" in broker) });
      await assert.rejects(billing.start(), /"billing" and "stock" both have the queue "orders"/, `${nodes}`);
    }
  }
});

test("with a broker that stores no owners, a queue is refused only while its service runs", async () => {
  const { create } = services({ broker: "http" });
  await using mailer = create("mailer", { durable: false });
  await mailer.start();
  await assert.rejects(create("billing", { durable: false }).start(), CONFLICT);
  await mailer.stop();
  await using billing = create("billing", { durable: false });
  await billing.start();
});

test("sharedQueue in one of two services lets them start in any order", async () => {
  for (const options of [[{ sharedQueue: true }, {}], [{}, { sharedQueue: true }]]) {
    const { create } = services();
    await using mailer = create("mailer", options[0]);
    await using billing = create("billing", options[1]);
    await mailer.start();
    await billing.start();
    assert.equal((await mailer.publish("placed", 1)).accepted, 1);
  }
  assert.throws(
    () => services().create("mailer", { sharedQueue: "yes" }),
    /sharedQueue must be true or false/,
  );
});

test("a queue of the same name on another broker is another queue", async () => {
  const { create } = services();
  await using mailer = create("mailer");
  await mailer.start();
  const metadata = { topic: "paid", own_queue: "orders", durable_on: "redis://elsewhere:6379" };
  const endpoints = [{ name: "Stock.Count", request: null, response: null, metadata }];
  const nodes = [{ id: "1", address: "stock:1", metadata: {} }];
  await mailer.registry.register({ name: "stock", version: "1", metadata: {}, endpoints, nodes }, {
    ttl: 60_000,
  });
  await using billing = create("billing", {}, { topic: "paid" });
  await billing.start();
  assert.equal((await billing.publish("paid", 1)).accepted, 1);
});

test("two classes of one process have a queue only with sharedQueue", async () => {
  const classOf = (name, sharedQueue) => {
    @Service(name)
    class Subscriber {
      @Subscribe("placed", { queue: "orders", sharedQueue })
      handle() {}
    }
    return Subscriber;
  };
  await using refused = createService(services().shared).handle(classOf("billing")).handle(classOf("mailer"));
  await assert.rejects(refused.start(), CONFLICT);
  await using sharing = createService(services().shared).handle(classOf("billing", true)).handle(
    classOf("mailer"),
  );
  await sharing.start();
});
