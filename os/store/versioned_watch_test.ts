/** The watches that `VersionedKv` makes of the announcements of a backend. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { PlayedBackend } from "../../tests/support/fakes/played_backend.ts";
import { SteppedClock, track } from "../../tests/support/stepped_time.ts";
import { VersionedKv } from "./internal/versioned.ts";

const value = utf8("x");
const ANY_KEY = undefined;

/** Watches `a/` after some steps. `announce` and `after` return what the watch has reported meanwhile. */
async function watching(...steps) {
  const clock = new SteppedClock();
  const backend = new PlayedBackend();
  const kv = new VersionedKv(backend, clock);
  const stop = new AbortController();
  const reports = [];
  for (const step of steps) await kv.commit([step]);
  const watch = track(
    Array.fromAsync(
      kv.watch("a/", stop),
      ({ type, key, entry, entries }) =>
        reports.push(`${type} ${key ?? entry?.key ?? entries.map(({ key }) => key)}`),
    ),
  );
  async function after(ms) {
    backend.requests.length = 0;
    await clock.advance(ms);
    return reports.splice(0);
  }
  function announce(...keys) {
    for (const key of keys) backend.feed.push(key);
    return after(0);
  }
  await after(0);
  return { backend, kv, stop, watch, announce, after };
}

describe("a watch on a backend", () => {
  test("begins with the entries of its prefix that have not expired", async () => {
    const { announce, after } = await watching({ key: "a/1", value }, { key: "a/2", value, ttl: 5 }, {
      key: "b/1",
      value,
    });
    assert.deepEqual(await after(5), []);
    assert.deepEqual(await announce(ANY_KEY), ["sync a/1"]);
  });

  test("reports nothing while the backend has not begun to announce changes, however long that takes", async () => {
    const { announce, after } = await watching({ key: "a/1", value });
    assert.deepEqual(await after(3_600_000), []);
    assert.deepEqual(await announce(ANY_KEY), ["sync a/1"]);
  });

  test("reads only the announced keys of its prefix, and reports each change once", async () => {
    const { backend, kv, announce } = await watching({ key: "a/1", value });
    await announce(ANY_KEY);
    await kv.commit([{ key: "a/2", value }, { key: "b/1", value }]);
    assert.deepEqual([await announce("b/1", "a/2"), backend.requests], [["set a/2"], ["read a/2"]]);
    await kv.commit([{ key: "a/1", value: null }]);
    assert.deepEqual([await announce("a/1"), backend.requests], [["delete a/1"], ["read a/1"]]);
    assert.deepEqual(await announce("a/1", "a/2", "a/3"), []);
  });

  test("finds the differences if any key may have changed", async () => {
    const { kv, announce } = await watching(
      ...["a/changed", "a/gone", "a/same"].map((key) => ({ key, value })),
    );
    await announce(ANY_KEY);
    await kv.commit([{ key: "a/changed", value }, { key: "a/gone", value: null }]);
    await kv.commit([{ key: "a/new", value }]);
    assert.deepEqual(await announce(ANY_KEY), ["set a/changed", "set a/new", "delete a/gone"]);
  });

  test("reports an expiry at its time, unless the entry was extended", async () => {
    const { kv, announce, after } = await watching({ key: "a/1", value, ttl: 50 }, {
      key: "a/2",
      value,
      ttl: 50,
    });
    await announce(ANY_KEY);
    assert.deepEqual(await after(49), []);
    await kv.commit([{ key: "a/2", ttl: 50 }]);
    assert.deepEqual(await after(1), ["delete a/1"]);
    assert.deepEqual(await after(49), ["delete a/2"]);
  });

  test("begins anew if the announcements end", async () => {
    const { backend, announce, after } = await watching({ key: "a/1", value });
    await announce(ANY_KEY);
    backend.feed.end();
    await after(0);
    assert.deepEqual(await announce(ANY_KEY), ["sync a/1"]);
  });

  test("fails if the backend refuses its announcements", async () => {
    const { backend, watch, after } = await watching();
    backend.feed.end(new Error("forbidden"));
    await after(0);
    assert.equal(watch.error?.message, "forbidden");
  });

  test("ends at its signal, and with its store", async () => {
    for (const end of [({ stop }) => stop.abort(), ({ kv }) => kv[Symbol.asyncDispose]()]) {
      const watched = await watching();
      await watched.announce(ANY_KEY);
      await end(watched);
      await watched.after(0);
      assert.equal(watched.watch.state, "resolved");
    }
  });
});
