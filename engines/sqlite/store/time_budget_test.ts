import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { system } from "../../../mod.ts";
import { compileQuery } from "../../../os/store/internal/query.ts";
import { SqliteKv } from "./sqlite.ts";
import { TimeBudget } from "./time_budget.ts";

const machine = await system();
const folder = mkdtempSync(join(tmpdir(), "muon-budget-"));
after(() => rmSync(folder, { recursive: true, force: true }));

/** Returns the most searches that end in one turn of the event loop, if each takes `ms`. */
async function searchesPerTurn(ms: number, visitors: number): Promise<number> {
  let now = 0;
  const clock = { now: () => now, after: machine.clock.after, wall: Date.now };
  const openDatabase = async (path) => {
    const database = await machine.platform.openDatabase(path);
    const prepare = (
      sql,
    ) => (sql.includes("sqlite_master WHERE name >") && (now += ms), database.prepare(sql));
    return { ...database, prepare };
  };
  const platform = { ...machine.platform, openDatabase };
  await using store = new SqliteKv(join(folder, `${ms}-${visitors}.db`), { ...machine, clock, platform });
  await store.get("checks/1");
  const query = compileQuery("checks", { where: { monitor: "a" }, limit: 5 });
  let inTurn = 0, most = 0, isDone = false;
  const nextTurn = () => {
    inTurn = 0;
    if (!isDone) setImmediate(nextTurn);
  };
  nextTurn();
  await Promise.all(Array.from({ length: visitors }, async () => {
    for (let n = 0; n < 60 / visitors; n++) {
      await (n % 2 === 0 ? store.count(query) : store.find(query));
      most = Math.max(most, ++inTurn);
    }
  }));
  isDone = true;
  return most;
}

for (const visitors of [1, 10]) {
  test(`small searches of ${visitors} visitors give other work a turn every few ms`, async () => {
    assert.equal(await searchesPerTurn(2, visitors), 2);
  });
}

test("while the clock stands still, small searches wait for no turn", async () => {
  assert.equal(await searchesPerTurn(0, 1), 60);
});

test("slices take turns, and the error of one slice fails no other", async () => {
  let now = 0;
  const budget = new TimeBudget({ ...machine, clock: { ...machine.clock, now: () => now } });
  const order: string[] = [];
  const slice = (name) => () => (now += 10, order.push(name));
  const long = async () => {
    for (let n = 0; n < 3; n++) await budget.afterTurn(slice("long"));
  };
  const failing = assert.rejects(budget.afterTurn(() => assert.fail("broken")), /broken/);
  await Promise.all([failing, long(), budget.afterTurn(slice("a")), budget.afterTurn(slice("b"))]);
  assert.deepEqual(order, ["long", "a", "b", "long", "long"]);
});
