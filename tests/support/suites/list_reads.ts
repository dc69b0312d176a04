/**
 * Checks that a query with `in` reads about as many rows as it returns.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import { connect, system } from "../../../mod.ts";
import { stores } from "../../../os/kv/stores.ts";
import { table } from "../../../os/mod.ts";
import type { Db } from "../../../os/store/db.ts";
import { searchEntries } from "../../../os/store/internal/memory_search.ts";
import { type AnyQuery, compileQuery } from "../../../os/store/internal/query.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { withStore } from "../stores.ts";

const INDEX = ["customer", "created", "status"];
/** Number of rows in a commit. */
const BATCH = 500;
/** How many rows a server may read to plan a query. */
const PLANNING = 100;

/** Options of {@link checkListReads}. */
export interface ListReadsOptions {
  /** Number of rows in the table. */
  readonly rows: number;
  /** Analyzes the table, and returns a function that tells how many rows the store has read so far. */
  readonly meter: (db: Db) => Promise<() => Promise<number>>;
  /** How many times the meter may count a row that is read. @default {1} */
  readonly factor?: number;
}

/** A query. Without `order` and `limit`, it is also counted. */
interface Case {
  readonly name: string;
  readonly query: AnyQuery;
  /** How many rows it may read. @default {those that it returns, once for each page} */
  readonly most?: number;
}

/** Each customer has two orders, and 98 % of the orders are paid. The first four orders have no customer. */
function orderOf(n: number, rows: number): object {
  const customer = n < 4 ? null : `c${n % (rows / 2)}`;
  return { customer, created: n, status: n % 50 === 0 ? "open" : "paid", note: n % 7 };
}

function casesOf(rows: number): Case[] {
  const spread = (length: number) => Array.from({ length }, (_, n) => 5 + n * Math.floor(rows / 2 / length));
  const customers = (length: number) => ({ in: spread(length).map((n) => `c${n}`) });
  const [few, many, common] = [customers(30), customers(1_000), { in: ["open", "paid"] }];
  const newest = { in: Array.from({ length: 300 }, (_, n) => `c${rows / 2 - 1 - n}`) };
  const today = { from: rows - 100 };
  return [
    { name: "2 texts", query: { where: { customer: customers(2) } } },
    { name: "30 texts", query: { where: { customer: few } } },
    { name: "300 texts", query: { where: { customer: customers(300) } } },
    { name: "1,000 texts", query: { where: { customer: many } } },
    { name: "1,000 numbers", query: { where: { created: { in: spread(1_000) } } } },
    { name: "texts, a number and null", query: { where: { customer: { in: [...few.in, 7, null] } } } },
    { name: "sorted by the same field", query: { where: { customer: many }, order: "-customer" } },
    { name: "sorted by another index", query: { where: { customer: many }, order: "-created" } },
    { name: "sorted without an index", query: { where: { customer: many }, order: "note" } },
    {
      name: "the first of 30 texts",
      query: { where: { customer: few }, order: "-customer", limit: 1 },
      most: 60,
    },
    {
      name: "a page of 1,000 texts",
      query: { where: { customer: many }, limit: 20, offset: 40 },
      most: 4_000,
    },
    {
      name: "late in the order",
      query: { where: { customer: newest }, order: "created", limit: 5 },
      most: 600,
    },
    { name: "beside a field without an index", query: { where: { customer: few, note: 1 } }, most: 60 },
    { name: "beside a common value", query: { where: { customer: few, status: "paid" } }, most: 1_000 },
    { name: "beside a narrow range", query: { where: { customer: many, created: today } }, most: 1_500 },
    { name: "a page of common values", query: { where: { status: common }, limit: 20 }, most: 700 },
    {
      name: "the newest of common values",
      query: { where: { status: common }, order: "-created", limit: 20 },
      most: 700,
    },
    {
      name: "common values, sorted",
      query: { where: { status: common }, order: "-status", limit: 20 },
      most: 700,
    },
  ];
}

/**
 * Fills the empty store at `url` with a table of orders, and checks the results of queries and the rows that they read.
 *
 * @returns The rows that each query has read, by its name.
 */
export async function checkListReads(
  url: string,
  { rows, meter, factor = 1 }: ListReadsOptions,
): Promise<Record<string, number>> {
  // The size of a page depends on the time that the page before it took, so no time passes.
  const machine = await system();
  const clock = { now: () => 0, after: machine.clock.after, wall: () => machine.clock.wall() };
  await using mesh = await connect(withStore({ kv: url }, { ...machine, clock }));
  const db = await mesh.use(stores).of("").open() as Db;
  const all = Array.from({ length: rows }, (_, n) => ({
    key: `orders/${n * 7_919 % rows}`,
    value: utf8(JSON.stringify(orderOf(n, rows))),
    revision: 0,
  }));
  for (let first = 0; first < rows; first += BATCH) await db.commit(all.slice(first, first + BATCH));
  for (const field of INDEX) await db.index("orders", field);
  const orders = mesh.use(table("orders", z.any(), { index: INDEX }));
  await orders.count({ where: { created: 0 } });
  const readSoFar = await meter(db);
  const measured: Record<string, number> = {};
  const excessive: string[] = [];
  async function measure<T>(name: string, most: number, work: () => Promise<T>): Promise<T> {
    const before = await readSoFar();
    const result = await work();
    measured[name] = await readSoFar() - before;
    if (measured[name] > factor * most + PLANNING) {
      excessive.push(`${name}: ${measured[name]} rows instead of ${most}`);
    }
    return result;
  }
  for (const { name, query, most } of casesOf(rows)) {
    const keys = searchEntries(all, compileQuery("orders", query)).map(({ key }) => key);
    // The first page and the rest each read the rows of the list.
    const found = await measure(name, most ?? 2 * keys.length, () => Array.fromAsync(orders.find(query)));
    assert.deepEqual(found.map(({ key }) => `orders/${key}`), keys, name);
    if (query.order !== undefined || query.limit !== undefined) continue;
    const count = await measure(`${name}, counted`, most ?? keys.length, () => orders.count(query));
    assert.equal(count, keys.length, name);
  }
  assert.deepEqual(excessive, []);
  return measured;
}
