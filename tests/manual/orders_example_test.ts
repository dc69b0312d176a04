/** The services of `examples/orders` in virtual time, each on a store of its own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Billing } from "../../examples/orders/billing.ts";
import { Orders } from "../../examples/orders/orders.ts";
import { Shipments } from "../../examples/orders/shipments.ts";
import { connect, createService, fetchHandler, jsonLogger } from "../../mod.ts";
import { workflows } from "../../os/mod.ts";
import { MemoryKv } from "../../os/store/drivers/memory.ts";
import { definePlugin } from "../../plugin.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { defineWeb } from "../../web/site/mod.ts";

const DAY = 86_400_000;

/** A store in memory that no other service shares. */
const ownStore = definePlugin({ kind: "kv", name: "own", create: ({ system }) => new MemoryKv(system) });

/** Starts the services, places an order, and lets some time pass. After a day, the parcel is on its way. */
async function placeOrder(elapsed = DAY) {
  await using stack = new AsyncDisposableStack();
  const clock = new VirtualClock();
  const logs = [];
  const log = jsonLogger((line) => void logs.push(line));
  const options = { ...inMemory({ isolated: true }), system: createVirtualSystem({ clock }), log };
  const create = (more = {}) =>
    stack.use(createService({ ...options, plugins: [ownStore], settings: { kv: "own:" }, ...more }));
  const orders = create({ web: defineWeb() }).handle(Orders);
  const handle = fetchHandler(orders);
  for (const service of [orders, create().handle(Billing), create().handle(Shipments)]) await service.start();
  const mesh = stack.use(await connect(options));
  const order = workflows<Orders>(mesh, "orders").fulfil("o1");
  await order.start({ cents: 900, address: "Rome" });
  await clock.advance(elapsed);
  const services = stack.move();
  return {
    clock,
    order,
    parcel: workflows<Shipments>(mesh, "shipments").ship("o1"),
    request(line, input?) {
      const [method, path] = line.split(" ");
      const init = { method, headers: { "content-type": "application/json" }, body: JSON.stringify(input) };
      return handle(new Request(`http://localhost${path}`, init), { clientAddress: "127.0.0.1" });
    },
    isRecalled: () => logs.some((line) => line.includes("the parcel is recalled")),
    isRefunded: async () => (await mesh.client<Billing>("billing").payment({ order: "o1" }))?.isRefunded,
    [Symbol.asyncDispose]: () => services.disposeAsync(),
  };
}

test("an order is done when its parcel is delivered", async () => {
  await using shop = await placeOrder();
  assert.deepEqual((await shop.order.status()).view, { phase: "shipping" });
  await shop.parcel.send("delivered", { to: "Ada" });
  assert.equal(await shop.order.result(), "Ada");
  assert.deepEqual((await shop.order.status()).view, { phase: "delivered" });
  assert.deepEqual([shop.isRecalled(), await shop.isRefunded()], [false, false]);
});

test("a customer who cancels in time is refunded, and no parcel is sent", async () => {
  await using shop = await placeOrder(19_000);
  assert.deepEqual((await shop.order.status()).view, { phase: "paid" });
  assert.deepEqual(await shop.order.ask("cancel"), { phase: "canceled" });
  await assert.rejects(shop.order.result(), /The customer has canceled/);
  assert.equal(await shop.isRefunded(), true);
  await assert.rejects(shop.parcel.status(), { status: "not_found" });
});

test("the routes place, cancel and show an order, and refuse to cancel one that is on its way", async () => {
  await using shop = await placeOrder();
  const late = await shop.request("POST /orders/o1/cancel");
  assert.deepEqual([late.status, (await late.json()).status], [400, "failed_precondition"]);
  const { view, unread } = await (await shop.request("GET /orders/o1")).json();
  assert.deepEqual([view, unread, await shop.isRefunded()], [{ phase: "shipping" }, [], false]);

  assert.equal((await shop.request("PUT /orders/o2", { cents: 500, address: "Oslo" })).status, 204);
  assert.deepEqual(await (await shop.request("POST /orders/o2/cancel")).json(), { phase: "canceled" });
});

test("an operator who cancels an order recalls its parcel, and refunds", async () => {
  await using shop = await placeOrder();
  await shop.order.cancel();
  await assert.rejects(shop.order.result(), { status: "canceled" });
  assert.deepEqual([shop.isRecalled(), await shop.isRefunded()], [true, true]);
});

test("an order is refunded if its parcel is not delivered within a week", async () => {
  await using shop = await placeOrder();
  await shop.clock.advance(6 * DAY + 20_000);
  assert.equal((await shop.order.status()).state, "failed");
  await assert.rejects(shop.parcel.result(), /The parcel is lost/);
  assert.equal(await shop.isRefunded(), true);
});
