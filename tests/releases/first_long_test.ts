/** A node of the last release and a current node call `first` on one database, which may have keys of 0.1.0. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { createPool } from "mysql2/promise";
import postgres from "postgres";
import { ROOT } from "../../tools/runtimes.ts";
import { transaction } from "../fixtures/mysql_orders.ts";
import { startAsker } from "../support/outbox/asker.ts";
import { inSqlite } from "../support/outbox/storages.ts";
import { lastRelease, release } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";

const SERVERS = { postgres: await serverOrSkip("postgres"), mariadb: await serverOrSkip("mariadb") };
const DATABASES = {
  sqlite() {
    const sql = new DatabaseSync(":memory:");
    return { sql, transact: inSqlite(undefined, sql).transact, [Symbol.asyncDispose]: () => sql.close() };
  },
  postgres() {
    const sql = postgres(SERVERS.postgres.url, { onnotice() {} });
    return { sql, transact: (work) => sql.begin(work), [Symbol.asyncDispose]: () => sql.end() };
  },
  mariadb() {
    const sql = createPool(SERVERS.mariadb.url);
    return { sql, transact: (work) => transaction(sql, work), [Symbol.asyncDispose]: () => sql.end() };
  },
};

const adopting = (key) => ({ key, scope: "money", adopt: true });

/** How a program of 0.1.0 asks about an id, and how it asks after the changelog's step. */
const PLACES = {
  event: [(node, id) => node.event("paid", id), (node, id) => node.event("paid", id)],
  scope: [
    (node, key) => node.call("pay", { key, scope: "money" }),
    (node, key) => node.call("refund", { key, scope: "money" }),
  ],
  "event-id": [(node, id) => node.event("paid", id, id), (node, id) => node.event("paid", id)],
  "text-in-queue": [
    (node, id) => node.event("paid", "1", id),
    (node, id) => node.event("paid", "2", adopting(id)),
  ],
  "key-in-queue": [
    (node, key) => node.event("paid", "1", { key }),
    (node, id) => node.event("paid", "2", adopting(id)),
  ],
  text: [(node, id) => node.call("pay", id), (node, id) => node.call("pay", adopting(id))],
  key: [(node, key) => node.call("pay", { key }), (node, id) => node.call("pay", adopting(id))],
  service: [(node, id) => node.withoutContext(id), (node, id) => node.withoutContext(adopting(id))],
};

async function nodeOf(folder, { sql, transact }) {
  const load = (path) => import(pathToFileURL(join(folder, path)).href);
  const muon = { ...await load("mod.ts"), ...await load("os/mod.ts"), ...await load("testing.ts") };
  return await startAsker({ events: muon.outbox({ name: "sql", open: () => sql, close() {} }), transact }, {
    muon,
  });
}

const [old, withoutScopes] = [lastRelease(), release("d7ac3eb1")];

for (const [name, open] of Object.entries(DATABASES)) {
  const skip = old.skip || SERVERS[name]?.skip;
  test(`in ${name}, the keys that ${withoutScopes.commit} has stored are found`, { skip }, async () => {
    await using database = open();
    await using released = await nodeOf(withoutScopes.folder, database);
    await using current = await nodeOf(ROOT, database);
    for (const [place, [askOld, askNew]] of Object.entries(PLACES)) {
      assert.deepEqual([await askOld(released, place), await askNew(current, place)], [true, false], place);
    }
  });

  test(`in ${name}, either ${old.commit} or a current node is the first`, { skip }, async () => {
    await using database = open();
    await using released = await nodeOf(old.folder, database);
    await using current = await nodeOf(ROOT, database);
    for (const [place, [, ask]] of Object.entries(PLACES)) {
      const [up, down, race] = ["up", "down", "race"].map((order) => `${old.commit}-${place}-${order}`);
      assert.deepEqual([await ask(released, up), await ask(current, up)], [true, false], up);
      assert.deepEqual([await ask(current, down), await ask(released, down)], [true, false], down);
      // SQLite has one transaction at a time.
      if (name === "sqlite") continue;
      const results = await Promise.all([ask(released, race), ask(current, race)]);
      assert.deepEqual(results.sort(), [false, true], race);
    }
    // A key of one scope must not stop the same key of another scope, in either release.
    for (const [key, first, second] of [["up", released, current], ["down", current, released]]) {
      assert.equal(await first.call("pay", { key, scope: "mails" }), true, key);
      assert.equal(await second.call("pay", { key, scope: "bills" }), true, key);
    }
  });
}
