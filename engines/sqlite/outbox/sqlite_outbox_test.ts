/** An outbox in SQLite shares its connection with the program, and its file with other processes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { firstTests } from "../../../tests/support/outbox/first_suite.ts";
import { operatorTests } from "../../../tests/support/outbox/operator_suite.ts";
import { inSqlite } from "../../../tests/support/outbox/storages.ts";
import { tableTests } from "../../../tests/support/outbox/table_suite.ts";
import { DAY, down, numbers, start } from "../../../tests/support/outbox/world.ts";

const HOUR = 3_600_000;
const series = (count) =>
  `WITH RECURSIVE series(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM series WHERE n < ${count})`;

/** Makes the outbox's own transactions fail at their start, as long as the result has a `message`. */
function failToBegin({ sql }, message) {
  const failure = { message, count: 0 };
  const exec = sql.exec.bind(sql);
  sql.exec = (statement) => {
    if (statement !== "BEGIN IMMEDIATE" || failure.message === undefined) return exec(statement);
    failure.count++;
    throw new Error(failure.message);
  };
  return failure;
}

/** Passes the rows of all statements through a function. */
function transformRows({ sql }, transform) {
  const prepare = sql.prepare.bind(sql);
  sql.prepare = (text) => {
    const statement = prepare(text);
    return { all: (...values) => statement.all(...values).map(transform) };
  };
}

tableTests(inSqlite);
firstTests(inSqlite);
operatorTests(inSqlite, "sqlite");

test("an event that comes back to its place is not passed while a topic is skipped", async () => {
  await using world = await start(inSqlite);
  const writer = await world.process("a", down);
  for (const [topic, key] of [["a", "k"], ["skipped", "s"], ["a", "k"]]) {
    await writer.write(topic, "word", { key });
  }
  await writer.stop();
  const { store } = (await world.process("b")).mesh.use(world.events);
  const broker = "redis://a:6379";
  const positionsWith = async (mark) => {
    await world.query(`UPDATE muon_outbox SET refused = '${mark}' WHERE position = 1`);
    const page = await store.page({ broker, aliases: [], lane: "", skip: new Set(["skipped"]), limit: 100 });
    return page.map(({ order }) => order);
  };
  assert.deepEqual(await positionsWith(`left to media for ${broker}: large`), []);
  assert.deepEqual(await positionsWith(`waits for ${broker}`), [1, 3]);
});

test("the outbox neither reads nor writes within a transaction that the program keeps open", async () => {
  await using world = await start(inSqlite);
  const response = Promise.withResolvers();
  const shop = await world.process("a", () => response.promise);
  await shop.write("a", "committed");
  await world.clock.advance(0);
  world.sql.exec("BEGIN");
  shop.mesh.use(world.events).publish(world.sql, "a", "rolled back");
  shop.mesh.use(world.events).publish(world.sql, "a", "rolled back", { delay: DAY });
  response.resolve();
  const state = shop.state();
  await world.clock.advance(200);
  world.sql.exec("ROLLBACK");
  await world.clock.advance(1_000);
  assert.deepEqual([shop.heard, world.logged(/events wait/)], [["committed"], 0]);
  assert.ok((await state).lanes.every(({ scheduled }) => scheduled === 0));
});

test("an outbox that is opened within a transaction works, also after that is rolled back", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a", undefined, { open() {} });
  world.sql.exec("BEGIN");
  shop.mesh.use(world.events).publish(world.sql, "a", "rolled back");
  world.sql.exec("ROLLBACK");
  await shop.write("a", "committed");
  await world.clock.advance(10);
  assert.deepEqual(shop.heard, ["committed"]);
});

test("the relay waits 5 s for a locked database before it warns", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  const failure = failToBegin(world, "database is locked");
  await shop.write("a", "1");
  await world.clock.advance(4_980);
  assert.equal(world.logged(/events wait/), 0);
  await world.clock.advance(10);
  assert.equal(world.logged(/events wait.*database is locked/), 1);
  failure.message = undefined;
  await world.until(() => shop.heard.length === 1);
});

test("the relay reports any other failure of the database at once", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  const failure = failToBegin(world, "disk I/O error");
  await shop.write("a", "1");
  await world.clock.advance(50);
  assert.deepEqual([failure.count, world.logged(/events wait.*disk I\/O error/)], [1, 1]);
});

for (const [action, undone] of [["ABORT", "its statement"], ["ROLLBACK", "the whole transaction"]]) {
  test(`after an error that undoes ${undone}, the relay logs that error, and a due event comes once`, async () => {
    await using world = await start(inSqlite);
    const shop = await world.process("a");
    await shop.write("a", "1", { delay: 100 });
    world.sql.exec(
      `CREATE TRIGGER broken BEFORE DELETE ON muon_outbox BEGIN SELECT RAISE(${action}, 'disk is full'); END`,
    );
    await world.clock.advance(500);
    assert.match(world.lines.join(), /events wait.*disk is full/);
    assert.equal(world.sql.isTransaction, false);
    world.sql.exec("DROP TRIGGER broken");
    await world.clock.advance(1_000);
    assert.deepEqual(shop.heard, ["1"]);
  });
}

test("timers are sampled when they appear and checked when they vanish, and not at each round", async () => {
  await using world = await start(inSqlite);
  let checks = 0;
  transformRows(world, (row) => (checks += Number("sample" in row || "1" in row), row));
  const shop = await world.process("a");
  async function checksWithin(ms) {
    await world.clock.advance(0);
    checks = 0;
    await world.clock.advance(ms);
    return checks;
  }
  assert.equal(await checksWithin(1_000), 0);
  await shop.write("a", "later", { delay: DAY });
  assert.equal(await checksWithin(1_000), 0);
  await world.query("DELETE FROM muon_outbox");
  await world.clock.advance(1_000);
  assert.equal(world.logged(/was emptied/), 1);
});

test("a timer that is moved while it is sampled, and then published, is no loss", async () => {
  await using world = await start(inSqlite);
  let move;
  transformRows(world, (row) => {
    if (String(Object.keys(row)) === "id,topic") move ??= shop.write("a", "soon", { id: "1", delay: 100 });
    return row;
  });
  const shop = await world.process("a");
  await shop.write("a", "later", { id: "1", delay: DAY });
  await world.clock.advance(11_000);
  assert.deepEqual([shop.heard, world.logged(/was emptied/)], [["soon"], 0]);
});

test("one timer of several that an earlier release cancels is no loss", async () => {
  await using world = await start(inSqlite);
  await world.leave("a", numbers(2), { delay: DAY });
  await world.process("a");
  await world.clock.advance(0);
  await world.query("DELETE FROM muon_outbox WHERE position = 2");
  await world.clock.advance(6_000);
  assert.equal(world.logged(/was emptied/), 0);
});

test("an idle relay takes no write lock and prepares no statement", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  await shop.write("a", "later", { delay: DAY });
  await world.leave("b", ["for another broker"]);
  // By then, the relay has also inspected the tables.
  await world.clock.advance(5_000);
  const failure = failToBegin(world, "a write lock");
  world.sql.prepare = () => assert.fail("a new statement");
  world.lines.length = 0;
  await world.clock.advance(5_000);
  await shop.stop();
  assert.deepEqual([failure.count, world.lines], [0, []]);
});

test("events pass a long backlog of a failing topic, which is read only once for that", async () => {
  await using world = await start(inSqlite);
  let read = 0;
  transformRows(world, (row) => (read += Number(row.topic === "secret"), row));
  const shop = await world.process("a", (topic) => topic === "secret" ? down() : undefined);
  const insert = (count, topic, header) =>
    world.sql.exec(`${series(count)} INSERT INTO muon_outbox (id, topic, header, body, refused)
      SELECT n, '${topic}', '${header}', CAST('1' AS BLOB), 'waits for redis://a:6379' FROM series`);
  insert(2_200, "secret", "{}");
  insert(1, "damaged", "{");
  await shop.write("open", "0");
  insert(1_000, "secret", "{}");
  await world.clock.advance(3_100);
  assert.deepEqual([shop.heard, (await shop.state()).refused], [["0"], 1]);
  read = 0;
  for (const word of ["1", "2"]) {
    await shop.write("open", word);
    await world.clock.advance(100);
  }
  assert.deepEqual([shop.heard, read], [numbers(3), 0]);
});

test("once an hour, all old ids of handled events are deleted, and no recent one", async () => {
  await using world = await start(inSqlite);
  await world.process("a");
  const count = async () => (await world.column("SELECT event FROM muon_handled WHERE handler = 'x'")).length;
  for (const _hour of [1, 2]) {
    world.sql.exec(`${series(2_100)} INSERT OR IGNORE INTO muon_handled
      SELECT n, 'x', iif(n % 100 = 0, ${world.clock.wall()}, 0) FROM series`);
    world.clock.block(HOUR - 5_000);
    await world.clock.advance(1_000);
    assert.equal(await count(), 2_100);
    await world.clock.advance(5_000);
    assert.equal(await count(), 21);
  }
});

for (const [column, value] of [["unmarked", undefined], ["own", 1], ["position", "x"]]) {
  test(`the relay publishes nothing if the client changes the column ${column}`, async () => {
    await using world = await start(inSqlite);
    await world.leave("a", numbers(2));
    transformRows(world, (row, at) => at === 0 && column in row ? { ...row, [column]: value } : row);
    const shop = await world.process("a");
    await world.clock.advance(0);
    assert.deepEqual([shop.heard, world.logged(/rows of another shape/)], [[], 1]);
    assert.equal(world.logged(/"muon\.outbox"/), 1);
  });
}

test("other work gets a turn after a full batch or page, and only then", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  const platform = shop.mesh.use({ name: "platform", open: ({ system }) => system.platform });
  await world.clock.advance(0);
  const heardAtTurns = [];
  platform.endOfTurn = (next) => {
    heardAtTurns.push(shop.heard.length);
    queueMicrotask(next);
  };
  world.sql.exec(`${series(1_200)} INSERT INTO muon_outbox (id, topic, header, body, refused)
    SELECT n, 'a', '{}', CAST('1' AS BLOB), iif(n <= 110, 'waits for redis://a:6379', 'too large') FROM series`);
  await world.clock.advance(1_000);
  assert.deepEqual(heardAtTurns, [100]);
  assert.equal((await shop.state()).refused, 1_090);
  assert.deepEqual(heardAtTurns, [100, 110]);
});

test("the outbox is not ready while its file cannot grow", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  const ready = () => world.events.ready(shop.mesh.use(world.events));
  await world.query("PRAGMA max_page_count = 1");
  for (const _check of [1, 2]) await assert.rejects(ready(), /cannot be written.*disk is full/);
  await world.query("PRAGMA max_page_count = 1000");
  await ready();
  assert.deepEqual(await world.column("SELECT lane FROM muon_lease"), []);
});

test("the outbox is not ready while commits fail, and commits no check while it is idle", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  const ready = () => world.events.ready(shop.mesh.use(world.events));
  await world.clock.advance(0);
  await ready();
  // With WAL, SQLite writes nothing before the commit.
  const exec = world.sql.exec.bind(world.sql);
  let isFull = true;
  world.sql.exec = (statement) => {
    if (statement !== "COMMIT" || !isFull) return exec(statement);
    exec("ROLLBACK");
    throw new Error("database or disk is full");
  };
  await ready();
  await assert.rejects(shop.write("a", "1"), /disk is full/);
  for (const _check of [1, 2]) await assert.rejects(ready(), /cannot be written.*disk is full/);
  isFull = false;
  await ready();
  isFull = true;
  await ready();
});

test("the database counts the events, and the process reads a few rows for that", async () => {
  await using world = await start(inSqlite);
  let read = 0;
  transformRows(world, (row) => (read++, row));
  const shop = await world.process("a");
  await world.clock.advance(0);
  const marks = [
    "'waits for b until ' || strftime('%Y-%m-%dT%H:%M:%fZ', 4e9 + n, 'unixepoch')",
    "'waits for b'",
    "'damaged at ' || n",
    "'wrong at ' || n",
  ];
  for (const mark of marks) {
    world.sql.exec(`${series(500)} INSERT INTO muon_outbox (id, topic, header, body, refused)
      SELECT n, 'a', '{}', CAST('1' AS BLOB), ${mark} FROM series`);
  }
  read = 0;
  const { lanes, refused } = await shop.state();
  assert.deepEqual([lanes, refused], [
    [{ broker: "b", waiting: 500, scheduled: 500, next: 4e12 + 1_000 }],
    1_000,
  ]);
  assert.ok(read < 20, `${read} rows`);
});

test("events are published while old ids are deleted, and a stop does not wait for the rest", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  const platform = shop.mesh.use({ name: "platform", open: ({ system }) => system.platform });
  platform.endOfTurn = (next) => world.clock.after(1_000, next);
  world.sql.exec(`${series(9_000)} INSERT INTO muon_handled SELECT n, 'x', 0 FROM series`);
  const left = async () => (await world.column("SELECT 1 FROM muon_handled WHERE handler = 'x'")).length;
  world.clock.block(HOUR + 1);
  await world.until(async () => await left() < 9_000);
  await shop.write("a", "1");
  await world.until(() => shop.heard.length === 1);
  let stopped = false;
  void shop.stop().then(() => stopped = true);
  await world.until(() => stopped);
  const atStop = await left();
  await world.clock.advance(10_000);
  assert.ok(atStop > 0);
  assert.equal(await left(), atStop);
});

test("a clean-up that fails is logged, and delays no event", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  world.sql.exec(`INSERT INTO muon_handled VALUES ('old', 'x', 0);
    CREATE TRIGGER kept BEFORE DELETE ON muon_handled BEGIN SELECT RAISE(ABORT, 'kept'); END`);
  world.clock.block(HOUR + 1);
  await shop.write("a", "1");
  await world.clock.advance(0);
  assert.deepEqual([shop.heard, world.logged(/old records.*kept/), world.logged(/events wait/)], [
    ["1"],
    1,
    0,
  ]);
});

test("the readiness check leaves an open transaction of the program alone", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  await world.clock.advance(0);
  world.sql.exec("BEGIN");
  await world.events.ready(shop.mesh.use(world.events));
  world.sql.exec("COMMIT");
});

test("the count has the oldest lane first, and takes a mark that only resembles a lane for a refusal", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  await world.clock.advance(0);
  const insert = world.sql.prepare(
    "INSERT INTO muon_outbox (id, topic, header, body, refused) VALUES (1, 1, 1, 1, ?)",
  );
  for (const mark of ["waits for z", "waits for an operator", "waits for b", "waits for "]) insert.run(mark);
  const { lanes, refused } = await shop.state();
  assert.deepEqual([lanes.map(({ broker }) => broker), refused], [["z", "b"], 2]);
});
