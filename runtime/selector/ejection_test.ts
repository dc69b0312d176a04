// The conformance suite does not ask for these rules, because the selectors that users have written eject whole nodes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { pickContext, record } from "../../testing/conformance/selector.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { MuonError, type Status } from "../base/model/errors.ts";
import { createMemoryRegistry } from "../registry/memory/memory.ts";
import { jsonLogger } from "../base/log/log.ts";
import { seeded } from "../base/system/random.ts";
import { MAX_TRACKED_TIMEOUT_METHODS } from "./internal/node_state.ts";
import { createSelector } from "./registry_selector.ts";

const METHODS = ["Slow", "Later", "Healthy"];

/** Three nodes, `a`, `b` and `c`, and a selector that logs. */
async function threeNodes(strategy = "random") {
  const clock = new VirtualClock();
  const system = { clock, random: seeded(5) };
  const registry = createMemoryRegistry({ system });
  const warnings = [];
  const log = jsonLogger((line) => warnings.push(JSON.parse(line)), { level: "warn" });
  const selector = createSelector({ registry, system, log, strategy });
  for (const id of ["a", "b", "c"]) await registry.register(record("1", id), { ttl: 6_000_000 });
  await selector.ready("greeter");
  const pick = (endpoint: string, id?: string) => {
    const filters = id === undefined ? [] : [{ name: id, keep: ({ node }) => node.id === id }];
    return selector.pick(pickContext("greeter", { endpoint, filters }));
  };
  const stateOfA = (endpoint: string) => selector.explain(pickContext("greeter", { endpoint })).nodes[0];
  return {
    clock,
    selector,
    warnings,
    pick,
    stateOfA,
    answer: (endpoint: string, id = "a") => pick(endpoint, id).done({ duration: 1 }),
    fail(endpoint: string, { times = 3, id = "a", status = "deadline_exceeded" as Status } = {}) {
      const error = new MuonError(status, "failed");
      for (let i = 0; i < times; i++) pick(endpoint, id).done({ duration: 1_000, error });
    },
    leftOutFor: () => METHODS.filter((endpoint) => stateOfA(endpoint).leftOutBy === "ejected"),
    async [Symbol.asyncDispose]() {
      await selector[Symbol.asyncDispose]();
      await registry[Symbol.asyncDispose]();
    },
  };
}

test("a method that hangs on one node loses few calls, although another method answers there", async () => {
  await using nodes = await threeNodes();
  const error = new MuonError("deadline_exceeded", "No answer");
  let lost = 0;
  for (let i = 0; i < 600; i++) {
    const pick = nodes.pick("Slow");
    if (pick.candidate.node.id !== "a") pick.done({ duration: 1 });
    else nodes.clock.after(1_000, () => (lost++, pick.done({ duration: 1_000, error })));
    nodes.pick("Healthy").done({ duration: 1 });
    await nodes.clock.advance(100);
  }
  assert.ok(lost <= 12, `${lost} of 600`);
  assert.deepEqual(nodes.warnings.map(({ ms }) => ms), [5_000, 10_000, 20_000, 40_000]);
  assert.ok(nodes.warnings.every(({ endpoint, waited }) => endpoint === "Slow" && waited === 1_000));
  assert.deepEqual(nodes.leftOutFor(), ["Slow"]);
});

test("each method has its own row of timeouts, which only its own answer ends", async () => {
  await using nodes = await threeNodes();
  nodes.answer("Healthy");
  nodes.fail("Slow", { times: 2 });
  nodes.fail("Later", { times: 2 });
  nodes.answer("Later");
  nodes.fail("Later", { times: 2 });
  assert.deepEqual(nodes.leftOutFor(), []);
  nodes.fail("Slow", { times: 1 });
  nodes.answer("Healthy");
  assert.deepEqual(nodes.leftOutFor(), ["Slow"]);
  await nodes.clock.advance(400);
  nodes.fail("Later", { times: 1 });
  assert.deepEqual(METHODS.map((name) => nodes.stateOfA(name).ejectedFor), [4_600, 5_000, undefined]);
  nodes.pick("Slow", "a").done({
    duration: 1,
    error: new MuonError("not_found", "no row", { answered: true }),
  });
  assert.deepEqual(nodes.leftOutFor(), ["Later"]);
  nodes.answer("Later");
  assert.equal(nodes.selector.candidates("greeter")[0].ejectedUntil, 0);
});

test("lost connections eject the node, and its return does not bring back a method that hangs", async () => {
  await using nodes = await threeNodes();
  nodes.answer("Healthy");
  nodes.fail("Slow");
  for (const name of METHODS) nodes.fail(name, { times: 1, status: "unavailable" });
  assert.deepEqual(nodes.leftOutFor(), METHODS);
  nodes.answer("Healthy");
  assert.deepEqual(nodes.leftOutFor(), ["Slow"]);
});

test("timeouts during which a node has answered nothing eject it for all methods", async () => {
  await using nodes = await threeNodes();
  nodes.answer("Healthy");
  await nodes.clock.advance(1_000);
  nodes.fail("Slow", { times: 2 });
  nodes.fail("Later", { times: 1 });
  assert.deepEqual(nodes.leftOutFor(), METHODS);
});

test("the timeouts of a limited number of methods are remembered", async () => {
  await using nodes = await threeNodes();
  nodes.answer("Healthy");
  nodes.fail("Slow");
  for (let i = 1; i < MAX_TRACKED_TIMEOUT_METHODS; i++) nodes.fail(`Other${i}`, { times: 1 });
  assert.deepEqual(nodes.leftOutFor(), ["Slow"]);
  nodes.fail("Later", { times: 1 });
  assert.deepEqual(nodes.leftOutFor(), []);
});

test("timeouts at every node are neither a warning nor counted, and the calls stay spread", async () => {
  await using nodes = await threeNodes();
  for (const id of ["a", "b", "c"]) nodes.answer("Slow", id);
  await nodes.clock.advance(1_000);
  const counts = { a: 0, b: 0, c: 0 };
  for (let i = 0; i < 600; i++) {
    const pick = nodes.pick("Slow");
    counts[pick.candidate.node.id]++;
    await nodes.clock.advance(50);
    pick.done({ duration: 50, error: new MuonError("deadline_exceeded", "No answer") });
  }
  assert.deepEqual([nodes.warnings, nodes.selector.ejections.size], [[], 0]);
  assert.ok(Object.values(counts).every((count) => count > 150), JSON.stringify(counts));
});

test("a node that answers only other methods does no better", async () => {
  await using nodes = await threeNodes();
  nodes.answer("Healthy", "b");
  nodes.fail("Slow", { times: 1, id: "b" });
  nodes.fail("Slow");
  assert.deepEqual(nodes.warnings, []);
});

for (const strategy of ["leastconn", "p2c"]) {
  test(`under ${strategy}, a node that fails fast gets no more than its even share`, async () => {
    await using nodes = await threeNodes(strategy);
    const error = new MuonError("internal", "no database", { answered: true });
    const shareOfA = async (outcome: { error?: MuonError }) => {
      let calls = 0;
      for (let i = 0; i < 1_000; i++) {
        const pick = nodes.pick("Healthy");
        if (pick.candidate.node.id === "a") calls++, pick.done({ duration: 0.1, ...outcome });
        else nodes.clock.after(50, () => pick.done({ duration: 50 }));
        await nodes.clock.advance(5);
      }
      return calls / 1_000;
    };
    assert.ok(await shareOfA({}) > 0.6);
    const share = await shareOfA({ error });
    assert.ok(share < 0.37, `${share}`);
    assert.ok(await shareOfA({}) > 0.6, "an answer makes it the fastest node again");
  });
}
