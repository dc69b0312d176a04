// test: once
// test: very heavy
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { burst, ModelNode, type Plan, type Result, steady } from "../../../tests/support/fakes/event_loop.ts";
import { seeded } from "../../base/system/random.ts";
import {
  CALL_OVERHEAD_BYTES,
  LOOP_SAMPLE_INTERVAL,
  LOOP_SAMPLING_DURATION,
  MAX_OVERTAKING_CALLS,
  MAX_SLICE_DURATION,
  MAX_WAITING_BYTES,
  OVERTAKING_CALLS_PER_REFUSAL,
  SLICE_DURATION,
} from "./tuning.ts";

const timeout = 2_000;
const PEAK = { until: 10_000, settled: 4_000 };
/** Where in a handler its work lies. */
const HANDLERS = {
  "at once": {},
  "in microtasks": { before: 0, after: 0 },
  "before its I/O": { before: 0, after: 50 },
  "after its I/O": { before: 20 },
  "after slow I/O": { before: 200 },
  "between two I/Os": { before: 20, after: 20 },
};

function answeredShare(results: readonly Result[]): number {
  assert.ok(results.length > 0);
  return results.filter(({ isAnswered }) => isAnswered).length / results.length;
}

/** Returns the share of the settled peak that went to answered calls. */
function usefulShare(results: readonly Result[]): number {
  const answered = results.filter(({ isAnswered, endedAt }) =>
    isAnswered && endedAt > PEAK.settled && endedAt < PEAK.until
  );
  return answered.reduce((sum, { holds }) => sum + holds, 0) / (PEAK.until - PEAK.settled);
}

function peak(load: number, plan: Omit<Plan, "at">): Plan[] {
  return steady({ until: PEAK.until, every: plan.holds / load }, plan);
}

function longestTurn(node: ModelNode, from = 0): number {
  return Math.max(...node.turns.filter(({ at }) => at >= from).map(({ took }) => took));
}

function slowest(results: readonly Result[]): number {
  return Math.max(...results.map(({ at, endedAt }) => endedAt - at));
}

describe("a peak", () => {
  test("is answered to nobody without the queue", () => {
    assert.equal(usefulShare(new ModelNode({ queue: false }).run(peak(2, { holds: 10, timeout }))), 0);
  });

  for (const [where, handler] of Object.entries(HANDLERS)) {
    for (const [load, holds] of [[2, 10], [10, 10], [2, 100], [10, 100]]) {
      test(`of ${load} times the capacity is served, if a handler works for ${holds} ms ${where}`, () => {
        const node = new ModelNode();
        const plan = { ...handler, holds, timeout };
        const later = steady({ from: PEAK.until, until: PEAK.until + 5_000, every: 5 * holds }, plan);
        const results = node.run([...peak(load, plan), ...later]);
        const useful = usefulShare(results);
        // The first turns of the last two kinds are long, or leave the thread idle.
        const isHard = handler.before === 200 || (handler.after === 20 && holds === 100);
        assert.ok(useful > (isHard ? 0.6 : 0.8), `useful: ${useful}`);
        assert.equal(answeredShare(results.filter(({ at }) => at >= PEAK.until + 2_000)), 1);
        assert.ok(longestTurn(node, PEAK.settled + 1_000) < 350, "health checks are answered");
        assert.ok(node.mostWaiting < 3 * timeout * load / holds, `waiting: ${node.mostWaiting}`);
      });
    }
  }

  test("that begins with a pause of the node blocks its loop for less than two timeouts", () => {
    const node = new ModelNode();
    node.block(0, 150);
    node.run(peak(10, { ...HANDLERS["between two I/Os"], holds: 10, timeout }));
    assert.ok(longestTurn(node) < 2 * timeout, `longest turn: ${longestTurn(node)}`);
  });

  test("of calls with little I/O around much work blocks the loop for less than one timeout", () => {
    const node = new ModelNode();
    const plan = { before: 5, holds: 40, after: 5, timeout };
    // The first calls work in one turn, which begins before the watch's timer is due. The next calls are read before it fires.
    node.block(1, 5);
    node.run([...burst(10, { ...plan, at: 0 }), ...peak(10, plan)]);
    assert.ok(longestTurn(node) < timeout, `longest turn: ${longestTurn(node)}`);
  });

  test("of calls whose timeout is shorter than the time for which every call runs is served", () => {
    const useful = usefulShare(new ModelNode().run(peak(2, { holds: 2, timeout: 90 })));
    assert.ok(useful > 0.8, `useful: ${useful}`);
  });

  test("of calls with a short timeout gets shorter turns", () => {
    const useful = usefulShare(new ModelNode().run(peak(2, { before: 20, holds: 10, timeout: 300 })));
    assert.ok(useful > 0.8, `useful: ${useful}`);
  });

  test("has its calls refused as not run, while their callers can still try another node", () => {
    const results = new ModelNode().run(peak(2, { holds: 10, timeout }));
    const lost = results.filter(({ at, isAnswered }) => at > PEAK.settled && at < 8_000 && !isAnswered);
    assert.ok(lost.length > 300);
    for (const { at, endedAt, startedAt, refusal } of lost) {
      assert.deepEqual([refusal.status, refusal.notProcessed, startedAt], [
        "resource_exhausted",
        true,
        undefined,
      ]);
      assert.ok(endedAt - at > 0.74 * timeout && endedAt - at < 0.8 * timeout, `after ${endedAt - at} ms`);
    }
  });

  test("has a call with a short timeout refused in time, too, although older calls are before it", () => {
    const short = steady({ from: 5_000, until: 6_000, every: 7 }, { holds: 10, timeout: 1_000 });
    const results = new ModelNode().run([...peak(4, { holds: 10, timeout }), ...short]);
    const lost = results.filter((call) => call.timeout === 1_000 && !call.isAnswered);
    assert.ok(lost.length > 50);
    assert.ok(lost.every(({ refusal }) => refusal.status === "resource_exhausted"));
    assert.ok(lost.every(({ at, endedAt }) => endedAt - at >= 750 && endedAt - at < 900));
  });

  test("of large inputs, which wait at their sender, has late calls refused while the thread is busy", () => {
    /** Returns which calls are answered. Each is given as the time at which its input is complete, and its age then. */
    const answered = (...calls: [number, number][]) => {
      // The first call makes the loop late. The second starts in time, and ends too late.
      const plans = [[1_920, 1_920], [1_920, 1_920], ...calls]
        .map(([complete, upload]) => ({ at: complete - upload, upload, holds: 50, timeout }));
      return new ModelNode().run(plans).slice(2).map(({ isAnswered }) => isAnswered);
    };
    assert.deepEqual(answered([2_100, 1_600], [2_400, 1_400], [2_800, 1_600]), [false, true, false]);
    assert.deepEqual(answered([2_100, 400], [2_200, 1_600]), [true, true], "a fresh call ends the overload");
    assert.deepEqual(answered([3_900, 1_600], [4_100, 1_600]), [false, true], "so does an idle thread");
  });

  test("is served if its callers name no deadline, and leave after a time of their own", () => {
    const node = new ModelNode();
    const results = node.run(peak(2, { holds: 10, leavesAfter: timeout }));
    assert.ok(usefulShare(results) > 0.8);
    const late = node.started.filter(({ at, startedAt }) => startedAt > at + timeout + 1);
    assert.ok(late.length > 500 && late.every(({ startedAt }) => startedAt > PEAK.until), "after the peak");
    assert.equal(node.started.length, results.length);
  });

  for (const [where, handler] of Object.entries(HANDLERS)) {
    test(`of callers that have left does not delay later calls, if a handler works ${where}`, () => {
      const plan = { ...handler, holds: 10 };
      const later = steady({ from: PEAK.until + 2_000, until: PEAK.until + 20_000, every: 50 }, plan);
      const node = new ModelNode();
      const results = node.run([...peak(4, { ...plan, leavesAfter: timeout }), ...later]);
      assert.ok(usefulShare(results) > 0.6, `useful: ${usefulShare(results)}`);
      const took = slowest(results.slice(-later.length));
      assert.ok(took < timeout / 2, `slowest: ${took}`);
      assert.equal(node.started.length, results.length);
    });
  }

  test("is noticed if its callers leave just before their deadlines, without a reason", () => {
    const results = new ModelNode().run(peak(2, { holds: 10, timeout, leavesAfter: timeout - 100 }));
    const lost = results.filter(({ at, isAnswered }) => at > PEAK.settled && at < 8_000 && !isAnswered);
    assert.deepEqual(new Set(lost.map(({ refusal }) => refusal.status)), new Set(["resource_exhausted"]));
  });

  test("is noticed if callers report their deadlines long before the node's, as after a wait in a socket", () => {
    const isRefused = (reportsDeadline: boolean) =>
      new ModelNode().run([
        ...burst(190, { at: 0, holds: 10, timeout }),
        { at: 0, holds: 10, timeout, leavesAfter: timeout / 2, reportsDeadline },
      ]).some(({ refusal }) => refusal?.status === "resource_exhausted");
    assert.deepEqual([false, true].map(isRefused), [false, true]);
  });

  test("lets calls with a long timeout, and calls without one, wait for their turn", () => {
    const patient = [undefined, 30_000].flatMap((timeout) =>
      steady({ until: PEAK.until, every: 200 }, { holds: 10, timeout })
    );
    const results = new ModelNode().run([...peak(10, { holds: 10, timeout }), ...patient]).slice(
      -patient.length,
    );
    assert.equal(answeredShare(results), 1);
    assert.ok(slowest(results) < timeout + 10 * MAX_OVERTAKING_CALLS + 500, `slowest: ${slowest(results)}`);
  });

  for (const where of ["at once", "in microtasks", "after its I/O"]) {
    test(`does not stop another method, if the busy handler works ${where}`, () => {
      const pings = steady({ until: PEAK.until, every: 2 }, {
        method: "ping",
        before: 5,
        holds: 0.01,
        timeout: 1_000,
      });
      const results = new ModelNode().run([
        ...peak(10, { ...HANDLERS[where], holds: 10, timeout }),
        ...pings,
      ]);
      assert.equal(answeredShare(results.filter(({ method, at }) => method === "ping" && at > 2_000)), 1);
    });
  }

  test("of two methods gives each half of the thread, also if one begins later", () => {
    // By then, the first method has had the thread to itself for seconds of overload.
    const begins = 8_000;
    const results = new ModelNode().run([
      ...peak(2, { method: "slow", holds: 50, timeout }),
      ...steady({ from: begins, until: PEAK.until, every: 1 }, { method: "quick", holds: 2, timeout }),
    ]);
    for (const name of ["slow", "quick"]) {
      const time = results
        .filter(({ method, startedAt }) =>
          method === name && startedAt > begins && startedAt < begins + 1_000
        )
        .reduce((sum, { holds }) => sum + holds, 0);
      assert.ok(time > 400 && time < 600, `${name}: ${time} ms of the first second`);
    }
  });

  test("leaves no trace: a later burst starts in its order, and is answered up to its deadline", () => {
    const node = new ModelNode();
    const later = Array.from(
      { length: 190 },
      (_, i) => ({ at: 15_000, method: `m${i % 2}`, holds: 5 + i % 2 * 10, timeout }),
    );
    const results = node.run([...peak(2, { method: "m0", holds: 10, timeout }), ...later]).slice(
      -later.length,
    );
    assert.equal(answeredShare(results), 1);
    assert.ok(node.started.slice(-later.length).every((call, i) => call === results[i]));
  });
});

describe("a burst", () => {
  for (const [where, handler] of Object.entries(HANDLERS)) {
    test(`that fits into its timeout is answered whole, if a handler works ${where}`, () => {
      const plans = burst(170, { ...handler, at: 0, holds: 10, timeout });
      const [before, now] = [false, true].map((queue) => new ModelNode({ queue }).run(plans));
      assert.equal(answeredShare(now), 1);
      assert.ok(slowest(now) < 1.04 * slowest(before), `${slowest(now)} ms, not ${slowest(before)}`);
    });

    test(`that lasts for seconds is answered whole, if a handler works ${where}`, () => {
      const plans = steady({ until: 3_000, every: 8 }, { ...handler, holds: 10, timeout });
      for (const queue of [false, true]) assert.equal(answeredShare(new ModelNode({ queue }).run(plans)), 1);
    });
  }

  for (const where of ["at once", "in microtasks"]) {
    test(`that does not fit is answered until its deadline, if a handler works ${where}`, () => {
      const node = new ModelNode();
      const results = node.run(burst(1_000, { ...HANDLERS[where], at: 0, holds: 10, timeout }));
      assert.ok(results.filter(({ isAnswered }) => isAnswered).length >= 190);
      assert.ok(node.started.length <= 202);
      assert.ok(longestTurn(node) < 200 + MAX_SLICE_DURATION);
    });
  }

  test("of calls without a deadline is answered whole, in its order", () => {
    const node = new ModelNode();
    const results = node.run(steady({ until: 5_000, every: 1 }, { holds: 10 }));
    assert.equal(answeredShare(results), 1);
    assert.ok(node.started.every((call, i) => call === results[i]));
    assert.ok(longestTurn(node) < 3 * SLICE_DURATION);
  });

  test("of calls without a deadline gets short turns, if a handler works after its I/O", () => {
    const node = new ModelNode();
    assert.equal(answeredShare(node.run(steady({ until: 5_000, every: 2 }, { before: 20, holds: 10 }))), 1);
    assert.ok(longestTurn(node, 3_000) < 350);
  });

  test("runs the call that is canceled last, and only a few calls overtake", () => {
    const node = new ModelNode();
    const plans = steady({ until: 100, every: 1 }, { holds: 30, timeout: 5_000 });
    // It is the oldest call by then.
    plans[10] = { ...plans[10], leavesAfter: 280 };
    const results = node.run(plans);
    assert.deepEqual(results.filter(({ isAnswered }) => !isAnswered), [results[10]]);
    assert.equal(node.started.pop(), results[10]);
    const overtakers = node.started.filter((call, i) => node.started.slice(i).some(({ at }) => at < call.at));
    assert.equal(overtakers.length, OVERTAKING_CALLS_PER_REFUSAL);
  });

  test("of quick calls runs although its caller has exited at once", () => {
    const node = new ModelNode();
    node.run(burst(1_000, { at: 0, before: 5, timeout, leavesAfter: 0 }));
    assert.equal(node.started.length, 1_000);
  });

  test("runs a call whose very short timeout has passed while it waited", () => {
    const node = new ModelNode();
    node.block(5, 50);
    const results = node.run([{ at: 0, before: 100 }, { at: 10, holds: 30 }, { at: 10, timeout: 20 }]);
    assert.ok(results[2].startedAt > 55 + 20, `started at ${results[2].startedAt}`);
  });

  test("with no or a long timeout lets a call of another method pass before that call is lost", () => {
    for (const long of [undefined, 60_000]) {
      const node = new ModelNode();
      const other = { at: 200, method: "other", timeout };
      const results = node.run([...burst(160, { at: 0, holds: 50, timeout: long }), other]);
      assert.equal(answeredShare(results), 1);
      assert.ok(results.at(-1).startedAt >= other.at + timeout / 2, "until then, the calls keep their order");
    }
  });

  test("is not passed by a call of another method that has more time left", () => {
    const node = new ModelNode();
    const results = node.run([...burst(190, { at: 0, holds: 10, timeout }), {
      at: 200,
      method: "other",
      timeout,
    }]);
    assert.equal(node.started.at(-1), results.at(-1));
  });

  test("is not refused because a call with a much shorter timeout has missed it", () => {
    const plans = [...burst(190, { at: 0, holds: 10, timeout }), { at: 50, holds: 10, timeout: 100 }];
    const results = new ModelNode().run(plans);
    assert.deepEqual(results.filter(({ isAnswered }) => !isAnswered), [results.at(-1)]);
  });

  test("of calls that only wait for I/O waits at most an eighth of its timeout after other code has blocked the loop", () => {
    const node = new ModelNode();
    node.block(500, 900);
    const plan = { before: 1_000, holds: 0.001, timeout };
    const results = node.run([
      ...steady({ until: 1_000, every: 50 }, plan),
      ...burst(20_000, { ...plan, at: 1_400 }),
    ]);
    assert.equal(answeredShare(results), 1);
    // Starting them takes 250 ms.
    assert.ok(
      results.at(-1).startedAt < 1_400 + 250 + timeout / 8,
      `the last call starts at ${results.at(-1).startedAt}`,
    );
  });

  test("gets most of the thread beside code that blocks each turn of the loop", () => {
    const node = new ModelNode();
    const work = () => {
      node.now += 50;
      if (node.now < 5_000) node.at(node.now, work);
    };
    node.at(0, work);
    assert.equal(answeredShare(node.run(burst(140, { at: 0, holds: 10, timeout: 2_500 }))), 1);
    assert.ok(longestTurn(node) <= MAX_SLICE_DURATION + 61);
  });
});

test("no call takes much longer than without the queue, for 200 loads that fit into their timeouts", () => {
  for (let seed = 1; seed <= 200; seed++) {
    const random = seeded(seed);
    const pick = <T>(list: readonly T[]): T => list[Math.floor(random.next() * list.length)];
    const holds = pick([0.02, 1, 10, 100, 500]);
    const handler = { ...pick(Object.values(HANDLERS)), holds };
    const plans = random.next() < 0.5
      ? burst(Math.ceil(Math.min(3_000, pick([300, 1_000, 3_000]) / holds)), { ...handler, at: 0 })
      : steady(
        { until: pick([2_000, 4_000]), every: Math.max(2, holds / pick([0.3, 0.9, 1.2, 2])) },
        handler,
      );
    const timeout = Math.max(500, 1.1 * slowest(new ModelNode({ queue: false }).run(plans)));
    const results = new ModelNode().run(plans.map((plan) => ({ ...plan, timeout })));
    assert.equal(answeredShare(results), 1, `seed ${seed}`);
  }
});

describe("slow handlers", () => {
  test("that take nearly their whole timeout are answered", () => {
    for (const handler of [{ holds: 1_900 }, { before: 1_900 }, { before: 5, holds: 1_900 }]) {
      const plans = steady({ until: 10_000, every: 2_000 }, { ...handler, timeout });
      assert.equal(answeredShare(new ModelNode().run(plans)), 1);
    }
  });

  test("that miss their deadlines while they wait for I/O get no call refused", () => {
    const results = new ModelNode().run(steady({ until: 5_000, every: 1 }, { before: 3_000, timeout }));
    assert.ok(results.every(({ at, startedAt }) => startedAt - at < 2));
  });

  test("do not hold back later calls of their method that only wait", () => {
    for (const [before, timeout] of [[700, 1_000], [100, 500], [4_300, 5_000]]) {
      for (const heavy of [3, 10, 40]) {
        const results = new ModelNode().run([
          ...burst(heavy, { at: 0, before: 5, holds: 200, timeout: 10_000 }),
          ...burst(200, { at: 200 * heavy + 10, before, timeout }),
        ]);
        assert.equal(answeredShare(results), 1, `after ${heavy} calls, with a timeout of ${timeout} ms`);
      }
    }
  });

  test("do not slow down a method with many quick calls", () => {
    const results = new ModelNode().run([
      ...steady({ until: 10_000, every: 600 }, { method: "slow", before: 20, holds: 500, timeout }),
      ...steady({ until: 10_000, every: 2 }, { before: 20, after: 20, holds: 0.02, timeout }),
    ]);
    assert.equal(answeredShare(results), 1);
  });
});

describe("the memory of waiting calls", () => {
  const bytes = 4 * 1_048_576 - CALL_OVERHEAD_BYTES;
  const most = MAX_WAITING_BYTES / (bytes + CALL_OVERHEAD_BYTES);

  test("is limited by running the oldest calls, so that none without a deadline is refused", () => {
    const node = new ModelNode();
    const results = node.run(burst(10 * most, { at: 0, holds: 10, bytes }));
    assert.equal(node.mostWaiting, most);
    assert.equal(answeredShare(results), 1);
    assert.ok(node.started.every((call, i) => call === results[i]));
  });

  test("refuses no call with a deadline either, until a call has missed its deadline", () => {
    assert.equal(
      answeredShare(new ModelNode().run(burst(5 * most, { at: 0, holds: 10, bytes, timeout }))),
      1,
    );
  });

  test("is limited by refusing calls with a deadline, under overload", () => {
    const node = new ModelNode();
    const plan = { holds: 100, bytes, timeout: 200 };
    const results = node.run([
      ...peak(2, plan),
      { ...plan, at: 5_000, timeout: undefined },
      ...burst(10 * most, { ...plan, at: 5_000, timeout }),
    ]);
    assert.equal(node.mostWaiting, most);
    assert.ok(longestTurn(node) < 500);
    assert.ok(results.find(({ timeout }) => timeout === undefined).isAnswered);
  });
});

describe("the queue", () => {
  test("starts calls as they arrive while the thread keeps up", () => {
    const node = new ModelNode();
    const results = node.run(steady({ until: 1_000, every: 2 }, { holds: 0.5, timeout }));
    assert.ok(results.every(({ at, startedAt }) => startedAt - at < 0.1));
    assert.ok(node.queue.added < 5, "only the probes have waited");
  });

  test("stops watching the loop when no call runs, or none has arrived for a while", () => {
    const [quick, slow] = [5, 100_000].map((before) => {
      const node = new ModelNode();
      node.run([{ at: 0, before }]);
      return node.timersSet;
    });
    assert.equal(quick, 1);
    assert.ok(Math.abs(slow - LOOP_SAMPLING_DURATION / LOOP_SAMPLE_INTERVAL) <= 1);
  });

  test("finds callers that pile up at a runtime which accepts one connection in a turn", () => {
    const results = new ModelNode({ readsPerTurn: 1 }).run(peak(2, { holds: 7, timeout }));
    assert.ok(usefulShare(results) > 0.8);
  });

  test("goes on reading there while calls arrive, even if that takes a third of the thread", () => {
    const results = new ModelNode({ readsPerTurn: 1, readCost: 0.17 }).run(peak(10, { holds: 10, timeout }));
    assert.ok(usefulShare(results) > 0.55);
  });

  test("leaves enough turns to a runtime that polls its sockets rarely", () => {
    const node = new ModelNode({ turnsPerPoll: 61 });
    const results = node.run(peak(2, { holds: 10, timeout }));
    assert.ok(usefulShare(results) > 0.8);
    assert.ok(
      slowest(results.filter(({ at, isAnswered }) => isAnswered && at > PEAK.settled && at < 8_000)) < 1_600,
    );
  });

  test("reads a call within two slices, if the runtime polls its sockets rarely", () => {
    const health = { at: 500, method: "other" };
    const node = new ModelNode({ turnsPerPoll: 61 });
    let read = 0;
    node.at(health.at + 2 * SLICE_DURATION + 5, () => read = node.queue.added);
    node.run([...burst(100, { at: 0, holds: 10 }), health]);
    const without = new ModelNode({ turnsPerPoll: 61 });
    without.run(burst(100, { at: 0, holds: 10 }));
    assert.equal(read, without.queue.added + 1);
  });

  test("tells when the calls that wait now have started, although later calls still wait", async () => {
    const node = new ModelNode();
    const reached = [];
    const note = (name: string) => node.queue.caughtUp().then(() => reached.push(name));
    note("nothing waits");
    node.at(100, () => note("the first burst"));
    node.at(900, () => note("both bursts"));
    node.run([...burst(100, { at: 0, holds: 10 }), ...burst(100, { at: 500, holds: 10 })], { until: 950 });
    for (const [until, expected] of [[950, 1], [1_100, 2], [1_950, 2], [2_100, 3]]) {
      node.run([], { until });
      await Promise.resolve();
      assert.deepEqual(
        reached,
        ["nothing waits", "the first burst", "both bursts"].slice(0, expected),
        `at ${until}`,
      );
    }
  });

  test("leaves no timer when it is closed", () => {
    const node = new ModelNode();
    node.at(30, () => node.queue.close());
    node.run([{ at: 0, before: 1_000 }]);
    assert.equal(node.timersSet, 2);
  });

  test("refuses the waiting calls as not run when it is closed", () => {
    const node = new ModelNode();
    node.at(100, () => node.queue.close());
    const refused = node.run(burst(100, { at: 0, holds: 10 })).filter(({ refusal }) => refusal !== undefined);
    assert.equal(refused.length, 100 - node.started.length);
    assert.ok(refused.length > 80);
    assert.ok(refused.every(({ refusal }) => refusal.status === "unavailable" && refusal.notProcessed));
  });
});
