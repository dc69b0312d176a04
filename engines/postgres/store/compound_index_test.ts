// test: slow, on bun
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import postgres from "postgres";
import { createService, SILENT, system } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import { compileQuery } from "../../../os/store/internal/query.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { anyValueSchema } from "../../../testing/conformance/store_user.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { withStore } from "../../../tests/support/stores.ts";
import {
  checkChoiceOfIndex,
  checkCompoundReads,
  checkLongTexts,
  checkSlowQueryWarning,
  checkUnsortedWarnings,
  fillOrders,
} from "../../../tests/support/suites/compound_indexes.ts";
import { without } from "../../../tools/programs.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { readPostgresAddress } from "../client/address.ts";
import { PostgresKv } from "./postgres.ts";
import { storeSql } from "./sql.ts";

const skip = without("postgres");
const server = skip ? undefined! : await startServer("postgres");
after(() => server?.[Symbol.asyncDispose]());
const machine = await system();

let databases = 0;
async function newDatabase(): Promise<{ url: string }> {
  const name = `test${++databases}`;
  await psql(server, `CREATE DATABASE ${name}`);
  return { url: server.url.replace(/postgres$/, name) };
}

/** Opens a store that notes its statements. Each passes through `around`. */
async function open(url, around = (send, _text) => send()) {
  const sent = [];
  const store = new PostgresKv({
    postgres(options) {
      const sql = postgres(options);
      const unsafe = (text, parameters, how) => ({
        execute() {
          if (/FROM (muon\.)?muon_kv WHERE/.test(text)) sent.push({ text, parameters, ...how });
          return around(() => sql.unsafe(text, parameters, how).execute(), text);
        },
      });
      return { unsafe, listen: sql.listen, end: sql.end };
    },
    address: await readPostgresAddress(url, machine),
    system: { ...machine, clock: { ...machine.clock } },
    log: SILENT,
  });
  return Object.assign(store, { sent });
}

describe("indexes of several fields in the store postgres", { skip }, () => {
  const checks = [
    ["a query reads about as many rows as it returns", checkCompoundReads],
    ["of two indexes that fit a query, the data chooses", checkChoiceOfIndex],
  ];
  const kinds = ["of a new table", "of an analyzed table", "for any values"];
  for (const [name, check, plans] of checks.flatMap((check) => kinds.map((plans) => [...check, plans]))) {
    test(`${name}, with plans ${plans}`, async () => {
      const database = await newDatabase();
      await using store = await open(database.url);
      await store.get("orders/1");
      await psql(database, "ALTER TABLE muon_kv SET (autovacuum_enabled = off)");
      await fillOrders(store);
      const sql = postgres(database.url, { max: 1 });
      const readSoFar = async () =>
        Number(
          (await sql`SELECT sum(pg_stat_get_xact_tuples_returned(oid)) AS n FROM pg_class WHERE relname ~ '^muon_kv'`)[
            0
          ].n,
        );
      let hasBegun = false;
      // The server counts the rows of a session's own transaction, so that session repeats the statements.
      await check(store, async (work) => {
        if (!hasBegun && plans !== "of a new table") await sql`ANALYZE muon_kv`;
        if (!hasBegun && plans === "for any values") await sql`SET plan_cache_mode = force_generic_plan`;
        if (!hasBegun) await sql.unsafe("BEGIN; SET max_parallel_workers_per_gather = 0");
        hasBegun = true;
        store.sent.length = 0;
        await work();
        const before = await readSoFar();
        for (const { text, parameters, prepare } of store.sent) {
          await sql.unsafe(text, parameters, { prepare });
        }
        return { rows: await readSoFar() - before, statements: store.sent.length };
      }).finally(() => sql.end());
    });
  }

  test("the pages of an index share one prepared statement for each direction", async () => {
    await using store = await open((await newDatabase()).url);
    await store.index("orders", "customer,at");
    store.sent.length = 0;
    for (const [n, at] of [undefined, 5, { from: 1 }, { to: "z" }].entries()) {
      for (const order of ["at", "-at"]) {
        const query = compileQuery("orders", {
          where: { customer: n, ...at && { at } },
          order,
          limit: 1 + n,
          offset: n,
        });
        await store.find({
          ...query,
          after: n === 2 ? { key: "orders/1", value: 3 } : undefined,
          bytes: 99 + n,
        });
      }
    }
    assert.deepEqual(store.sent.map(({ prepare }) => prepare), Array(8).fill(true));
    assert.equal(new Set(store.sent.map(({ text }) => text)).size, 2);
  });

  test("a page of large values ends at its bytes", async () => {
    await using store = await open((await newDatabase()).url);
    await store.index("files", "owner,at");
    await store.commit([1, 30_000, 30_000, 1].map((size, at) => ({
      key: `files/${at}`,
      value: utf8(JSON.stringify({ owner: "ann", at, text: "x".repeat(size) })),
    })));
    const query = compileQuery("files", { where: { owner: "ann" }, order: "at", limit: 10 });
    const page = await store.find({ ...query, bytes: 50_000 });
    assert.deepEqual(page, (await store.find(query)).slice(0, 3));
    assert.ok(page[2].value.length > 30_000);
  });

  test("an index takes texts of any length", async () => await checkLongTexts((await newDatabase()).url));

  test("an index refuses no value, and has the fields that a query sees without it", async () => {
    await using store = await open((await newDatabase()).url);
    await store.index("odd", "owner,at");
    const values = [
      ...[
        "not JSON",
        "[]",
        '"text"',
        '{"owner":"ann","note":"\\u0000"}',
        "[".repeat(100_000) + "]".repeat(100_000),
      ],
      ...["1e999", "-0", "0", "5e-324"].map((at) => `{"owner":"ann","at":${at}}`),
    ].map(utf8).concat(Uint8Array.of(0xff));
    await store.commit(values.map((value, n) => ({ key: `odd/${n}`, value })));
    const page = await store.find(compileQuery("odd", { where: { owner: "ann" }, order: "at", limit: 9 }));
    assert.deepEqual(page.map(({ key }) => key), ["odd/5", "odd/6", "odd/7", "odd/8"]);
    assert.equal(await store.count(compileQuery("odd", { where: { owner: null } })), 6);
  });

  test("a role without rights searches without the index, and its SQL runs as printed", async () => {
    const database = await newDatabase();
    await psql(database, "CREATE SCHEMA shop; SET search_path = shop", storeSql("shop"));
    await psql(
      database,
      "CREATE ROLE app LOGIN; GRANT USAGE ON SCHEMA shop TO app; GRANT ALL ON ALL TABLES IN SCHEMA shop TO app",
    );
    await using store = await open(`${database.url}?schema=shop&user=app`);
    await store.commit([{ key: "orders/1", value: utf8('{"customer":"ann"}') }]);
    const { detail } = await store.index("orders", "customer,at").catch((error) => error);
    const query = compileQuery("orders", { where: { customer: "ann" }, order: "at", limit: 9 });
    assert.equal((await store.find(query)).length, 1);
    for (const statement of /Run as the owner: (.*\$\$); (.*)/.exec(detail).slice(1)) {
      await psql(database, statement);
    }
    await store.index("orders", "customer,at");
    assert.equal((await store.find(query)).length, 1);
    assert.match(store.sent.at(-1).text, /muon_kv_sortable/);
  });

  test("a query that reads thousands of rows names its index, once", async () => {
    const { url } = await newDatabase();
    await using store = await open(url);
    await fillOrders(store);
    await checkSlowQueryWarning(withStore({ kv: url }));
  });

  test("a slow loop, count or search in a list names its index or order, once", async () => {
    const { url } = await newDatabase();
    await using store = await open(url);
    await fillOrders(store);
    await checkUnsortedWarnings(withStore({ kv: url }));
  });
});

describe("reads of keys in the store postgres", { skip }, () => {
  const put = (key, value = key) => ({ key, value: utf8(value) });
  const valueOf = (entry) => entry && text(entry.value);

  test("the reads of one turn share a statement, and a lone read is sent at once", async () => {
    await using store = await open((await newDatabase()).url);
    const keys = Array.from({ length: 100 }, (_, n) => `a/"${n % 80}\\`);
    await store.commit(keys.slice(0, 70).map((key) => put(key)));
    const lone = await store.get(keys[1]);
    store.sent.length = 0;
    const entries = await Promise.all(keys.map((key) => store.get(key)));
    assert.deepEqual(entries.map(valueOf), keys.map((key, n) => n % 80 < 70 ? key : undefined));
    assert.deepEqual(entries[1], lone);
    assert.notEqual(entries[1].value, entries[81].value);
    assert.deepEqual(
      store.sent.map(({ parameters: [first] }) => first === keys[0] ? 1 : JSON.parse(first).length),
      [
        1,
        64,
        35,
      ],
    );
  });

  test("a read sees each write that has ended before it began", async () => {
    const held = Promise.withResolvers();
    let responses = 0;
    await using store = await open(
      (await newDatabase()).url,
      (send, text) =>
        text.includes("wanted")
          ? send().then((rows) => (responses++, held.promise.then(() => rows)))
          : send(),
    );
    await store.commit([put("a/1", "old")]);
    const early = Promise.all([1, 2, 3].map(() => store.get("a/1")));
    await until(() => responses === 1);
    await store.commit([put("a/1", "new")]);
    const late = Promise.all([1, 2, 3].map(() => store.get("a/1")));
    held.resolve();
    assert.deepEqual([...await early, ...await late].map(valueOf), [
      "old",
      "old",
      "old",
      "new",
      "new",
      "new",
    ]);
  });

  test("a bad key and an abort fail only their own read", async () => {
    await using store = await open((await newDatabase()).url);
    await store.commit([put("a/1")]);
    const abort = new AbortController();
    const reads = [
      store.get("a/1"),
      store.get("a/\0"),
      store.get("a/1", { signal: abort.signal }),
      store.get("a/1"),
    ];
    abort.abort(new Error("given up"));
    const outcomes = await Promise.allSettled(reads);
    assert.deepEqual(outcomes.map(({ value }) => valueOf(value)), ["a/1", undefined, undefined, "a/1"]);
    assert.deepEqual(outcomes.map(({ status }) => status === "rejected"), [false, true, true, false]);
    assert.equal(outcomes[2].reason.message, "given up");
  });

  test("a large value is read alone, and later reads of its bucket make no second round trip", async () => {
    await using store = await open((await newDatabase()).url);
    const large = "x".repeat(20_000);
    await store.commit([put("files/1", large), put("a/1")]);
    for (const shared of [["files/1", "a/1", "a/1"], ["a/1", "a/1"]]) {
      store.sent.length = 0;
      const entries = await Promise.all(["a/1", "files/1", "a/1", "a/1"].map((key) => store.get(key)));
      assert.deepEqual(entries.map(valueOf), ["a/1", large, "a/1", "a/1"]);
      assert.deepEqual(store.sent.map(({ parameters: [first] }) => first).sort(), [
        JSON.stringify(shared),
        "a/1",
        "files/1",
      ]);
    }
  });
});

describe("processes that start together on an empty database", { skip }, () => {
  for (const namespace of [undefined, "shop"]) {
    test(`all start ${namespace ? "with" : "without"} a namespace, after they have waited for each other`, async () => {
      const database = await newDatabase();
      const sql = postgres(database.url, { max: 1 });
      const waiting = async () =>
        Number(
          await psql(database, "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"),
        );
      // Each process has looked for its tables in vain when it gets the lock.
      await sql`SELECT pg_advisory_lock(1836412782)`;
      const starts = Promise.all([1, 2, 3].map(async (n) => {
        const url = `${database.url}?application_name=node${n}`;
        await using service = createService({
          ...withStore({ kv: url }),
          ...{ name: "shop", namespace, uses: [kv("users", anyValueSchema())] },
        });
        await service.start();
      }));
      await until(async () => await waiting() >= 3);
      await sql.end();
      await starts;
      assert.equal(
        await psql(database, `SELECT count(*) FROM ${namespace ? "muon_shop." : ""}muon_kv_head`),
        "1",
      );
    });
  }
});
