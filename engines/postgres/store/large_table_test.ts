/** What a page costs beside many deleted rows, and among millions of rows, on a server with its default settings. */
// test: slow, on bun
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import postgres from "postgres";
import { SILENT, system } from "../../../mod.ts";
import { searchEntries } from "../../../os/store/internal/memory_search.ts";
import { compileQuery, cursorPositionOf } from "../../../os/store/internal/query.ts";
import { release } from "../../../tests/support/releases.ts";
import { without } from "../../../tools/programs.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { readPostgresAddress } from "../client/address.ts";
import { PostgresKv } from "./postgres.ts";

const old = release("fca51196");
const skip = without("postgres") || old.skip;
const args = ["-c", "shared_preload_libraries=pg_stat_statements", "-c", "autovacuum=off"];
const server = skip ? undefined! : await startServer("postgres", { args });
after(() => server?.[Symbol.asyncDispose]());
const machine = await system();

/** Opens a store that notes its searches. */
async function open(url) {
  const sent = [];
  const store = new PostgresKv({
    postgres(options) {
      const sql = postgres(options);
      const unsafe = (text, parameters, how) => {
        if (/FROM (muon\.)?muon_kv WHERE/.test(text)) sent.push({ text, parameters });
        return sql.unsafe(text, parameters, how);
      };
      return { unsafe, listen: sql.listen, end: sql.end };
    },
    address: await readPostgresAddress(url, machine),
    system: { ...machine, clock: { ...machine.clock } },
    log: SILENT,
  });
  return Object.assign(store, { sent });
}

async function newDatabase(name) {
  await psql(server, `CREATE DATABASE ${name}`);
  const database = { url: server.url.replace(/postgres$/, name) };
  await psql(database, "CREATE EXTENSION pg_stat_statements");
  return database;
}

const ROWS = 10_000;
const fill = (database) =>
  psql(
    database,
    `INSERT INTO muon_kv SELECT 'jobs/' || md5(n::text), 1, NULL, convert_to(json_build_object(
      'at', CASE WHEN n % 250 > 0 THEN n END, 'state', CASE WHEN n % 50 = 0 THEN 'open' ELSE 'done' END, 'kind', n % 3,
      'owner', 'o' || n % 7, 'note', repeat('x', 300))::text, 'UTF8') FROM generate_series(1, ${ROWS}) n`,
  );

async function pagesOf(database, work) {
  await psql(database, "SELECT pg_stat_statements_reset()");
  await work();
  const sum =
    "SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements WHERE query ~ 'muon_kv'";
  return Number(await psql(database, sum));
}

describe("a large table in the store postgres", { skip }, () => {
  test("deleted rows cost a query nothing", async () => {
    const database = await newDatabase("deleted");
    await using released = await old.openStore(database.url);
    await using store = await open(database.url);
    await store.index("jobs", "at");
    await fill(database);
    const keys = await Array.fromAsync(store.list("jobs/"), ({ key }) => key);
    while (keys.length > ROWS / 4) {
      await released.kv.commit(keys.splice(0, 500).map((key) => ({ key, value: null })));
    }
    await psql(database, "VACUUM ANALYZE muon_kv");
    const all = await Array.fromAsync(store.list("jobs/"));
    for (const where of [{}, { kind: 1 }, { at: null }]) {
      for (const order of ["at", "-at"]) {
        const first = compileQuery("jobs", { where, order, limit: 20 });
        const found = searchEntries(all, { ...first, limit: Infinity });
        // The rows without a value are at one end, and the cursors lie before, among and behind them.
        for (const entry of [undefined, found[1], found[15], found.at(-15), found.at(-2)]) {
          const query = { ...first, after: entry && cursorPositionOf(entry, first) };
          const pages = await pagesOf(
            database,
            async () => assert.deepEqual(await store.find(query), searchEntries(all, query)),
          );
          assert.ok(pages < 150, `${pages} pages for ${JSON.stringify(query)}`);
        }
      }
    }
    assert.ok(
      await pagesOf(database, () => store.count(compileQuery("jobs", { where: { at: null } }))) < 150,
    );
  });

  for (const builder of ["the last release", "this release"]) {
    test(`both releases find the same rows along indexes of ${builder}, and these stay intact`, async () => {
      const database = await newDatabase(builder.split(" ")[0]);
      await using released = await old.openStore(database.url);
      await released.kv.get("jobs/1");
      await fill(database);
      const buildIndexes = async (kv) => {
        for (const field of ["at", "state"]) await kv.index("jobs", field);
      };
      if (builder === "the last release") await buildIndexes(released.kv);
      const keys = await Array.fromAsync(released.kv.list("jobs/", { limit: 100 }), ({ key }) => key);
      await released.kv.commit(keys.map((key) => ({ key, value: null })));
      await using store = await open(database.url);
      await buildIndexes(store);
      await psql(database, "ANALYZE muon_kv");
      const all = await Array.fromAsync(store.list("jobs/"));
      for (const where of [{}, { at: null }, { at: { in: [null, 2] } }, { state: "open", at: null }]) {
        for (const order of [undefined, "at", "-at"]) {
          const query = compileQuery("jobs", { where, order, limit: 20 });
          for (const kv of [store, released.kv]) {
            assert.deepEqual(await kv.find(query), searchEntries(all, query));
          }
        }
        const matching = searchEntries(all, { ...compileQuery("jobs", { where }), limit: Infinity });
        for (const kv of [store, released.kv]) {
          assert.equal(
            await kv.count({ table: "jobs", where: compileQuery("jobs", { where }).where }),
            matching.length,
          );
        }
      }
      await psql(
        database,
        "CREATE EXTENSION amcheck",
        "SELECT bt_index_check(indexrelid, true) FROM pg_index WHERE indrelid = 'muon_kv'::regclass",
      );
    });
  }

  test("the server compiles no page's statement to machine code, if it expects ten million rows", async () => {
    const database = await newDatabase("large");
    await using store = await open(database.url);
    for (const field of ["at", "state", "owner,at"]) await store.index("jobs", field);
    await fill(database);
    await psql(
      database,
      "ANALYZE muon_kv",
      "UPDATE pg_class SET reltuples = 1e7 WHERE relname ~ '^muon_kv(_pkey|_[0-9a-f]{32})?$'",
    );
    const sql = postgres(database.url, { max: 1 });
    const [{ jit_above_cost: threshold }] = await sql`SHOW jit_above_cost`;
    const conditions = [
      ...[{}, { kind: 1 }, { state: "done" }, { state: "open" }, { state: "done", kind: 1 }, {
        at: { from: 5 },
      }],
      ...[{ owner: "o1" }, { owner: "o1", kind: 1 }, { owner: { in: ["o1", "o2"] }, kind: 1 }, {
        at: { in: [1, 2] },
      }],
    ];
    const compiled = [];
    for (const where of conditions) {
      for (const order of ["at", "-at", undefined]) {
        store.sent.length = 0;
        await store.find({ ...compileQuery("jobs", { where, order, limit: 20 }), bytes: 2 ** 22 });
        assert.ok(store.sent.length > 0);
        for (const { text, parameters } of store.sent) {
          const [{ "QUERY PLAN": [{ Plan }] }] = await sql.unsafe(
            `EXPLAIN (FORMAT JSON) ${text}`,
            parameters,
          );
          if (Plan["Total Cost"] > threshold) {
            compiled.push(`${JSON.stringify({ where, order })}: ${Plan["Total Cost"]}`);
          }
        }
      }
    }
    await sql.end();
    assert.deepEqual(compiled, []);
  });
});
