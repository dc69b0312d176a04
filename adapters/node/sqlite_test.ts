// test: every runtime
// test: own process
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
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

test("empty bytes stay bytes on a runtime that binds them as NULL, as Node 22.18 does", () => {
  const { prepare } = DatabaseSync.prototype;
  DatabaseSync.prototype.prepare = function (sql) {
    const statement = prepare.call(this, sql);
    const lossy = (name) => (value) => statement[name](value.buffer?.byteLength === 0 ? null : value);
    return { run: lossy("run"), get: lossy("get"), all: lossy("all") };
  };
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
