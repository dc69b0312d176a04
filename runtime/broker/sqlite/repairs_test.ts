/** Other programs change or lock the events file. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { openSqlite } from "../../../adapters/node/sqlite.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { directory, fileClock, open } from "../../../tests/support/sqlite_brokers.ts";
import { lineLogger } from "../../system/log.ts";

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

test("a repair waits while another program writes", async () => {
  using at = directory();
  await using broker = open(at.path, fileClock());
  await broker.publish("t", messageOf("1"));
  const other = openSqlite(join(at.path, "events.db"));
  other.exec("DROP TABLE work; BEGIN IMMEDIATE");
  assert.deepEqual(await broker.scheduled!(), []);
  other.close();
  assert.deepEqual(await broker.queues!(), []);
  await broker.subscribe("t", () => {});
});
