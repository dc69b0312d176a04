/** Where a store, a broker and an outbox without a namespace have their tables. */
// test: once
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import postgres from "postgres";
import { z } from "zod";
import { connect, SILENT } from "../../../mod.ts";
import { kv, outbox } from "../../../os/mod.ts";
import { createOutboxTablesSql } from "../../../os/outbox/sql/tables.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { firstMigrations } from "../../../toolkit/cli/drizzle_project/migration.ts";
import { psql, psqlScript } from "../../../tools/servers/postgres.ts";
import { refuseSecondSetSql } from "./default_schema.ts";

const server = await serverOrSkip("postgres");
const { skip } = server;
const notes = kv("notes", z.string());
let databaseCount = 0;

async function newDatabase(...statements) {
  const name = `shop${++databaseCount}`;
  await psql(
    server,
    `CREATE DATABASE ${name}`,
    `CREATE ROLE ${name} LOGIN`,
    `ALTER DATABASE ${name} SET search_path = "$user", public`,
  );
  const url = server.url.replace(/postgres$/, name);
  await psql({ url }, `GRANT CREATE ON SCHEMA public TO ${name}`, ...statements);
  return { url, limited: url.replace("postgres@", `${name}@`), role: name };
}

/** Uses all three components, and returns the note that the last call has left. */
async function useAll(url, { query = "", parts = ["store", "broker", "outbox"] } = {}) {
  const sql = { name: "sql", open: () => postgres(url, { onnotice() {} }), close: (pool) => pool.end() };
  const events = outbox(sql);
  const broker = parts.includes("broker") ? url + query : "memory";
  await using mesh = await connect({
    registry: "memory",
    log: SILENT,
    broker,
    settings: { kv: url + query },
  });
  const [note] = await Promise.all([
    parts.includes("store") && mesh.use(notes).update("a", (old = "") => `${old}+`),
    mesh.publish("said", 1),
    parts.includes("outbox") &&
    mesh.use(sql).begin((tx) => mesh.use(events).first(tx, { key: "1", scope: "test" })),
  ]);
  return note;
}

/** Returns the schemas of the broker, the store and the outbox. */
const schemasIn = async (database) =>
  (await psql(
    database,
    "SELECT schemaname FROM pg_tables WHERE tablename IN ('muon_broker', 'muon_kv', 'muon_outbox') ORDER BY tablename, 1",
  )).replaceAll("\n", " ");

test(
  "processes that start together in a new database put all tables into the schema muon",
  { skip },
  async () => {
    const database = await newDatabase();
    await Promise.all([useAll(database.url), useAll(database.url)]);
    assert.equal(await useAll(database.url), "+++");
    await psqlScript(database, await runMuon("sql outbox broker store --dialect postgres"));
    assert.equal(await schemasIn(database), "muon muon muon");
    assert.equal(
      await psql(database, "SELECT count(*) FROM pg_class WHERE relnamespace = 'public'::regnamespace"),
      "0",
    );
  },
);

test("any table of muon in the search path keeps all of them there", { skip }, async () => {
  const database = await newDatabase(...createOutboxTablesSql("postgres"));
  await useAll(database.url);
  await psqlScript(database, await runMuon("sql outbox broker store --dialect postgres"));
  assert.equal(await schemasIn(database), "public public public");
  assert.equal(await psql(database, "SELECT to_regnamespace('muon') IS NULL"), "t");
});

test(
  "a role that may not create a schema uses public, and a role that may then does so, too",
  { skip },
  async () => {
    const database = await newDatabase();
    await useAll(database.limited);
    assert.equal(await useAll(database.url), "++");
    assert.equal(await schemasIn(database), "public public public");
  },
);

test("a role that may not use the schema muon is refused, and creates no second set", { skip }, async () => {
  const database = await newDatabase();
  await useAll(database.url);
  for (const part of ["store", "broker", "outbox"]) {
    await assert.rejects(useAll(database.limited, { parts: [part] }), /USAGE/);
  }
  await psql(
    database,
    `GRANT USAGE ON SCHEMA muon TO ${database.role}`,
    `GRANT ALL ON ALL TABLES IN SCHEMA muon TO ${database.role}`,
  );
  assert.equal(await useAll(database.limited), "++");
  assert.equal(await schemasIn(database), "muon muon muon");
});

test("a second set of tables in public hides none in the schema muon", { skip }, async () => {
  const database = await newDatabase();
  await useAll(database.url);
  await useAll(database.url, { query: "?schema=public", parts: ["store", "broker"] });
  await psql(database, "SET search_path = public", ...createOutboxTablesSql("postgres"));
  for (const part of ["broker", "outbox", "store"]) {
    await assert.rejects(
      useAll(database.url, { parts: [part] }),
      new RegExp(`${part} has tables in the schemas muon and public`),
    );
  }
  assert.equal(await useAll(database.url, { query: "?schema=muon", parts: ["store"] }), "++");
});

test("a schema that the address or the role names is used", { skip }, async () => {
  const database = await newDatabase("CREATE SCHEMA staging");
  await useAll(database.url, { parts: ["store"] });
  assert.equal(await useAll(database.url, { query: "?schema=public", parts: ["store"] }), "+");
  await psql(database, `ALTER DATABASE ${database.role} SET search_path = staging, public`);
  assert.equal(await useAll(database.url), "+");
  assert.equal(await schemasIn(database), "staging muon public staging staging");
});

test("tables are not created if the other schema has got them meanwhile", { skip }, async () => {
  const database = await newDatabase(...createOutboxTablesSql("postgres"));
  const create = (choice) => psql(database, `DO $$ BEGIN ${refuseSecondSetSql("outbox", choice)}; END $$`);
  await assert.rejects(create("new in muon"), /just created the outbox in the schema public/);
  await create("new in public");
});

test("muon creates no schema that would come first in the search path of a role", { skip }, async (t) => {
  const [before, fresh, byScript] = [await newDatabase(), await newDatabase(), await newDatabase()];
  await useAll(before.url);
  await psql(server, "CREATE ROLE muon LOGIN SUPERUSER", "CREATE ROLE muon_staging LOGIN");
  t.after(() => psql(server, "ALTER ROLE muon RENAME TO former_muon"));
  const asMuon = ({ url }) => ({ url: url.replace("postgres@", "muon@") });
  await useAll(asMuon(fresh).url);
  await psqlScript(byScript, await runMuon("sql outbox broker store --dialect postgres"));
  for (const database of [fresh, byScript]) {
    assert.equal(await schemasIn(database), "public public public");
    assert.equal(await psql(asMuon(database), "SELECT current_schema()"), "public");
  }
  const byMigration = await newDatabase();
  await psqlScript(asMuon(byMigration), (await firstMigrations())["migrations/0000_outbox.sql"]);
  assert.equal(await schemasIn(byMigration), "public");
  assert.equal(await useAll(asMuon(before).url), "++");
  assert.equal(await schemasIn(before), "muon muon muon");

  const inStaging = async () => {
    await using mesh = await connect({
      registry: "memory",
      namespace: "staging",
      settings: { kv: fresh.url },
    });
    await mesh.use(notes).set("a", "b");
  };
  await assert.rejects(inStaging(), {
    status: "failed_precondition",
    message: /ALTER ROLE muon_staging SET/,
  });
  const script = await runMuon("sql store --dialect postgres --schema muon_staging");
  await assert.rejects(psqlScript(fresh, script), /would come first in the search path/);
  await psql(fresh, "CREATE SCHEMA muon_staging");
  await inStaging();
});
