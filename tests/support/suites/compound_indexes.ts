/**
 * What the stores with indexes of several fields share: their cost, long texts, and the warning of a missing index.
 *
 * @module
 */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { z } from "zod";
import { connect, type MeshOptions, system } from "../../../mod.ts";
import { databases } from "../../../os/db/databases.ts";
import { stores } from "../../../os/kv/stores.ts";
import { type Row, table } from "../../../os/mod.ts";
import type { Db } from "../../../os/store/db.ts";
import { searchEntries } from "../../../os/store/internal/memory_search.ts";
import { type AnyQuery, compileQuery, cursorPositionOf } from "../../../os/store/internal/query.ts";
import { addIndex } from "../../../os/store/internal/query_abilities.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { withStore } from "../stores.ts";

const ROWS = 12_000;

/** The oldest half of the orders belongs to one customer. Many of its orders have the same time. */
const ORDERS = Array.from({ length: ROWS }, (_, n) => ({
  key: `orders/${n * 7_919 % ROWS}`,
  value: utf8(JSON.stringify({
    customer: n < ROWS / 2 ? "large" : `c${n % 100}`,
    state: n % 1_000 === 0 ? "open" : "paid",
    at: n < 3_000 ? 0 : n,
    cents: n % 977,
    tags: [n % 2],
  })),
  revision: 0,
}));

/** Writes the orders. */
export async function fillOrders(db: Db): Promise<void> {
  for (let first = 0; first < ROWS; first += 1_000) {
    await db.commit(ORDERS.slice(first, first + 1_000).map(({ key, value }) => ({ key, value })));
  }
}

/** What some work has cost a store. */
export interface Cost {
  readonly rows: number;
  /** `undefined`: they are not counted. */
  readonly statements?: number;
}

/** Checks that the queries of {@link fillOrders} read about as many rows as they return. */
export async function checkCompoundReads(
  db: Db,
  costOf: (work: () => Promise<void>) => Promise<Cost>,
): Promise<void> {
  for (const index of ["customer,at", "customer,state", "customer,state,cents", "customer", "at"]) {
    await db.index("orders", index);
  }
  const customer = "large";
  const among = { in: ["large", "c1", "c2"] };
  const cases: { where: object; order?: string; offset?: number; most?: number; statements?: number }[] = [
    ...["at", "-at", "state", "-state"].map((order) => ({ where: { customer }, order })),
    ...["at", "-at"].map((order) => ({ where: { customer, at: { from: 0, to: 5_000 } }, order })),
    { where: { customer, state: "paid" }, order: "-cents" },
    { where: { customer, state: "paid", cents: { from: 500 } }, order: "cents" },
    { where: { customer, at: 0 } },
    { where: { customer }, order: "-at", offset: 5, statements: 2 },
    { where: { customer: among }, order: "-at", most: 60, statements: 3 },
    { where: { customer, cents: { from: 0 } }, order: "-at", most: 300, statements: 3 },
    { where: { customer, tags: { has: 1 } }, order: "-at", most: 300, statements: 9 },
    { where: { customer, at: { from: 5_950 } }, most: 700, statements: 20 },
    { where: { customer, state: "open" }, order: "-at", most: 700, statements: 20 },
  ];
  const excessive: string[] = [];
  async function measure(name: unknown, limits: Required<Cost>, work: () => Promise<void>): Promise<void> {
    const { rows, statements = 0 } = await costOf(work);
    if (rows <= limits.rows + 10 && statements <= limits.statements) return;
    excessive.push(`${JSON.stringify(name)}: ${rows} rows in ${statements} statements`);
  }
  const keysOf = (entries: readonly { key: string }[]) => entries.map(({ key }) => key);
  for (const { most = 25, statements = 1, ...given } of cases) {
    const first = compileQuery("orders", { ...given, limit: 20 } as AnyQuery);
    const all = searchEntries(ORDERS, { ...first, limit: Infinity });
    // The cursors are in the middle of the rows with one time, and of those with one state.
    for (const at of [undefined, Math.floor(all.length / 4), Math.floor(all.length * 3 / 4)]) {
      const query = {
        ...first,
        bytes: 2 ** 22,
        after: at === undefined ? undefined : cursorPositionOf(all[at]!, first),
      };
      await measure({ ...given, at }, { rows: most, statements }, async () => {
        assert.deepEqual(keysOf(await db.find(query)), keysOf(searchEntries(ORDERS, query)));
      });
    }
  }
  for (const where of [{ customer: "c1" }, { customer, at: { from: 5_900 } }, { customer, state: "open" }]) {
    const filter = { table: "orders", where: compileQuery("orders", { where }).where };
    const count = searchEntries(ORDERS, { ...filter, limit: Infinity }).length;
    await measure(
      where,
      { rows: count, statements: 1 },
      async () => assert.equal(await db.count(filter), count),
    );
  }
  assert.deepEqual(excessive, []);
}

/** Checks that the data of {@link fillOrders} chooses between two indexes that fit a query equally well. */
export async function checkChoiceOfIndex(
  db: Db,
  costOf: (work: () => Promise<void>) => Promise<Cost>,
): Promise<void> {
  for (const index of ["state,at", "customer,at"]) await db.index("orders", index);
  const keysOf = (entries: readonly { key: string }[]) => entries.map(({ key }) => key);
  // One condition has at most 60 rows, and the other has 6,000 or more.
  for (const where of [{ customer: "c7", state: "paid" }, { customer: "large", state: "open" }]) {
    for (const order of ["-at", "cents", undefined]) {
      const query = compileQuery("orders", { where, order, limit: 100 });
      const { rows } = await costOf(async () => {
        assert.deepEqual(keysOf(await db.find(query)), keysOf(searchEntries(ORDERS, query)));
      });
      assert.ok(rows < 1_500, `${JSON.stringify({ where, order })} has read ${rows} rows`);
    }
    const filter = { table: "orders", where: compileQuery("orders", { where }).where };
    const count = searchEntries(ORDERS, { ...filter, limit: Infinity }).length;
    const { rows } = await costOf(async () => assert.equal(await db.count(filter), count));
    assert.ok(rows < 1_500, `the count of ${JSON.stringify(where)} has read ${rows} rows`);
  }
}

/**
 * Checks that an index of several fields takes texts of any length, before and after it is built.
 *
 * @param sortsLongTexts Whether the store sorts texts that agree in their first 1,025 bytes.
 */
export async function checkLongTexts(url: string, { sortsLongTexts = true } = {}): Promise<void> {
  await using mesh = await connect(withStore({ kv: url }));
  // A hash cannot be compressed.
  const noise = (seed: string, length: number) =>
    createHash("shake256", { outputLength: length / 2 }).update(seed).digest("hex");
  const long = noise("long", 6_000);
  const owners = [`${long}a`, `${long}b`, long.slice(0, 256), long.slice(0, 257)];
  const titles = [1_023, 1_024, 1_025].map((length) => long.slice(0, length))
    .concat(
      "",
      "z",
      noise("other", 3_000),
      ...sortsLongTexts ? ["c", "a", "d", "b"].map((end) => long + end) : [],
    );
  const plain = mesh.use(table("texts", z.any()));
  const indexed = mesh.use(table("texts", z.any(), { index: [["owner", "kind", "title"]] }));
  for (const [at, owner] of owners.entries()) {
    if (at === 2) await indexed.count();
    for (const [n, title] of titles.entries()) {
      await (at === 3 ? indexed : plain).set(noise(`${at} ${n}`, 512), { owner, kind: long, title });
    }
  }
  await indexed.set("last", { owner: `${long}c`, kind: long, title: long });
  const db = await mesh.use(stores).of("").open() as Db;
  await db.index("texts", "owner,kind,title");
  const all = await Array.fromAsync(db.list("texts/"));
  for (const owner of [...owners, { in: owners.slice(0, 2) }]) {
    for (const title of [undefined, titles.at(-1), { from: `${long}b` }, { to: titles[1] }, { in: titles }]) {
      const where = { owner, kind: long, ...title && { title } };
      assert.equal(
        await indexed.count({ where }),
        searchEntries(all, compileQuery("texts", { where })).length,
      );
      for (const order of [undefined, "title", "-title"]) {
        const keys: string[] = [];
        let after: string | undefined;
        for (;;) {
          const rows: Row<unknown>[] = await Array.fromAsync(indexed.find({ where, order, after, limit: 3 }));
          if (rows.length === 0) break;
          keys.push(...rows.map(({ key }) => `texts/${key}`));
          after = rows.at(-1)!.cursor;
        }
        assert.deepEqual(
          keys,
          searchEntries(all, compileQuery("texts", { where, order })).map(({ key }) => key),
        );
      }
    }
  }
}

/** Returns a system in which each query seems slow, so that a store that does not count its rows is examined. */
async function slowSystem(options: MeshOptions): Promise<System> {
  const machine = options.system ?? await system();
  let skipped = 0;
  const now = (): number => machine.clock.now() + (skipped += 5);
  return { ...machine, clock: { now, after: machine.clock.after, wall: Date.now } };
}

/**
 * Checks the warnings for queries without an order, counts and lists, in a store with the rows of {@link fillOrders}.
 *
 * @param options Those of a mesh with that store.
 */
export async function checkUnsortedWarnings(
  options: MeshOptions,
  { indexesLists = true } = {},
): Promise<void> {
  const warnings: string[] = [];
  const log = lineLogger((line) => line.includes("thousands of rows") && warnings.push(line), {
    time: false,
  });
  await using mesh = await connect({ ...options, system: await slowSystem(options), log });
  const db = await mesh.use(databases).of("orders").open() as Db;
  const index = ["at", ["customer", "at"]] as const;
  for (const item of index) await addIndex(db, { table: "orders", field: String(item) });
  const orders = mesh.use(table("orders", z.any(), { index }));
  const find = (query: object) => Array.fromAsync(orders.find({ limit: 20, ...query }));
  // Each of these has an index that is short or serves it, or most rows match.
  for (
    const where of [{ customer: "c1" }, { at: 0 }, { at: { from: 11_990 }, cents: 5 }, {
      customer: "c1",
      cents: 5,
    }]
  ) {
    await find({ where });
    await orders.count({ where });
  }
  await find({ where: { state: "paid" } });
  await find({ where: { tags: { has: 1 } } });
  await orders.count({ where: { state: "paid" } });
  await orders.count({ where: { at: { from: 100 } } });
  const expected = [
    'orders index="cents"',
    'orders index=["customer", "state"]',
    'visits order="at"',
    ...indexesLists ? ['orders index="tags[]"'] : [],
  ];
  // The later half of the visits also has the later keys.
  for (let first = 0; first < 5_000; first += 1_000) {
    const times = Array.from({ length: 1_000 }, (_, n) => first + n);
    await db.commit(
      times.map((at) => ({ key: `visits/${10_000 + at}`, value: utf8(JSON.stringify({ at })) })),
    );
  }
  await db.index("visits", "at");
  const visits = mesh.use(table("visits", z.any(), { index: ["at"] }));
  for (let n = 0; n < 2; n++) {
    await find({ where: { tags: { has: 7 } } });
    await find({ where: { cents: -1 } });
    await Array.fromAsync(visits.find({ where: { at: { from: 2_500 } }, limit: 20 }));
    await orders.count({ where: { customer: "large", state: "open" } });
  }
  await until(() => warnings.length >= expected.length, { state: () => warnings.join("") });
  const named = warnings.map((line) => {
    const [, name, value] = / table=(\w+ \w+)=(".*")$/.exec(line.trim())!;
    return `${name}=${JSON.parse(value!)}`;
  });
  assert.deepEqual(named.sort(), expected.sort());
}

/**
 * Checks the warning of a missing index in a store with the rows of {@link fillOrders}, and without indexes.
 *
 * @param options Those of a mesh with that store.
 */
export async function checkSlowQueryWarning(options: MeshOptions): Promise<void> {
  const slow = await slowSystem(options);
  const large = { where: { customer: "large" }, limit: 20 };
  const cure = ["customer", "at"] as const;
  const declarations: (string | typeof cure)[][] = [[], ["customer"], ["customer", "at"], ["at", cure]];
  for (const index of declarations) {
    const warnings: string[] = [];
    const log = lineLogger((line) => line.includes("thousands of rows") && warnings.push(line), {
      time: false,
    });
    await using mesh = await connect({ ...options, system: slow, log });
    const db = await mesh.use(databases).of("orders").open() as Db;
    for (const item of index) await addIndex(db, { table: "orders", field: String(item) });
    const orders = mesh.use(table("orders", z.any(), { index }));
    const find = (query: object) => Array.fromAsync(orders.find(query));
    // These have no condition, or read few rows.
    await find({ order: "-cents", limit: 20 });
    await find({ where: { state: "paid" }, limit: 20 });
    if (index.includes("customer")) await find({ where: { customer: "c1" }, order: "-state", limit: 20 });
    if (index.includes("at")) await find({ where: { state: "paid" }, order: "-at", limit: 20 });
    for (let n = 0; n < 2; n++) await find({ ...large, order: "-at" });
    await find({ where: { cents: { from: 0 } }, order: "cents", limit: 1 });
    const expected = index.includes(cure) ? ['"cents"'] : ['"cents"', '["customer", "at"]'];
    await until(() => warnings.length >= expected.length);
    const named = warnings.map((line) => JSON.parse(/ table=orders index=(".*")$/.exec(line.trim())![1]!));
    assert.deepEqual(named.sort(), expected, JSON.stringify(index));
    assert.doesNotMatch(warnings.join(), /large/);
  }
}
