// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { Pacer } from "./pacer.ts";

const IDLE = { blocked: 0, certain: 0, idle: 20 };

/** Returns the pacer of a method whose calls have just blocked the loop, for 10 ms each. */
function afterTurn({ calls, timeout, isCertain }: { calls: number; timeout: number; isCertain: boolean }) {
  const method = { inflight: 0 };
  const pacer = new Pacer(method);
  pacer.arrived(timeout);
  while (method.inflight < calls) method.inflight++, pacer.started(0);
  while (method.inflight > 0) {
    method.inflight--;
    pacer.ended();
  }
  const blocked = 10 * calls;
  pacer.observe({ blocked, certain: isCertain ? blocked : 0, idle: 20 }, { size: 0, isOverloaded: false });
  /** Starts calls while they are admitted, up to 1,000. Returns their number. */
  const start = (now: number) => {
    let started = 0;
    for (; started < 1_000 && pacer.admits(now); started++) {
      method.inflight++;
      pacer.started(now);
    }
    return started;
  };
  return { pacer, method, start };
}

test("calls are paced if the last turn and their work together exceed their timeout", () => {
  const { pacer } = afterTurn({ calls: 50, timeout: 2_000, isCertain: true });
  assert.deepEqual([150, 151].map((waiting) => pacer.review(0, waiting)), [false, true]);
});

/** Lets calls run through a turn in which no handler ends, as if they waited for I/O after their work. */
function unprovenTurn({ pacer, method }, { calls, blocked }: { calls: number; blocked: number }) {
  for (let i = 0; i < calls; i++) method.inflight++, pacer.started(0);
  for (let i = 0; i < calls; i++) method.inflight--, pacer.ended();
  pacer.observe({ blocked, certain: 0, idle: 20 }, { size: 1, isOverloaded: false });
}

test("without proof, one turn is no evidence, and the lower cost of two turns counts", () => {
  const after = afterTurn({ calls: 20, timeout: 2_000, isCertain: false });
  assert.equal(after.pacer.review(0, 100_000), false);
  unprovenTurn(after, { calls: 20, blocked: 1_500 });
  assert.deepEqual([180, 181].map((waiting) => after.pacer.review(0, waiting)), [false, true]);
});

test("without proof, paced calls pause, and are free if the turns stay long", () => {
  const after = afterTurn({ calls: 30, timeout: 2_000, isCertain: false });
  unprovenTurn(after, { calls: 30, blocked: 300 });
  assert.deepEqual([after.pacer.review(0, 1_000), after.start(0)], [true, 0]);
  unprovenTurn(after, { calls: 0, blocked: 300 });
  for (let i = 0; i < 3; i++) unprovenTurn(after, { calls: 30, blocked: 300 });
  assert.deepEqual([after.pacer.review(0, 1_000), after.start(0)], [false, 1_000]);
});

test("without evidence, calls are not paced, and their number grows by half until the loop was idle", () => {
  const { pacer, start } = afterTurn({ calls: 40, timeout: 2_000, isCertain: false });
  assert.equal(pacer.review(0, 100_000), false);
  const started = Array.from({ length: 11 }, () => {
    const count = start(0);
    pacer.observe(IDLE, { size: 100_000, isOverloaded: true });
    return count;
  });
  assert.deepEqual(started, [60, ...Array(9).fill(0), 1_000]);
});

test("paced calls start a little in advance, and save up no time", () => {
  for (const [timeout, first] of [[2_000, 6], [320, 2]]) {
    const { pacer, start } = afterTurn({ calls: 10, timeout, isCertain: true });
    assert.ok(pacer.review(0, 1_000));
    assert.deepEqual([start(0), start(10), start(5_000)], [first, 1, first]);
  }
});

test("pacing ends when no call waits, or when the loop was idle for half as long as it was blocked", () => {
  for (const [waiting, samples] of [[0, 1], [1_000, 5]]) {
    const { pacer } = afterTurn({ calls: 20, timeout: 2_000, isCertain: true });
    pacer.review(0, 1_000);
    const paced = Array.from(
      { length: samples },
      () => (pacer.observe(IDLE, { size: waiting, isOverloaded: true }), pacer.review(0, 0)),
    );
    assert.equal(paced.indexOf(false), samples - 1);
  }
});
