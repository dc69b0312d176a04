/** Which deliveries `first` takes for repeats, in every outbox in SQL. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Context, createService, type PublishOptions, SILENT } from "../../../mod.ts";
import { createVirtualSystem, inMemory } from "../../../testing.ts";
import { startAsker } from "./asker.ts";
import type { SqlStorage } from "./storages.ts";
import { type CreateStorage, start } from "./world.ts";

/** Starts a service with one queue on the topics "a" and "b". An event is the id for `first`, or "" for `ctx.eventId`. */
async function startHandler(create: CreateStorage<SqlStorage>) {
  const world = await start(create);
  const results: boolean[] = [];
  const state = { failsOnce: false };
  async function handle(chosen: unknown, ctx: Context): Promise<void> {
    results.push(await world.first(ctx, String(chosen || ctx.eventId)));
    if (!state.failsOnce) return;
    state.failsOnce = false;
    throw new Error("fails after its commit");
  }
  const system = createVirtualSystem({ clock: world.clock });
  const service = createService({ ...inMemory(), name: "shop", system, log: SILENT, uses: [world.events] });
  for (const topic of ["a", "b"]) service.subscribe(topic, handle, { queue: "shop" });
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
    /** Writes the row that an earlier release writes for `ctx.eventId`, too. */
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

  test("first and an earlier release see each other's records, which stop no timer that was due later", async () => {
    await using shop = await startHandler(create);
    await shop.publish("a", { id: "new" });
    assert.equal(await shop.choose("a", "new"), false);
    await shop.choose("a", "old");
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
    assert.equal(await shop.event("paid", "1", { key: "1" }), true);
    assert.equal(await shop.event("paid", "2", { key: "2" }), true);
    assert.equal(await shop.event("paid", "2"), true);
  });

  test("a key belongs to its queue and method, and without a context to its service", async () => {
    await using world = await start(create);
    await using shop = await startAsker(world);
    await using stock = await startAsker(world, { names: ["stock"] });
    for (const expected of [true, false]) {
      for (const node of [shop, stock]) {
        for (const id of [{ key: "1" }, "2"]) {
          assert.equal(await node.call("pay", id), expected);
          assert.equal(await node.call("refund", id), expected);
          assert.equal(await node.withoutContext(id), expected);
        }
        assert.equal(await node.event("paid", "1", { key: "1" }), expected);
        assert.equal(await node.event("reconciled", "1", { key: "1" }), false);
        assert.equal(await node.event("refunded", "1", { key: "1" }), expected);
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
    assert.equal(await shop.call("pay", { key: "1" }), true);
  });

  test("a scope takes over a record without an owner, until that record expires", async () => {
    await using world = await start(create);
    await using shop = await startAsker(world);
    const credit = { key: "1", scope: "credits" };
    // A text in a subscriber writes the same row as earlier releases do.
    assert.equal(await shop.event("paid", "a", "1"), true);
    await world.clock.advance(5);
    assert.equal(await shop.event("paid", "b", credit), false);
    assert.equal(
      (await world.column("SELECT count(*) FROM muon_handled GROUP BY time ORDER BY time DESC")).map(
        Number,
      )[0],
      2,
    );
    assert.equal(await shop.call("pay", credit), false);
    assert.equal(await shop.call("pay", { key: "1", scope: "mails" }), true);
  });

  test("a handler keeps its records when it changes between a text and the other forms of first", async () => {
    await using world = await start(create);
    await using shop = await startAsker(world);
    const forms = { event: () => [], key: (key: string) => [{ key }] };
    for (const [name, formOf] of Object.entries(forms)) {
      const [up, down] = [`${name}-up`, `${name}-down`];
      assert.equal(await shop.event("paid", up, up), true);
      assert.equal(await shop.event("paid", up, ...formOf(up)), false);
      assert.equal(await shop.event("paid", down, ...formOf(down)), true);
      assert.equal(await shop.event("paid", down, down), false);
    }
  });
}
