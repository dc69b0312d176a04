/** How a lock that is held is renewed, lost and released. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { sleep } from "../../runtime/base/system/clock.ts";
import { PlayedStore, unreachable } from "../../tests/support/fakes/played_store.ts";
import { track } from "../../tests/support/stepped_time.ts";
import { lock } from "./lock.ts";

const KEY = "muon.locks/nightly";
const nightly = lock("nightly", { ttl: 3_000 });

async function holding() {
  const store = new PlayedStore();
  const holder = await store.process();
  const lease = await holder.mesh.use(nightly).acquire();
  holder.commits.length = 0;
  return { store, clock: store.clock, holder, lease };
}

describe("a lease", () => {
  test("is renewed each third of its ttl, counted from the request, and keeps its token", async () => {
    const { clock, holder, lease } = await holding();
    holder.afterCommit = () => sleep(clock, 400);
    await clock.advance(4_500);
    assert.deepEqual([holder.commits, lease.signal.aborted], [[1_000, 2_000, 3_000, 4_000], false]);
    assert.equal((await holder.mesh.use(nightly).holder()).token, lease.token);
  });

  test("is renewed at once if its grant has arrived late", async () => {
    const store = new PlayedStore();
    const holder = await store.process();
    holder.afterCommit = () => sleep(store.clock, 1_200);
    void holder.mesh.use(nightly).try();
    await store.clock.advance(1_200);
    assert.deepEqual(holder.commits, [0, 1_200]);
  });

  test("repeats a failed renewal each twentieth of its ttl", async () => {
    const { clock, holder } = await holding();
    holder.beforeCommit = () => holder.commits.length < 3 && unreachable();
    await clock.advance(2_500);
    assert.deepEqual(holder.commits, [1_000, 1_150, 1_300, 2_300]);
  });

  test("is given up a tenth of its ttl before it expires, and leaves that time to its holder", async () => {
    const { store, clock, holder, lease } = await holding();
    holder.beforeCommit = unreachable;
    await clock.advance(2_699);
    assert.equal(lease.signal.aborted, false);
    holder.beforeCommit = undefined;
    await clock.advance(1);
    assert.throws(() => lease.signal.throwIfAborted(), {
      status: "aborted",
      id: "muon.sync",
      message: /was lost: it could not be renewed/,
    });
    await lease.release();
    await clock.advance(299);
    assert.ok(store.read(KEY));
    await clock.advance(1);
    assert.equal(store.read(KEY), undefined);
  });

  test("is lost at its next renewal if another process has the lock", async () => {
    const { store, clock, lease } = await holding();
    store.memory.commit([{ key: KEY, value: null }]);
    const next = await (await store.process()).mesh.use(nightly).try();
    await clock.advance(1_000);
    assert.match(lease.signal.reason.message, /was lost: it has expired, or was removed/);
    assert.equal(next.signal.aborted, false);
  });

  test("does not release the lock of its successor", async () => {
    const { store, holder, lease } = await holding();
    store.memory.commit([{ key: KEY, value: null }]);
    const next = await holder.mesh.use(nightly).try();
    await lease.release();
    assert.equal(store.memory.get(KEY).revision, next.token);
  });

  test("is released once, and is then neither renewed nor reported as lost", async () => {
    const { store, clock, holder, lease } = await holding();
    await Promise.all([lease[Symbol.asyncDispose](), lease.release()]);
    assert.equal(store.read(KEY), undefined);
    assert.match(lease.signal.reason.message, /was released/);
    await clock.advance(10_000);
    assert.deepEqual([holder.commits, holder.lines], [[0], []]);
  });

  for (const [outcome, settle] of [["succeeds", "resolve"], ["fails", "reject"]]) {
    test(`stays released if a renewal that was on its way ${outcome}`, async () => {
      const { clock, holder, lease } = await holding();
      const response = Promise.withResolvers();
      holder.afterCommit = () => holder.commits.length === 1 && response.promise;
      await clock.advance(1_000);
      await lease.release();
      response[settle]();
      await clock.advance(10_000);
      assert.deepEqual([holder.commits, holder.lines], [[1_000, 1_000], []]);
    });
  }

  test("that cannot be released warns instead of rejecting", async () => {
    const { holder, lease } = await holding();
    holder.beforeCommit = unreachable;
    await lease.release();
    assert.deepEqual(holder.lines.map(({ level, lock }) => [level, lock]), [["warn", "nightly"]]);
  });

  test("is released before its mesh has closed", async () => {
    const { store, clock, holder } = await holding();
    holder.beforeCommit = () => sleep(clock, 100);
    const closing = track(holder.mesh[Symbol.asyncDispose]());
    await clock.advance(99);
    assert.equal(closing.state, "pending");
    await clock.advance(1);
    assert.deepEqual([closing.state, store.read(KEY)], ["resolved", undefined]);
  });
});

describe("the term of a leader", () => {
  test("needs a function, and a store that accepts the lock", async () => {
    const store = new PlayedStore();
    const leader = await store.process();
    leader.beforeCommit = () => Promise.reject(new Error("read-only"));
    const results = ["work", () => {}].map((work) => track(leader.mesh.use(nightly).lead(work)));
    await store.clock.advance(0);
    assert.match(String(results[0].error), /^TypeError: lead needs a function/);
    assert.match(String(results[1].error), /read-only/);
  });

  test("is followed by the next one after a second, unless the leader stops meanwhile", async () => {
    const store = new PlayedStore();
    const { mesh } = await store.process();
    const stop = new AbortController();
    let terms = 0;
    const leading = track(mesh.use(nightly).lead(() => terms++, stop));
    await store.clock.advance(1_999);
    stop.abort();
    await store.clock.advance(0);
    assert.deepEqual([terms, leading.state, store.read(KEY)], [2, "resolved", undefined]);
  });

  test("logs a failure of its work, unless the work was asked to stop", async () => {
    const store = new PlayedStore();
    const { mesh, lines } = await store.process();
    let terms = 0;
    void mesh.use(nightly).lead(async ({ signal }) => {
      if (++terms === 1) throw new Error("no paper");
      await sleep(store.clock, 60_000, { signal });
    });
    await store.clock.advance(1_000);
    store.memory.commit([{ key: KEY, value: null }]);
    await store.clock.advance(2_000);
    assert.equal(terms, 3);
    assert.deepEqual(lines.filter(({ level }) => level === "error").map(({ error }) => error.message), [
      "no paper",
    ]);
  });
});
