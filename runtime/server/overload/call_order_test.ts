/** The order of one method's calls on one connection, while callers cancel calls that wait. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { burst, ModelNode, steady } from "../../../tests/support/fakes/event_loop.ts";
import { below, seeded } from "../../base/system/random.ts";

const save = { method: "save", connection: "editor", timeout: 30_000 };

function usefulShare(results, { from, until }) {
  const answered = results.filter(({ isAnswered, endedAt }) =>
    isAnswered && endedAt > from && endedAt < until
  );
  return answered.reduce((sum, { holds }) => sum + holds, 0) / (until - from);
}

test("a canceled call runs before the call that replaces it", () => {
  const node = new ModelNode();
  const [first, second] = node.run([
    { ...save, at: 100, leavesAfter: 400 },
    { ...save, at: 500 },
    ...burst(60, { at: 0, connection: "editor", holds: 30 }),
  ]);
  assert.deepEqual(node.started.filter(({ method }) => method === "save"), [first, second]);
});

test("canceled calls run in their order, also if the later one is canceled first", () => {
  const node = new ModelNode();
  const [first, second] = node.run([
    { ...save, at: 100, leavesAfter: 900 },
    { ...save, at: 200, leavesAfter: 200 },
    ...burst(60, { ...save, at: 0, connection: "other", holds: 30 }),
  ]);
  assert.deepEqual(node.started.slice(-2), [first, second]);
});

test("bursts run whole and in their order, whichever calls are canceled and when", () => {
  for (let seed = 1; seed <= 20; seed++) {
    const random = seeded(seed);
    const plans = [0, 700, 2_500].flatMap((from) => steady({ from, until: from + 400, every: 8 }, save)).map((
      plan,
    ) => ({
      ...plan,
      method: `method ${below(random, 2)}`,
      connection: `connection ${below(random, 3)}`,
      holds: 30,
      ...below(random, 3) > 0 && { leavesAfter: below(random, 2_000) },
    }));
    const node = new ModelNode();
    const results = node.run(plans);
    const groups = (calls) => Object.groupBy(calls, ({ method, connection }) => `${method}, ${connection}`);
    assert.deepEqual(groups(node.started), groups(results), `seed ${seed}`);
  }
});

test("the calls of other connections and methods do not wait for a call's orphans", () => {
  const node = new ModelNode();
  const results = node.run([
    ...burst(100, { ...save, at: 0, holds: 30, leavesAfter: 200 }),
    { ...save, at: 500 },
    { ...save, at: 1_000, connection: "other" },
    { ...save, at: 1_500, method: "other" },
  ]);
  assert.deepEqual(results.slice(-3).map(({ at, startedAt }) => startedAt - at < 100), [false, true, true]);
  assert.equal(node.started.length, results.length);
});

for (const [load, every] of [[1.25, 16], [2, 10], [10, 2]]) {
  test(`at ${load} times the capacity, a connection whose callers leave after 2 s is served, and loses no call`, () => {
    const node = new ModelNode();
    const peak = { from: load < 2 ? 10_500 : 4_500, until: load < 2 ? 14_000 : 8_000 };
    const results = node.run(
      steady({ until: peak.until, every }, { ...save, holds: 20, timeout: undefined, leavesAfter: 2_000 }),
    );
    assert.ok(usefulShare(results, peak) > 0.9, `useful: ${usefulShare(results, peak)}`);
    assert.equal(node.started.length, results.length);
  });
}

test("a burst after a lasting overload runs whole, and the next overload is noticed again", () => {
  const node = new ModelNode();
  const plan = { ...save, holds: 10, leavesAfter: 500 };
  node.run(steady({ until: 4_000, every: 5 }, plan));
  const results = node.run([...burst(100, { ...plan, at: node.now }), { ...save, at: node.now + 600 }]);
  assert.deepEqual(node.started.slice(-results.length), results);
  const [from, until] = [node.now, node.now + 4_000];
  const again = node.run(steady({ from, until, every: 5 }, plan));
  assert.ok(usefulShare(again, { from: from + 2_500, until }) > 0.9);
});

test("after each lasting overload, canceled calls again run before the later calls of a shared connection", () => {
  const node = new ModelNode();
  const plan = { ...save, holds: 10, leavesAfter: 500 };
  for (let overload = 0; overload < 2; overload++) {
    node.run(steady({ from: node.now, until: node.now + 4_000, every: 5 }, plan));
    // A call that is alone behind canceled calls keeps its order even in an overload, so two calls follow.
    const results = node.run([
      ...burst(100, { ...plan, at: node.now }),
      ...burst(2, { ...save, at: node.now + 600 }),
    ]);
    assert.deepEqual(node.started.slice(-results.length), results);
  }
});

for (const readOnly of [true, false]) {
  test(`a call ${readOnly ? "passes" : "waits for"} the calls that it replaces if readOnly is ${readOnly}`, () => {
    const node = new ModelNode();
    const search = { ...save, method: "search", readOnly, holds: 300 };
    for (let word = 0; word < 2; word++) {
      const [from, until] = [node.now, node.now + 2_400];
      const results = node.run([
        ...steady({ from, until, every: 80 }, { ...search, leavesAfter: 79 }),
        { ...search, at: until },
      ]);
      assert.equal(results.at(-1).endedAt - until < 1_000, readOnly);
      assert.ok(results.every(({ startedAt }) => startedAt !== undefined));
    }
  });
}

for (const timeout of [undefined, 1_000]) {
  test(`a caller that replaces its only call again and again keeps its order in a lasting overload, with a timeout of ${timeout}`, () => {
    const node = new ModelNode();
    const drafts = steady({ from: 2_000, until: 5_000, every: 150 }, { ...save, leavesAfter: 149 });
    const results = node.run([
      ...drafts,
      { ...save, at: 5_000 },
      ...steady({ until: 6_000, every: 10 }, {
        ...save,
        connection: "gateway",
        holds: 20,
        timeout,
        leavesAfter: 700,
      }),
    ]);
    assert.deepEqual(
      node.started.filter(({ connection }) => connection === "editor"),
      results.slice(0, drafts.length + 1),
    );
  });
}

test("many callers that each replace their only call are served in a lasting overload", () => {
  const plans = steady({ until: 6_000, every: 10 }, { ...save, holds: 20, leavesAfter: 500 });
  const results = new ModelNode().run(plans.map((plan, n) => ({ ...plan, connection: `caller ${n % 100}` })));
  assert.ok(usefulShare(results, { from: 3_000, until: 6_000 }) > 0.9);
});

test("a few canceled calls run in their order while the backlog grows", () => {
  const node = new ModelNode();
  const plans = steady({ until: 5_000, every: 5 }, { ...save, holds: 10 });
  const results = node.run(plans.map((plan, n) => n % 100 === 50 ? { ...plan, leavesAfter: 150 } : plan));
  assert.deepEqual(node.started, results);
});

test("while deadlines are missed, a canceled call still runs before the call that replaces it", () => {
  const node = new ModelNode();
  const [, other, first, second, third, last] = node.run([
    { ...save, at: 100, connection: "other", timeout: 700 },
    { ...save, at: 101, connection: "other", leavesAfter: 300 },
    { ...save, at: 102, leavesAfter: 500 },
    { ...save, at: 103, leavesAfter: 300 },
    { ...save, at: 104, leavesAfter: 700 },
    { ...save, at: 1_200 },
    ...burst(60, { ...save, at: 0, connection: "batch", holds: 30 }),
  ]);
  assert.deepEqual(node.started.filter(({ at }) => at > 0), [first, second, third, last, other]);
});

test("while deadlines are missed, the newest calls of a connection start first, although many are canceled", () => {
  const node = new ModelNode();
  const plans = steady({ until: 8_000, every: 3 }, { ...save, holds: 10, timeout: 400 });
  const results = node.run(
    plans.map((plan, n) => n % 2 ? { ...plan, leavesAfter: n % 4 === 1 ? 1 : 150 } : plan),
  );
  assert.ok(usefulShare(results, { from: 2_000, until: 8_000 }) > 0.6);
});

test("while deadlines are missed, a call that was canceled a moment ago runs before its replacement", () => {
  const node = new ModelNode();
  const [canceled, later] = node.run([
    { ...save, at: 260, leavesAfter: 1 },
    { ...save, at: 262 },
    ...burst(60, { ...save, at: 0, connection: "batch", holds: 30, timeout: 300 }),
  ]);
  assert.deepEqual(node.started.filter(({ at }) => at > 0), [canceled, later]);
});
