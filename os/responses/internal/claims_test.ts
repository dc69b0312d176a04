/** The claim of an idempotency key, when a handler or the store is slow. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { elapse, soFar } from "../../../tests/support/elapse.ts";
import { statusOf } from "../../../tests/support/worlds/auth_world.ts";
import { storeWith, twoNodes } from "../../../tests/support/worlds/shortcuts.ts";
import { once } from "../../mod.ts";
import { CLAIM_GRACE_PERIOD } from "./claims.ts";

const K = { idempotencyKey: "k" };
const ONCE = { interceptors: [once({ compare: () => "anyone" })] };
const count = (_input, _ctx, run) => run;

/** Starts a node. Each of `commits` runs in place of one commit. `reads` has the time of each read since the start. */
async function start(handler, options = {}) {
  const commits = [];
  const reads = [];
  let noteRead = () => {};
  const process = storeWith({}, (name, work, key) => {
    if (name === "commit") return (commits.shift() ?? work)(work);
    // The readiness checks read this key in the background.
    if (key !== "muon.ready") noteRead();
    return work();
  });
  const w = await twoNodes({ ...ONCE, ...options }, handler, { process, nodes: 1 });
  await elapse(w.clock);
  const began = w.clock.now();
  noteRead = () => reads.push(w.clock.now() - began);
  // A stop waits for the writes that are still to be repeated.
  w.world.own({ [Symbol.asyncDispose]: () => elapse(w.clock, 5_000) });
  return { ...w, commits, reads };
}

const works = (commit) => commit();
const fails = () => Promise.reject(new MuonError("unavailable", "the disk is full"));

test("a claim holds for the handler's time and a grace, and the key's ttl begins after that", async () => {
  const gate = Promise.withResolvers();
  await using w = await start((_, __, run) => run === 1 ? gate.promise : "again", {
    interceptors: [once({ compare: () => "anyone", ttl: 1_000 })],
    timeout: 2_000,
  });
  using _ = { [Symbol.dispose]: gate.resolve };
  const repeat = () => soFar(w.shop.run(1, K).catch(({ id, status }) => `${id} ${status}`));
  await repeat();
  await elapse(w.clock, 2_000 + CLAIM_GRACE_PERIOD - 1);
  assert.equal(await repeat(), "waits");
  await elapse(w.clock, 1);
  assert.equal(await repeat(), "muon.once aborted");
  await elapse(w.clock, 999);
  assert.equal(await repeat(), "muon.once aborted");
  await elapse(w.clock, 1_000);
  assert.equal(await repeat(), "again");
});

for (const ending of ["resolve", "reject"]) {
  test(`a handler that ${ending}s after a repeat took over its key leaves the repeat's response`, async () => {
    const gate = Promise.withResolvers();
    await using w = await start((_, __, run) => run === 1 ? gate.promise : run, {
      idempotent: true,
      timeout: 100,
    });
    using _ = { [Symbol.dispose]: gate.resolve };
    void statusOf(w.shop.run(1, { ...K, retries: 0 }));
    await elapse(w.clock, 100 + CLAIM_GRACE_PERIOD);
    assert.equal(await soFar(w.shop.run(1, K)), 2);
    gate[ending]("late");
    await elapse(w.clock, 5_000);
    assert.equal(await soFar(w.shop.run(1, K)), 2);
  });
}

test("a repeat that waits reads the store less and less often, and stops when its caller has gone", async () => {
  const gate = Promise.withResolvers();
  await using w = await start(() => gate.promise);
  using _ = { [Symbol.dispose]: gate.resolve };
  await soFar(w.shop.run(1, K));
  w.reads.length = 0;
  void statusOf(w.shop.run(1, { ...K, timeout: 1_000 }));
  await elapse(w.clock, 1_000);
  assert.equal((await w.mesh.call("shop", "Debug.Stats")).inflight, 1);
  await elapse(w.clock, 1_000);
  assert.deepEqual(w.reads, [0, 10, 30, 70, 150, 310, 560, 810]);
});

test("a call recognizes its own claim if the store has written it and reports a conflict", async () => {
  await using w = await start(count);
  w.commits.push((commit) => commit().then(commit));
  assert.deepEqual([await soFar(w.shop.run(1, K)), await soFar(w.shop.run(1, K))], [1, 1]);
});

test("a claim that is written after the caller's deadline runs no handler, and frees the key", async () => {
  await using w = await start(count);
  const slow = Promise.withResolvers();
  w.commits.push((commit) => slow.promise.then(commit));
  const first = statusOf(w.shop.run(1, { ...K, timeout: 100 }));
  await elapse(w.clock, 100);
  slow.resolve();
  await elapse(w.clock);
  assert.deepEqual([await first, w.runs], ["deadline_exceeded", []]);
  assert.equal(await soFar(w.shop.run("another input", K)), 1);
});

test("the handler gets only the time that its claim has left, and does not run without any", async () => {
  await using w = await start((_, ctx) => ctx.remaining());
  const taking = (ms) => (commit) => {
    w.clock.jump(ms);
    return commit();
  };
  w.commits.push(taking(30_000));
  await assert.rejects(w.shop.run(1, K), { status: "deadline_exceeded", id: "muon.once" });
  assert.deepEqual(w.runs, []);
  w.commits.push(taking(29_000));
  assert.equal(await soFar(w.shop.run(1, K)), 1_000);
});

test("for a caller without a deadline, the handler has the method's timeout, and at most a day", async () => {
  for (const [timeout, expected] of [[undefined, 30_000], [Infinity, 86_400_000]]) {
    await using w = await start((_, ctx) => ctx.remaining(), { timeout });
    assert.equal(await w.shop.run(1, { ...K, timeout: Infinity }), expected);
  }
});

test("a response waits until it is stored, but for at most 500 ms and half of the caller's time", async () => {
  for (const [timeout, wait] of [[5_000, 500], [200, 100]]) {
    await using w = await start(count);
    const slow = Promise.withResolvers();
    using _ = { [Symbol.dispose]: slow.resolve };
    w.commits.push(works, (commit) => slow.promise.then(commit));
    const call = w.shop.run(1, { ...K, timeout });
    await elapse(w.clock, wait - 1);
    assert.equal(await soFar(call), "waits");
    await elapse(w.clock, 1);
    assert.equal(await soFar(call), 1);
  }
});

test("a response is written up to four times, and then the log says why its key stays claimed", async () => {
  for (const failures of [0, 1, 3, 4]) {
    await using w = await start(count);
    w.commits.push(works, ...Array(failures).fill(fails));
    assert.equal(await soFar(w.shop.run(1, K)), 1);
    await elapse(w.clock, 10_000);
    assert.deepEqual(w.reads, [0, 100, 1_100, 4_100].slice(0, failures + 1));
    assert.equal(w.world.logged(/may stay claimed.*the disk is full/).length, failures === 4 ? 1 : 0);
    if (failures < 4) assert.equal(await soFar(w.shop.run(1, K)), 1);
  }
});

test("a call whose claim has failed leaves the key alone, whether it is free or another call has it", async () => {
  await using w = await start(count);
  w.commits.push(fails, fails);
  for (const idempotencyKey of ["free", "k"]) {
    assert.equal(await statusOf(w.shop.run(1, { idempotencyKey, retries: 0 })), "unavailable");
  }
  assert.equal(await w.shop.run(1, K), 1);
  await elapse(w.clock, 5_000);
  assert.equal(await w.shop.run(1, K), 1);
  assert.deepEqual(w.world.logged(/may stay claimed/), []);
});

test("a call that has freed its key leaves no timer behind", async () => {
  await using w = await start(() =>
    Promise.reject(new MuonError("not_found", "none", { notProcessed: true }))
  );
  const timersAfterCall = async () => {
    assert.equal(await statusOf(w.shop.run(1, K)), "not_found");
    await elapse(w.clock);
    return w.clock.pending;
  };
  assert.equal(await timersAfterCall(), await timersAfterCall());
});
