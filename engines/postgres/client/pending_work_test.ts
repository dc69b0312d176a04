import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { PendingWork } from "./pending_work.ts";

/** `add` returns work that notes when it has failed, and how often it was notified of progress. */
function setUp({ receivesFor = 0 } = {}) {
  const clock = new VirtualClock();
  const began = clock.now();
  const pending = new PendingWork(clock, () => clock.now() - began <= receivesFor);
  const add = () => {
    const work = {
      timeout: 3_000,
      failures: [],
      reports: 0,
      fail: () => work.failures.push(clock.now() - began),
      progressed: () => work.reports++,
    };
    pending.add(work);
    return work;
  };
  return { clock, pending, add };
}

test("the time of work begins when the work before it has ended", async () => {
  const { clock, pending, add } = setUp();
  const [first, second] = [add(), add()];
  await clock.advance(2_500);
  pending.delete(first);
  await clock.advance(10_000);
  assert.deepEqual([first.failures, second.failures], [[], [5_500]]);
});

test("later work that ends does not hide a silent connection", async () => {
  const { clock, pending, add } = setUp();
  const [first, second] = [add(), add()];
  await clock.advance(2_500);
  pending.delete(second);
  await clock.advance(10_000);
  assert.deepEqual([first.failures, second.failures], [[3_000], []]);
});

test("silence fails all work once, and later work at once", async () => {
  const { clock, pending, add } = setUp();
  pending.delete(add());
  await clock.advance(10_000);
  const [first, second] = [add(), add()];
  await clock.advance(4_000);
  pending.delete(first);
  const late = add();
  pending.delete(late);
  await clock.advance(10_000);
  assert.deepEqual([first.failures, second.failures, late.failures], [[13_000], [13_000], [14_000]]);
});

test("the work behind a long transfer is notified of its progress", async () => {
  const { clock, add } = setUp({ receivesFor: 5_000 });
  add();
  const behind = add();
  await clock.advance(20_000);
  assert.deepEqual([behind.reports, behind.failures], [4, [8_000]]);
});
