/** Waiting calls whose callers have left. `call_queue_test.ts` has the peaks. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { burst, ModelNode, steady } from "../../../tests/support/fakes/event_loop.ts";
import { CALL_OVERHEAD_BYTES, MAX_WAITING_BYTES } from "./tuning.ts";

const timeout = 2_000;
const bytes = 4 * 1_048_576 - CALL_OVERHEAD_BYTES;
const most = MAX_WAITING_BYTES / (bytes + CALL_OVERHEAD_BYTES);

test("a burst runs whole and in its order, although its callers leave", () => {
  for (const long of [undefined, 5_000]) {
    const node = new ModelNode();
    const plans = Array.from(
      { length: 100 },
      (_, n) => ({ at: 0, method: `m${n % 2}`, holds: 30, timeout: long, leavesAfter: 1_000 }),
    );
    const results = node.run(plans);
    assert.equal(node.started.length, 100);
    assert.ok(node.started.every((call, i) => call === results[i]));
    assert.ok(node.turns.every(({ took }) => took < 100));
  }
});

test("a burst whose callers have left runs only until its deadline", () => {
  const node = new ModelNode();
  const results = node.run(burst(1_000, { at: 0, holds: 10, timeout, leavesAfter: 500 }));
  assert.ok(node.started.length > 150 && node.started.length < 210, `${node.started.length} have run`);
  const last = Math.max(...results.map(({ endedAt }) => endedAt));
  assert.ok(last < timeout + 200, `slowest: ${last}`);
});

test("the queue does not run calls whose callers have left at their own deadlines, or before their inputs are complete", () => {
  for (const plan of [{ reportsDeadline: true, timeout: 60_000 }, { streams: true }]) {
    const node = new ModelNode();
    node.run(burst(100, { ...plan, at: 0, holds: 30, leavesAfter: 1_000 }));
    assert.ok(node.started.length < 40, `${node.started.length} have run`);
  }
});

test("the memory is limited by dropping the oldest calls whose callers have left", () => {
  const node = new ModelNode();
  const left = burst(most, { at: 0, method: "left", holds: 100, bytes, leavesAfter: 150 });
  const results = node.run([...left, ...burst(most / 2, { at: 500, holds: 100, bytes })]);
  const dropped = results.filter(({ refusal }) => refusal !== undefined);
  const first = results.indexOf(dropped[0]);
  assert.equal(node.mostWaiting, most);
  assert.ok(dropped.length > 5 && dropped.length < most / 2, `${dropped.length} are dropped`);
  assert.deepEqual(dropped, results.slice(first, first + dropped.length));
  assert.ok(first < 10 && dropped.every(({ refusal }) => refusal.status === "canceled"));
  assert.ok(results.slice(most).every(({ isAnswered }) => isAnswered));
});

test("the queue gives the calls whose callers have left a limited time to catch up, and keeps none after that", async () => {
  for (const [patience, least, most] of [[10_000, 100, 100], [1_000, 40, 60], [0, 10, 20]]) {
    const node = new ModelNode();
    let ran;
    node.at(500, () => node.queue.caughtUp(patience).then(() => ran = node.started.length));
    const plan = { holds: 30, leavesAfter: 200 };
    node.run(burst(100, { ...plan, at: 0 }), { until: 2_000 });
    await Promise.resolve();
    assert.equal(ran === undefined, patience === 10_000);
    node.run([]);
    await Promise.resolve();
    assert.ok(ran >= least && ran <= most, `${ran} have run in ${patience} ms`);
    node.run(burst(100, { ...plan, at: node.now }));
    assert.ok(node.started.length < ran + 10);
  }
});

test("the queue has caught up without the calls whose callers have left, if the overload goes on", async () => {
  const node = new ModelNode();
  let isReached = false;
  node.at(5_000, () => node.queue.caughtUp(60_000).then(() => isReached = true));
  node.run(steady({ until: 10_000, every: 5 }, { holds: 10, leavesAfter: timeout }), { until: 8_000 });
  await Promise.resolve();
  assert.ok(isReached);
  node.run([]);
  assert.ok(node.now < 10_000 + timeout + 500);
});

test("the queue drops the calls whose callers have left when it is closed", () => {
  const node = new ModelNode();
  node.at(500, () => node.queue.close());
  const results = node.run(burst(100, { at: 0, holds: 30, leavesAfter: 200 }));
  assert.ok(node.started.length < 20 && results.every(({ endedAt }) => endedAt < 600));
  assert.equal(node.queue.size, 0);
});

test("the queue drops a call whose caller has left as soon as it holds other calls back", () => {
  const node = new ModelNode();
  const results = node.run([
    ...burst(100, { at: 0, holds: 30, leavesAfter: 200 }),
    { at: 0, leavesAfter: 200, inTheWayAfter: 1_000 },
  ]);
  assert.equal(node.started.length, 100);
  assert.ok(results[100].endedAt >= 1_000 && results[100].endedAt < 1_200);
});

test("a later call starts before them, and waits for at most one slice and one handler", () => {
  const node = new ModelNode();
  const results = node.run([...burst(100, { at: 0, holds: 30, leavesAfter: 200 }), { at: 1_000, timeout }]);
  assert.ok(results[100].startedAt < 1_100, `started at ${results[100].startedAt}`);
  assert.equal(node.started.length, 101);
});

test("those whose work comes after I/O do not block the loop", () => {
  const node = new ModelNode();
  node.block(0, 300);
  const plan = { before: 20, holds: 10, leavesAfter: 1 };
  node.run([...burst(50, { at: 0, method: "first", holds: 10 }), ...burst(1_000, { ...plan, at: 1 })]);
  assert.equal(node.started.length, 1_050);
  const longest = Math.max(...node.turns.map(({ took }) => took));
  assert.ok(longest < 1_000, `longest turn: ${longest}`);
});

test("each is dropped once, also if dropping one lets its connection pass on a call that needs room", () => {
  const node = new ModelNode();
  const method = { inflight: 0 };
  const ended = [];
  const callOf = (length, aborted) => ({
    head: { timeout: 0 },
    body: { length },
    signal: { aborted },
    isInTheWay: false,
  });
  const calls = Array.from({ length: most - 1 }, () => callOf(bytes, true));
  node.at(500, () => {
    for (const call of calls) {
      node.queue.submit(Object.assign(call, { arrived: 0 }), method, ({ status }) => {
        if (ended.push(status) === 1) node.queue.submit(callOf(5 * bytes, false), method, () => {});
      });
    }
  });
  node.at(700, () => calls.forEach((call) => call.isInTheWay = true));
  node.run(burst(100, { at: 0, holds: 10 }));
  assert.deepEqual([ended, node.queue.size], [calls.map(() => "canceled"), 0]);
});
