// test: slow, on bun
// test: programs
import assert from "node:assert/strict";
import { test } from "node:test";
import postgres from "postgres";
import { outbox } from "../../../os/mod.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { ownedDatabase } from "../../../tests/support/sql_databases.ts";
import {
  assertWorks,
  DATA_PRIVILEGES,
  said,
  testPrintedMysql,
} from "../../../tests/support/suites/printed_sql.ts";
import { without } from "../../../tools/programs.ts";
import { psql, psqlScript } from "../../../tools/servers/postgres.ts";

test("postgres: a restricted role uses all parts, in any schema", { skip: without("postgres") }, async () => {
  await using database = await ownedDatabase("postgres");
  await database.run(`CREATE ROLE shop LOGIN; CREATE ROLE owner LOGIN; ALTER DATABASE postgres OWNER TO owner;
    REVOKE CREATE ON SCHEMA public FROM PUBLIC; ALTER SCHEMA public OWNER TO owner`);
  const as = (role: string): string => database.url.replace("postgres@", `${role}@`);
  for (
    const { flags, schema, query = "", namespace, path = "public" } of [
      { flags: "", schema: "muon" },
      { flags: "--schema Own", schema: '"Own"', query: "?schema=Own", path: '"Own"' },
      { flags: "--namespace shop-2", schema: "muon_shop_2", namespace: "shop-2" },
    ]
  ) {
    const url = as("shop") + query;
    const options = { broker: url, namespace, settings: { kv: url } };
    await assert.rejects(assertWorks(options, () => Promise.resolve()), /muon sql broker --dialect postgres/);
    const script = await runMuon(`sql broker store outbox --dialect postgres ${flags}`);
    await psqlScript(
      { url: as("owner") },
      `${script} GRANT USAGE ON SCHEMA ${schema} TO shop;
      GRANT ${DATA_PRIVILEGES} ON ALL TABLES IN SCHEMA ${schema} TO shop; ${script}`,
    );
    assert.match(
      await psql(database, "SET search_path = app, public", script, "SHOW search_path"),
      /(^|\n)app, public$/,
    );
    const sql = postgres(as("shop"), { connection: { search_path: path } });
    const events = outbox({ name: "sql", open: () => sql, close: () => sql.end() });
    await assertWorks(
      { ...options, uses: [events] },
      (service) => sql.begin((transaction) => service.use(events).publish(transaction, said, "hi")),
    );
  }
});

testPrintedMysql("mariadb");

test("sqlite: store and broker use the files that the SQL has set up", async () => {
  await using store = await ownedDatabase("sqlite");
  await using broker = await ownedDatabase("sqlite");
  store.run(`${(await runMuon("sql store --dialect sqlite")).repeat(2)} SELECT key FROM kv`);
  broker.run(`${(await runMuon("sql broker --dialect sqlite")).repeat(2)} SELECT at FROM later`);
  await assertWorks(
    { broker: broker.url.replace(":", "://"), settings: { kv: store.url } },
    (service) => service.publish(said, "hi"),
  );
});
