/** Which transactions wait for each other in an outbox on a server, and what they leave. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { event } from "../../../os/mod.ts";
import type { SqlStorage } from "./storages.ts";
import { type CreateStorage, DAY, down, numbers, start } from "./world.ts";

const TIMERS = "SELECT id FROM muon_outbox WHERE refused LIKE '% until %' ORDER BY id";
const timer = (id: string) => event("a", id, { id, delay: DAY });

async function startShop(create: CreateStorage<SqlStorage>) {
  const world = await start(create);
  const shop = await world.process("a");
  await shop.state();
  return { ...world, shop, outbox: shop.mesh.use(world.events) };
}

/** Adds the tests for one database. */
export function lockTests(create: CreateStorage<SqlStorage>): void {
  test("concurrent transactions that set or move one timer leave one, and only one of them cancels it", async () => {
    await using world = await startShop(create);
    const { shop } = world;
    for (const _round of ["set", "move"]) {
      await Promise.all(numbers(6).map((word) => shop.write("a", word, { id: "trial", delay: DAY })));
      assert.deepEqual(await world.column(TIMERS), ["trial"]);
    }
    const canceled = await Promise.all(numbers(6).map(() => shop.cancel("a", "trial")));
    assert.deepEqual([canceled.filter(Boolean).length, await world.column(TIMERS)], [1, []]);
  });

  test("a cancellation waits for a transaction that moves the timer, and deletes the moved timer", async () => {
    await using world = await startShop(create);
    await world.shop.write("a", "x", { id: "trial", delay: DAY });
    let canceled: Promise<boolean> | undefined;
    await world.transact(async (open) => {
      await world.outbox.publishAll(open, [timer("trial")]);
      canceled = world.shop.cancel("a", "trial");
      for (const _roundTrip of numbers(20)) await world.pause!();
    });
    assert.deepEqual([await canceled, await world.column(TIMERS)], [true, []]);
  });

  test("concurrent calls within one transaction keep their order, and leave one timer", async () => {
    await using world = await startShop(create);
    await world.transact((open) =>
      Promise.all([
        world.outbox.publish(open, "a", "0", { key: "ada" }),
        world.outbox.publish(open, "a", "1"),
        world.outbox.publishAll(open, [timer("trial"), timer("trial")]),
        world.outbox.publishAll(open, [timer("trial")]),
      ])
    );
    await world.until(() => world.shop.heard.length === 2);
    assert.deepEqual([world.shop.heard, await world.column(TIMERS)], [numbers(2), ["trial"]]);
  });

  test("a call that needs fewer statements does not overtake an earlier call of its transaction", async () => {
    await using world = await startShop(create);
    await world.transact((open) =>
      Promise.all([
        world.outbox.publishAll(open, [timer("trial"), event("a", "0", { key: "ada" })]),
        world.outbox.publish(open, "a", "1", { key: "ada" }),
      ])
    );
    await world.until(() => world.shop.heard.length === 2);
    assert.deepEqual(world.shop.heard, numbers(2));
  });

  test("concurrent calls within one transaction set and cancel a timer in their order", async () => {
    await using world = await startShop(create);
    const [, canceledAfter, canceledBefore] = await world.transact((open) =>
      Promise.all([
        world.outbox.publishAll(open, [timer("canceled")]),
        world.outbox.cancelEvent(open, "a", "canceled"),
        world.outbox.cancelEvent(open, "a", "kept"),
        world.outbox.publishAll(open, [timer("kept")]),
      ])
    );
    assert.deepEqual([canceledAfter, canceledBefore, await world.column(TIMERS)], [true, false, ["kept"]]);
  });

  test("publishAll takes keys and timers in opposite orders without a deadlock", async () => {
    await using world = await startShop(create);
    for (const events of [numbers(20).map((key) => event("a", key, { key })), numbers(20).map(timer)]) {
      const pending: Promise<unknown>[] = [];
      // Without a common order, both would hold half of the locks by the time this transaction ends.
      await world.transact(async (open) => {
        await world.outbox.publishAll(open, [events[10]!]);
        for (const list of [events, events.toReversed()]) {
          pending.push(world.transact((other) => world.outbox.publishAll(other, list)));
        }
        for (const _roundTrip of numbers(50)) await world.pause!();
      });
      await Promise.all(pending);
    }
    await world.until(() => world.shop.heard.length === 41);
    const batches = [world.shop.heard.slice(1, 21), world.shop.heard.slice(21)];
    assert.deepEqual(batches.sort(), [numbers(20), numbers(20).toReversed()]);
    assert.equal((await world.column(TIMERS)).length, 20);
  });

  test("a transaction that has moved and canceled timers delays nobody who has other timers, keys and ids", async () => {
    await using world = await startShop(create);
    const { shop, outbox } = world;
    for (const id of ["b-moved", "d-canceled", "f-gone", "c"]) await shop.write("a", id, { id, delay: DAY });
    await shop.cancel("a", "f-gone");
    await shop.write("a", "fired", { id: "h-fired", delay: 1 });
    await world.until(() => shop.heard.includes("fired"));
    await world.transact(async (open) => {
      await outbox.publishAll(open, [
        ...["b-moved", "f-gone"].map(timer),
        event("a", "x", { key: "ada", delay: DAY }),
      ]);
      const canceled = [];
      for (const id of ["d-canceled", "h-fired", "unknown"]) {
        canceled.push(await outbox.cancelEvent(open, "a", id));
      }
      assert.deepEqual(canceled, [true, false, false]);
      await outbox.first(open, { key: "b", scope: "tests" });
      for (const id of ["a", "c", "e", "g", "z"]) {
        await shop.write("a", id, { id, delay: DAY });
        await shop.write("a", id, { key: "ada" });
        assert.equal(await world.first(shop.mesh, id), true);
      }
      await world.until(() => shop.heard.includes("z"));
    });
    assert.equal((await shop.state()).refused, 0);
  });

  test("a backlog keeps its order when an event fails, or an earlier transaction commits, while pages are read ahead", async () => {
    await using world = await start(create);
    const committed = Promise.withResolvers<void>();
    let failures = 1;
    const shop = await world.process("a", (_, word) => {
      if (word === "150" && failures-- > 0) return down();
      return word === "50" ? committed.promise : undefined;
    });
    const outbox = shop.mesh.use(world.events);
    await world.transact(async (slow) => {
      await outbox.publish(slow, "a", "early", { key: "ada" });
      await world.transact((open) => outbox.publishAll(open, numbers(350).map((word) => event("a", word))));
      await world.until(() => shop.tried.length > 50, 1);
    });
    await shop.write("a", "late", { key: "ada" });
    committed.resolve();
    await world.until(() => shop.heard.length >= 352, 1);
    const isNumber = (word: string): boolean => /^\d/.test(word);
    assert.deepEqual(shop.heard.filter(isNumber), numbers(350));
    assert.deepEqual(shop.heard.filter((word) => !isNumber(word)), ["early", "late"]);
  });

  test("the relay deletes old ids and goes on while a transaction holds the old lock of a timer", async () => {
    await using world = await startShop(create);
    await world.shop.write("a", "x", { id: "trial", delay: 1 });
    await world.until(() => world.shop.heard.length === 1);
    await world.transact(async (open) => {
      await world.outbox.cancelEvent(open, "a", "trial");
      world.clock.block(31 * DAY);
      for (const word of numbers(2)) {
        await world.shop.write("a", word);
        await world.until(() => world.shop.heard.includes(word));
      }
      assert.equal(await world.first(world.shop.mesh, "open"), true);
    });
  });
}
