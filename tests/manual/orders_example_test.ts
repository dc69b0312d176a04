/** The services of `examples/orders` in virtual time, each on a store of its own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Billing } from "../../examples/orders/billing.ts";
import { Orders } from "../../examples/orders/orders.ts";
import { Shipments } from "../../examples/orders/shipments.ts";
import { connect, createService, jsonLogger } from "../../mod.ts";
import { workflows } from "../../os/mod.ts";
import { MemoryKv } from "../../os/store/drivers/memory.ts";
import { definePlugin } from "../../plugin.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";

const DAY = 86_400_000;

/** A store in memory that no other service shares. */
const ownStore = definePlugin({ kind: "kv", name: "own", create: ({ system }) => new MemoryKv(system) });

/** Starts the services, and places an order whose parcel is then on its way. */
async function placeOrder() {
  await using stack = new AsyncDisposableStack();
  const clock = new VirtualClock();
  const logs = [];
  const log = jsonLogger((line) => void logs.push(line));
  const options = { ...inMemory({ isolated: true }), system: createVirtualSystem({ clock }), log };
  for (const Class of [Orders, Billing, Shipments]) {
    await stack.use(createService({ ...options, plugins: [ownStore], settings: { kv: "own:" } })).handle(
      Class,
    ).start();
  }
  const mesh = stack.use(await connect(options));
  const order = workflows<Orders>(mesh, "orders").fulfil("o1");
  await order.start({ cents: 900, address: "Rome" });
  await clock.advance(DAY);
  const services = stack.move();
  return {
    clock,
    order,
    parcel: workflows<Shipments>(mesh, "shipments").ship("o1"),
    isRecalled: () => logs.some((line) => line.includes("the parcel is recalled")),
    isRefunded: async () => (await mesh.client<Billing>("billing").payment({ order: "o1" }))?.isRefunded,
    [Symbol.asyncDispose]: () => services.disposeAsync(),
  };
}

test("an order is done when its parcel is delivered", async () => {
  await using shop = await placeOrder();
  await shop.parcel.send("delivered", { to: "Ada" });
  assert.equal(await shop.order.result(), "Ada");
  assert.deepEqual([shop.isRecalled(), await shop.isRefunded()], [false, false]);
});

test("canceling an order recalls its parcel, and refunds", async () => {
  await using shop = await placeOrder();
  await shop.order.cancel();
  await assert.rejects(shop.order.result(), { status: "canceled" });
  assert.deepEqual([shop.isRecalled(), await shop.isRefunded()], [true, true]);
});

test("an order is refunded if its parcel is not delivered within a week", async () => {
  await using shop = await placeOrder();
  await shop.clock.advance(6 * DAY);
  assert.match((await shop.order.status()).reason!, /The parcel is lost/);
  assert.equal(await shop.isRefunded(), true);
});
