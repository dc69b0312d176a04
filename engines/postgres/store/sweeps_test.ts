/** What writes cost between two vacuums, and who sweeps, also beside the last release. */
// test: slow, on bun
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import postgres from "postgres";
import { system } from "../../../mod.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { release } from "../../../tests/support/releases.ts";
import { without } from "../../../tools/programs.ts";
import { poolerOf, psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { readPostgresAddress } from "../client/address.ts";
import { PostgresKv } from "./postgres.ts";
import { storeSql } from "./sql.ts";

const old = release("fca51196");
const skip = without("postgres") || old.skip;
const args = ["-c", "shared_preload_libraries=pg_stat_statements", "-c", "autovacuum=off"];
const server = skip ? undefined! : await startServer("postgres", { args });
after(() => server?.[Symbol.asyncDispose]());
const machine = await system();

let databases = 0;
/** Returns a database whose store the last release has created. */
async function releasedDatabase() {
  const name = `test${++databases}`;
  await psql(server, `CREATE DATABASE ${name}`);
  const database = { name, url: server.url.replace(/postgres$/, name) };
  await psql(database, "CREATE EXTENSION pg_stat_statements");
  await using released = await old.openStore(database.url);
  await released.kv.get("a/1");
  return database;
}

/** Opens a store whose steady clock moves only by `time.now`. */
async function open(url, schema = undefined) {
  const [time, warnings] = [{ now: 0 }, []];
  const store = new PostgresKv({
    postgres,
    address: await readPostgresAddress(url, { ...machine, schema }),
    schema,
    system: { ...machine, clock: { ...machine.clock, now: () => time.now } },
    log: lineLogger((line) => line.includes("functions") && warnings.push(line)),
  });
  return Object.assign(store, { time, warnings });
}

let keys = 0;
const twoKeys = () => [1, 2].map(() => ({ key: `a/${keys++}`, value: utf8("1") }));
/** Adds deleted entries that are due. */
const addDue = (database, rows, age = "1 hour") =>
  psql(
    database,
    `INSERT INTO muon_kv(key, revision, expires)
    SELECT 'due/${keys++}/' || n, 1, now() - interval '${age}' + n * interval '1 ms' FROM generate_series(1, ${rows}) n`,
  );
const due = async (database) =>
  Number(await psql(database, "SELECT count(*) FROM muon_kv WHERE key ^@ 'due/'"));
const functions = (database) =>
  psql(
    database,
    "SELECT string_agg(proname || xmin, ',' ORDER BY proname) FROM pg_proc WHERE proname ~ '^muon'",
  );

describe("the sweeps of the store postgres", { skip }, () => {
  test("neither a write nor a watch reads the entries that wait for a vacuum", async () => {
    const database = await releasedDatabase();
    await psql(
      database,
      "INSERT INTO muon_kv SELECT 'a/x' || n, 1, NULL, '1' FROM generate_series(1, 100000) n; ANALYZE",
    );
    await using store = await open(database.url);
    const watch = store.watch("a/")[Symbol.asyncIterator]();
    await watch.next();
    async function pagesOfWrites() {
      await psql(database, "SELECT pg_stat_statements_reset()");
      for (let n = 0; n < 10; n++) {
        store.time.now += 500;
        const [lasting, expiring] = twoKeys();
        await store.commit([lasting, { ...expiring, ttl: 20 }]);
        while ((await watch.next()).value.type !== "delete");
      }
      const sum =
        "SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements WHERE query ~ 'muon_kv'";
      return Number(await psql(database, sum));
    }
    await pagesOfWrites();
    const before = await pagesOfWrites();
    await addDue(database, 200_000);
    await psql(database, "DELETE FROM muon_kv WHERE key ^@ 'due/'");
    const later = await pagesOfWrites();
    assert.ok(later < 2 * before + 500, `${before} pages, and then ${later}`);
  });

  test("each write sweeps while there is a backlog, and a row behind the sweeps is found later", async () => {
    const database = await releasedDatabase();
    await using store = await open(database.url);
    await addDue(database, 2_500);
    const dueAfterWrite = async (steps = twoKeys()) => (await store.commit(steps), await due(database));
    assert.deepEqual([await dueAfterWrite(), await dueAfterWrite(), await dueAfterWrite()], [1_500, 500, 0]);
    await addDue(database, 1, "1 ms");
    assert.equal(await dueAfterWrite(), 1);
    store.time.now += 1_000;
    assert.equal(await dueAfterWrite(), 0);
    await addDue(database, 1, "1 ms");
    assert.equal(await dueAfterWrite(Array.from({ length: 125 }, twoKeys).flat()), 0);
    await addDue(database, 1);
    store.time.now += 1_000;
    assert.equal(await dueAfterWrite(), 1);
    store.time.now += 60_000;
    assert.equal(await dueAfterWrite(), 0);
    await addDue(database, 1);
    assert.equal(await dueAfterWrite([]), 0);
  });

  test("a watch sweeps its entry whose expiry has become visible only after other sweeps", async () => {
    const database = await releasedDatabase();
    await using store = await open(database.url);
    await store.commit([{ key: "a/late", value: utf8("1") }]);
    const watch = store.watch("a/")[Symbol.asyncIterator]();
    await watch.next();
    await psql(database, "UPDATE muon_kv SET expires = now() - interval '3 s' WHERE key = 'a/late'");
    await store.commit([{ key: "a/other", value: utf8("1") }]);
    assert.equal((await watch.next()).value.entry.key, "a/other");
    assert.deepEqual((await watch.next()).value, { type: "delete", key: "a/late" });
  });

  test("the last release sweeps as before, and no process replaces the functions of another", async () => {
    const database = await releasedDatabase();
    const write = () => psql(database, "SELECT prosrc FROM pg_proc WHERE proname = 'muon_kv_write'");
    const source = await write();
    await using store = await open(database.url);
    await store.commit(twoKeys());
    const updated = await functions(database);
    assert.match(updated, /muon_kv_apply/);
    await using released = await old.openStore(database.url);
    await using restarted = await open(database.url);
    for (const steps of [[], twoKeys()]) {
      await addDue(database, 5);
      await released.kv.commit(steps);
      assert.equal(await due(database), 0);
    }
    await restarted.commit(twoKeys());
    assert.deepEqual([await functions(database), store.warnings], [updated, []]);
    await psql(database, storeSql("public"));
    assert.equal(await write(), source);
  });

  test("a restricted role works with the old functions, and is told the cure once", async () => {
    const database = await releasedDatabase();
    await psql(
      database,
      "CREATE ROLE app LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO app; GRANT CREATE ON SCHEMA public TO app",
      "CREATE ROLE reader LOGIN; GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader",
    );
    async function warningsOfApp() {
      await using store = await open(`${database.url}?user=app`);
      await addDue(database, 5);
      await store.commit(twoKeys());
      await store.count({ table: "a", where: [] });
      assert.equal(await due(database), 0);
      return store.warnings;
    }
    const causeOf = (warning) => /muon sql store --dialect postgres|GRANT EXECUTE/.exec(warning)[0];
    assert.deepEqual((await warningsOfApp()).map(causeOf), ["muon sql store --dialect postgres"]);
    await using reader = await open(`${database.url}?user=reader`);
    await reader.get("a/1");
    assert.deepEqual(reader.warnings, []);
    await psql(database, storeSql("public"));
    assert.deepEqual(await warningsOfApp(), []);
    await psql(database, "REVOKE EXECUTE ON FUNCTION muon_kv_apply FROM PUBLIC");
    assert.deepEqual((await warningsOfApp()).map(causeOf), ["GRANT EXECUTE"]);
  });

  test(
    "the functions of a namespace are updated behind PgBouncer",
    { skip: without("pgbouncer") },
    async () => {
      const database = await releasedDatabase();
      await psql(database, "CREATE SCHEMA muon_shop; SET search_path = muon_shop", storeSql("muon_shop"));
      await psql(database, "DROP FUNCTION muon_shop.muon_kv_apply");
      await using pooler = await startServer("postgres", poolerOf(server));
      await using store = await open(pooler.url.replace(/postgres$/, database.name), "muon_shop");
      for (let n = 0; n < 3; n++) await store.commit(twoKeys());
      assert.deepEqual(store.warnings, []);
      assert.equal(await psql(database, "SELECT count(*) FROM muon_shop.muon_kv WHERE key ^@ 'a/'"), "6");
      const calls =
        "SELECT sum(calls) FROM pg_stat_statements WHERE query ~ '^SELECT muon_shop.muon_kv_apply'";
      assert.equal(await psql(database, calls), "3");
    },
  );
});
