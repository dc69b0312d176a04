/** Other programs change or lock the events file. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { openSqlite } from "../../../adapters/machine/sqlite.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { directory, fileClock, open } from "../../../tests/support/sqlite_brokers.ts";
import { lineLogger, SILENT } from "../../../runtime/base/log/log.ts";
import { Repairs } from "./repairs.ts";
import { EVENTS_FILE_SQL, statementsOf } from "./schema.ts";

const TABLES = ["event", "queue", "member", "work", "dead", "deleted", "topic", "later"];

function operate(folder: string, verb: string, tables: readonly string[]): void {
  const database = openSqlite(join(folder, "events.db"));
  for (const table of tables) database.exec(`${verb} ${table}`);
  database.close();
}

for (
  const [verb, tables, logged] of [
    ["DROP TABLE", TABLES, /were dropped/],
    ["DROP TABLE", ["event"], /were dropped.*event/],
    ["DROP TABLE", ["queue"], /lost a queue/],
    ["DELETE FROM", TABLES, /lost a queue/],
    ["DELETE FROM", [...TABLES, "sqlite_sequence"], /lost a queue/],
    ["DELETE FROM", ["event", "sqlite_sequence"], /events were removed/],
  ] as const
) {
  test(`after ${verb} ${tables}, the loss is logged, and each new event comes once`, async () => {
    using at = directory();
    const clock = fileClock();
    const lines: string[] = [];
    await using broker = open(at.path, clock, { log: lineLogger((line) => lines.push(line)) });
    const got: string[][] = [[], [], []];
    await broker.subscribe("t", ({ message }) => void got[0]!.push(message.id), { queue: "q" });
    await broker.subscribe("t", ({ message }) => void got[1]!.push(message.id));
    void Array.fromAsync(broker.read!("t", { follow: true }), ({ message }) => got[2]!.push(message.id));
    const publish = async (ids: string): Promise<void> => {
      await Promise.all([...ids].map((id) => broker.publish("t", messageOf(id))));
      await clock.advance(1_100);
    };
    await publish("ab");
    assert.deepEqual(lines, []);
    operate(at.path, verb, tables);
    // The new queue must not get the id of a lost one.
    await Promise.all([broker.subscribe("other", () => {}), publish("cde")]);
    assert.deepEqual(got.map((ids) => ids.join("")), ["abcde", "abcde", "abcde"]);
    assert.match(lines.join("\n"), logged);
  });
}

test("a process starts on a file whose tables were dropped, with a position from before", async () => {
  using at = directory();
  const clock = fileClock();
  {
    await using first = open(at.path, clock);
    await first.publish("t", messageOf("1"));
  }
  operate(at.path, "DROP TABLE", TABLES);
  await using broker = open(at.path, clock);
  const got: string[] = [];
  await broker.subscribe("t", ({ message }) => void got.push(message.id), { from: { after: "1" } });
  await broker.publish("t", messageOf("2"));
  await clock.advance(100);
  assert.deepEqual(got, ["2"]);
});

test("a reader repairs the file, but not while another program writes", async () => {
  using at = directory();
  const lines: string[] = [];
  await using broker = open(at.path, fileClock(), { log: lineLogger((line) => lines.push(line)) });
  await broker.publish("t", messageOf("1"));
  const other = openSqlite(join(at.path, "events.db"));
  other.exec("DROP TABLE work; BEGIN IMMEDIATE");
  await broker.scheduled!();
  assert.equal(lines.length, 0);
  other.close();
  await broker.scheduled!();
  assert.equal(lines.length, 1);
  assert.match(lines[0]!, /were dropped.*work/);
});

test("a repair that is rolled back with its transaction is made again", () => {
  for (const damage of ["DROP TABLE work", "INSERT INTO deleted VALUES('t', 7, 0)"]) {
    const database = openSqlite(":memory:");
    const sql = statementsOf(database);
    const state = `SELECT (SELECT count(*) FROM sqlite_master WHERE name='work') AND
      (SELECT position FROM deleted) IS (SELECT seq FROM sqlite_sequence) AS whole`;
    const repairs = new Repairs({ database, sql, path: "events.db", log: SILENT });
    database.exec(`${EVENTS_FILE_SQL} ${damage}; BEGIN`);
    repairs.run();
    database.exec("ROLLBACK");
    assert.equal(sql(state).get()!.whole, 0);
    repairs.run();
    assert.equal(sql(state).get()!.whole, 1);
    database.close();
  }
});
