import assert from "node:assert/strict";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { openSqlite } from "../../../adapters/node/sqlite.ts";
import { manualWall } from "../../../tests/support/stores.ts";
import { SqliteKv } from "./sqlite.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-kv-"));
after(() => rmSync(folder, { recursive: true, force: true }));

test("writes remove expired entries from the file, even if nobody watches them", async () => {
  const { system, advance } = manualWall();
  await using store = new SqliteKv(join(folder, "kv.db"), system);
  const value = new Uint8Array(1);
  await store.commit([{ key: "session", value, ttl: 5 }]);
  await advance(10);
  await Promise.all(Array.from({ length: 100 }, () => store.commit([{ key: "other", value }])));
  const database = openSqlite(join(folder, "kv.db"));
  assert.deepEqual(database.prepare("SELECT key FROM kv").all().map(({ key }) => key), ["other"]);
  database.close();
});

test("a checkpoint in the worker thread copies the log into the file", async () => {
  const path = join(folder, "log.db");
  const database = openSqlite(path);
  database.exec("PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT zeroblob(100000)");
  assert.ok(statSync(path).size < 100_000);
  await database.checkpoint!();
  assert.ok(statSync(path).size > 100_000);
  assert.ok(statSync(`${path}-wal`).isFile(), "the thread has left the log of this connection alone");
  database.close();
});
