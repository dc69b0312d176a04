import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seeded } from "../../../runtime/base/system/random.ts";
import { BilledDenoKv } from "../../../tests/support/fakes/billed_deno_kv.ts";
import { changedKeysFromLog, withChangeLogPage } from "./change_log.ts";
import { advanceHead, decodeHead, encodeHead } from "./head.ts";

const value = Uint8Array.of(1);
const LOG = { prefix: ["muon.kv.log"] };

/** Starts watches of single keys in one process, and returns another process. */
async function watching(count) {
  const database = new BilledDenoKv();
  const [kv, writer] = [await database.openStore(), await database.openStore()];
  const seen = [];
  const watch = async (key) => {
    for await (const change of kv.watch(key, { exact: true })) {
      if (change.type !== "sync") seen.push(`${change.type} ${key}`);
    }
  };
  for (let n = 0; n < count; n++) void watch(`b/watched/${n}.`);
  await database.clock.advance(10);
  const burst = async () => {
    await writer.commit([{ key: "b/watched/3.", value }]);
    for (let n = 0; n < 100; n++) await writer.commit([{ key: `b/other/${n}`, value }]);
  };
  return { database, writer, seen, burst, poll: () => database.billOf(() => database.clock.advance(300)) };
}

test("a burst of writes costs 500 watches no more reads than ten", async () => {
  const reads = [];
  for (const count of [10, 500]) {
    const { database, writer, seen, burst, poll } = await watching(count);
    await burst();
    await Promise.all(
      Array.from({ length: 1_100 }, (_, n) => writer.commit([{ key: `b/more/${n}`, value }])),
    );
    reads.push((await poll()).reads);
    assert.deepEqual(seen, ["set b/watched/3."]);
    assert.ok((await Array.fromAsync(database.list(LOG))).length < 10);
  }
  assert.ok(reads[1] <= reads[0], `${reads}`);
});

test("the pages of the log expire", async () => {
  const { database, burst } = await watching(0);
  await burst();
  await database.clock.advance(3_600_000);
  assert.deepEqual(await Array.fromAsync(database.list(LOG)), []);
});

test("watches read again if a page is missing, or the log cannot be read", async () => {
  const damages = [
    async (database) => database.delete((await Array.fromAsync(database.list(LOG)))[0].key),
    (database) => database.list = () => assert.fail("no connection"),
  ];
  for (const damage of damages) {
    const { database, seen, burst, poll } = await watching(20);
    await burst();
    await damage(database);
    await poll();
    assert.deepEqual(seen, ["set b/watched/3."]);
  }
});

test("watches read again after a backup was restored", async () => {
  const { database, seen, burst, poll } = await watching(20);
  await burst();
  await poll();
  for await (const { key } of database.list({ prefix: [] })) await database.delete(key);
  await database.clock.advance(3_000);
  assert.deepEqual(seen, ["set b/watched/3.", "delete b/watched/3."]);
});

test("a commit without room for a page goes without it", async () => {
  const { database, writer } = await watching(0);
  for (const [keyLength, size] of [[700, 1], [300, 7_400]]) {
    const step = (_, n) => ({ key: `b/${n}`.padEnd(keyLength), value: new Uint8Array(size) });
    assert.ok(await writer.commit(Array.from({ length: 100 }, step)));
  }
  assert.deepEqual(await Array.fromAsync(database.list(LOG)), []);
});

test("a seeded log names every change, or admits a gap that an earlier release has left", () => {
  for (let seed = 0; seed < 40; seed++) {
    const random = seeded(seed);
    const hasGaps = seed % 2 === 1;
    const [pages, history] = [[], []];
    let head = decodeHead({ version: 0, data: undefined });
    for (let version = 1; version <= 60; version++) {
      const key = () => `bucket-${below(random, seed + 1)}/${below(random, 50)}`.padEnd(40);
      const changed = Array.from({ length: below(random, below(random, 5) === 0 ? 30 : 3) }, key);
      history.push(changed);
      let next = advanceHead(head, changed, version);
      if (!hasGaps || below(random, 8) > 0) next = withChangeLogPage(head, next, { changed, room: 65_000 });
      if (next.page) pages.push({ version, data: next.page });
      head = decodeHead({ version, data: encodeHead(next) });
      for (let seen = Math.max(0, version - 12); seen < version; seen++) {
        const keys = changedKeysFromLog(pages.filter((page) => page.version > seen), head, seen);
        const isRight = keys === undefined
          ? hasGaps
          : history.slice(seen).flat().every((key) => keys.includes(key));
        assert.ok(isRight, `seed ${seed}, from ${seen} to ${version}`);
      }
    }
  }
});
