// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { Pacer } from "./pacer.ts";

const IDLE = { blocked: 0, certain: 0, idle: 20 };

/** Returns the pacer of a method whose calls have just blocked the loop, for 10 ms each. */
function afterTurn({ calls, timeout, isCertain }: { calls: number; timeout: number; isCertain: boolean }) {
  const method = { inflight: calls };
  const pacer = new Pacer(method);
  pacer.arrived(timeout);
  pacer.started(0);
  while (method.inflight > 0) {
    method.inflight--;
    pacer.ended(0);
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

test("if the method is only likely to be the cause, their work alone must exceed it", () => {
  const { pacer } = afterTurn({ calls: 200, timeout: 2_000, isCertain: false });
  assert.deepEqual([200, 201].map((waiting) => pacer.review(0, waiting)), [false, true]);
});

test("without evidence, calls are not paced, and their number grows by half until the loop was idle", () => {
  const { pacer, start } = afterTurn({ calls: 40, timeout: 2_000, isCertain: false });
  assert.equal(pacer.review(0, 100_000), false);
  const started = Array.from({ length: 7 }, () => {
    const count = start(0);
    pacer.observe(IDLE, { size: 100_000, isOverloaded: true });
    return count;
  });
  assert.deepEqual(started, [60, 0, 0, 0, 0, 0, 1_000]);
});

test("paced calls start a little in advance, and make up for only a part of a long turn", () => {
  for (const [timeout, first, afterPause] of [[2_000, 6, 16], [320, 2, 4]]) {
    const { pacer, start } = afterTurn({ calls: 10, timeout, isCertain: true });
    assert.ok(pacer.review(0, 1_000));
    assert.deepEqual([start(0), start(10), start(5_000)], [first, 1, afterPause]);
  }
});

test("when all paced calls have ended, the next ones do not wait for the time that they were expected to take", () => {
  const { pacer, method, start } = afterTurn({ calls: 10, timeout: 2_000, isCertain: true });
  pacer.review(0, 1_000);
  for (let left = start(0); left > 0; left--) {
    assert.equal(pacer.admits(0), false);
    method.inflight--;
    pacer.ended(0);
  }
  assert.equal(pacer.admits(0), true);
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
