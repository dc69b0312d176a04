/** The head, and the watches that follow it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeded } from "../../../runtime/base/system/random.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { BilledDenoKv } from "../../../tests/support/fakes/billed_deno_kv.ts";
import type { Kv, KvWatchOptions } from "../../../os/store/kv.ts";
import { advanceHead, changedKeysFromHead, decodeHead, encodeHead } from "./head.ts";

const write = (kv: Kv, keys: string[]) =>
  Promise.all(keys.map((key) => kv.commit([{ key, value: utf8("1") }])));
const keysIn = (bucket: string) => Array.from({ length: 200 }, (_, n) => `${bucket}/${n}`);

/** Returns a watch that has been quiet for a minute, over a bucket `b` of 200 keys. */
async function watching(prefix: string, options?: KvWatchOptions) {
  const database = new BilledDenoKv();
  const kv = await database.openStore();
  const other = await database.openStore();
  await write(other, keysIn("b"));
  const seen: string[] = [];
  void (async () => {
    for await (const change of kv.watch(prefix, options)) {
      if (change.type === "set") seen.push(change.entry.key);
    }
  })();
  await database.clock.nextTurn();
  await database.clock.advance(60_000);
  const readsIn = async (ms: number) => (await database.billOf(() => database.clock.advance(ms))).reads;
  return { database, kv, other, seen, readsIn };
}

test("the head stays below 1 KiB, and names exactly the changed keys or says that it cannot", () => {
  const random = seeded(7);
  const below = (end: number) => Math.floor(random.next() ** 3 * end);
  const commits: string[][] = [];
  let head = decodeHead({ version: 0, data: undefined });
  let named = 0;
  for (let version = 1; version <= 300; version++) {
    const keys = Array.from(
      { length: below(60) },
      () => `b${below(90)}${below(2) ? "" : "/"}${'ä"'.repeat(below(9))}`,
    );
    commits.push(keys);
    const data = encodeHead(advanceHead(head, keys, version));
    assert.ok(data.length < 980);
    head = decodeHead({ version, data });
    for (const prefix of ["", "b1", "b0/ä", `b${below(90)}/`, "b80/"]) {
      const seen = version - below(Math.min(version, 20));
      const told = changedKeysFromHead(head, prefix, seen);
      if (told === undefined) continue;
      named += told.length;
      assert.deepEqual(
        new Set(told),
        new Set(commits.slice(seen).flat().filter((key) => key.startsWith(prefix))),
      );
    }
  }
  assert.ok(named > 300, `${named} keys`);
  assert.equal(changedKeysFromHead(head, "b0/", 301), undefined, "a restored database");
});

test("a watch reads only the keys that have changed, and sees the writes of its process at once", async () => {
  const { database, kv, seen } = await watching("b/");
  assert.deepEqual(await database.billOf(() => write(kv, ["b/2", "c/1", "b/1"])), { reads: 3, commits: 1 });
  assert.deepEqual(seen, ["b/2", "b/1"]);
});

test("many writes to another bucket cost a watch nothing", async () => {
  const { other, readsIn } = await watching("b/");
  await write(other, keysIn("c"));
  assert.equal(await readsIn(2_000), 1);
});

test("a watch of one key reads only that key, even if the head cannot name the changes", async () => {
  const { database, kv, seen } = await watching("b/1", { exact: true });
  assert.equal((await database.billOf(() => write(kv, ["b/10"]))).reads, 1);
  assert.equal((await database.billOf(() => write(kv, keysIn("b")))).reads, 2);
  assert.deepEqual(seen, ["b/1"]);
});

test("a watch reads its whole prefix at most four times a second", async () => {
  const { database, kv, seen, readsIn } = await watching("b/19");
  assert.equal((await database.billOf(() => write(kv, keysIn("b")))).reads, 1 + 11);
  assert.equal((await database.billOf(() => write(kv, keysIn("b")))).reads, 1);
  await readsIn(250);
  assert.equal(seen.length, 22);
});

test("a watch sees a write of an earlier release, also behind a newer head", async () => {
  const { database, other, seen, readsIn } = await watching("b/");
  const stamp = new Uint8Array(8);
  new DataView(stamp.buffer).setFloat64(0, database.clock.wall() * 1_000);
  await database.atomic().set(["muon.kv.head"], stamp).set(["muon.kv", "b", "b/old"], stamp).commit();
  await write(other, ["c/1"]);
  await readsIn(2_000);
  assert.deepEqual(seen, ["b/old"]);
});

test("the poll is slow while nothing changes, quick after a change, and ends with the last watch", async () => {
  const end = new AbortController();
  const { kv, readsIn } = await watching("b/", end);
  assert.equal(await readsIn(10_000), 5);
  await write(kv, ["b/1"]);
  await readsIn(0);
  assert.equal(await readsIn(1_000), 4);
  end.abort();
  assert.equal(await readsIn(10_000), 0);
});

test("the poll stays quick while a process waits for a lock", async () => {
  const { readsIn } = await watching("muon.locks/report");
  assert.equal(await readsIn(1_000), 4);
});

test("a failed poll is logged and repeated after a pause, and no change is lost", async () => {
  const { database, other, seen, readsIn } = await watching("b/");
  await write(other, ["b/1"]);
  database.before = () => Promise.reject(new Error("reset"));
  await readsIn(6_000);
  assert.deepEqual(database.logged.map((line) => line.split(":")[0]), ["warn", "debug", "debug"]);
  database.before = () => {};
  await readsIn(2_000);
  assert.deepEqual(seen, ["b/1"]);
});

test("routine looks for nothing share one read of the head, and find a new entry within 2 s", async () => {
  const database = new BilledDenoKv();
  const kv = await database.openStore();
  const other = await database.openStore();
  const look = async (routine = true) => {
    const found = await Promise.all([
      kv.get("a/1", { routine }),
      Array.fromAsync(kv.list("b/", { routine })),
    ]);
    return found.flat().flatMap((entry) => entry?.key ?? []);
  };
  await look();
  await write(other, ["c/1"]);
  await database.clock.advance(2_000);
  assert.equal((await database.billOf(look)).reads, 1);
  await write(kv, ["b/1"]);
  await write(other, ["a/1"]);
  assert.deepEqual(await look(), ["b/1"]);
  assert.deepEqual(await look(false), ["a/1", "b/1"]);
  await database.clock.advance(2_000);
  assert.deepEqual(await look(), ["a/1", "b/1"]);
});

test("a routine look reads again if the head cannot name the changes", async () => {
  const kv = await new BilledDenoKv().openStore();
  assert.equal(await kv.get("b/0", { routine: true }), undefined);
  await write(kv, keysIn("b"));
  assert.equal((await kv.get("b/0", { routine: true }))?.key, "b/0");
});
