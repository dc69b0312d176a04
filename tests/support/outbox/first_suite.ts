/** Which deliveries `first` takes for repeats, in every outbox in SQL. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Context, createService, type PublishOptions, SILENT } from "../../../mod.ts";
import { createVirtualSystem, inMemory } from "../../../testing.ts";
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
}
