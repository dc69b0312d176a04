import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { inMemory } from "../../testing.ts";
import { deleteMany, kv, lock, table, transaction } from "../mod.ts";
import { MemoryKv } from "../store/drivers/memory.ts";

const Order = z.object({ customer: z.string().toLowerCase(), at: z.number() });
const orders = table("orders", Order, { index: [["customer", "at"]] });

/** Opens a table of orders. `world.before` runs once, before the next commit. */
async function open({ rows = 1_200, steps = 10_000, resource = orders } = {}) {
  const world = { commits: [], queries: [], lines: [], before: undefined, store: undefined };
  class Watched extends MemoryKv {
    can = { ...this.can, steps };
    async commit(steps, options) {
      const { before } = world;
      world.before = undefined;
      await before?.();
      world.commits.push(steps.length);
      return await super.commit(steps, options);
    }
    find(query) {
      world.queries.push(query);
      return super.find(query);
    }
  }
  const plugin = definePlugin({
    kind: "kv",
    name: "watched",
    create: ({ system }) => world.store = new Watched(system),
  });
  const mesh = await connect({
    ...inMemory(),
    log: lineLogger((line) => world.lines.push(line)),
    plugins: [plugin],
    settings: { kv: "watched:" },
  });
  const table = mesh.use(resource);
  for (let n = 0; n < rows; n++) await table.set(`${n % 2}/${n}`, { customer: n % 2 ? "ann" : "bob", at: n });
  await table.count();
  world.commits.length = world.queries.length = 0;
  return Object.assign(world, { mesh, table, [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() });
}

test("deleteMany deletes in batches, also rows that do not fit the schema, and no row of another table", async () => {
  await using world = await open();
  const { table, store, commits, mesh } = world;
  const raw = (key, row) => ({ key, value: utf8(JSON.stringify(row)) });
  await store.commit([
    raw("orders/odd", { customer: "ann" }),
    raw("orders.old/0/0", { customer: "ann", at: 1 }),
  ]);
  commits.length = 0;
  assert.equal(await deleteMany(table, { where: { customer: "Ann" } }), 601);
  assert.equal(await deleteMany(table, { prefix: "0/" }), 600);
  assert.ok(commits.length <= 5 && Math.max(...commits) === 500, commits.join());
  assert.equal(await table.count(), 0);
  assert.equal(await deleteMany(mesh.use(kv("orders.old", z.any())), { prefix: "0" }), 1);
});

for (const steps of [10_000, 3, 1]) {
  test(`with ${steps} steps in a commit, deleteMany follows the rows that change meanwhile`, async () => {
    await using world = await open({ rows: 700, steps });
    const { table } = world;
    world.before = async () => {
      await table.set("1/101", { customer: "bob", at: 101 });
      await table.set("1/103", { customer: "ann", at: 9_999 });
      await table.delete("1/105");
      // This row is in a later page, and moves behind the cursor.
      await table.set("1/699", { customer: "ann", at: -1 });
    };
    assert.equal(await deleteMany(table, { where: { customer: "ann" } }), 348);
    assert.deepEqual(await Array.fromAsync(table.list({ prefix: "1/" }), ({ key }) => key), ["1/101"]);
    assert.ok(world.commits.every((count) => count <= steps));
    world.before = async () => {
      await table.set("0/98", { customer: "cy", at: 0 });
      await table.delete("0/96");
    };
    assert.equal(await deleteMany(table, { prefix: "0/" }), 349);
    assert.equal(await table.count(), 1);
  });
}

test("a row that has changed and still matches is deleted, although the search has passed it", async () => {
  await using world = await open({ rows: 4, resource: table("orders", Order) });
  world.before = () => world.table.set("1/1", { customer: "ann", at: 7 });
  assert.equal(await deleteMany(world.table, { where: { customer: "ann" } }), 2);
  assert.equal(await world.table.count(), 2);
});

test("deleteMany reads along an index that has its rows side by side", async () => {
  const range = { at: { to: 5 } };
  const cases = [
    [[["customer", "at"]], { customer: "ann" }, "at"],
    [["at", "customer"], range, "at"],
    [["at", "customer"], { ...range, customer: "ann" }, undefined],
    [[], range, undefined],
  ];
  for (const [index, where, order] of cases) {
    await using world = await open({ rows: 10, resource: table("orders", Order, { index }) });
    await deleteMany(world.table, { where });
    assert.deepEqual(
      world.queries.map((query) => query.order?.field),
      order ? [order, undefined] : [undefined],
    );
  }
});

test("an empty, misspelt or invalid condition deletes nothing", async () => {
  await using world = await open({ rows: 4 });
  const wrong = [
    ...[undefined, null, {}, "1/", { were: { at: 1 } }, { customer: "ann" }],
    ...[{}, undefined, null, "at", ["at"], { customer: undefined }, { at: {} }].map((where) => ({ where })),
    ...["", undefined, 1, ["1"]].map((prefix) => ({ prefix })),
    ...[{ prefix: "1" }, { limit: 1 }].map((more) => ({ where: { customer: "ann" }, ...more })),
  ];
  for (const which of wrong) {
    await assert.rejects(
      deleteMany(world.table, which),
      { status: "invalid_argument" },
      JSON.stringify(which),
    );
  }
  await assert.rejects(deleteMany(world.table, { where: {} }), /got a where that is empty/);
  await assert.rejects(deleteMany(world.table, { were: {}, prefix: "1" }), /got were and prefix/);
  await assert.rejects(deleteMany(orders, { prefix: "1" }), /Write deleteMany\(ctx.use\(bucket\)/);
  await assert.rejects(deleteMany(world.mesh.use(kv("orders", Order)), { where: { at: 1 } }), /Only a table/);
  assert.equal(await world.table.count(), 4);
});

test("deleteMany reports a failed commit, and can run again", async () => {
  for (const steps of [10_000, 1]) {
    await using world = await open({ rows: 10, steps });
    world.before = () => Promise.reject(new Error("the disk is full"));
    await assert.rejects(deleteMany(world.table, { prefix: "1/" }), /the disk is full/);
    assert.equal(await deleteMany(world.table, { prefix: "1/" }), steps === 1 ? 1 : 5);
  }
});

test("deleteMany is refused in a transaction, and says when to call it", async () => {
  await using world = await open({ rows: 2 });
  for (const tableOf of [(tx) => tx.use(orders), () => world.table]) {
    await assert.rejects(transaction(world.mesh, (tx) => deleteMany(tableOf(tx), { prefix: "1/" })), {
      name: "TypeError",
      message: /^The function of a transaction cannot call deleteMany.* Call it afterwards/,
    });
  }
  assert.equal(await world.table.count(), 2);
});

test("a caller that has lost its lock deletes nothing more", async () => {
  @Service("cleaner")
  class Cleaner {
    @Method()
    clean(prefix, ctx) {
      return deleteMany(ctx.use(orders), { prefix });
    }
  }
  await using service = createService({ ...inMemory(), log: SILENT }).handle(Cleaner);
  await service.start();
  for (const key of ["a1", "a2", "b1", "b2"]) await service.use(orders).set(key, { customer: "ann", at: 1 });
  const lease = await service.use(lock("nightly")).acquire();
  const clean = (prefix) => service.client("cleaner").clean(prefix, { metadata: lease.metadata });
  assert.equal(await clean("a"), 2);
  await lease.release();
  await assert.rejects(clean("b"), { status: "aborted" });
  assert.equal(await service.use(orders).count(), 2);
});

test("a bound that is no date fails every query", async () => {
  const Visit = z.object({
    at: z.date(),
    note: z.string(),
    due: z.union([z.date(), z.number()]),
    time: z.iso.datetime({ precision: 3 }).nullish(),
    day: z.iso.date().optional(),
  });
  await using world = await open({ rows: 0, resource: table("visits", Visit) });
  const { table: visits } = world;
  for (const year of [2025, 2026, 2027]) {
    await visits.set(`${year}`, { at: new Date(`${year}-06-01`), note: "a", due: year });
  }
  const texts = [
    "30d",
    "9/11/2026",
    "Invalid Date",
    new Date(0).toUTCString(),
    "",
    "20260601",
    "202",
    " 2026",
    "2026-6-1",
    "2026-06-01 10:00",
    "2026-13",
  ];
  for (const bound of [...texts, 2e12]) {
    for (const [field, end] of [["at", "from"], ["at", "to"], ["time", "to"], ["day", "from"]]) {
      const query = { where: { [field]: { [end]: bound } } };
      const refusal = {
        status: "invalid_argument",
        message: new RegExp(`where.${field}.${end} must be a date`),
      };
      await assert.rejects(deleteMany(visits, query), refusal);
      await assert.rejects(visits.count(query), refusal);
      await assert.rejects(Array.fromAsync(visits.find(query)), refusal);
    }
  }
  assert.equal(await visits.count({ where: { at: { from: "2025", to: "2027-07-01T00:00Z" } } }), 3);
  assert.equal(await deleteMany(visits, { where: { at: { to: "2026-01-01T00:00Z" } } }), 1);
  assert.equal(await deleteMany(visits, { where: { at: { to: "2026-07-01T00:00Z" }, due: { from: 0 } } }), 1);
  assert.equal(await deleteMany(visits, { where: { note: { to: "b" } } }), 1);
});
