import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { openSqlite } from "../../../adapters/machine/sqlite.ts";
import { system } from "../../../mod.ts";
import { directory } from "../../../tests/support/sqlite_brokers.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { SqliteWriter } from "./writer.ts";

test("the rest of a long burst waits for a short write of another process", async () => {
  using at = directory();
  const path = join(at.path, "events.db");
  const database = openSqlite(path);
  const other = openSqlite(path);
  database.exec("PRAGMA busy_timeout=0; PRAGMA journal_mode=WAL");
  const machine = await system();
  let now = 0;
  const clock: Clock = {
    ...machine.clock,
    now: () => now,
    after(...timer) {
      other.exec("COMMIT");
      return machine.clock.after(...timer);
    },
  };
  const writer = new SqliteWriter({
    database,
    path,
    system: { ...machine, clock },
    began: () => now += 3_000,
    committed: () => other.exec("BEGIN IMMEDIATE"),
  });
  const results = await Promise.allSettled(
    Array.from({ length: 2_100 }, () => writer.write(() => {}, { notify: true })),
  );
  other.close();
  database.close();
  assert.equal(results.filter(({ status }) => status === "rejected").length, 0);
});
