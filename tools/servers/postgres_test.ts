// test: once
// test: programs
import assert from "node:assert/strict";
import { test } from "node:test";
import postgres from "postgres";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../programs.ts";
import { pgDump, psql, psqlScript } from "./postgres.ts";
import { startServer } from "./server.ts";

test("PostgreSQL's programs wait for a lock while this process frees it", {
  skip: without("postgres"),
}, async () => {
  await using server = await startServer("postgres");
  await psql(server, "CREATE TABLE orders AS SELECT 7 AS id", "ALTER ROLE postgres SET lock_timeout = '20s'");
  const sql = postgres(server.url, { max: 1 });
  await using _ = { [Symbol.asyncDispose]: () => sql.end() };
  await sql.unsafe("BEGIN; LOCK orders");
  const running = Promise.all([
    psql(server, "TABLE orders"),
    pgDump(server, "--lock-wait-timeout=20s"),
    psqlScript(server, "TABLE orders"),
  ]);
  await until(async () => (await sql`SELECT FROM pg_locks WHERE NOT granted`).length === 3);
  await sql.unsafe("COMMIT");
  const [rows, dump] = await running;
  assert.equal(rows, "7");
  assert.match(dump, /CREATE TABLE public\.orders/);
  await assert.rejects(psqlScript(server, "TABLE missing"), /"missing" does not exist/);
});
