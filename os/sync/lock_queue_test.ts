/** How processes wait for a lock. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { sleep } from "../../runtime/base/system/clock.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { PlayedStore, unreachable } from "../../tests/support/fakes/played_store.ts";
import { track } from "../../tests/support/stepped_time.ts";
import { lock } from "./lock.ts";

const HOUR = 3_600_000;
const QUEUE = "muon.locks/nightly/\x1fqueue";
const nightly = lock("nightly", { ttl: 24 * HOUR });

/** A lock that one process holds. */
async function contested(can = {}) {
  const store = new PlayedStore(can);
  const { clock } = store;
  const holder = await store.process();
  const held = await holder.mesh.use(nightly).acquire();
  return {
    store,
    clock,
    holder,
    waiters: () => store.read(QUEUE)?.waiters ?? [],
    setWaiters: (waiters) => store.memory.commit([{ key: QUEUE, value: utf8(JSON.stringify({ waiters })) }]),
    release: (lease = held) => lease.release().then(() => clock.advance(0)),
    /** Lets a process wait for the lock: a new one, unless one is given. */
    async wait(given = undefined) {
      const process = given ?? await store.process();
      const patience = new AbortController();
      const waiting = track(process.mesh.use(nightly).acquire(patience));
      await clock.advance(0);
      function giveUp() {
        patience.abort(new Error("gave up"));
        return clock.advance(0);
      }
      return Object.assign(waiting, { process, giveUp });
    },
  };
}

describe("the queue of a lock", () => {
  test("is not needed for a free lock, which costs one commit", async () => {
    const { store, holder } = await contested();
    assert.deepEqual([holder.commits, holder.watches, store.read(QUEUE)], [[0], [], undefined]);
  });

  test("gives the lock to processes in the order of their arrival, and is deleted with the last", async () => {
    const { store, clock, wait, waiters, release } = await contested();
    const all = [await wait(), await wait(), await wait()];
    await clock.advance(60_000);
    await release();
    for (const [place, { value: lease, process }] of all.entries()) {
      assert.deepEqual(all.map(({ state }) => state === "resolved"), all.map((_, other) => other <= place));
      assert.equal(waiters().length, 2 - place);
      assert.deepEqual(process.commits, [0, 0, 60_000]);
      assert.deepEqual(process.watches.map(({ aborted }) => aborted), [true]);
      await release(lease);
    }
    assert.equal(store.read(QUEUE), undefined);
  });

  test("is not reported as a holder", async () => {
    const { store, holder, wait, waiters } = await contested();
    await wait();
    assert.deepEqual(store.read(QUEUE), { waiters: waiters() });
    assert.deepEqual((await nightly.report(holder.mesh.use(nightly))).map(({ name }) => name), ["holder"]);
  });

  test("has one place for each process, however many of its callers come and go", async () => {
    const { wait, waiters, release } = await contested();
    const first = await wait();
    await (await wait(first.process)).giveUp();
    await wait(first.process);
    assert.equal(waiters().length, 1);
    await release();
    await wait(first.process);
    assert.equal(waiters().length, 1);
  });

  test("loses nobody if two processes enter or leave at the same time", async () => {
    const { store, clock, wait, waiters } = await contested();
    const all = [];
    for (const process of [await store.process(), await store.process()]) {
      process.beforeCommit = () => sleep(clock, 10);
      all.push(await wait(process));
    }
    await clock.advance(30);
    assert.equal(new Set(waiters()).size, 2);
    for (const { giveUp } of all) await giveUp();
    await clock.advance(20);
    assert.deepEqual(waiters(), []);
  });

  test("expires after an hour, and those who still wait enter it again", async () => {
    const { clock, wait, waiters, setWaiters } = await contested();
    setWaiters(["dead"]);
    await wait();
    const [, living] = waiters();
    await clock.advance(HOUR);
    assert.deepEqual(waiters(), [living]);
  });

  test("does not exist in a store without transactions", async () => {
    const { store, wait, release } = await contested({ steps: 1 });
    const waiting = await wait();
    await (await wait()).giveUp();
    assert.deepEqual([waiting.state, store.read(QUEUE)], ["pending", undefined]);
    await release();
    assert.equal(waiting.state, "resolved");
  });
});

describe("dead processes in the queue", () => {
  for (const [dead, grace] of [[["a"], 1_000], [["a", "b", "c"], 1_200]]) {
    test(`keep a free lock for ${grace} ms if their number is ${dead.length}, even if another process enters`, async () => {
      const { clock, wait, waiters, setWaiters, release } = await contested();
      await release();
      setWaiters(dead);
      const waiting = await wait();
      await clock.advance(grace - 1);
      await wait();
      const last = waiters().at(-1);
      assert.equal(waiting.state, "pending");
      await clock.advance(1);
      assert.deepEqual([waiting.state, waiters()], ["resolved", [last]]);
    });
  }

  test("get their whole time again after somebody has held the lock", async () => {
    const { clock, holder, wait, setWaiters, release } = await contested();
    setWaiters(["dead"]);
    const waiting = await wait();
    await release();
    await clock.advance(900);
    await release(await holder.mesh.use(nightly).try());
    await clock.advance(999);
    assert.equal(waiting.state, "pending");
    await clock.advance(1);
    assert.equal(waiting.state, "resolved");
  });

  test("get a whole second when they move to the front", async () => {
    const { clock, wait, waiters, setWaiters, release } = await contested();
    setWaiters(["leaving", "dead"]);
    const waiting = await wait();
    await release();
    await clock.advance(900);
    setWaiters(waiters().slice(1));
    await clock.advance(999);
    assert.equal(waiting.state, "pending");
    await clock.advance(1);
    assert.equal(waiting.state, "resolved");
  });
});

describe("a process that waits", () => {
  test("stays alive until it has the lock", async () => {
    const { clock, wait, release } = await contested();
    await wait();
    await clock.advance(60_000);
    assert.equal(clock.keepsAlive, true);
    await release();
    assert.equal(clock.keepsAlive, false);
  });

  test("is not disturbed by locks whose names begin the same", async () => {
    const { holder, wait, release } = await contested();
    const other = await holder.mesh.use(nightly).for("1").try();
    const { process } = await wait();
    await release(other);
    await release(await holder.mesh.use(lock("nightly2")).try());
    assert.deepEqual([process.commits.length, process.watches.length], [2, 1]);
  });

  test("keeps its place if somebody takes the lock without waiting", async () => {
    const { clock, holder, wait, waiters, release } = await contested();
    const [first] = [await wait(), await wait()];
    const before = waiters();
    first.process.beforeCommit = () => sleep(clock, 10);
    await release();
    await holder.mesh.use(nightly).try();
    await clock.advance(5_000);
    assert.deepEqual([first.state, waiters(), first.process.commits.length], ["pending", before, 3]);
  });

  test("goes to the end of the queue after it was skipped", async () => {
    const { clock, wait, waiters, setWaiters, release } = await contested();
    setWaiters(["slow"]);
    const waiting = await wait();
    const before = waiters();
    await release();
    setWaiters(["slow"]);
    await clock.advance(0);
    assert.deepEqual([waiting.state, waiters()], ["pending", before]);
  });

  test("watches again after a pause if its watch ends, and overtakes nobody", async () => {
    const { store, clock, wait, setWaiters, release } = await contested();
    const process = await store.process();
    process.watch = async function* () {};
    setWaiters(["slow"]);
    await release();
    const waiting = await wait(process);
    await clock.advance(500);
    assert.deepEqual([waiting.state, process.watches.length], ["pending", 3]);
  });

  test("asks an unreachable store four times a second, warns once, and can give up", async () => {
    const { store, clock, wait } = await contested();
    const process = await store.process();
    process.beforeCommit = unreachable;
    const waiting = await wait(process);
    await clock.advance(600);
    await waiting.giveUp();
    assert.deepEqual([process.commits, process.lines.length, waiting.error?.message], [
      [0, 250, 500],
      1,
      "gave up",
    ]);
  });

  test("leaves the queue to the others if it gives up", async () => {
    const { wait, waiters } = await contested();
    const [, second] = [await wait(), await wait(), await wait()];
    const before = waiters();
    await second.giveUp();
    assert.deepEqual([second.error?.message, waiters()], ["gave up", [before[0], before[2]]]);
    assert.equal(second.process.commits.length, 3);
  });

  test("leaves the queue if it gives up while it enters", async () => {
    const { store, clock, wait, waiters } = await contested();
    const process = await store.process();
    process.beforeCommit = () => sleep(clock, 10);
    const waiting = await wait(process);
    await clock.advance(15);
    await waiting.giveUp();
    assert.equal(waiting.state, "rejected");
    await clock.advance(100);
    assert.deepEqual(waiters(), []);
  });

  test("stays out of the queue at whichever moment it gives up after its first try", async () => {
    const { store, clock, wait, waiters } = await contested();
    const process = await store.process();
    for (let microtasks = 0; microtasks < 30; microtasks++) {
      const response = Promise.withResolvers();
      process.afterCommit = () => response.promise;
      const waiting = await wait(process);
      response.resolve();
      for (let n = 0; n < microtasks; n++) await undefined;
      await waiting.giveUp();
      assert.deepEqual([waiting.state, waiters(), clock.keepsAlive], ["rejected", [], false]);
    }
  });

  test("releases a lock that the store grants after it has given up", async () => {
    const { store, clock, wait, release } = await contested();
    const waiting = await wait();
    waiting.process.afterCommit = () => sleep(clock, 10);
    await release();
    await waiting.giveUp();
    await clock.advance(100);
    assert.deepEqual([waiting.state, store.memory.list("")], ["rejected", []]);
  });

  test("fails and leaves the queue if the store refuses its watch", async () => {
    const { store, wait, waiters } = await contested();
    const process = await store.process();
    process.watch = () => {
      throw new Error("forbidden");
    };
    assert.deepEqual([(await wait(process)).error?.message, waiters()], ["forbidden", []]);
  });

  test("leaves the queue before its mesh has closed", async () => {
    const { clock, wait, waiters } = await contested();
    const waiting = await wait();
    waiting.process.beforeCommit = () => sleep(clock, 100);
    const closing = track(waiting.process.mesh[Symbol.asyncDispose]());
    await clock.advance(99);
    assert.deepEqual([waiting.error?.status, waiting.error?.id, closing.state], [
      "canceled",
      "muon.sync",
      "pending",
    ]);
    await clock.advance(1);
    assert.deepEqual([closing.state, waiters()], ["resolved", []]);
  });
});
