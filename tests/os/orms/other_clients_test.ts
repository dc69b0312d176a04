/** The outbox on PGlite, and on real clients that resemble those which it knows. */
// test: installs
// test: heavy
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { createService, jsonLogger } from "../../../mod.ts";
import { outbox } from "../../../os/mod.ts";
import { createVirtualSystem, inMemory, replace, VirtualClock } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { folderWithPackages } from "./packages.ts";

const folder = folderWithPackages("node_modules");
after(() => folder[Symbol.dispose]());
writeFileSync(
  join(folder.path, "clients.js"),
  `export { drizzle as onPglite } from "drizzle-orm/pglite";
  export { drizzle as onLibsql } from "drizzle-orm/libsql";
  export { default as Libsql } from "libsql";`,
);
const { onPglite, onLibsql, Libsql } = await import(pathToFileURL(join(folder.path, "clients.js")).href);

const LONG = { timeout: 120_000 };
const DAY = 86_400_000;
const db = { name: "db", open: () => assert.fail("the real database is opened") };
const events = outbox(db);

function shopOn(database, options) {
  const [heard, lines] = [[], []];
  const log = jsonLogger((line) => void lines.push(line), { level: "warn" });
  const uses = [events, replace(db, database)];
  const service = createService({ ...inMemory({ isolated: true }), ...options, log, name: "shop", uses })
    .subscribe("placed", (word) => void heard.push(word), { everyNode: true });
  return { service, heard, lines, [Symbol.asyncDispose]: () => service[Symbol.asyncDispose]() };
}

async function openPglite() {
  const database = onPglite();
  await database.$client.waitReady;
  return Object.assign(database, { [Symbol.asyncDispose]: () => database.$client.close() });
}

test("on PGlite, only a transaction that is open and commits publishes its events", LONG, async () => {
  await using database = await openPglite();
  await using shop = shopOn(database);
  await shop.service.start();
  const box = shop.service.use(events);
  const failAfter = (word) => async (tx) => {
    await box.publish(ended = tx, "placed", word);
    throw new Error("no money");
  };
  let ended;
  await assert.rejects(database.transaction(failAfter("rolled back")), /no money/);
  await assert.rejects(async () => await box.publish(database, "placed", "outside"), /no transaction/);
  await database.transaction(async (tx) => {
    await assert.rejects(async () => await box.publish(ended, "placed", "late"), /transaction/);
    await assert.rejects(tx.transaction(failAfter("nested")), /no money/);
    await assert.rejects(async () => await box.publish(ended, "placed", "late"), /transaction/);
    assert.deepEqual([
      await box.first(tx, { key: "1", scope: "tests" }),
      await box.first(tx, { key: "1", scope: "tests" }),
    ], [true, false]);
    await box.publish(tx, "placed", "ü 😀", { key: "a" });
  });
  await until(() => shop.heard.length > 0);
  assert.deepEqual([shop.heard, shop.lines], [["ü 😀"], []]);
});

for (const waitForHandlers of [false, true]) {
  test(`on PGlite, events follow the virtual clock (waitForHandlers: ${waitForHandlers})`, LONG, async () => {
    await using database = await openPglite();
    const clock = new VirtualClock({ waitForHandlers });
    await using shop = shopOn(database, { system: createVirtualSystem({ clock }) });
    await shop.service.start();
    await database.transaction(async (tx) => {
      await shop.service.use(events).publish(tx, "placed", "now");
      await shop.service.use(events).publish(tx, "placed", "later", { delay: 30 * DAY });
    });
    await clock.advance(1_000);
    assert.deepEqual(shop.heard, ["now"]);
    await clock.advance(30 * DAY);
    assert.deepEqual([shop.heard, shop.lines], [["now", "later"], []]);
  });
}

test("the package libsql, which returns an ArrayBuffer, delivers whole events", async () => {
  const database = new Libsql(":memory:");
  await using shop = shopOn(database);
  await shop.service.start();
  database.exec("BEGIN IMMEDIATE");
  shop.service.use(events).publish(database, "placed", "ü 😀");
  database.exec("COMMIT");
  assert.equal(await until(() => shop.heard[0]), "ü 😀");
});

test("Drizzle on @libsql/client is refused by name", async () => {
  await using shop = shopOn(onLibsql(":memory:"));
  await assert.rejects(shop.service.start(), /cannot use the client LibSQLDatabase on \w+.*@libsql\/client/);
});

if (currentRuntime() === "bun") {
  test("Bun.SQL on SQLite is refused by name", async () => {
    await using shop = shopOn(new globalThis.Bun.SQL("sqlite://:memory:"));
    await assert.rejects(shop.service.start(), /Bun\.SQL can have an outbox only on PostgreSQL/);
  });
}
