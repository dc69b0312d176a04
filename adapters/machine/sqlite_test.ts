// test: every runtime
// test: own process
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { createTables } from "../../runtime/base/system/database.ts";
import { openSqlite } from "./sqlite.ts";

test("closing moves the log into the file, even if a caller still holds a statement", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "muon-sqlite-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const database = openSqlite(join(folder, "notes.db"));
  database.exec("PRAGMA journal_mode=WAL; CREATE TABLE notes(body)");
  const insert = database.prepare("INSERT INTO notes VALUES(?)");
  insert.run("first");
  database.close();
  assert.deepEqual(readdirSync(folder), ["notes.db"]);
  assert.throws(() => insert.run("second"), /finalized|not open|closed/);
});

test("the log of one of muon's files shrinks after a long reader has ended", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "muon-sqlite-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "notes.db");
  const megabytes = () => statSync(`${path}-wal`).size / 2 ** 20;
  const [database, reader] = [openSqlite(path), new DatabaseSync(path)];
  createTables(database, { create: "CREATE TABLE notes(body)", version: 1, what: "notes" });
  database.exec("PRAGMA synchronous=OFF");
  reader.exec("BEGIN; SELECT * FROM notes");
  database.exec("INSERT INTO notes VALUES(zeroblob(35000000))");
  const whileRead = megabytes();
  reader.close();
  for (const _write of [1, 2]) database.exec("INSERT INTO notes VALUES(1)");
  const afterwards = megabytes();
  database.close();
  assert.deepEqual([whileRead > 33, afterwards], [true, 32]);
});

test("empty bytes stay bytes", () => {
  const database = openSqlite(":memory:");
  database.exec("CREATE TABLE notes(body BLOB NOT NULL)");
  for (const value of [new Uint8Array(0), Uint8Array.of(1), ""]) {
    database.prepare("INSERT INTO notes VALUES(?)").run(value);
    const find = database.prepare("SELECT length(body) AS size FROM notes WHERE body=?");
    assert.equal(find.get(value).size, value.length);
    assert.equal(find.all(value).length, 1);
  }
  database.close();
});
