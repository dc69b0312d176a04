import assert from "node:assert/strict";
import { test } from "node:test";
import { pickContext, record } from "../../testing/conformance/selector.ts";
import { ScriptedRegistry } from "../../tests/support/fakes/scripted_registry.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { MuonError } from "../base/model/errors.ts";
import type { Node, ServiceRecord } from "../base/model/record/record.ts";
import { seeded } from "../base/system/random.ts";
import { byLabel, byVersion } from "./filters.ts";
import { createSelector, type SelectorOptions } from "./registry_selector.ts";
import type { Decision, Filter, PickContext, Selector } from "./selector.ts";
import { byLabelWeight, byOwnWeight } from "./weights.ts";

const idOf = (i: number) => `n${String(i).padStart(3, "0")}`;

/** A record with nodes `n000` and on. */
function recordOf(
  count: number,
  node: (i: number) => Partial<Node> = () => ({}),
  version = "1",
): ServiceRecord {
  const nodes = Array.from({ length: count }, (_, i) => ({
    id: idOf(i),
    address: `10.0.0.${i}:80`,
    metadata: {},
    ...node(i),
  }));
  return record(version, "", { nodes });
}

async function started(records: readonly ServiceRecord[], options: Partial<SelectorOptions> = {}, seed = 1) {
  const clock = new VirtualClock();
  const registry = new ScriptedRegistry();
  const selector = createSelector({ registry, system: { clock, random: seeded(seed) }, ...options });
  const ready = selector.ready("greeter");
  registry.last.push({ type: "sync", services: records });
  await ready;
  const change = async (type: "create" | "update" | "delete", service: ServiceRecord) => {
    registry.last.push({ type, service });
    await clock.advance(0);
  };
  return { clock, selector, change };
}

/** Makes so many calls, one after the other, and returns how many each node got. */
function load(selector: Selector, context: Partial<PickContext> = {}, calls = 1_000): Map<string, number> {
  const counts = new Map<string, number>();
  for (let i = 0; i < calls; i++) {
    const pick = selector.pick(pickContext("greeter", context));
    const { id } = pick.candidate.node;
    counts.set(id, (counts.get(id) ?? 0) + 1);
    pick.done({ duration: 1 });
  }
  return counts;
}

const called = (...args: Parameters<typeof load>) => [...load(...args).keys()].sort();
const without = (all: readonly string[], some: readonly string[]) => all.filter((id) => !some.includes(id));
const refused = new MuonError("unavailable", "connection refused", { notProcessed: true });

for (const strategy of ["random", "roundrobin", "leastconn", "p2c"]) {
  test(`with ${strategy}, a client calls 20 of 100 nodes`, async () => {
    const { selector } = await started([recordOf(100)], { strategy });
    assert.equal(called(selector).length, 20);
    await selector[Symbol.asyncDispose]();
  });
}

test("the subset has another size, or all nodes, if the option says so", async () => {
  for (const [subset, size] of [[5, 5], [false, 100], [200, 100]] as const) {
    const { selector } = await started([recordOf(100)], { subset, strategy: "roundrobin" });
    assert.equal(called(selector).length, size);
    await selector[Symbol.asyncDispose]();
  }
  for (const subset of [0, -1, 1.5, NaN]) {
    await assert.rejects(started([], { subset }), {
      name: "RangeError",
      message: /^subset must be a whole number/,
    });
  }
});

test("many clients together call all nodes about equally", async () => {
  const clients = new Map<string, number>();
  for (let seed = 0; seed < 250; seed++) {
    const { selector } = await started([recordOf(100)], { strategy: "roundrobin" }, seed);
    for (const id of called(selector, {}, 20)) clients.set(id, (clients.get(id) ?? 0) + 1);
    await selector[Symbol.asyncDispose]();
  }
  assert.equal(clients.size, 100);
  const counts = [...clients.values()];
  assert.ok(
    Math.min(...counts) >= 25 && Math.max(...counts) <= 80,
    `a node has ${Math.min(...counts)} to ${Math.max(...counts)} clients, and 50 on average`,
  );
});

test("the subset stays the same while other nodes come and go", async () => {
  const { selector, change } = await started([recordOf(100)], { strategy: "roundrobin" });
  const before = called(selector);
  const others = without(Array.from({ length: 100 }, (_, i) => idOf(i)), before);
  for (const id of others.slice(0, 40)) await change("delete", record("1", id));
  assert.deepEqual(called(selector), before);
  await change("delete", record("1", before[0]!));
  const after = called(selector);
  assert.equal(after.length, 20);
  assert.deepEqual(without(before, after), [before[0]], "one node was replaced");
  await change("create", record("1", before[0]!));
  assert.deepEqual(called(selector), before);
  await selector[Symbol.asyncDispose]();
});

test("filters are applied before the subset is chosen", async () => {
  const zones = recordOf(100, (i) => ({ metadata: { zone: i % 10 === 0 ? "a" : "b" } }));
  const { selector } = await started([zones, recordOf(30, (i) => ({ id: `new-${i}` }), "2")]);
  assert.equal(called(selector, { filters: [byLabel("zone", "a")] }).length, 10);
  assert.equal(called(selector, { filters: [byVersion("2")] }).length, 20);
  const odd: Filter = { name: "odd", keep: ({ node }) => Number(node.id.slice(1)) % 2 === 1 };
  assert.equal(called(selector, { filters: [odd] }).length, 20);
  await selector[Symbol.asyncDispose]();
});

test("nodes that refuse calls are replaced at once, and come back", async () => {
  const { clock, selector } = await started([recordOf(100)]);
  const before = called(selector);
  const dead = new Set(before.slice(0, 15));
  for (let i = 0; i < 500; i++) {
    const pick = selector.pick(pickContext("greeter"));
    pick.done(dead.has(pick.candidate.node.id) ? { duration: 0, error: refused } : { duration: 0 });
  }
  const replaced = called(selector);
  assert.equal(replaced.length, 20);
  assert.deepEqual(without(replaced, [...dead]), replaced);
  await clock.advance(5_000);
  assert.deepEqual(called(selector), before);
  await selector[Symbol.asyncDispose]();
});

test("one call finds the only living node of 100", async () => {
  const { selector } = await started([recordOf(100)]);
  const tried: string[] = [];
  for (;;) {
    const pick = selector.pick(pickContext("greeter", { tried }));
    const { id } = pick.candidate.node;
    assert.ok(!tried.includes(id), `${id} was tried twice`);
    if (id === "n042") break;
    pick.done({ duration: 0, error: refused });
    tried.push(id);
    assert.ok(selector.untried(pickContext("greeter", { tried })));
  }
  await selector[Symbol.asyncDispose]();
});

test("a busy client calls more nodes, up to all, and fewer when it is no longer busy", async () => {
  const { clock, selector } = await started([recordOf(100)], { strategy: "leastconn", idle: 60_000 });
  const seen = new Set<string>();
  let open: ReturnType<Selector["pick"]>[] = [];
  const keepInFlight = (calls: number, { duration, rounds }: { duration: number; rounds: number }) => {
    for (let i = 0; i < rounds; i++) {
      while (open.length < calls) {
        const pick = selector.pick(pickContext("greeter"));
        seen.add(pick.candidate.node.id);
        open.push(pick);
      }
      open.shift()!.done({ duration });
    }
  };
  keepInFlight(300, { duration: 1, rounds: 1_000 });
  keepInFlight(300, { duration: 100, rounds: 1 });
  assert.equal(
    seen.size,
    20,
    "calls that take 1 ms do not wait for the node, and one that takes longer changes nothing",
  );
  for (const pick of open.splice(0)) pick.done({ duration: 1 });
  await clock.advance(50_000);
  keepInFlight(40, { duration: 100, rounds: 1_000 });
  assert.equal(seen.size, 20, "two calls at a time are not too many for a node");
  keepInFlight(300, { duration: 100, rounds: 1_000 });
  assert.equal(seen.size, 100);
  for (const pick of open) pick.done({ duration: 100 });
  open = [];
  for (let i = 0; i < 4; i++) {
    load(selector, {}, 1);
    await clock.advance(60_000);
  }
  assert.equal(called(selector).length, 20);
  await selector[Symbol.asyncDispose]();
});

test("weights divide the calls as if every node were in the subset", async () => {
  const zones = recordOf(100, (i) => ({ metadata: { zone: i < 3 ? "near" : "far" } }));
  for (
    const [share, expected] of [[97, 1_500], [0, 0]] as const
  ) {
    const { selector } = await started([zones], {
      weights: [byLabelWeight("zone", { near: share, far: 3 })],
    });
    const counts = load(selector, {}, 2_000);
    let near = 0;
    for (let i = 0; i < 3; i++) near += counts.get(idOf(i)) ?? 0;
    // 3 nodes of weight 97 beside 97 nodes of weight 3.
    const wanted = share === 0 ? 0 : 1_000;
    assert.ok(
      Math.abs(near - wanted) < 150,
      `${near} of 2000 calls to the near nodes, not ${wanted}; ${expected}`,
    );
    await selector[Symbol.asyncDispose]();
  }
});

test("a node of weight 0 is called only if no other is left", async () => {
  const spare = recordOf(100, (i) => ({ metadata: { weight: i === 50 ? "1" : "0" } }));
  const { selector } = await started([spare], { weights: [byOwnWeight()] });
  assert.deepEqual(called(selector), ["n050"]);
  assert.equal(called(selector, { tried: ["n050"] }).length, 20);
  await selector[Symbol.asyncDispose]();
});

test("a strategy of one's own chooses among all nodes, unless it asks for the subset", async () => {
  const { selector } = await started([recordOf(100)]);
  const sizes: number[] = [];
  for (const subset of [undefined, true]) {
    const strategy = {
      name: "last",
      pick: <T>(from: readonly T[]) => {
        sizes.push(from.length);
        return from.at(-1)!;
      },
      ...(subset === undefined ? {} : { subset }),
    };
    const id = called(selector, { strategy }, 1)[0];
    if (subset === undefined) assert.equal(id, "n099");
  }
  assert.deepEqual(sizes, [100, 20]);
  await selector[Symbol.asyncDispose]();
});

test("a filter runs at each call, a cacheable one only after a change", async () => {
  const { selector, change } = await started([recordOf(10)]);
  let runs = 0;
  let wanted = "n001";
  const keep: Filter["keep"] = ({ node }) => {
    runs++;
    return node.id === wanted;
  };
  const filters = [{ name: "wanted", keep }];
  assert.deepEqual(called(selector, { filters }, 5), ["n001"]);
  wanted = "n002";
  assert.deepEqual(called(selector, { filters }, 5), ["n002"]);
  assert.equal(runs, 100);

  const cached = [{ name: "wanted", keep, cacheable: true }];
  runs = 0;
  assert.deepEqual(called(selector, { filters: cached }, 5), ["n002"]);
  assert.deepEqual(called(selector, { filters: [...cached] }, 5), ["n002"]);
  assert.equal(runs, 10);
  await change("update", record("1", "n003", { metadata: { changed: "yes" } }));
  assert.deepEqual(called(selector, { filters: cached }, 5), ["n002"]);
  assert.equal(runs, 20);
  assert.deepEqual(called(selector, { filters: [{ ...cached[0]!, keep: () => true }] }).length, 10);
  cached.push({ name: "none", keep: () => false, cacheable: true });
  assert.throws(() => selector.pick(pickContext("greeter", { filters: cached })), /fits the call/);
  await selector[Symbol.asyncDispose]();
});

test("the decision record shows the picked node, and which nodes are outside of the subset", async () => {
  const { selector } = await started([recordOf(100)], { subset: 2 });
  let decision: Decision | undefined;
  const explain = (made: Decision) => decision = made;
  const { candidate } = selector.pick(pickContext("greeter", { explain }));
  assert.equal(decision!.known, 100);
  assert.equal(decision!.nodes.length, 16);
  assert.equal(decision!.nodes.find(({ id }) => id === candidate.node.id)?.leftOutBy, "");
  assert.ok(decision!.nodes.filter(({ leftOutBy }) => leftOutBy === "subset").length >= 14);
  await selector[Symbol.asyncDispose]();
});

test("after many single changes the selector has exactly the nodes of the registry", async () => {
  const random = seeded(3);
  const { selector, change } = await started([recordOf(50)], { subset: false, strategy: "roundrobin" });
  const wanted = new Map(Array.from({ length: 50 }, (_, i) => [`1 ${idOf(i)}`, `10.0.0.${i}:80`]));
  for (let i = 0; i < 1_000; i++) {
    const id = idOf(Math.floor(random.next() * 60));
    const version = String(1 + Math.floor(random.next() * 3));
    if (random.next() < 0.5) {
      await change("delete", record(version, id));
      wanted.delete(`${version} ${id}`);
    } else {
      const address = `10.0.1.${Math.floor(random.next() * 3)}:80`;
      await change(wanted.has(`${version} ${id}`) ? "update" : "create", record(version, id, {}, address));
      wanted.set(`${version} ${id}`, address);
    }
    if (i % 50 !== 0) continue;
    const known = selector.candidates("greeter").map((one) =>
      [`${one.service.version} ${one.node.id}`, one.node.address] as const
    );
    assert.deepEqual(known, [...wanted].sort(([a], [b]) => a < b ? -1 : 1));
    assert.equal(called(selector).length, new Set([...wanted.keys()].map((key) => key.slice(2))).size);
  }
  await selector[Symbol.asyncDispose]();
});

test("p2c does not prefer a node whose handler fails fast", async () => {
  for (const failsFrom of [0, 50]) {
    const { clock, selector } = await started([recordOf(2)], { strategy: "p2c" });
    const error = new MuonError("internal", "bug", { answered: true });
    let failed = 0;
    for (let i = 0; i < 1_000; i++) {
      const pick = selector.pick(pickContext("greeter"));
      const fails = pick.candidate.node.id === "n000" && i >= failsFrom;
      if (fails) failed++;
      pick.done(fails ? { duration: 0.1, error } : { duration: 5 });
      await clock.advance(10);
    }
    assert.ok(failed < 600, `${failed} of 1000 calls went to the failing node`);
    await selector[Symbol.asyncDispose]();
  }
});

test("the first response, which waited for the connection, hardly counts after 100 others", async () => {
  const { selector } = await started([recordOf(1)]);
  selector.pick(pickContext("greeter")).done({ duration: 100 });
  load(selector, {}, 100);
  assert.ok(selector.candidates("greeter")[0]!.latency < 2);
  await selector[Symbol.asyncDispose]();
});
