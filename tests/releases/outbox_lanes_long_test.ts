/** Nodes of the last release and current nodes with lanes publish one outbox. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { createPool } from "mysql2/promise";
import postgres from "postgres";
import { until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { transaction } from "../fixtures/mysql_orders.ts";
import { inSqlite } from "../support/outbox/storages.ts";
import { numbers } from "../support/outbox/world.ts";
import { lastRelease } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";

const SERVERS = { postgres: await serverOrSkip("postgres"), mariadb: await serverOrSkip("mariadb") };
const DATABASES = {
  sqlite() {
    const { sql, transact } = inSqlite();
    return { sql, transact, [Symbol.asyncDispose]: () => sql.close() };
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

/** Starts a service whose broker takes 2 ms, and adds each event to `heard`. Without `heard`, the broker is away. */
async function nodeOf(folder, { name, database: { sql, transact }, heard, options = [] }) {
  const load = (path) => import(pathToFileURL(join(folder, path)).href);
  const muon = { ...await load("mod.ts"), ...await load("os/mod.ts"), ...await load("testing.ts") };
  const events = muon.outbox({ name: "sql", open: () => sql, close() {} }, ...options);
  const broker = {
    name: "redis",
    address: "a",
    can: { ordered: true },
    async publish(_, { id, key, body }) {
      await sleep(2);
      heard.push({ key, number: Number(new TextDecoder().decode(body)) });
      return { id, accepted: 1 };
    },
    subscribe() {},
    async [Symbol.asyncDispose]() {},
  };
  if (heard === undefined) broker.publish = () => Promise.reject(new Error("the broker is away"));
  const service = muon.createService({ ...muon.inMemory(), name, broker, log: muon.SILENT, uses: [events] });
  await service.start();
  return {
    write: (key, number) => transact((open) => service.use(events).publish(open, "a", number, { key })),
    [Symbol.asyncDispose]: () => service.stop(),
  };
}

const LANE = [{ lane: "service" }];

const old = lastRelease();

for (const [name, open] of Object.entries(DATABASES)) {
  const skip = old.skip || SERVERS[name]?.skip;

  test(
    `in ${name}, nodes of ${old.commit} and current ones publish each event once, in the order of its key`,
    { skip },
    async () => {
      await using database = open();
      const heard = [];
      await using legacy = await nodeOf(old.folder, { name: "legacy", database, heard });
      await using earlier = await nodeOf(old.folder, { name: "billing", database, heard, options: LANE });
      await using billing = await nodeOf(ROOT, { name: "billing", database, heard, options: LANE });
      await using accounts = await nodeOf(ROOT, { name: "accounts", database, heard, options: LANE });
      await using common = await nodeOf(ROOT, {
        name: "common",
        database,
        heard,
        options: [{ lane: "common" }],
      });
      const nodes = [legacy, billing, accounts, common, earlier];
      const [keys, sent] = [numbers(4), numbers(100).map(Number)];
      await Promise.all(keys.map(async (key, at) => {
        for (const number of sent) await nodes[(number * (at + 1) + at) % nodes.length].write(key, number);
      }));
      await until(() => heard.length >= keys.length * sent.length);
      for (const key of keys) {
        assert.deepEqual(heard.filter((one) => one.key === key).map(({ number }) => number), sent, key);
      }
    },
  );

  test(
    `in ${name}, a node of ${old.commit} publishes the lane of a service that is gone`,
    { skip },
    async () => {
      await using database = open();
      {
        await using gone = await nodeOf(ROOT, { name: "gone", database, options: LANE });
        for (const number of [1, 2]) await gone.write("ada", number);
      }
      const heard = [];
      await using _legacy = await nodeOf(old.folder, { name: "legacy", database, heard });
      await until(() => heard.length === 2);
      assert.deepEqual(heard.map(({ number }) => number), [1, 2]);
    },
  );
}
