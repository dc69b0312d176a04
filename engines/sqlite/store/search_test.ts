// test: heavy
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { openSqlite } from "../../../adapters/machine/sqlite.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { manualWall } from "../../../tests/support/stores.ts";
import { checkListReads } from "../../../tests/support/suites/list_reads.ts";
import type { Db } from "../../../os/store/db.ts";
import { SqliteKv } from "./sqlite.ts";
import { searchEntries } from "../../../os/store/internal/memory_search.ts";
import { compileQuery, cursorPositionOf } from "../../../os/store/internal/query.ts";
import { SqliteSearch } from "./search.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-search-"));
after(() => rmSync(folder, { recursive: true, force: true }));
const FIELDS = ["status", "customer", "cents"];
const step = (n: number, row: object) => ({ key: `sales/${n}`, value: utf8(JSON.stringify(row)) });
const sale = (n: number) =>
  step(n, { status: n % 10 === 0 ? "open" : "paid", customer: `c${n % 1_000}`, cents: n * 7_919 % 10_007 });

for (const when of ["never", "first", "last"]) {
  test(`random queries find what a search in memory finds, with indexes created ${when}`, async () => {
    const random = seeded(7);
    const pick = <T>(...all: T[]) => all[Math.floor(random.next() * all.length)]!;
    const number = () => Math.floor(random.next() * 40);
    const values = {
      status: () => pick<unknown>("open", "paid", "paid", null, true),
      customer: () => `c${number()}`,
      cents: () => pick<unknown>(number(), number() / 4, `${number()}`),
    };
    const row = () => Object.fromEntries(Object.entries(values).map(([field, value]) => [field, value()]));
    await using store = new SqliteKv(join(folder, `${when}.db`), manualWall().system);
    const index = async () => void await Promise.all(FIELDS.map((field) => store.index("sales", field)));
    if (when === "first") await index();
    await store.commit(Array.from({ length: 5_000 }, (_, n) => ({ ...sale(n), key: `sales.old/${n}` })));
    await store.commit(Array.from({ length: 2_200 }, (_, n) => step(n, row())));
    let building = when === "last" ? index().then(() => building = undefined) : undefined;
    for (let writes = 0; building !== undefined || writes < 20; writes++) {
      const key = `sales/${number() * 61}`;
      await store.commit([pick<never>({ key, value: null } as never, { ...step(0, row()), key } as never)]);
    }
    const all = await Array.fromAsync(store.list("sales/"));
    for (let n = 0; n < 30; n++) {
      const where = Object.fromEntries(
        Object.entries(values).filter(() => pick(true, false)).map(([field, value]) => [
          field,
          pick(value(), { in: [value(), value(), value()] }, { from: number() / 2, to: number() }, {
            from: `c${number()}`,
          }),
        ]),
      );
      const order = pick(undefined, undefined, ...FIELDS, ...FIELDS.map((field) => `-${field}`));
      const first = compileQuery("sales", { where, order, limit: pick(1, 20, 256) } as never);
      const query = { ...first, after: pick(undefined, cursorPositionOf(all[number() * 50]!, first)) };
      const keys = (entries: readonly { key: string }[]) => entries.map(({ key }) => key);
      assert.deepEqual(keys(await store.find(query)), keys(searchEntries(all, query)), JSON.stringify(query));
      assert.equal(
        await store.count(query),
        searchEntries(all, { ...first, order: undefined, limit: Infinity }).length,
      );
    }
  });
}

test("a query reads few slices if any index suits it, and a scan lets timers run", async () => {
  const path = join(folder, "cost.db");
  await using store = new SqliteKv(path, manualWall().system);
  for (const field of FIELDS) await store.index("sales", field);
  for (let at = 0; at < 30_000; at += 10_000) {
    await store.commit(Array.from({ length: 10_000 }, (_, n) => sale(at + n)));
  }
  const database = openSqlite(path);
  const pauses = (query: object) =>
    [...new SqliteSearch(database).find(compileQuery("sales", { limit: 256, ...query }), 0)].length;
  const queries = [
    { where: { cents: { from: 500 } } },
    { where: { cents: { from: 10_000 } } },
    { where: { status: "paid", customer: "c7" } },
    { where: { customer: "c7", status: "paid" } },
    { where: { status: "open" }, order: "-cents", limit: 20 },
    { where: { customer: "c7" }, order: "-cents", limit: 20 },
  ];
  assert.deepEqual(queries.map(pauses), queries.map(() => 0));
  assert.ok(pauses({ where: { note: "none" } }) > 5);
  database.close();
});

test("a query with a list reads about as many rows as it returns", async () => {
  const path = join(folder, "lists.db");
  const database = openSqlite(path);
  let read = 0;
  // Each slice begins with a count of its rows. That is all that it reads only if SQLite seeks each value of a list.
  const prepare = (sql: string) => ({
    all(...values: never[]) {
      const rows = database.prepare(sql).all(...values);
      if (!sql.startsWith("SELECT count(*) AS n FROM (SELECT 1 ")) return rows;
      read += Number(rows[0]!.n);
      const plan = JSON.stringify(database.prepare(`EXPLAIN QUERY PLAN ${sql}`).all(...values));
      if (sql.includes(" IN (")) assert.match(plan, /SEARCH .*\(field=\?/);
      assert.doesNotMatch(plan, /TEMP B-TREE/);
      return rows;
    },
    get: (...values: never[]) => database.prepare(sql).get(...values),
  });
  function resultOf<T>(steps: Generator<void, T>): Promise<T> {
    for (let step = steps.next();; step = steps.next()) if (step.done) return Promise.resolve(step.value);
  }
  async function meter(db: Db) {
    const metered = new SqliteSearch({ prepare } as never);
    db.find = (query) => resultOf(metered.find(query, 0));
    db.count = (filter) => resultOf(metered.count(filter, 0));
    // The store may hold the lock of the file for its upkeep.
    await until(() => (database.exec("ANALYZE"), true), { despiteErrors: true });
    return () => Promise.resolve(read);
  }
  await checkListReads(`sqlite:${path}`, { rows: 10_000, meter }).finally(() => database.close());
});

test("other writes go on while the index of a large table is built", async () => {
  await using store = new SqliteKv(join(folder, "large.db"), manualWall().system);
  await store.commit(Array.from({ length: 10_000 }, (_, n) => sale(n)));
  let built = false;
  let writes = 0;
  const building = store.index("sales", "cents").then(() => built = true);
  for (; !built; writes++) await store.commit([{ key: "muon.locks/a", ttl: 1_000 }]);
  await building;
  assert.ok(writes >= 10, `${writes} writes`);
});
