import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, jsonLogger, MuonError } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { VirtualClock } from "../../testing.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { withStore } from "../../tests/support/stores.ts";
import { table } from "../mod.ts";
import { MemoryKv } from "../store/drivers/memory.ts";

const Order = z.object({ customer: z.string(), cents: z.number() });

describe("the readiness of a table", () => {
  /** Opens a table on a store whose builds of indexes end as `store.build` says. */
  async function open({ unindexed = true, unique = [] } = {}) {
    const [clock, lines] = [new VirtualClock(), []];
    const store = { build: () => Promise.resolve(), builds: 0 };
    class Building extends MemoryKv {
      can = { ...this.can, unindexed };
      index = () => (store.builds++, store.build("index"));
      addUnique = () => store.build("addUnique");
    }
    const mesh = await connect({
      ...withStore({ kv: "building:" }, createVirtualSystem({ clock })),
      plugins: [definePlugin({ kind: "kv", name: "building", create: ({ system }) => new Building(system) })],
      log: jsonLogger((line) => lines.push(line)),
    });
    const rows = mesh.use(table("orders", Order, { index: ["cents"], unique }));
    async function check() {
      const result = rows.ready().then(() => "ready", (error) => error.detail);
      await clock.advance(6_000);
      return await result;
    }
    return { store, clock, lines, check, [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() };
  }
  const endless = () => new Promise(() => {});
  const failing = (status) => () => Promise.reject(new MuonError(status, "the build has failed"));

  for (const unique of [[], ["customer"]]) {
    test(`waits for the first build, and for no later build, with ${unique.length} unique fields`, async () => {
      await using world = await open({ unique });
      const { store, clock, check } = world;
      store.build = endless;
      assert.notEqual(await check(), "ready");
      store.build = () => Promise.resolve();
      assert.equal(await check(), "ready");
      for (const build of [endless, failing("unavailable"), endless]) {
        await clock.advance(60_000);
        Object.assign(store, { build, builds: 0 });
        assert.deepEqual([await check(), await check()], ["ready", "ready"]);
        assert.ok(store.builds > 0);
      }
    });
  }

  for (const method of ["index", "addUnique"]) {
    test(`names a build as the cause of its wait, in ${method}`, async () => {
      await using world = await open({ unique: ["customer"] });
      world.store.build = (called) => called === method ? endless() : Promise.resolve();
      assert.match(
        await world.check(),
        /^An index of the table orders is not complete yet.*open transaction/,
      );
      world.store.build = failing("unavailable");
      await world.clock.advance(60_000);
      assert.equal(await world.check(), "the build has failed");
    });
  }

  test("stays if a later build fails, and the log says so once", async () => {
    await using world = await open();
    assert.equal(await world.check(), "ready");
    world.store.build = failing("internal");
    for (let n = 0; n < 2; n++) {
      await world.clock.advance(60_000);
      assert.equal(await world.check(), "ready");
    }
    assert.equal(world.lines.filter((line) => /an index is missing.*has failed/.test(line)).length, 1);
  });

  test("ends while a unique field cannot be restored, also if the store says so late", async () => {
    await using world = await open({ unique: ["customer"] });
    const { store, clock, check } = world;
    assert.equal(await check(), "ready");
    await clock.advance(60_000);
    store.build = () =>
      new Promise((resolve) => clock.after(1_000, resolve)).then(failing("failed_precondition"));
    await check();
    assert.deepEqual([await check(), await check()], Array(2).fill("the build has failed"));
    store.build = () => Promise.resolve();
    assert.equal(await check(), "ready");
  });

  test("waits for each build if the store cannot search without the index", async () => {
    await using world = await open({ unindexed: false });
    assert.equal(await world.check(), "ready");
    await world.clock.advance(60_000);
    world.store.build = endless;
    assert.notEqual(await world.check(), "ready");
  });
});
