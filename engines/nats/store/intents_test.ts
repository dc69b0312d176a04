/** Writers that stop in the middle of a commit. servers_test.ts runs the conformance suites on NATS. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { system } from "../../../mod.ts";
import { VersionedKv } from "../../../os/store/internal/versioned.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { COMMIT_RECORD_PREFIX, IntentBackend } from "./intents.ts";
import { Journal } from "./journal.ts";

const { entropy } = await system();
/** Each pause is one turn of the event loop. */
const hurried = {
  now: () => 0,
  wall: () => 0,
  after: (_, callback) => (setImmediate(callback), { cancel() {} }),
};

/** One backend in memory. `connect` awaits `before` ahead of each read and write. */
function backend() {
  const entries = new Map();
  let last = 0;
  const connect = (before = () => {}) => {
    const single = {
      name: "single",
      can: { steps: 1, durable: false, minTtl: 1, maxValue: 3_000 },
      async read(key) {
        await before("read", key);
        return entries.get(key) ?? { key, data: undefined, version: 0 };
      },
      scan: () => Promise.resolve([...entries.values()]),
      async swap([{ key, data, version }]) {
        if (data === undefined) return version;
        await before("swap", key);
        if (version !== undefined && version !== (entries.get(key)?.version ?? 0)) return undefined;
        entries.set(key, { key, data: data ?? undefined, version: ++last });
        return last;
      },
    };
    const intents = new IntentBackend(single, { clock: hurried, entropy, random: seeded(1) });
    return new VersionedKv(new Journal(intents, { retired: false }), hurried);
  };
  return { entries, connect };
}

async function migrated() {
  const store = backend();
  await store.connect().migrate();
  return store;
}

const contents = async (kv) =>
  (await Array.fromAsync(kv.list(""), ({ key, value }) => `${key}=${text(value)}`)).join();
const set = (key, value) => ({ key, value: utf8(value) });
const checkout = (lock) => [{ key: "lock", revision: lock }, set("order", "1"), { key: "cart", value: null }];
const BEFORE = "cart=0,lock=a";
const AFTER = "lock=a,order=1";

/** Returns a `before` that stops a writer after some swaps, until `wake`. */
function freezer(done) {
  const [frozen, woken] = [Promise.withResolvers(), Promise.withResolvers()];
  let swaps = 0;
  const before = (operation) => operation === "swap" && swaps++ >= done && (frozen.resolve(), woken.promise);
  return { before, frozen: frozen.promise, wake: woken.resolve };
}

test("a write of one key is one swap, and reads nothing", async () => {
  const seen = [];
  const kv = (await migrated()).connect((operation, key) => seen.push(`${operation} ${key}`));
  await kv.get("a");
  seen.length = 0;
  await kv.commit([set("a", "1")]);
  assert.deepEqual(seen, ["swap a"]);
});

for (const done of [0, 1, 2, 3, 4, 5, 6]) {
  test(`a writer that freezes after ${done} of 7 swaps commits all or nothing, and overwrites nothing later`, async () => {
    const { connect } = await migrated();
    const other = connect();
    const lock = await other.commit([set("lock", "a"), set("cart", "0")]);
    const { before, frozen, wake } = freezer(done);
    const committing = connect(before).commit(checkout(lock));
    await frozen;
    assert.equal(await contents(other), done < 4 ? BEFORE : AFTER);
    if (done < 4) {
      assert.equal((await other.get("cart")).revision, lock, "an aborted commit changes no revision");
    }
    const revision = (await other.get("order"))?.revision;
    await other.commit(["lock", "order", "cart"].map((key) => set(key, "b")));
    wake();
    assert.equal(await committing, revision);
    assert.equal(await contents(other), "cart=b,lock=b,order=b");
  });

  test(`a writer that dies after ${done} swaps is cleaned up after, and a reader needs no right to write`, async () => {
    const { connect, entries } = await migrated();
    const lock = await connect().commit([set("lock", "a"), set("cart", "0")]);
    const { before, frozen } = freezer(done);
    connect(before).commit(checkout(lock));
    await frozen;
    const reader = connect((operation) =>
      operation === "swap" && Promise.reject(new MuonError("failed_precondition", "no"))
    );
    // It cannot abort a commit that is undecided.
    if (done === 0 || done === 1 || done >= 4) {
      assert.equal(await contents(reader), done < 4 ? BEFORE : AFTER);
    } else await assert.rejects(contents(reader), { status: "failed_precondition" });
    await connect().commit([{ key: "x", value: null }, { key: "y", value: null }]);
    const isLeft = ({ key, data }) =>
      data !== undefined && (key.startsWith(COMMIT_RECORD_PREFIX) || text(data).startsWith("\0!"));
    while ([...entries.values()].some(isLeft)) await new Promise(setImmediate);
    assert.equal(await contents(reader), done < 4 ? BEFORE : AFTER);
  });
}

test("a migration finishes a commit of format 1 that arrives just before its notice", async () => {
  const { connect, entries } = backend();
  const key = "muon.journal";
  entries.set(key, { key, data: new Uint8Array(), version: -2 });
  const kv = connect((operation) => {
    if (operation !== "swap" || entries.get(key).version !== -2) return;
    entries.set(key, { key, data: utf8('[{"key":"order","version":0,"size":1}]\n1'), version: -1 });
  });
  assert.equal(await contents(kv), "order=1");
  assert.deepEqual(await kv.migrate(), { from: 2, to: 2 });
});

test("a migration copies a pending write although a compaction has removed the key's delete marker", async () => {
  const { connect, entries } = backend();
  const key = "muon.journal";
  entries.set(key, { key, data: utf8('[{"key":"order","version":98,"size":1}]\n1'), version: 99 });
  assert.equal(await contents(connect()), "order=1");
});

test("a write is there although a compaction removes the delete marker before any swap", async () => {
  const { connect, entries } = await migrated();
  for (const at of [0, 1, 2]) {
    const key = `cart${at}`;
    await connect().commit([set(key, "0")]);
    await connect().commit([{ key, value: null }]);
    let swaps = 0;
    const kv = connect((operation) =>
      operation === "swap" && swaps++ === at && !entries.get(key).data && entries.delete(key)
    );
    const revision = await kv.commit([{ ...set(key, "1"), revision: 0 }, { key: "lock", revision: 0 }]);
    assert.equal((await kv.get(key)).revision, revision);
  }
});

test("transfers keep their sum in any order of their reads and swaps", async () => {
  for (let seed = 0; seed < 60; seed++) {
    const random = seeded(seed);
    const { connect } = backend();
    const keys = ["a", "b", "c"];
    await connect().commit(keys.map((key) => set(key, "0")));
    // Some stalls are long enough for a reader to abort the commit.
    const stall = async () => {
      for (let turns = random.next() < 0.03 ? 60 : random.next() * 3; turns > 1; turns--) {
        await new Promise(setImmediate);
      }
    };
    const expected = [0, 0, 0];
    await Promise.all([0, 1, 2, 0].map(async (from) => {
      const kv = connect(stall);
      const to = (from + 1) % 3;
      for (let n = 0; n < 8; n++) {
        const found = await Promise.all(keys.map((key) => kv.get(key)));
        const values = found.map(({ value }) => Number(text(value)));
        const steps = found.map(({ key, revision }, i) => (
          { key, revision, ...i === from || i === to ? set(key, `${values[i] + (i === to ? 1 : -1)}`) : {} }
        ));
        if (await kv.commit(steps) === undefined) continue;
        assert.equal(values[0] + values[1] + values[2], 0, `seed ${seed}`);
        expected[from]--;
        expected[to]++;
      }
    }));
    assert.equal(
      await contents(connect()),
      keys.map((key, i) => `${key}=${expected[i]}`).join(),
      `seed ${seed}`,
    );
  }
});
