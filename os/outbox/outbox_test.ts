// test: slow, on node
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { events, orderPlaced, sqlite } from "../../tests/fixtures/orders.ts";
import { keepAlive } from "../../tests/support/keep_alive.ts";
import { inSqlite, outboxTests } from "../../tests/support/outbox/transaction_suite.ts";

// The outbox alone does not keep a process alive.
let alive: Disposable;
before(() => void (alive = keepAlive()));
after(() => alive[Symbol.dispose]());

describe("an outbox in node:sqlite", () => {
  let folder: string;
  before(async () => {
    folder = await mkdtemp(join(tmpdir(), "muon-outbox-"));
  });
  after(() => rm(folder, { recursive: true, force: true }));

  outboxTests({ transact: inSqlite, settings: () => ({ file: join(folder, "shop.db") }), resource: events });

  test("refuses an event without a transaction, and one that does not fit its schema", async () => {
    await using mesh = await connect({
      ...inMemory(),
      log: SILENT,
      settings: { file: join(folder, "other.db") },
    });
    const database = mesh.use(sqlite);
    const outbox = mesh.use(events);
    assert.throws(() => outbox.publish(database, orderPlaced, { id: "1" }), /no open transaction.*BEGIN/);
    database.exec("BEGIN");
    assert.throws(
      () => outbox.publish(database, orderPlaced, { id: 1 as never }),
      /does not fit its schema: id/,
    );
    assert.throws(() => outbox.first(database, undefined), /cannot record undefined/);
    database.exec("ROLLBACK");
  });
});
