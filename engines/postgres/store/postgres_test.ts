/** What is special to PostgreSQL. The conformance suites are in `os/store/servers_test.ts`. */
// test: slow, on bun
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { chownSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import postgres from "postgres";
import { z } from "zod";
import { connect } from "../../../mod.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { poolerOf, psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { searchEntries } from "../../../os/store/internal/memory_search.ts";
import { compileQuery, cursorPositionOf } from "../../../os/store/internal/query.ts";
import { table } from "../../../os/mod.ts";
import { checkRowsOfLists, checkRowsRead } from "../test_support/rows_read.ts";
import { findRows } from "./search.ts";
import { storeSql } from "./sql.ts";

const skip = without("postgres");
const server = skip ? undefined! : await startServer("postgres");
after(() => server?.[Symbol.asyncDispose]());

let databases = 0;
async function newDatabase(): Promise<{ url: string; name: string }> {
  const name = `test${++databases}`;
  await psql(server, `CREATE DATABASE ${name}`);
  return { name, url: server.url.replace(/postgres$/, name) };
}

const put = (key: string, value = "1") => [{ key, value: utf8(value) }];

describe("the store postgres", { skip }, () => {
  test("an open write delays only its own keys, and a watch reports it when it commits", async () => {
    const { url } = await newDatabase();
    await using store = await openStore(url);
    const values = await mirror(store.kv, "w/");
    const sql = postgres(url, { max: 1 });
    try {
      await sql.unsafe(`BEGIN; SELECT muon_kv_write('[[{"key":"w/early","value":"MQ=="}]]')`);
      const revision = await store.kv.commit(put("w/late"));
      await until(() => values.has("w/late"));
      await sql.unsafe("COMMIT");
      await store.kv.commit(put("w/last"));
      await until(() => values.has("w/last"));
      assert.ok(values.has("w/early") && (await store.kv.get("w/early"))!.revision < revision!);
    } finally {
      await sql.end();
    }
  });

  for (const [when, deadlocks] of [["at once", 0], ["after a deadlock", 1]]) {
    test(`batches that may share unique values take turns ${when}`, async () => {
      const database = await newDatabase();
      await using store = await openStore(database.url);
      await (deadlocks === 0
        ? store.kv.addUnique({ table: "users", field: "email" })
        : store.kv.get("users/a"));
      await psql(
        database,
        `CREATE SEQUENCE deadlocks; CREATE FUNCTION clash() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
          IF EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND objid = 3) THEN RETURN NEW; END IF;
          PERFORM nextval('deadlocks'); RAISE deadlock_detected USING MESSAGE = 'clash';
        END $$`,
        "CREATE TRIGGER clash BEFORE INSERT ON muon_kv FOR EACH ROW WHEN (NEW.key = 'users/c') EXECUTE FUNCTION clash()",
      );
      await Promise.all([..."abc"].map((key) => store.kv.commit(put(`users/${key}`))));
      assert.equal(await psql(database, "SELECT nextval('deadlocks') - 1"), `${deadlocks}`);
    });
  }

  test("commits that share keys in opposite orders do not deadlock, and no revision comes twice", async () => {
    const { url } = await newDatabase();
    await using one = await openStore(url);
    await using two = await openStore(url);
    const revisions = await Promise.all([one, two].map(async ({ kv }, side) => {
      const own = [];
      for (let n = 0; n < 30; n++) {
        const steps = [..."abcdef"].flatMap((key) => put(`${key}/${n % 5}`));
        own.push(await kv.commit(side === 0 ? steps : steps.reverse()));
      }
      return own;
    }));
    assert.equal(new Set(revisions.flat()).size, 60);
    assert.doesNotMatch(server.output, /deadlock/);
    await psql({ url }, "SELECT setval('muon_kv_revisions', 1)");
    assert.ok((await one.kv.commit(put("lost")))! > Math.max(...revisions.flat()), "after a loss of data");
    await psql({ url }, "DROP SEQUENCE muon_kv_revisions");
    assert.ok((await one.kv.commit(put("lost")))! > Math.max(...revisions.flat()), "without its sequence");
  });

  test("an entry that has expired is absent for each kind of write, also before a sweep has found it", async () => {
    const { url } = await newDatabase();
    await using store = await openStore(url);
    const sql = postgres(url, { max: 1 });
    /** Commits a step for an expired entry. Returns whether that succeeds, and whether the entry exists afterwards. */
    async function afterExpiry(stepFor) {
      const revision = await store.kv.commit(put("a"));
      await sql`UPDATE muon_kv SET expires = now() - interval '1 s'`;
      const result = await store.kv.commit([{ key: "a", ...stepFor(revision) }]);
      return [result !== undefined, await store.kv.get("a") !== undefined];
    }
    try {
      const value = utf8("2");
      assert.deepEqual(await afterExpiry((revision) => ({ value, revision })), [false, false]);
      assert.deepEqual(await afterExpiry((revision) => ({ revision })), [false, false]);
      assert.deepEqual(await afterExpiry(() => ({ ttl: 600_000 })), [true, false]);
      assert.deepEqual(await afterExpiry(() => ({ value, revision: 0 })), [true, true]);
      assert.deepEqual(await afterExpiry(() => ({ value, keepTtl: true })), [true, true]);
    } finally {
      await sql.end();
    }
  });

  test("the tables belong to the first schema of the search path", async () => {
    const database = await newDatabase();
    await using production = await openStore(database.url);
    await production.kv.commit(put("price", "250"));
    await using missing = await openStore(`${database.url}?search_path=staging,public`);
    await assert.rejects(missing.kv.commit(put("price")), {
      status: "failed_precondition",
      message: /first schema/,
    });
    await psql(
      database,
      "CREATE SCHEMA staging; CREATE ROLE guest LOGIN; CREATE ROLE owner LOGIN; GRANT USAGE ON SCHEMA muon TO guest; GRANT ALL ON muon_kv, muon_kv_head TO guest",
      "CREATE SCHEMA AUTHORIZATION guest; CREATE SCHEMA AUTHORIZATION owner",
    );
    const urls = [
      `${database.url}?options=-csearch_path%3Dstaging,public`,
      `${database.url}?schema=staging`,
      `${database.url}?user=owner`,
      `${database.url}?user=guest`,
    ];
    const seen = [];
    for (const url of urls) {
      await using store = await openStore(url);
      seen.push((await store.kv.get("price"))?.value.length);
      await store.kv.commit(put("price"));
    }
    assert.deepEqual(seen, [undefined, 1, undefined, 3]);
  });

  test("a role that may not create an index can search, and logs the SQL for the owner", async () => {
    const database = await newDatabase();
    await using owner = await openStore(database.url);
    await owner.kv.get("a");
    await psql(
      database,
      "CREATE ROLE app LOGIN; GRANT USAGE ON SCHEMA muon TO app; GRANT ALL ON ALL TABLES IN SCHEMA muon TO app",
    );
    const lines = [];
    await using mesh = await connect({
      ...withStore({ kv: `${database.url}?user=app` }),
      log: lineLogger((line) => lines.push(line)),
    });
    const sales = mesh.use(table("sales", z.object({ cents: z.number() }), { index: ["cents"] }));
    await sales.set("1", { cents: 5 });
    assert.equal(await sales.count({ where: { cents: 5 } }), 1);
    await until(() => /an index is missing.*Run as the owner: CREATE INDEX CONCURRENTLY/.test(lines.join()));
  });

  for (const [role, owner] of [["searcher", "builder"], ["keeper", "keeper"]]) {
    test(`the SQL for a missing index runs as printed, also if the owner lacks CREATE: ${role}`, async () => {
      const database = await newDatabase();
      await psql(database, "CREATE SCHEMA shop; SET search_path = shop", storeSql("shop"));
      for (const name of new Set([role, owner])) {
        await psql(
          database,
          `CREATE ROLE ${name} LOGIN; GRANT USAGE ON SCHEMA shop TO ${name}`,
          `GRANT ALL ON ALL TABLES IN SCHEMA shop TO ${name}`,
        );
      }
      await psql(database, `ALTER TABLE shop.muon_kv OWNER TO ${owner}`);
      await using store = await openStore(`${database.url}?schema=shop&user=${role}`);
      const { detail } = await store.kv.index("sales", "cents").catch((error) => error);
      const advice = /(GRANT .*)\. Run as the owner: (.*)/;
      assert.match(detail, advice);
      const [, grant, create] = advice.exec(detail);
      await psql(database, grant, `SET ROLE ${owner}`, create);
      await store.kv.index("sales", "cents");
    });
  }

  test("writes go on while processes build the index of a large table", async () => {
    const database = await newDatabase();
    await using one = await openStore(database.url);
    await using two = await openStore(database.url);
    await one.kv.commit(put("sales/large", "{}"));
    await psql(
      database,
      "INSERT INTO muon_kv SELECT 'sales/' || n, 1, NULL, '{\"cents\":1}' FROM generate_series(1, 10000) n",
    );
    const sql = postgres(database.url, { max: 1 });
    try {
      // The build waits for this transaction.
      await sql.unsafe("BEGIN; DELETE FROM muon_kv WHERE key = 'sales/1'");
      const first = one.kv.index("sales", "cents");
      await until(async () =>
        await psql(database, "SELECT count(*) FROM pg_stat_progress_create_index") === "1"
      );
      const second = two.kv.index("sales", "cents");
      assert.ok(await two.kv.commit(put("muon.locks/renewed")));
      await sql.unsafe("COMMIT");
      await Promise.all([first, second]);
    } finally {
      await sql.end();
    }
    assert.equal(
      await psql(
        database,
        "SELECT indisvalid FROM pg_index WHERE indexprs IS NOT NULL AND indrelid = 'muon_kv'::regclass",
      ),
      "t",
    );
  });

  test(
    "behind PgBouncer, statements work and changes are reported",
    { skip: without("pgbouncer") },
    async () => {
      await using pooler = await startServer("postgres", poolerOf(server));
      const url = pooler.url.replace(/postgres$/, (await newDatabase()).name);
      await using one = await openStore(url);
      await using two = await openStore(url);
      const values = await mirror(two.kv, "w/");
      await Promise.all([one, two, one, two].map(async ({ kv }, at) => {
        for (let n = 0; n < 10; n++) {
          await kv.commit([{
            ...put(`w/${at}`, `${n}`)[0],
            revision: (await kv.get(`w/${at}`))?.revision ?? 0,
          }]);
        }
      }));
      await until(() => [...values.values()].join("") === "9999", { despiteErrors: true });
      assert.equal((await Array.fromAsync(one.kv.dump!())).length, 4);
    },
  );

  test("a query reads few rows if any index suits it, and finds what a search in memory finds", async () => {
    const database = await newDatabase();
    await using store = await openStore(database.url);
    for (const field of ["status", "cents"]) await store.kv.index("sales", field);
    await psql(
      database,
      `INSERT INTO muon_kv SELECT 'sales/' || n, 1, NULL,
        convert_to(json_build_object('status', n % 3, 'cents', n * 7919 % 25013)::text, 'UTF8') FROM generate_series(1, 25000) n`,
      "ANALYZE muon_kv",
    );
    const all = await Array.fromAsync(store.kv.list("sales/"));
    const queries = [
      { where: { cents: { from: 24_990 } } },
      { where: { cents: { from: 9 } } },
      { where: { status: 1 }, order: "-cents" },
      { where: { status: 1, cents: { in: [5, 6, 7, 8, 9, 10] } }, order: "-status" },
    ];
    const sql = postgres(database.url, { max: 1 });
    const calls = async () => Number((await sql`SELECT sum(calls) FROM pg_stat_xact_user_functions`)[0].sum);
    try {
      await sql.unsafe("SET track_functions = 'pl'; BEGIN");
      const session = { query: (text, parameters) => sql.unsafe(text, parameters) };
      for (const query of queries.map((query) => compileQuery("sales", { ...query, limit: 20 }))) {
        const expected = searchEntries(all, query).map(({ key }) => key);
        const before = await calls();
        assert.deepEqual((await findRows(session, query, () => true)).map(({ key }) => key), expected);
        assert.ok(await calls() - before < 10_000, JSON.stringify(query));
        const next = { ...query, after: cursorPositionOf(searchEntries(all, query)[0], query) };
        assert.deepEqual(await store.kv.find(next), searchEntries(all, next));
      }
    } finally {
      await sql.end();
    }
  });

  test("a last page, a far page and a count read about as many rows as their best index has", async () => {
    await checkRowsRead((await newDatabase()).url, 10_000);
  });

  test("a query with a list reads about as many rows as it returns", async () => {
    await checkRowsOfLists((await newDatabase()).url, 10_000);
  });

  test("a key that is too long for the server is invalid, and a list can begin after any text", async () => {
    await using store = await openStore((await newDatabase()).url);
    const keyOf = (bytes: number) => `a/${randomBytes(bytes).toString("base64url")}`.slice(0, bytes);
    await store.kv.commit(put(keyOf(2_692)));
    const results = await Promise.allSettled(
      ["b/1", keyOf(2_693), "b/2"].map((key) => store.kv.commit(put(key))),
    );
    assert.deepEqual(results.map(({ reason }) => reason?.status), [undefined, "invalid_argument", undefined]);
    const listed = await Array.fromAsync(store.kv.list("b/", { after: "b/1\0x" }));
    assert.deepEqual(listed.map(({ key }) => key), ["b/2"]);
  });

  test("each kind of index names a row that it would leave out, and is built once the row is correct", async () => {
    await using store = await openStore((await newDatabase()).url);
    await store.kv.commit([
      ...put("pages/cut", '{"url":"a","note":"\\ud83d"}'),
      ...put("other/1", '"\\u0000"'),
    ]);
    const fields = ["url", "tags[]", "url,at"];
    for (const field of fields) {
      await assert.rejects(store.kv.index("pages", field), {
        status: "failed_precondition",
        detail: /\["cut"\]/,
      });
    }
    await store.kv.commit(put("pages/cut", '{"url":"a"}'));
    for (const field of fields) await store.kv.index("pages", field);
  });

  for (const others of [0, 10_000]) {
    test(`texts that are too long for a new index are named, beside ${others} other rows`, async () => {
      const database = await newDatabase();
      const lines = [];
      await using mesh = await connect({
        ...withStore({ kv: database.url }),
        log: lineLogger((line) => lines.push(line)),
      });
      const Page = z.object({ url: z.string() });
      const [indexed, unique] = [{ index: ["url"] }, { unique: ["url"] }].map((options) =>
        table("pages", Page, options)
      );
      // The server compresses an entry, so the text must be random.
      const url = randomBytes(3_000).toString("hex");
      await mesh.use(table("pages", Page)).set("secret", { url });
      await psql(
        database,
        `INSERT INTO muon_kv SELECT 'other/' || n, 1, NULL, '1' FROM generate_series(1, ${others}) n`,
      );
      await indexed.ready(mesh.use(indexed));
      assert.match(lines.join(), /an index is missing.*field url of the table pages.*secret/);
      assert.equal(await mesh.use(indexed).count({ where: { url } }), 1);
      await assert.rejects(mesh.use(unique).set("1", { url: "a" }), /field url of the table pages.*secret/);
      await assert.rejects(unique.ready(mesh.use(unique)), {
        detail:
          "The table pages has texts that prevent the index of its unique field url. The service's log has their keys",
      });
      assert.equal(await psql(database, "SELECT count(*) FROM pg_index WHERE NOT indisvalid"), "0");
      await mesh.use(unique).delete("secret");
      await mesh.use(unique).set("1", { url: "a" });
    });
  }

  for (
    const [operation, perform] of Object.entries({
      "a read": (kv) => Promise.all([1, 2, 3, 4].map(() => kv.get("a/1"))),
      "a list": (kv) => Promise.all([1, 2, 3, 4].map(() => Array.fromAsync(kv.list("a/")))),
      "a conditional write": async (kv) => {
        for (let n = 0; n < 4; n++) await kv.commit([{ key: "a/1", value: utf8("2"), revision: 1 }]);
      },
    })
  ) {
    test(`${operation} stops scanning the whole table when a small table has grown`, async () => {
      const { url, name } = await newDatabase();
      {
        await using store = await openStore(url);
        // If the origin's row and the first entry are inserted at once, the server may add 20 empty pages. The planner
        // would then take the grown table for nearly empty, too.
        await store.kv.get("a/1");
        await until(async () => await psql({ url }, "SELECT count(*) FROM muon_kv") === "1");
        await store.kv.commit(put("a/1"));
        await psql({ url }, "ALTER TABLE muon_kv SET (autovacuum_enabled = off); ANALYZE muon_kv");
        // The server keeps a statement's plan after five executions on a connection.
        for (let n = 0; n < 25; n++) await perform(store.kv);
        await psql(
          { url },
          "INSERT INTO muon_kv SELECT 'b/' || n, 1, NULL, '1' FROM generate_series(1, 5000) n",
        );
        for (let n = 0; n < 750; n++) await perform(store.kv);
      }
      // A connection reports its statistics when it ends.
      await until(async () =>
        Number(await psql(server, `SELECT count(*) FROM pg_stat_activity WHERE datname = '${name}'`)) === 0
      );
      const scans = Number(
        await psql({ url }, "SELECT seq_scan FROM pg_stat_user_tables WHERE relname = 'muon_kv'"),
      );
      assert.ok(scans > 100 && scans < 1_500, `${scans} of 3,100 statements scanned the table`);
    });
  }

  test("TLS is used if the server has it, and a demand for it is kept", async () => {
    const database = await newDatabase();
    const folder = server.setup.folder;
    const encrypted = async (query: string, env = {}) => {
      await using store = await openStore(`${database.url}?application_name=${++databases}&${query}`, env);
      await store.kv.get("a");
      return await psql(
        database,
        `SELECT DISTINCT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = '${databases}'`,
      );
    };
    assert.equal(await encrypted(""), "f");
    const { uid, gid } = statSync(folder);
    for (
      const [name, pem] of Object.entries({
        "server.crt": SERVER_CERT,
        "server.key": SERVER_KEY,
        "ca.pem": CA_CERT,
      })
    ) {
      writeFileSync(join(folder, "data", name), pem, { mode: 0o600 });
      chownSync(join(folder, "data", name), uid, gid);
    }
    await psql(server, "ALTER SYSTEM SET ssl = on", "SELECT pg_reload_conf()");
    await until(async () => await psql(server, "SHOW ssl") === "on", { despiteErrors: true });
    const root = join(folder, "data", "ca.pem");
    const elsewhere = `host=other.test&hostaddr=127.0.0.1&sslrootcert=${root}`;
    assert.equal(await encrypted(""), "t");
    assert.equal(await encrypted("sslmode=disable"), "f");
    assert.equal(await encrypted("", { PGSSLMODE: "verify-full", PGSSLROOTCERT: root }), "t");
    assert.equal(await encrypted(`sslmode=verify-ca&${elsewhere}`), "t");
    await assert.rejects(encrypted(`sslmode=verify-full&${elsewhere}`), { status: "failed_precondition" });
    await assert.rejects(encrypted("", { PGSSLMODE: "verify-full" }), { status: "failed_precondition" });
  });
});
