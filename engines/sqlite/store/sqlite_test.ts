// test: every runtime
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { openSqlite } from "../../../adapters/machine/sqlite.ts";
import { VirtualClock } from "../../../testing.ts";
import { manualWall } from "../../../tests/support/stores.ts";
import { compileQuery } from "../../../os/store/internal/query.ts";
import sqlite, { SqliteKv } from "./sqlite.ts";
import { NEEDS_POSIX } from "../../../tests/support/systems.ts";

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

const keysOf = (store: SqliteKv) => Array.fromAsync(store.list(""), ({ key }) => key);

test("a backup that is copied over the file of running stores is used, and stays whole", {
  skip: NEEDS_POSIX,
}, async () => {
  const path = join(folder, "restored.db");
  const clock = new VirtualClock();
  const system = { ...manualWall().system, clock };
  const value = new Uint8Array(1);
  {
    await using one = new SqliteKv(path, system);
    await using other = new SqliteKv(path, system);
    await one.commit([{ key: "before", value }]);
    const database = openSqlite(path);
    database.exec(`VACUUM INTO '${path}.backup'`);
    database.close();
    await other.commit([{ key: "mistake", value }]);
    writeFileSync(path, readFileSync(`${path}.backup`));
    for (const file of ["-wal", "-shm"]) rmSync(path + file);
    await clock.advance(100);
    await one.commit([{ key: "after", value }]);
    assert.deepEqual(await keysOf(other), ["after", "before"]);
    assert.ok(statSync(`${path}-wal`).size > 0, "other processes see the write");
  }
  await using later = new SqliteKv(path, system);
  assert.deepEqual(await keysOf(later), ["after", "before"]);
});

test(
  "a store that closes after its file was restored leaves the backup as it is",
  { skip: NEEDS_POSIX },
  async () => {
    const path = join(folder, "closed.db");
    const { system } = manualWall();
    const value = new Uint8Array(1);
    for (const key of ["before", "mistake"]) {
      const backup = key === "mistake" && readFileSync(path);
      await using store = new SqliteKv(path, system);
      await store.commit([{ key, value }]);
      if (backup === false) continue;
      writeFileSync(path, backup);
      for (const file of ["-wal", "-shm"]) rmSync(path + file);
    }
    await using later = new SqliteKv(path, system);
    assert.deepEqual(await keysOf(later), ["before"]);
  },
);

test("a dump has the entries of one moment", async () => {
  await using store = new SqliteKv(join(folder, "dump.db"), manualWall().system);
  const all = (byte: number) =>
    Array.from({ length: 600 }, (_, n) => ({ key: `${n}`, value: Uint8Array.of(byte) }));
  await store.commit(all(1));
  const seen = [];
  for await (const { value } of store.dump()) if (seen.push(value[0]) === 1) await store.commit(all(2));
  assert.deepEqual(seen, Array(600).fill(1));
});

test("the index of a large file is built again after the entries were dropped", async () => {
  const path = join(folder, "dropped.db");
  const value = new TextEncoder().encode('{"cents":1}');
  for (const length of [5_001, 1]) {
    await using store = new SqliteKv(path, manualWall().system);
    await store.commit(
      Array.from({ length }, (_, n) => ({ key: n === 0 ? `sales/${length}` : `other/${n}`, value })),
    );
    await store.index("sales", "cents");
    const found = await store.find(compileQuery("sales", { where: { cents: 1 }, limit: 10 }));
    assert.deepEqual(found.map(({ key }) => key), [`sales/${length}`]);
    const database = openSqlite(path);
    database.exec("DROP TABLE kv");
    database.close();
  }
});

test("a write creates no signal, and is left out if it is aborted before its transaction", async () => {
  await using store = new SqliteKv(join(folder, "aborted.db"), manualWall().system);
  const value = new Uint8Array(1);
  const operation = {
    aborted: false,
    get signal() {
      assert.ok(this.aborted, "the signal was created");
      return AbortSignal.abort(new Error("too late"));
    },
  };
  await store.commit([{ key: "wanted", value }], operation);
  const late = store.commit([{ key: "late", value }], operation);
  operation.aborted = true;
  await assert.rejects(late, /too late/);
  assert.deepEqual(await keysOf(store), ["wanted"]);
});

test("a condition never holds with NaN, which SQLite binds as NULL", async () => {
  await using store = new SqliteKv(join(folder, "nan.db"), manualWall().system);
  assert.equal(await store.commit([{ key: "a", value: new Uint8Array(1), revision: NaN }]), undefined);
});

const WRITES = {
  "a set": { value: new Uint8Array(1) },
  "a delete": { value: null },
  "a renewal": { ttl: 60_000 },
};
for (const [what, step] of Object.entries(WRITES)) {
  test(`${what} is confirmed only after a sync, which concurrent writes share, unless data loss is accepted`, async () => {
    const { system } = manualWall();
    const [hasBegun, mayEnd] = [Promise.withResolvers(), Promise.withResolvers()];
    let [syncs, confirmed] = [0, 0];
    const openDatabase = async (path) => ({
      ...await system.platform.openDatabase(path),
      sync: () => (syncs++, hasBegun.resolve(), mayEnd.promise),
    });
    const open = (name, acceptDataLoss) =>
      sqlite.create({
        address: join(folder, `${what} ${name}`),
        system: { ...system, platform: { ...system.platform, openDatabase } },
        acceptDataLoss,
      });
    const write = (store, n) => store.commit([{ key: `${n}`, ...step }]);
    await using unsynced = await open("store.db", true);
    await unsynced.commit(
      Array.from({ length: 51 }, (_, n) => ({ key: `${n}`, value: new Uint8Array(1), ttl: 60_000 })),
    );
    await write(unsynced, 50);
    await using store = await open("store.db", undefined);
    await store.commit([{ key: "missing", revision: 0 }]);
    assert.equal(syncs, 0);
    const writes = Array.from({ length: 50 }, (_, n) => write(store, n).then(() => confirmed++));
    await Promise.race([hasBegun.promise, ...writes]);
    await new Promise(system.platform.endOfTurn);
    const confirmedEarly = confirmed;
    mayEnd.resolve();
    await Promise.all(writes);
    assert.deepEqual([confirmedEarly, syncs], [0, 1]);
  });
}
