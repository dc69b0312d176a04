import assert from "node:assert/strict";
import { test } from "node:test";
import { qualifyNames } from "./qualified_names.ts";

test("tables and functions get the schema, also where the server looks up a text", () => {
  assert.equal(
    qualifyNames(
      "SELECT muon_kv.*, muon_kv_next(), to_regproc('muon_kv_write'), 'muon_broker'::regclass FROM muon_kv, muon_kv_head",
      "muon_a",
    ),
    "SELECT muon_kv.*, muon_a.muon_kv_next(), to_regproc('muon_a.muon_kv_write'), 'muon_a.muon_broker'::regclass " +
      "FROM muon_a.muon_kv, muon_a.muon_kv_head",
  );
});

test("a function that is looked up with its parameters gets the schema", () => {
  assert.equal(
    qualifyNames("SELECT to_regprocedure('muon_broker_take(int, bool)')", "muon_a"),
    "SELECT to_regprocedure('muon_a.muon_broker_take(int, bool)')",
  );
});

test("the names of users' fields, of indexes and of schemas stay as they are", () => {
  for (
    const sql of [
      `SELECT f(value, 'muon_kv'), 'it''s muon_kv', 1 AS "muon_kv" WHERE key >= 'muon_broker/'`,
      `CREATE INDEX muon_kv_${"0f".repeat(16)} ON muon_kv.muon_kv(key)`,
    ]
  ) assert.equal(qualifyNames(sql, "muon_kv"), sql);
});
