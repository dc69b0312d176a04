/** The deadlines of statements on the program's pool, and the readiness check that uses that pool. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { SteppedClock, track } from "../../../tests/support/stepped_time.ts";
import { BorrowedPool } from "./borrowed_pool.ts";
import { WriteCheck } from "./write_check.ts";

const never = () => new Promise(() => {});

/** A pool that makes each caller wait for `queue` ms, on a clock that passes for a real clock. */
function startPool({ virtual = false } = {}) {
  const clock = Object.assign(new SteppedClock(), { virtual });
  const state = { queue: 0, ends: [] };
  const pool = new BorrowedPool(clock, async () => {
    if (state.queue > 0) await sleep(clock, state.queue);
    return { on: "connection", end: (how) => state.ends.push(how) };
  });
  /** Runs a statement to its end. Returns its result, and how long it took. */
  async function run(work, kind = "statement") {
    const began = clock.now();
    const result = track(pool.use(kind, work));
    for (await clock.advance(0); result.state === "pending";) await clock.advance(500);
    return { ...result, ms: clock.now() - began };
  }
  return { clock, state, pool, run };
}

test("a connection returns to the pool with the fate of its statement", async () => {
  const { state, run } = startPool();
  assert.equal((await run((on) => Promise.resolve(on))).value, "connection");
  assert.equal((await run(() => Promise.reject(new Error("denied")))).error.message, "denied");
  const { error, ms } = await run(never);
  assert.deepEqual([error.status, ms], ["deadline_exceeded", 5_000]);
  assert.match(error.detail, /no answer from the database within 5 s/);
  assert.deepEqual(state.ends, ["done", "failed", "silent"]);
});

test("a connection that comes too late is returned unused, and later statements wait longer", async () => {
  const { clock, state, pool, run } = startPool();
  state.queue = 12_000;
  assert.match((await run(() => assert.fail("it was used"))).error.detail, /no connection from the pool/);
  await clock.advance(7_000);
  assert.deepEqual([state.ends, pool.wait], [["done"], 12_000]);
  assert.equal((await run(() => Promise.resolve())).state, "resolved");
  state.queue = 0;
  await clock.advance(10);
  for (const expected of [6_000, 3_000]) {
    await run(() => Promise.resolve());
    assert.equal(pool.wait, expected);
  }
});

test("while the database answers others, a statement keeps its place in the queue", async () => {
  const { clock, state, pool } = startPool();
  state.queue = 20_000;
  const result = track(pool.use("statement", () => Promise.resolve()));
  for (let seconds = 0; seconds < 20; seconds++) await clock.advance(1_000).then(() => pool.answered());
  assert.deepEqual([result.state, pool.wait], ["resolved", 20_000]);
});

test("in a busy pool, statements that follow each other share a connection, for a tenth of the wait", async () => {
  const { clock, state, pool } = startPool();
  state.queue = 1_000;
  const ends = [];
  void (async () => {
    const began = clock.now();
    for (let count = 0; count < 4; count++) {
      await pool.use("statement", () => sleep(clock, 40));
      ends.push(clock.now() - began);
    }
  })();
  await clock.advance(2_169);
  assert.deepEqual([ends, state.ends, pool.wait], [[1_040, 1_080, 1_120, 2_160], ["done"], 1_040]);
  await clock.advance(1);
  assert.deepEqual(state.ends, ["done", "done"]);
});

test("a statement that always needs longer gets its time after five timeouts, and other statements do not", async () => {
  const { clock, run } = startPool();
  const slow = () => sleep(clock, 100_000_000);
  const times = [];
  for (let tries = 0; tries < 6; tries++) times.push((await run(slow, "slow")).ms);
  assert.deepEqual(times, [5_000, 5_000, 5_000, 5_000, 5_000, 10_000]);
  assert.equal((await run(never, "other")).ms, 5_000);
  await run(() => Promise.resolve(), "slow");
  assert.equal((await run(never, "slow")).ms, 5_000);
});

test("neither a freeze of the process nor a virtual clock ends a statement", async () => {
  for (const virtual of [false, true]) {
    const { clock, pool } = startPool({ virtual });
    const answer = Promise.withResolvers();
    const result = track(pool.use("statement", () => answer.promise));
    await clock.advance(0);
    clock.block(60_000);
    await clock.advance(virtual ? 60_000 : 1_000);
    answer.resolve();
    await clock.advance(0);
    assert.deepEqual([result.state, pool.wait], ["resolved", virtual ? 0 : 61_000]);
  }
});

test("the check passes at once in a busy pool, until its statement fails or the database falls silent", async () => {
  const { clock, state, pool } = startPool();
  let write = () => Promise.resolve();
  const check = new WriteCheck(pool, { clock, write: () => pool.use("check", write) });
  async function resultAfter(ms) {
    const result = track(check.run());
    await clock.advance(ms);
    return result.state;
  }
  assert.equal(await resultAfter(0), "resolved");
  state.queue = 1_500;
  for (let checks = 0; checks < 20; checks++) assert.equal(await resultAfter(300), "resolved");

  write = () => Promise.reject(new Error("read-only"));
  await resultAfter(3_000);
  await resultAfter(3_000);
  assert.equal(await resultAfter(1_500), "rejected");

  [state.queue, write] = [0, () => Promise.resolve()];
  for (let checks = 0; checks < 10; checks++) assert.equal(await resultAfter(0), "resolved");
  write = never;
  await clock.advance(3_000);
  assert.equal(await resultAfter(1_000), "pending");
  pool.answered();
  assert.equal(await resultAfter(300), "resolved");
  // That statement's deadline passes, while transactions go on.
  await clock.advance(5_000);
  pool.answered();
  assert.equal(await resultAfter(300), "resolved");
});
