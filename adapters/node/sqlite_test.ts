import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { openSqlite } from "./sqlite.ts";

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
