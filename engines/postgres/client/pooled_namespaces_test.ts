/** Namespaces that share the sessions of one PgBouncer, in transaction mode. */
// test: heavy
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import * as z from "zod";
import { connect, SILENT, system } from "../../../mod.ts";
import { stores } from "../../../os/kv/stores.ts";
import { table } from "../../../os/mod.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { mirror } from "../../../tests/support/engines.ts";
import { release } from "../../../tests/support/releases.ts";
import { without } from "../../../tools/programs.ts";
import { poolerOf, psql, psqlScript } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { open } from "../test_support/brokers.ts";

const skip = without("postgres", "pgbouncer");
const server = skip ? undefined! : await startServer("postgres");
const pooler = skip ? undefined! : await startServer("postgres", poolerOf(server));
after(async () => {
  for (const one of [pooler, server]) await one?.[Symbol.asyncDispose]();
});
const machine = await system();
const old = release("1fa12b9b");

let databases = 0;
async function newDatabase() {
  const name = `test${++databases}`;
  await psql(server, `CREATE DATABASE ${name}`);
  const [url, pooled] = [server, pooler].map(({ url }) => url.replace(/postgres$/, name));
  return { url, pooled };
}

/** With a clock of its own, it shares no connection. */
async function startProcess(url, namespace) {
  const mesh = await connect({
    registry: "memory",
    transport: "memory",
    broker: url,
    namespace,
    log: SILENT,
    system: { ...machine, clock: { ...machine.clock } },
    settings: { kv: url },
  });
  return Object.assign(mesh, { kv: await mesh.use(stores).of("").open() });
}

const books = table(
  "books",
  z.object({ isbn: z.string(), muon_kv: z.string(), cents: z.int(), tags: z.array(z.string()) }),
  { index: ["muon_kv", "tags", ["muon_kv", "cents"]], unique: ["isbn"] },
);

describe("behind PgBouncer", { skip }, () => {
  test("namespaces that start together on an empty database keep their entries and events apart", async () => {
    const database = await newDatabase();
    await Promise.all(["a", "kv", undefined].map(async (namespace) => {
      await using stack = new AsyncDisposableStack();
      const [one, two] = await Promise.all(
        [database.pooled, `${database.pooled}?pgbouncer=true`].map(async (url) =>
          stack.use(await startProcess(url, namespace))
        ),
      );
      const own = String(namespace);
      const [values, got] = [await mirror(two.kv, "w/"), []];
      await two.broker.subscribe("placed", ({ message }) => void got.push(message.id), { queue: "q" });
      await one.kv.commit([{ key: `w/${own}`, value: utf8("1") }, { key: "w/same", value: utf8("first") }]);
      await one.kv.commit([{ key: "w/same", value: utf8(own) }]);
      await one.broker.publish("placed", messageOf(own));
      await until(() => values.get("w/same") === own && got.length > 0);
      assert.deepEqual([new Set(values.keys()), got], [new Set([`w/${own}`, "w/same"]), [own]]);
    }));
    for (const [schema, own] of [["muon_a", "a"], ["muon_kv", "kv"], ["muon", "undefined"]]) {
      const found = await psql(
        database,
        `SELECT convert_from(value, 'UTF8') FROM ${schema}.muon_kv WHERE key = 'w/same'`,
        `SELECT id FROM ${schema}.muon_broker_event`,
      );
      assert.equal(found, `${own}\n${own}`);
    }
    for (let session = 0; session < 20; session++) {
      assert.equal(await psql({ url: database.pooled }, "SHOW search_path"), '"$user", public, muon');
    }
  });

  test("a namespace has the same tables and indexes as without the pooler", async () => {
    const database = await newDatabase();
    await using pooled = await startProcess(database.pooled, "shop");
    const shelf = pooled.use(books);
    for (const cents of [1, 2, 3]) {
      await shelf.set(`${cents}`, { isbn: `${cents}`, muon_kv: "x", cents, tags: [`t${cents % 2}`] });
    }
    await assert.rejects(shelf.set("4", { isbn: "1", muon_kv: "", cents: 4, tags: [] }), {
      status: "already_exists",
    });
    const keysOf = (query) => Array.fromAsync(shelf.find(query), ({ key }) => key);
    assert.deepEqual(await keysOf({ where: { muon_kv: "x", cents: { from: 2 } } }), ["2", "3"]);
    assert.deepEqual(await keysOf({ where: { tags: { has: "t1" } } }), ["1", "3"]);
    assert.equal(await shelf.count({ where: { muon_kv: "x" } }), 3);
    assert.equal((await Array.fromAsync(pooled.kv.dump())).length, 3);
    assert.equal(await pooled.kv.isCreated(), true);
    const objects = () =>
      psql(database, "SELECT oid::regclass FROM pg_class WHERE relname LIKE 'muon%' ORDER BY oid");
    const before = await objects();
    assert.doesNotMatch(before, /^(?!muon_shop\.)/m);

    await using direct = await startProcess(database.url, "shop");
    assert.equal(await direct.use(books).count({ where: { muon_kv: "x" } }), 3);
    assert.equal(await objects(), before);
  });

  test("a namespace uses the functions that the last release has created, beside that release", {
    skip: old.skip,
  }, async () => {
    const database = await newDatabase();
    await psql(database, "CREATE SCHEMA muon_shop");
    await using earlier = await old.openStore(`${database.url}?schema=muon_shop`);
    const seenByOld = await mirror(earlier.kv, "w/");
    await using current = await startProcess(database.pooled, "shop");
    const seenByNew = await mirror(current.kv, "w/");
    const claims = await Promise.all(
      [earlier, current].map(({ kv }, at) =>
        kv.commit([{ key: "w/lock", value: utf8("1"), revision: 0 }, { key: `w/${at}`, value: utf8("1") }])
      ),
    );
    assert.equal(claims.filter((revision) => revision !== undefined).length, 1);
    await earlier.kv.commit([{ key: "w/old", value: utf8("1") }]);
    await current.kv.commit([{ key: "w/new", value: utf8("1") }, { key: "w/lock", value: null }]);
    await until(() =>
      [seenByOld, seenByNew].every((seen) => seen.has("w/old") && seen.has("w/new") && seen.size === 3)
    );
  });

  test("a user's trigger finds the tables of the role's own search path", async () => {
    const database = await newDatabase();
    await using shop = await startProcess(database.pooled, "shop");
    // An open store may not have created its table yet, but a read waits for that.
    await shop.kv.get("a");
    await psql(
      database,
      "CREATE TABLE audit (key text)",
      "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (NEW.key); RETURN NEW; END'",
      "CREATE TRIGGER noting AFTER INSERT ON muon_shop.muon_kv FOR EACH ROW EXECUTE FUNCTION note()",
    );
    await shop.kv.commit(["a", "b"].map((key) => ({ key, value: utf8("1") })));
    assert.match(await psql(database, "SELECT string_agg(key, ',' ORDER BY key) FROM audit"), /\ba,b\b/);
  });

  test("a role that may create nothing uses the tables of muon sql, whatever its search path is", async () => {
    const database = await newDatabase();
    await psql(database, "CREATE ROLE clerk LOGIN", "ALTER ROLE clerk SET search_path = muon_other");
    // PgBouncer lets in only the users of its file.
    await using own = await startServer("postgres", poolerOf(server, "clerk"));
    const url = database.url.replace(`postgres@${server.address}`, `clerk@${own.address}`);
    await assert.rejects(open(url, { namespace: "shop" }), /muon sql broker .*--schema muon_shop/);
    await psqlScript(database, await runMuon("sql broker store --dialect postgres --schema muon_shop"));
    await assert.rejects(open(url, { namespace: "shop" }), /needs USAGE on the schema/);
    await psql(
      database,
      "GRANT USAGE ON SCHEMA muon_shop TO clerk",
      "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA muon_shop TO clerk",
    );
    await using shop = await startProcess(url, "shop");
    await shop.kv.commit([{ key: "w/a", value: utf8("1") }]);
    await shop.broker.publish("placed", messageOf("1"));
    assert.equal(text((await shop.kv.get("w/a")).value), "1");
  });
});
