// test: heavy
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { openSqlite } from "../../../adapters/machine/sqlite.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { manualWall, withStore } from "../../../tests/support/stores.ts";
import {
  checkChoiceOfIndex,
  checkCompoundReads,
  checkLongTexts,
  checkSlowQueryWarning,
  checkUnsortedWarnings,
  fillOrders,
} from "../../../tests/support/suites/compound_indexes.ts";
import { SLOW_QUERY_ROWS } from "../../../os/store/driver.ts";
import { SqliteKv } from "./sqlite.ts";
import { searchEntries } from "../../../os/store/internal/memory_search.ts";
import { compileQuery } from "../../../os/store/internal/query.ts";
import { SqliteSearch } from "./search.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-compound-"));
after(() => rmSync(folder, { recursive: true, force: true }));
const keysOf = (entries) => entries.map(({ key }) => key);

test("a query that an index of several fields serves seeks to its rows with one statement", () =>
  withMeter(checkCompoundReads));

test("of two indexes that fit a query, the data chooses", () => withMeter(checkChoiceOfIndex));

async function withMeter(check) {
  const path = join(folder, `${check.name}.db`);
  await using store = new SqliteKv(path, manualWall().system);
  await fillOrders(store);
  const database = openSqlite(path);
  let rows = 0, statements = 0;
  const prepare = (sql) => ({
    get: (...values) => database.prepare(sql).get(...values),
    all(...values) {
      const found = database.prepare(sql).all(...values);
      if (sql.includes("sqlite_master")) return found;
      statements++;
      // A slice of a race begins with a count of its rows. Any other statement on the index stops at its limit.
      const isDirect = sql.includes('/rows" CROSS JOIN kv');
      if (isDirect || sql.startsWith("SELECT count(*) AS n FROM (SELECT 1 ")) {
        rows += found[0]?.n ?? found.length;
      }
      const plan = JSON.stringify(database.prepare(`EXPLAIN QUERY PLAN ${sql}`).all(...values));
      if (isDirect) assert.doesNotMatch(plan, /TEMP B-TREE|SCAN kv/);
      if (isDirect && sql.includes("(field, key)")) assert.match(plan, /equal0=\?.*\(field,key\)[<>]/);
      return found;
    },
  });
  const metered = new SqliteSearch({ prepare });
  const resultOf = (steps) => {
    for (let step = steps.next();; step = steps.next()) if (step.done) return step.value;
  };
  store.find = (query) => resultOf(metered.find(query, 0));
  store.count = (filter) => resultOf(metered.count(filter, 0));
  await check(store, async (work) => {
    rows = statements = 0;
    await work();
    return { rows, statements };
  }).finally(() => database.close());
}

test("an index of several fields is built in slices beside writes, and is not used before it is complete", async () => {
  await using store = new SqliteKv(join(folder, "built.db"), manualWall().system);
  await fillOrders(store);
  const query = compileQuery("orders", { where: { customer: "large" }, order: "-at", limit: 30 });
  const check = async () => {
    let rowsRead = 0;
    const page = await store.find(query, {}, (rows) => rowsRead = rows);
    assert.deepEqual(
      keysOf(page),
      keysOf(searchEntries(await Array.fromAsync(store.list("orders/")), query)),
    );
    return rowsRead;
  };
  let isBuilt = false, writes = 0;
  const building = store.index("orders", "customer,at").then(() => isBuilt = true);
  for (; !isBuilt; writes++) {
    const value = writes % 3 === 0 ? null : utf8(JSON.stringify({ customer: "large", at: 20_000 + writes }));
    await store.commit([{ key: `orders/${writes * 997 % 12_000}`, value }]);
    if (writes === 2) assert.ok(await check() >= SLOW_QUERY_ROWS);
  }
  await building;
  assert.ok(writes > 2, `${writes} writes`);
  assert.ok(await check() < SLOW_QUERY_ROWS);
  assert.equal(
    await store.count(query),
    searchEntries(await Array.fromAsync(store.list("orders/")), { ...query, limit: 1e6 }).length,
  );
});

test("a page of several ranges has no gap where the bytes of one range have ended", async () => {
  await using store = new SqliteKv(join(folder, "bytes.db"), manualWall().system);
  await store.index("files", "owner,at");
  const file = (owner, at, size) => ({
    key: `files/${at}`,
    value: utf8(JSON.stringify({ owner, at, text: "x".repeat(size) })),
  });
  await store.commit([
    file("ann", 1, 30_000),
    file("ann", 2, 30_000),
    file("ann", 3, 30_000),
    file("bob", 4, 1),
  ]);
  const query = compileQuery("files", { where: { owner: { in: ["ann", "bob"] } }, order: "at", limit: 10 });
  assert.deepEqual(keysOf(await store.find({ ...query, bytes: 50_000 })), ["files/1", "files/2"]);
});

test("an index of several fields takes texts of any length", () =>
  checkLongTexts(`sqlite:${join(folder, "long.db")}`));

test("a query that reads thousands of rows names its index, once", async () => {
  const path = join(folder, "slow.db");
  await using store = new SqliteKv(path, manualWall().system);
  await fillOrders(store);
  await checkSlowQueryWarning(withStore({ kv: `sqlite:${path}` }));
});

test("a slow loop, count or search in a list names its index or order, once", async () => {
  const path = join(folder, "unsorted.db");
  await using store = new SqliteKv(path, manualWall().system);
  await fillOrders(store);
  await checkUnsortedWarnings(withStore({ kv: `sqlite:${path}` }));
});
