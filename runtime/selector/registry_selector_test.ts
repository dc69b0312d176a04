import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { pickContext, record, testSelector, use } from "../../testing/conformance/selector.ts";
import { ScriptedRegistry } from "../../tests/support/fakes/scripted_registry.ts";
import { MuonError } from "../base/model/errors.ts";
import { lineLogger } from "../base/log/log.ts";
import { seeded } from "../base/system/random.ts";
import { createMemoryRegistry } from "../registry/memory/memory.ts";
import type { Registry, RegistryEvent } from "../registry/registry.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { DECISION, formatDecision, nobodyKnown } from "./internal/decision.ts";
import { createSelector, type SelectorOptions } from "./registry_selector.ts";
import type { Decision, Filter } from "./selector.ts";
import { byVersion } from "./filters.ts";
import { STRATEGY_NAMES } from "./strategies.ts";
import { byLabelWeight, byOwnWeight } from "./weights.ts";

for (const strategy of STRATEGY_NAMES) {
  testSelector({ name: `registry, ${strategy}`, create: (parts) => createSelector({ ...parts, strategy }) });
}

function scripted(options: Partial<SelectorOptions> = {}) {
  const clock = new VirtualClock();
  const registry = new ScriptedRegistry();
  const lines: string[] = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const selector = createSelector({ registry, system: { clock, random: seeded(2) }, log, ...options });
  const ids = () => selector.candidates("greeter").map(({ node }) => node.id);
  return { clock, registry, lines, selector, ids };
}

const sync = (...services: ReturnType<typeof record>[]): RegistryEvent => ({ type: "sync", services });

test("known nodes stay while the registry is unreachable, and the watch is retried with backoff", async () => {
  const { clock, registry, lines, selector, ids } = scripted();
  const ready = selector.ready("greeter");
  registry.last.push(sync(record("1", "a")));
  await ready;
  registry.down = new Error("connection lost");
  registry.last.end(registry.down);
  await clock.advance(600_000);
  assert.deepEqual(ids(), ["a"]);
  assert.equal(selector.ready("greeter"), undefined);
  assert.equal(use(selector), "a");
  assert.ok(
    registry.watches.length > 30 && registry.watches.length < 150,
    `${registry.watches.length} tries`,
  );
  assert.equal(lines.filter((line) => line.startsWith("warn")).length, 1);
  const nobody = { name: "nobody", keep: () => false };
  assert.throws(
    () => selector.pick(pickContext("greeter", { filters: [nobody] })),
    /fits the call of Greeter\.Hello: 1 known to the scripted registry \(away for 600000 ms\), of version 1; filter "nobody" leaves/,
  );

  registry.down = undefined;
  await clock.advance(10_000);
  registry.last.push(sync(record("1", "b")));
  await clock.advance(0);
  assert.deepEqual(ids(), ["b"]);
  assert.equal(lines.filter((line) => line.includes("registry is reachable again")).length, 1);
  await selector[Symbol.asyncDispose]();
  assert.equal(clock.pending, 0);
});

test("nodes stay for 30 s when a registry comes back empty", async () => {
  const { clock, registry, selector, ids } = scripted();
  const ready = selector.ready("greeter");
  registry.last.push(sync(record("1", "a"), record("1", "b")));
  await ready;
  registry.last.end();
  await clock.advance(200);
  registry.last.push(sync());
  await clock.advance(15_000);
  assert.equal(ids().length, 2);
  registry.last.push({ type: "create", service: record("1", "a") });
  await clock.advance(0);
  assert.deepEqual(ids(), ["a"]);

  registry.last.push(sync());
  await clock.advance(20_000);
  registry.last.push(sync());
  registry.last.push({ type: "delete", service: record("1", "b") });
  await clock.advance(9_999);
  assert.deepEqual(ids(), ["a"]);
  await clock.advance(1);
  assert.deepEqual(ids(), []);

  registry.last.push(sync(record("1", "a")));
  await clock.advance(0);
  registry.last.push({ type: "delete", service: record("1", "a") });
  await clock.advance(0);
  assert.deepEqual(ids(), [], "a node that is said to be gone is gone");
  await selector[Symbol.asyncDispose]();
});

test("the first call fails if the registry is unreachable, and the next one tries again", async () => {
  const { registry, selector } = scripted();
  registry.down = new Error("no route");
  await assert.rejects(async () => await selector.ready("greeter"), (error) => {
    assert.ok(error instanceof MuonError);
    assert.equal(error.status, "unavailable");
    assert.equal(error.notProcessed, true);
    assert.match(error.detail, /"greeter" cannot be looked up in the scripted registry: no route/);
    return true;
  });
  registry.down = new MuonError("failed_precondition", "directory is open to others");
  await assert.rejects(async () => await selector.ready("greeter"), /failed_precondition.*open to others/);
  registry.down = undefined;
  const ready = selector.ready("greeter");
  registry.last.push(sync(record("1", "a")));
  await ready;
  assert.equal(use(selector), "a");
  await selector[Symbol.asyncDispose]();
});

test("a refresh finds a node that the watch has not reported, and keeps it for 30 s", async () => {
  const { clock, registry, selector, ids } = scripted();
  const ready = selector.ready("greeter");
  registry.last.push(sync(record("1", "a")));
  await ready;
  await selector.refresh("greeter");
  assert.deepEqual(ids(), ["a"], "the registry cannot be asked");

  registry.records = [record("1", "b")];
  await Promise.all([selector.refresh("greeter"), selector.refresh("greeter")]);
  assert.deepEqual(ids(), ["a", "b"]);
  await clock.advance(30_000);
  assert.deepEqual(ids(), ["a"], "the watch never told of it");

  await selector.refresh("greeter");
  registry.last.push({ type: "create", service: record("1", "b") });
  registry.last.push({ type: "delete", service: record("1", "a") });
  await clock.advance(60_000);
  assert.deepEqual(ids(), ["b"]);
  await selector[Symbol.asyncDispose]();
  assert.equal(clock.pending, 0);
});

test("calls that wait for the same service share one watch", async () => {
  const { registry, selector } = scripted();
  const waits = Array.from({ length: 10 }, () => selector.ready("greeter"));
  assert.equal(registry.watches.length, 1);
  registry.last.push(sync(record("1", "a")));
  await Promise.all(waits);
  assert.equal(registry.watches[0]!.service, "greeter");
  await selector[Symbol.asyncDispose]();
});

test("the error for a service's misspelt name suggests the nearest one", async () => {
  const { registry, selector } = scripted();
  registry.services = ["a", "b", "c", "d", "e", "f", "g", "h", "ledger"].map((name) => ({
    name,
    version: "1",
  }));
  const ready = selector.ready("Leger");
  registry.last.push(sync());
  await ready;
  assert.throws(() => selector.pick(pickContext("Leger")), /it knows a, .*; did you mean "ledger"\? Start/);
  await selector[Symbol.asyncDispose]();
});

test("the error for an unknown service does not list the http broker's subscriptions", async () => {
  const { registry, selector } = scripted();
  for (const name of ["greeter", "micro.http.brokr"]) {
    registry.services = [{ name: "micro.http.broker", version: "ff.http.broadcast" }];
    const ready = selector.ready(name);
    registry.last.push(sync());
    await ready;
    assert.throws(() => selector.pick(pickContext(name)), /; it knows no other service either\. Start/);
  }
  await selector[Symbol.asyncDispose]();
});

test("an unknown service is not watched, and the error lists the services that exist", async () => {
  const { clock, registry, selector } = scripted();
  registry.services = ["b", "a", "a", ...Array.from({ length: 12 }, (_, i) => `x${i}`)]
    .map((name) => ({ name, version: "1" }));
  for (let i = 0; i < 3; i++) {
    const ready = selector.ready("greeter");
    registry.last.push(sync());
    await ready;
    assert.ok(registry.last.ended);
    assert.throws(() => selector.pick(pickContext("greeter")), (error) => {
      assert.ok(error instanceof MuonError);
      assert.match(
        error.detail,
        /is known to the scripted registry; it knows a, b, x0, .* and 6 more\. Start/,
      );
      const decision = error.details?.[0]?.value as Decision;
      assert.equal(error.details?.[0]?.type, DECISION);
      assert.equal(decision.services.length, 8);
      return true;
    });
  }
  assert.equal(registry.lists, 1);
  assert.equal(clock.pending, 0);
  await selector[Symbol.asyncDispose]();
});

test("the error for a service whose records have expired says how old they are", async () => {
  const { registry, selector } = scripted();
  const fail = async (expired: Registry["expired"]) => {
    Object.assign(registry, { address: "/tmp/registry", expired });
    const ready = selector.ready("greeter");
    registry.last.push(sync());
    await ready;
    selector.pick(pickContext("greeter"));
  };
  await assert.rejects(
    fail((service) => service === "greeter" ? { count: 3, age: 90_400 } : undefined),
    /known to the scripted registry at \/tmp\/registry, which has 3 expired records of it, the latest written 90 s ago by this machine's clock\. Start the service; if it is running, its log says why .* compare the clocks/,
  );
  await assert.rejects(
    fail(() => {
      throw new Error("not counted");
    }),
    /it knows no other service either\. Start the service, or check its name/,
  );
  await selector[Symbol.asyncDispose]();
});

test("the error for an unknown service says which namespace the caller is in, and how to choose one", () => {
  const detailIn = (namespace) =>
    nobodyKnown(pickContext("hello"), { name: "file", away: 0, namespace }).detail;
  assert.match(detailIn(undefined), /The caller has no namespace\. .*muon\.json.*connect\(\{ namespace \}\)/);
  assert.match(detailIn("shop"), /in the namespace "shop".*muon\.json/);
  assert.doesNotMatch(detailIn("shop"), /no namespace/);
});

test("an idle service is no longer watched", async () => {
  const { clock, registry, selector } = scripted({ idle: 1_000 });
  const ready = selector.ready("greeter");
  registry.last.push(sync(record("1", "a")));
  await ready;
  for (let i = 0; i < 5; i++) {
    await clock.advance(999);
    use(selector);
  }
  assert.ok(!registry.last.ended);
  const pick = selector.pick(pickContext("greeter"));
  await clock.advance(5_000);
  assert.ok(!registry.last.ended, "a call is under way");
  pick.done({ duration: 5_000 });
  await clock.advance(2_000);
  assert.ok(registry.last.ended);
  assert.ok(selector.ready("greeter") instanceof Promise);
  assert.equal(registry.watches.length, 2);
  await selector[Symbol.asyncDispose]();
  assert.equal(clock.pending, 0);
});

test("a node loses its latency when its address changes, and keeps it when its metadata changes", async () => {
  const { clock, registry, selector } = scripted();
  const ready = selector.ready("greeter");
  registry.last.push(sync(record("1", "a")));
  await ready;
  selector.pick(pickContext("greeter")).done({ duration: 30 });
  registry.last.push({ type: "update", service: record("1", "a", { metadata: { zone: "b" } }) });
  await clock.advance(0);
  const [noted] = selector.candidates("greeter");
  assert.equal(noted?.latency, 30);
  assert.equal(noted?.service.metadata.zone, "b");
  registry.last.push({ type: "update", service: record("1", "a", {}, "127.0.0.1:5") });
  await clock.advance(0);
  assert.equal(selector.candidates("greeter")[0]?.latency, 0);
  await selector[Symbol.asyncDispose]();
});

test("candidates are sorted by version and id", async () => {
  const { registry, selector } = scripted();
  const ready = selector.ready("greeter");
  const nodes = ["c", "a", "b"].map((id) => record("1", id).nodes[0]!);
  registry.last.push(sync(record("2", "z"), record("1", "c", { nodes })));
  await ready;
  assert.deepEqual(
    selector.candidates("greeter").map(({ node, service }) => `${service.version} ${node.id}`),
    ["1 a", "1 b", "1 c", "2 z"],
  );
  await selector[Symbol.asyncDispose]();
});

test("a failed lookup that no call awaits is not an unhandled rejection", async () => {
  const { registry, selector } = scripted();
  registry.down = new Error("no route");
  const unobserved: unknown[] = [];
  const note = (reason: unknown) => void unobserved.push(reason);
  process.on("unhandledRejection", note);
  void selector.ready("greeter");
  await new Promise((resolve) => setTimeout(resolve, 0));
  await new Promise((resolve) => setTimeout(resolve, 0));
  process.off("unhandledRejection", note);
  assert.deepEqual(unobserved, []);
  await selector[Symbol.asyncDispose]();
});

test("a strategy that returns an unknown candidate fails the call", async () => {
  const { registry, selector } = scripted({
    strategy: { name: "odd", pick: (from) => ({ ...from[0]! }) },
  });
  const ready = selector.ready("greeter");
  registry.last.push(sync(record("1", "a"), record("2", "b")));
  await ready;
  assert.throws(
    () => selector.pick(pickContext("greeter")),
    /Strategy "odd" returned none of the 2 candidates/,
  );
  await selector[Symbol.asyncDispose]();
});

test("an unknown strategy and an idle time of 0 are errors", () => {
  const system = { clock: new VirtualClock(), random: seeded(1) };
  const registry = createMemoryRegistry({ system });
  assert.throws(() => createSelector({ registry, system, strategy: "best" }), TypeError);
  assert.throws(() => createSelector({ registry, system, idle: 0 }), RangeError);
});

test("the decision record lists the known nodes, what excluded each, and the picked one", async () => {
  const { registry, selector } = scripted({ filters: [byVersion("1")] });
  const ready = selector.ready("greeter");
  const both = [...record("1", "a").nodes, ...record("1", "b").nodes];
  registry.last.push(sync(record("1", "a", { nodes: both }), record("2", "c")));
  await ready;
  let decision: Decision | undefined;
  selector.pick({ ...pickContext("greeter"), tried: ["a"], explain: (made) => decision = made }).done({
    duration: 1,
  });
  assert.equal(decision!.picked, "b");
  assert.deepEqual(decision!.nodes.map(({ id, leftOutBy }) => [id, leftOutBy]), [
    ["a", "tried"],
    ["b", ""],
    ["c", "version=1"],
  ]);
  assert.match(
    formatDecision(decision!),
    /3 nodes known to the .* registry, picked by random\n {2}a .*: left out: tried\n {2}b .*: picked\n {2}c .*: left out: version=1/,
  );
  await selector[Symbol.asyncDispose]();
});

test("the decision record has the weights, and is made for a failed pick, too", async () => {
  const { registry, selector } = scripted({ weights: [byLabelWeight("zone", { eu: 0, us: 3 })] });
  const ready = selector.ready("greeter");
  const nodes = [["a", "eu"], ["b", "us"], ["c", "asia"]].map(([id, zone]) => {
    const [node] = record("1", id!).nodes;
    return { ...node!, metadata: { ...node!.metadata, zone: zone! } };
  });
  registry.last.push(sync(record("1", "a", { nodes })));
  await ready;
  let decision: Decision | undefined;
  const explain = (made: Decision) => decision = made;
  const { candidate } = selector.pick({ ...pickContext("greeter"), explain });
  assert.deepEqual(decision!.nodes.map(({ id, leftOutBy, weight }) => [id, leftOutBy, weight]), [
    ["a", "weight", 0],
    ["b", "", 3],
    ["c", "", 1],
  ]);
  assert.match(
    formatDecision(decision!),
    / {2}a .*, weight 0: left out: weight \(.+\)\n {2}b .*, weight 3: /,
  );
  assert.equal(decision!.picked, candidate.node.id);

  const nobody: Filter = { name: "nobody\nelse", keep: () => false };
  assert.throws(
    () => selector.pick({ ...pickContext("greeter"), filters: [nobody], explain }),
    /fits the call/,
  );
  assert.equal(decision!.picked, undefined);
  assert.deepEqual(decision!.nodes.map(({ leftOutBy }) => leftOutBy), Array(3).fill("nobody\nelse"));
  assert.equal(
    formatDecision(decision!).split("\n").length,
    4,
    "what a program says makes no lines of its own",
  );
  await selector[Symbol.asyncDispose]();
});

test("explain says which nodes may be picked and which are ejected, and counts as no pick", async () => {
  const { registry, selector } = scripted({ strategy: "roundrobin", ejection: { consecutiveFailures: 1 } });
  assert.equal(selector.explain(pickContext("greeter")).known, 0);
  const ready = selector.ready("greeter");
  const nodes = ["a", "b", "c"].flatMap((id) => record("1", id).nodes);
  registry.last.push(sync(record("1", "a", { nodes })));
  await ready;
  const failed = selector.pick(pickContext("greeter"));
  failed.done({ duration: 1, error: new MuonError("unavailable", "connection refused") });
  const { id } = failed.candidate.node;
  const next = () => {
    const pick = selector.pick(pickContext("greeter"));
    pick.done({ duration: 1 });
    return pick.candidate.node.id;
  };
  const first = next();
  const decision = selector.explain(pickContext("greeter"));
  assert.equal(decision.picked, undefined);
  assert.deepEqual(
    decision.nodes.map((node) => [node.id === id, node.leftOutBy, node.ejectedFor !== undefined]).sort(),
    [[false, "", false], [false, "", false], [true, "ejected", true]],
  );
  assert.notEqual(next(), first, "roundrobin goes on where it was");
  const nobody: Filter = { name: "nobody", keep: () => false };
  const refused = selector.explain({ ...pickContext("greeter"), filters: [nobody] });
  assert.deepEqual(refused.nodes.map(({ leftOutBy }) => leftOutBy), Array(3).fill("nobody"));
  assert.ok(selector.candidates("greeter").every(({ inflight }) => inflight === 0));
  await selector[Symbol.asyncDispose]();
});

for (const strategy of STRATEGY_NAMES) {
  test(`weights divide the calls under ${strategy}`, async () => {
    const { registry, selector } = scripted({ strategy, weights: [byOwnWeight()] });
    const ready = selector.ready("greeter");
    const weighed = (id: string, weight: string) => {
      const one = record("1", id);
      return {
        ...one,
        nodes: one.nodes.map((node) => ({ ...node, metadata: { ...node.metadata, weight } })),
      };
    };
    const heavy = weighed("heavy", "3");
    registry.last.push(sync({
      ...heavy,
      nodes: [...heavy.nodes, ...record("1", "light").nodes, ...weighed("spare", "0").nodes],
    }));
    await ready;
    const counts: Record<string, number> = { heavy: 0, light: 0, spare: 0 };
    for (let i = 0; i < 2_000; i++) {
      const pick = selector.pick(pickContext("greeter"));
      counts[pick.candidate.node.id]!++;
      pick.done({ duration: 1 });
    }
    assert.ok(counts.heavy! > 1_400 && counts.heavy! < 1_600, `heavy got ${counts.heavy} of 2000`);
    assert.equal(counts.spare, 0);
    const only = selector.pick({ ...pickContext("greeter"), tried: ["heavy", "light"] });
    assert.equal(only.candidate.node.id, "spare", "what weighs nothing serves when nobody else does");
    only.done({ duration: 1 });
    const own = selector.pick({
      ...pickContext("greeter"),
      weights: [{ name: "light", of: ({ node }) => node.id === "light" ? 1 : 0 }],
    });
    assert.equal(own.candidate.node.id, "light", "a call has weights of its own");
    own.done({ duration: 1 });
    await selector[Symbol.asyncDispose]();
  });
}

test("a weight must be a number from 0", () => {
  assert.throws(
    () => byLabelWeight("zone", { "eu-1": -1 }),
    /Weight of zone=eu-1 must be a number from 0: current value is -1/,
  );
});

test("the option ejection sets when nodes are ejected, and false disables it", async () => {
  const after = async (ejection: SelectorOptions["ejection"], failures: number) => {
    const { clock, registry, selector } = scripted(ejection === undefined ? {} : { ejection });
    const ready = selector.ready("greeter");
    registry.last.push(sync(record("1", "a")));
    await ready;
    const times: number[] = [];
    for (let i = 0; i < failures; i++) {
      const pick = selector.pick(pickContext("greeter"));
      pick.done({ duration: 1, error: new MuonError("unavailable", "down") });
      const { ejectedUntil } = pick.candidate;
      if (ejectedUntil === 0) continue;
      times.push(ejectedUntil - clock.now());
      await clock.advance(ejectedUntil - clock.now());
    }
    await selector[Symbol.asyncDispose]();
    return times;
  };
  assert.deepEqual(await after(undefined, 8), [5_000, 10_000, 20_000, 40_000, 60_000, 60_000]);
  assert.deepEqual(await after({ consecutiveFailures: 1, baseTime: 100, maxTime: 150 }, 3), [100, 150, 150]);
  assert.deepEqual(await after({ consecutiveFailures: 5 }, 5), [5_000]);
  assert.deepEqual(await after({ baseTime: 90_000 }, 4), [90_000, 90_000]);
  assert.deepEqual(await after(false, 1_000), []);
  for (
    const wrong of [{ consecutiveFailures: 0 }, { baseTime: 0 }, { baseTime: 2, maxTime: 1 }, {
      maxTime: NaN,
    }]
  ) {
    assert.throws(() => scripted({ ejection: wrong }), {
      name: "RangeError",
      message: /of ejection must be/,
    });
  }
});
