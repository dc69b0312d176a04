/** Which deliveries `first` takes for repeats, in every outbox in SQL. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Context, createService, type Mesh, type PublishOptions, SILENT } from "../../../mod.ts";
import type { TransactionalOutbox } from "../../../os/outbox/internal/open_outbox.ts";
import { createVirtualSystem, inMemory } from "../../../testing.ts";
import { startAsker } from "./asker.ts";
import type { SqlDatabase, SqlStorage } from "./storages.ts";
import { type CreateStorage, start } from "./world.ts";

/** Stores a row without a marker. `first(tx, "text")` in a subscriber has stored such rows under `queue NAME`. */
export function storeRow(
  { transact, events, clock }: SqlDatabase & { readonly clock: { wall(): number } },
  { use, id, handler }: Pick<Mesh, "use"> & { readonly id: string; readonly handler: string },
): Promise<boolean> {
  const { store } = use(events) as unknown as { store: TransactionalOutbox };
  const claim = { common: { id, handler: "none" }, owners: [handler], adopt: false };
  return transact((open) => store.writerIn(open).first({ ...claim, now: Math.floor(clock.wall()) * 1_000 }));
}

/** Starts a service with one queue on the topics "a" and "b". An event is the key for `first`, or "" for none. */
async function startHandler(create: CreateStorage<SqlStorage>) {
  const world = await start(create);
  const results: boolean[] = [];
  const state = { failsOnce: false };
  async function handle(chosen: unknown, ctx: Context): Promise<void> {
    results.push(
      await (chosen
        ? world.first(ctx, String(chosen))
        : world.transact((open) => ctx.use(world.events).first(open))),
    );
    if (!state.failsOnce) return;
    state.failsOnce = false;
    throw new Error("fails after its commit");
  }
  const system = createVirtualSystem({ clock: world.clock });
  const service = createService({ ...inMemory(), name: "shop", system, log: SILENT, uses: [world.events] });
  for (const topic of ["a", "b"]) service.subscribe(topic, handle, { queue: "shop", durable: false });
  await service.start();
  async function resultOf(send: () => Promise<unknown>): Promise<boolean> {
    const count = results.length;
    await send();
    await world.until(() => results.length > count, 10);
    return results[count]!;
  }
  return {
    world,
    state,
    results,
    publish: (topic: string, options: PublishOptions) => resultOf(() => service.publish(topic, "", options)),
    storeCommonRow: (id: string) =>
      storeRow(world, { use: service.use.bind(service), id, handler: "queue shop" }),
    choose: (topic: string, id: string) => resultOf(() => service.publish(topic, id)),
    setTimer: (id: string) =>
      resultOf(() =>
        world.transact((open) => service.use(world.events).publish(open, "a", "", { id, delay: 20 }))
      ),
    [Symbol.asyncDispose]: () => service.stop(),
  };
}

/** Adds the tests for one database. */
export function firstTests(create: CreateStorage<SqlStorage>): void {
  test("first passes a timer each time that it is set under its name, but no second delivery", async () => {
    await using shop = await startHandler(create);
    await shop.setTimer("renew-7");
    await shop.publish("a", { id: "renew-7", delay: 20 });
    shop.state.failsOnce = true;
    await shop.setTimer("renew-7");
    await shop.world.until(() => shop.results.length === 4);
    assert.deepEqual(shop.results, [true, true, true, false]);
  });

  test("first passes the same event id once for each topic, and an id of the program once for all", async () => {
    await using shop = await startHandler(create);
    for (const topic of ["a", "b", "a", "b"]) await shop.publish(topic, { id: "order-1" });
    for (const topic of ["a", "b"]) await shop.choose(topic, "order-2");
    assert.deepEqual(shop.results, [true, true, false, false, true, false]);
  });

  test("a common row stops each event with its id, but no timer that was due later", async () => {
    await using shop = await startHandler(create);
    await shop.storeCommonRow("old");
    assert.equal(await shop.publish("a", { id: "old" }), false);
    assert.equal(await shop.publish("b", { id: "old" }), false);
    assert.equal(await shop.setTimer("old"), true);
  });

  test("first(tx) passes each event once for each queue, also if its id is a key", async () => {
    await using world = await start(create);
    await using shop = await startAsker(world);
    await using stock = await startAsker(world, { names: ["stock"] });
    assert.equal(await shop.event("paid", "1"), true);
    assert.equal(await shop.event("paid", "1"), false);
    assert.equal(await shop.event("refunded", "1"), true);
    assert.equal(await stock.event("paid", "1"), true);
    assert.equal(await shop.event("paid", "1", { key: "1", scope: "a" }), true);
    assert.equal(await shop.event("paid", "2", { key: "2", scope: "a", adopt: true }), true);
    assert.equal(await shop.event("paid", "2"), true);
  });

  test("with adopt, a key also belongs to its queue and method, and without a context to its service", async () => {
    await using world = await start(create);
    await using shop = await startAsker(world);
    await using stock = await startAsker(world, { names: ["stock"] });
    let scopes = 0;
    const inNewScope = () => ({ key: "1", scope: `scope-${scopes++}`, adopt: true });
    for (const expected of [true, false]) {
      for (const node of [shop, stock]) {
        assert.equal(await node.call("pay", inNewScope()), expected);
        assert.equal(await node.call("refund", inNewScope()), expected);
        assert.equal(await node.withoutContext(inNewScope()), expected);
        assert.equal(await node.event("paid", "1", inNewScope()), expected);
        assert.equal(await node.event("reconciled", "1", inNewScope()), false);
        assert.equal(await node.event("refunded", "1", inNewScope()), expected);
      }
    }
  });

  test("all who name a scope share its keys", async () => {
    await using world = await start(create);
    await using shop = await startAsker(world);
    await using stock = await startAsker(world, { names: ["stock"] });
    const credit = { key: "1", scope: "credits" };
    assert.equal(await shop.call("pay", credit), true);
    assert.equal(await shop.call("refund", credit), false);
    assert.equal(await shop.event("paid", "1", credit), false);
    assert.equal(await stock.withoutContext(credit), false);
    assert.equal(await shop.call("pay", { key: "1", scope: "mails" }), true);
    assert.equal(await shop.call("pay", { key: "1", scope: "bills", adopt: true }), true);
  });

  test("a scope takes over a common row", async () => {
    await using world = await start(create);
    await using shop = await startAsker(world);
    const credit = { key: "1", scope: "credits" };
    await storeRow(world, { use: shop.use, id: "1", handler: "queue shop" });
    assert.equal(await shop.event("paid", "b", credit), false);
    assert.equal(await shop.event("paid", "c", { key: "1", scope: "bills", adopt: true }), false);
    assert.equal(await shop.call("pay", credit), false);
    assert.equal(await shop.call("pay", { key: "1", scope: "mails" }), true);
  });
}
