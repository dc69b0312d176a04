import assert from "node:assert/strict";
import { test } from "node:test";
import { candidates, pickContext, testStrategy } from "../../testing/conformance/selector.ts";
import { seeded } from "../base/system/random.ts";
import { createLeastConn } from "./strategies/leastconn.ts";
import { createP2c } from "./strategies/p2c.ts";
import { createRandom } from "./strategies/random.ts";
import { createRoundRobin } from "./strategies/roundrobin.ts";
import type { Candidate, Strategy } from "./selector.ts";
import { createStrategy, STRATEGY_NAMES } from "./strategies.ts";

testStrategy({ name: "random", create: createRandom });
testStrategy({ name: "roundrobin", create: createRoundRobin });
testStrategy({ name: "leastconn", create: createLeastConn });
testStrategy({ name: "p2c", create: createP2c });

test("createStrategy finds strategies by name, and lists them for an unknown name", () => {
  for (const name of STRATEGY_NAMES) assert.equal(createStrategy(name, seeded(1)).name, name);
  for (const name of ["best", "toString", ""]) {
    assert.throws(
      () => createStrategy(name, seeded(1)),
      { name: "TypeError", message: /one of random, roundrobin, leastconn, p2c: current value is "/ },
    );
  }
});

test("roundrobin picks one node after the other, for each service separately", () => {
  const strategy = createRoundRobin(seeded(1));
  const from = candidates(3);
  const order = Array.from({ length: 6 }, () => {
    strategy.pick(from, pickContext("other"));
    return from.indexOf(strategy.pick(from, pickContext("greeter")));
  });
  for (const [i, index] of order.entries()) assert.equal(index, (order[0]! + i) % 3);
});

test("roundrobin starts at a random node", () => {
  const from = candidates(8);
  const starts = new Set(
    Array.from(
      { length: 40 },
      (_, seed) => createRoundRobin(seeded(seed)).pick(from, pickContext("greeter")).node.id,
    ),
  );
  assert.ok(starts.size > 4, `only ${starts.size} different starts`);
});

test("roundrobin remembers a bounded number of services", () => {
  const strategy = createRoundRobin(seeded(1));
  const from = candidates(2);
  for (let i = 0; i < 10_000; i++) assert.ok(from.includes(strategy.pick(from, pickContext(`s${i}`))));
});

test("leastconn picks the one with fewer calls of two random nodes", () => {
  const strategy = createLeastConn(seeded(1));
  const from = candidates(4).map((candidate, i) => ({ ...candidate, inflight: [3, 1, 2, 1][i]! }));
  const counts = countPicks(strategy, from);
  assert.equal(counts.n0, undefined, "the busiest of four loses against any other");
  assert.ok(counts.n2! > 250 && counts.n2! < 420, `n2 wins one pair of six, and got ${counts.n2} of 2000`);
  assert.ok(Math.abs(counts.n1! - counts.n3!) < 200, `${counts.n1} and ${counts.n3} calls for equal nodes`);
  assert.deepEqual(Object.keys(countPicks(strategy, from.slice(0, 2))), ["n1"]);
});

test("p2c picks the node with the lower latency times calls in flight", () => {
  const strategy = createP2c(seeded(1));
  const pair = (...of: [latency: number, inflight: number][]) =>
    Object.keys(
      countPicks(
        strategy,
        candidates(2).map((candidate, i) => ({ ...candidate, latency: of[i]![0], inflight: of[i]![1] })),
      ),
    );
  assert.deepEqual(pair([10, 0], [11, 0]), ["n0"]);
  assert.deepEqual(pair([10, 3], [30, 0]), ["n1"]);
  assert.deepEqual(pair([10, 0], [0, 0]), ["n1"], "a node that has not been called is tried");
  assert.deepEqual(pair([10, 5], [0, 1]), ["n0"], "until it responds, it gets no second call");
  assert.deepEqual(pair([0, 2], [0, 1]), ["n1"]);
});

function countPicks(strategy: Strategy, from: readonly Candidate[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (let i = 0; i < 2_000; i++) {
    const { id } = strategy.pick(from, pickContext("greeter")).node;
    counts[id] = (counts[id] ?? 0) + 1;
  }
  return counts;
}
