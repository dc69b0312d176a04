import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { below, seeded } from "../../../runtime/base/system/random.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { SharedWatches } from "./shared_watches.ts";
import { WatchRunner } from "./watches.ts";

/** A store whose responses take `delay()` ms. */
function world(delay = () => 0) {
  const clock = new VirtualClock();
  const entries = new Map();
  const log = [];
  const server = { reads: 0, values: [], interrupt: undefined };
  const late = async (value) => (await sleep(clock, delay()), value);
  const store = {
    get: (key) => late(entries.get(key)),
    async *list(prefix) {
      for (const key of [...entries.keys()]) if (key.startsWith(prefix)) yield await store.get(key);
    },
  };
  const shared = new SharedWatches(store, clock, async (feed) => {
    await late();
    for (let seen = log.length;; await feed.wait(60_000)) {
      feed.beginRead();
      if (server.interrupt?.()) return;
      const watched = feed.watched(Infinity);
      await late();
      const keys = [...new Set(log.slice(seen))].filter((key) =>
        watched.some(({ prefix }) => key.startsWith(prefix)) && feed.wants(key)
      );
      seen = log.length;
      Object.assign(server, { reads: server.reads + 1, values: keys });
      const changeOf = (key) =>
        entries.has(key) ? { type: "set", entry: entries.get(key) } : { type: "delete", key };
      feed.endRead(await late(keys.map(changeOf)));
    }
  });
  const watches = new WatchRunner(clock);
  function write(key, exists = true) {
    log.push(key);
    if (exists) entries.set(key, { key, revision: log.length });
    else entries.delete(key);
    shared.wake(key.split("/")[0]);
  }
  const watch = (prefix, options?) =>
    watches.run((session) => shared.follow(prefix, session, options), options);
  function collect(prefix, options?) {
    const changes = [];
    Array.fromAsync(watch(prefix, options), (change) => changes.push(change)).catch((error) =>
      changes.push(error)
    );
    return changes;
  }
  return { clock, entries, server, shared, write, watch, collect };
}

test("a write costs one read, and reaches only the watches of its key", async () => {
  const { clock, server, shared, write, collect } = world();
  const end = new AbortController();
  const pages = Array.from(
    { length: 200 },
    (_, n) => collect(`b/p${n}`, { exact: true, signal: end.signal }),
  );
  const [teens] = ["b/p1", "other/"].map((prefix) => collect(prefix, end));
  await clock.advance(1);
  server.reads = 0;
  for (const key of ["b/p12", "b/p2x"]) write(key);
  await clock.advance(1);
  assert.deepEqual([server.reads, server.values], [1, ["b/p12"]]);
  assert.deepEqual([pages.flat().length, pages[12].length, teens.length], [201, 2, 2]);
  end.abort();
  assert.ok(shared.isIdle);
});

test("a watch that begins during a slow read for other keys misses no write", async () => {
  const delays = [];
  const { clock, write, collect } = world(() => delays.pop() ?? 0);
  collect("b/first");
  for (const key of ["b/second", "b/third"]) {
    await clock.advance(1);
    delays.push(100);
    write("b/first");
    await clock.advance(1);
    const changes = collect(key);
    await clock.advance(1);
    write(key);
    await clock.advance(200);
    assert.deepEqual(changes.flatMap(({ entry, entries }) => entries ?? entry).map(({ key }) => key), [key]);
  }
});

test("a watch that begins among writes repeats nothing, undoes nothing and misses nothing", async () => {
  for (let seed = 0; seed < 40; seed++) {
    const random = seeded(seed);
    const { clock, entries, write, collect } = world(() => below(random, 8));
    const watches = [];
    for (let step = 0; step < 30; step++) {
      write(`b/${below(random, 2)}${below(random, 2)}`, below(random, 4) > 0);
      const prefix = ["b/00", "b/1", "b/", "b"][below(random, 4)];
      watches.push({
        prefix,
        before: new Map(entries),
        changes: collect(prefix, { exact: prefix === "b/00" }),
      });
      await clock.advance(below(random, 5));
    }
    await clock.advance(200);
    for (const { prefix, before, changes: [sync, ...changes] } of watches) {
      const known = new Map(sync.entries.map((entry) => [entry.key, entry]));
      assert.deepEqual([...known.keys()], [...known.keys()].sort());
      for (const { key, revision } of sync.entries) assert.ok(revision >= (before.get(key)?.revision ?? 0));
      for (const { entry, key = entry.key } of changes) {
        assert.ok(entry === undefined || entry.revision > (known.get(key)?.revision ?? 0), `seed ${seed}`);
        if (entry === undefined) known.delete(key);
        else known.set(key, entry);
      }
      assert.deepEqual(
        known,
        new Map([...entries].filter(([key]) => key.startsWith(prefix))),
        `seed ${seed}`,
      );
    }
  }
});

test("all watches begin again after an interruption, and end with a lasting error", async () => {
  const { clock, server, shared, collect } = world();
  const all = [collect("b/1"), collect("b/2")];
  for (const status of [undefined, "unavailable", undefined, "permission_denied"]) {
    await clock.advance(1_000);
    server.interrupt = () => {
      server.interrupt = undefined;
      if (status === undefined) return true;
      throw new MuonError(status, "refused");
    };
    shared.wake();
  }
  await clock.advance(1);
  for (const changes of all) {
    assert.deepEqual(changes.map(({ type, status }) => type ?? status), [
      ...Array(4).fill("sync"),
      "permission_denied",
    ]);
  }
});

test("a watch that nobody reads collects only so many changes, and then gets all entries", async () => {
  const { clock, shared, write, watch, collect } = world();
  const slow = watch("b/");
  const other = collect("b/last");
  await Promise.all([slow.next(), clock.advance(1)]);
  for (let n = 0; n < 100_000; n++) write(`b/${n}`, false);
  await clock.advance(1);
  write("b/last");
  await clock.advance(1);
  const [{ value }] = await Promise.all([slow.next(), clock.advance(1)]);
  assert.deepEqual([value.type, value.entries.length, other[1].type, shared.isIdle], [
    "sync",
    1,
    "set",
    false,
  ]);
});
