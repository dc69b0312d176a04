/** A queue is durable by default. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Service, SILENT, Subscribe } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";

const mailer = (options, handle = () => {}) => {
  @Service("mailer")
  class Mailer {
    @Subscribe("placed", options)
    mail(order) {
      handle(order);
    }
  }
  return Mailer;
};

test("a queue needs a broker that keeps events, unless the program accepts another", async () => {
  const start = async (options) => {
    await using node = createService({ ...inMemory({ isolated: true }), broker: "http", log: SILENT });
    await node.handle(mailer(options)).start();
  };
  await assert.rejects(
    start({ queue: "mail" }),
    /is durable by default.*write durable: false/,
  );
  await start({ queue: "mail", durable: false });
  await start({ everyNode: true });
});

test("a queue keeps the events that are published while no node runs", async () => {
  const memory = { ...inMemory({ isolated: true }), log: SILENT };
  const arrived = Promise.withResolvers();
  const node = () => createService(memory).handle(mailer({ queue: "mail" }, arrived.resolve));
  await using publisher = createService({ ...memory, name: "shop" });
  await publisher.start();
  const first = node();
  await first.start();
  await first.stop();
  await publisher.publish("placed", 7);
  await using second = node();
  await second.start();
  assert.equal(await arrived.promise, 7);
});
