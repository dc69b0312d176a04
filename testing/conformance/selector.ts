/**
 * The conformance suites for strategies and selectors. Run them against your own plugins.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError, type MuonErrorOptions } from "../../runtime/base/model/errors.ts";
import { createMemoryRegistry } from "../../runtime/registry/memory/memory.ts";
import { type Random, seeded } from "../../runtime/base/system/random.ts";
import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import type {
  Candidate,
  Decision,
  Filter,
  Outcome,
  PickContext,
  Selector,
  Strategy,
} from "../../runtime/selector/selector.ts";
import { VirtualClock } from "../virtual_clock.ts";
import { ifApplicable, notApplicable } from "./not_applicable.ts";

/** Options of {@link testStrategy}. */
export interface StrategySuite {
  /** Name of the strategy. */
  readonly name: string;
  /** Creates the strategy. */
  readonly create: (random: Random) => Strategy;
  /** Whether equal, idle nodes get about the same number of calls. @default {true} */
  readonly even?: boolean;
}

const UNEVEN = "the strategy does not spread calls evenly";

/** Runs the suite of a strategy. */
export function testStrategy({ name, create, even = true }: StrategySuite): void {
  const call = pickContext("greeter");

  describe(`strategy ${name}`, () => {
    test("has its name", () => {
      assert.equal(create(seeded(1)).name, name);
    });

    test("returns one of the candidates, whatever their number", () => {
      const strategy = create(seeded(1));
      for (const count of [1, 5, 2, 100, 1, 3]) {
        const from = candidates(count);
        for (let i = 0; i < 50; i++) assert.ok(from.includes(strategy.pick(from, call)));
      }
    });

    test("does not change the list of candidates", () => {
      const from = Object.freeze(candidates(4));
      const before = [...from];
      const strategy = create(seeded(1));
      for (let i = 0; i < 20; i++) strategy.pick(from, call);
      assert.deepEqual(from, before);
    });

    test("picks the same nodes with the same random numbers", () => {
      const run = () => {
        const strategy = create(seeded(7));
        const from = candidates(5);
        return Array.from({ length: 100 }, () => strategy.pick(from, call).node.id);
      };
      assert.deepEqual(run(), run());
    });

    test(
      "picks every node of a service while another service is called",
      ifApplicable(() => {
        const strategy = create(seeded(3));
        const from = candidates(4);
        const seen = new Set<string>();
        for (let i = 0; i < 400; i++) {
          seen.add(strategy.pick(from, call).node.id);
          strategy.pick(from, pickContext("other"));
        }
        if (!even) notApplicable(UNEVEN);
        assert.equal(seen.size, 4);
      }),
    );

    test(
      "gives equal nodes about the same number of calls",
      ifApplicable(() => {
        if (!even) notApplicable(UNEVEN);
        const strategy = create(seeded(11));
        const from = candidates(4);
        const counts = new Map<string, number>();
        for (let i = 0; i < 4_000; i++) {
          const { id } = strategy.pick(from, call).node;
          counts.set(id, (counts.get(id) ?? 0) + 1);
        }
        for (const { node } of from) {
          const count = counts.get(node.id) ?? 0;
          assert.ok(count > 800 && count < 1_200, `${node.id} got ${count} of 4000`);
        }
      }),
    );
  });
}

/** What {@link testSelector} passes to a selector. */
export interface SelectorParts {
  /** Registry that lists the nodes. */
  readonly registry: Registry;
  /** Clock and random numbers. */
  readonly system: { readonly clock: VirtualClock; readonly random: Random };
  /** Filters for every call. */
  readonly filters: readonly Filter[];
}

/** Options of {@link testSelector}. */
export interface SelectorSuite {
  /** Name of the implementation. */
  readonly name: string;
  /** Creates the selector. */
  readonly create: (parts: SelectorParts) => Selector;
}

/** Runs the suite of a selector. */
export function testSelector({ name, create }: SelectorSuite): void {
  const run = (title: string, body: (mesh: Mesh) => Promise<void>, filters: readonly Filter[] = []) =>
    test(title, async () => {
      const clock = new VirtualClock();
      const system = { clock, random: seeded(5) };
      const registry = createMemoryRegistry({ system });
      const selector = create({ registry, system, filters });
      try {
        await body({ clock, registry, selector });
      } finally {
        await selector[Symbol.asyncDispose]();
        await registry[Symbol.asyncDispose]();
      }
    });

  describe(`selector ${name}`, () => {
    run("a call to a service without nodes fails with unavailable", async ({ registry, selector }) => {
      await registry.register(record("1", "a", { name: "other" }), { ttl: MINUTE });
      await selector.ready("greeter");
      const error = refused(() => selector.pick(pickContext("greeter")));
      assert.equal(error.status, "unavailable");
      assert.equal(error.notProcessed, true);
      assert.match(error.detail, /"greeter"/);
    });

    run("a new service is found by the next call", async ({ registry, selector }) => {
      await selector.ready("greeter");
      refused(() => selector.pick(pickContext("greeter")));
      await registry.register(record("1", "a"), { ttl: MINUTE });
      await selector.ready("greeter");
      assert.equal(use(selector), "a");
    });

    run("a known service needs no waiting", async ({ registry, selector }) => {
      await registry.register(record("1", "a"), { ttl: MINUTE });
      const first = selector.ready("greeter");
      assert.ok(first instanceof Promise);
      await first;
      assert.equal(selector.ready("greeter"), undefined);
      assert.deepEqual(selector.candidates("greeter").map(({ node }) => node.id), ["a"]);
      assert.deepEqual(selector.candidates("other"), []);
    });

    run("new, moved and removed nodes are noticed", async ({ clock, registry, selector }) => {
      await registry.register(record("1", "a"), { ttl: MINUTE });
      await selector.ready("greeter");
      await registry.register(record("2", "b"), { ttl: MINUTE });
      await clock.advance(0);
      assert.deepEqual(all(selector), ["a", "b"]);
      await registry.register(record("2", "b", {}, "127.0.0.1:99"), { ttl: MINUTE });
      await clock.advance(0);
      assert.equal(selector.candidates("greeter")[1]?.node.address, "127.0.0.1:99");
      await registry.deregister(record("1", "a"));
      await clock.advance(0);
      assert.deepEqual(all(selector), ["b"]);
      await registry.deregister(record("2", "b", {}, "127.0.0.1:99"));
      await clock.advance(0);
      assert.equal(refused(() => selector.pick(pickContext("greeter"))).status, "unavailable");
      await registry.register(record("3", "c"), { ttl: MINUTE });
      await selector.ready("greeter");
      assert.deepEqual(all(selector), ["c"]);
    });

    run("a node that refuses a call is ejected at once if there is another", async (mesh) => {
      const { registry, selector } = mesh;
      await registry.register(record("1", "a"), { ttl: MINUTE });
      await selector.ready("greeter");
      const refusal = new MuonError("unavailable", "connection refused", { notProcessed: true });
      const tried = pickContext("greeter", { tried: ["a"] });
      selector.pick(pickContext("greeter")).done({ duration: 1, error: refusal });
      assert.equal(selector.candidates("greeter")[0]!.ejectedUntil, 0, "it is the only one");
      assert.equal(selector.untried(tried), false);

      await registry.register(record("1", "b"), { ttl: MINUTE });
      await selector.refresh("greeter");
      assert.equal(selector.untried(tried), true);
      until(selector, "a").done({ duration: 1, error: refusal });
      for (let i = 0; i < 50; i++) assert.equal(use(selector), "b");
    });

    run(
      "filters of a call exclude nodes, and the error says which filter excluded which node",
      async ({ registry, selector }) => {
        await registry.register(record("1", "a"), { ttl: MINUTE });
        await registry.register(record("2", "b"), { ttl: MINUTE });
        await selector.ready("greeter");
        const two: Filter = { name: "second", keep: ({ service }) => service.version === "2" };
        for (let i = 0; i < 20; i++) assert.equal(use(selector, { filters: [two] }), "b");
        const none: Filter = { name: "nobody-at-all", keep: () => false };
        const error = refused(() => selector.pick(pickContext("greeter", { filters: [two, none] })));
        assert.equal(error.status, "unavailable");
        assert.equal(error.notProcessed, true);
        assert.match(error.detail, /second.*a at.*nobody-at-all.*b at/s);
        assert.equal(error.details?.length, 1);
        assert.deepEqual(JSON.parse(JSON.stringify(error.details![0]!.value)).known, 2);
      },
    );

    run("the selector's own filters apply to every call", async ({ registry, selector }) => {
      await registry.register(record("1", "a"), { ttl: MINUTE });
      await registry.register(record("2", "b"), { ttl: MINUTE });
      await selector.ready("greeter");
      for (let i = 0; i < 20; i++) assert.equal(use(selector), "b");
    }, [{ name: "second", keep: ({ service }) => service.version === "2" }]);

    run(
      "a node that a call has tried is picked again only if no other is left",
      async ({ registry, selector }) => {
        for (const id of ["a", "b", "c"]) await registry.register(record("1", id), { ttl: MINUTE });
        await selector.ready("greeter");
        for (let i = 0; i < 20; i++) assert.equal(use(selector, { tried: ["a", "c"] }), "b");
        assert.ok(["a", "b", "c"].includes(use(selector, { tried: ["a", "b", "c"] })));
      },
    );

    run(
      "of the nodes of one version, a call goes to those that have its endpoint",
      async ({ registry, selector }) => {
        const bye = { name: "Greeter.Bye", request: null, response: null, metadata: {} };
        await registry.register(record("1", "a"), { ttl: MINUTE });
        await registry.register(record("1", "b", { endpoints: [bye] }), { ttl: MINUTE });
        await selector.ready("greeter");
        for (let i = 0; i < 20; i++) {
          assert.equal(use(selector, { endpoint: "Greeter.Hello" }), "a");
          assert.equal(use(selector, { endpoint: "Greeter.Bye" }), "b");
        }
      },
    );

    run(
      "nodes that list the endpoint are preferred, and others serve if there are none",
      async ({ registry, selector }) => {
        const bye = { name: "Greeter.Bye", request: null, response: null, metadata: {} };
        await registry.register(record("1", "a"), { ttl: MINUTE });
        await registry.register(record("2", "b", { endpoints: [bye] }), { ttl: MINUTE });
        await selector.ready("greeter");
        for (let i = 0; i < 20; i++) {
          assert.equal(use(selector, { endpoint: "Greeter.Bye" }), "b");
          assert.equal(use(selector, { endpoint: "Greeter.Bye", tried: ["b"] }), "b");
        }
        const first: Filter = { name: "first", keep: ({ service }) => service.version === "1" };
        assert.equal(use(selector, { endpoint: "Greeter.Bye", filters: [first] }), "a");
        const seen = new Set(
          Array.from({ length: 100 }, () => use(selector, { endpoint: "Greeter.Nowhere" })),
        );
        assert.equal(seen.size, 2);
      },
    );

    run("candidates have their calls in flight and latency", async ({ clock, registry, selector }) => {
      await registry.register(record("1", "a"), { ttl: 100 * MINUTE });
      await selector.ready("greeter");
      const [candidate] = selector.candidates("greeter");
      const picks = [1, 2, 3].map(() => selector.pick(pickContext("greeter")));
      assert.equal(candidate!.inflight, 3);
      picks[0]!.done({ duration: 40 });
      picks[0]!.done({ duration: 40 });
      assert.equal(candidate!.inflight, 2);
      assert.equal(candidate!.latency, 40);
      await clock.advance(MINUTE);
      picks[1]!.done({ duration: 10 });
      assert.ok(candidate!.latency > 10 && candidate!.latency < 11);
      picks[2]!.done({ duration: 0, error: new MuonError("unavailable", "gone") });
      assert.equal(candidate!.inflight, 0);
    });

    run(
      "a call may use another strategy, by name or as an object, and the decision record names it",
      async (mesh) => {
        const { registry, selector } = mesh;
        for (const id of ["a", "b", "c"]) await registry.register(record("1", id), { ttl: MINUTE });
        await selector.ready("greeter");
        const last: Strategy = { name: "last", pick: (from) => from[from.length - 1]! };
        let strategy: string | undefined;
        const explain = (decision: Decision) => strategy = decision.strategy;
        for (let i = 0; i < 10; i++) assert.equal(use(selector, { strategy: last, explain }), "c");
        assert.equal(strategy, "last");
        const turns = Array.from({ length: 6 }, () => use(selector, { strategy: "roundrobin", explain }));
        assert.equal(new Set(turns.slice(0, 3)).size, 3);
        assert.deepEqual(turns.slice(3), turns.slice(0, 3), "it remembers whose turn it is");
        assert.equal(strategy, "roundrobin");
        const error = refused(() => selector.pick(pickContext("greeter", { strategy: "best" })));
        assert.equal(error.status, "invalid_argument");
        assert.match(error.detail, /one of random, roundrobin, leastconn, p2c: current value is "best"/);
      },
    );

    run(
      "a call with ejection false may go to an ejected node, and brings it back if it succeeds",
      async ({ registry, selector }) => {
        for (const id of ["bad", "good"]) await registry.register(record("1", id), { ttl: 100 * MINUTE });
        await selector.ready("greeter");
        await fail(selector, "bad", 3);
        for (let i = 0; i < 50; i++) assert.equal(use(selector), "good");
        const [bad] = selector.candidates("greeter");
        const seen = new Set(
          Array.from({ length: 50 }, () => use(selector, { ejection: false, strategy: "random" })),
        );
        assert.equal(seen.size, 2);
        assert.ok(bad!.ejectedUntil > 0);
        for (let i = 0; i < 50; i++) {
          selector.pick(pickContext("greeter", { ejection: false, strategy: "random" })).done({
            duration: 1,
          });
        }
        assert.equal(bad!.ejectedUntil, 0);
      },
    );

    run(
      "a node that fails is ejected, probed by one call when the time is over, and comes back",
      async (mesh) => {
        const { clock, registry, selector } = mesh;
        for (const id of ["bad", "good"]) await registry.register(record("1", id), { ttl: 100 * MINUTE });
        await selector.ready("greeter");
        await fail(selector, "bad", 3);
        const bad = selector.candidates("greeter").find(({ node }) => node.id === "bad")!;
        assert.ok(bad.ejectedUntil > clock.now());
        for (let i = 0; i < 50; i++) assert.equal(use(selector), "good");

        const first = bad.ejectedUntil - clock.now();
        await clock.advance(first);
        const probe = until(selector, "bad");
        for (let i = 0; i < 50; i++) assert.equal(use(selector), "good");
        probe.done({ duration: 1, error: new MuonError("unavailable", "still gone") });
        const second = bad.ejectedUntil - clock.now();
        assert.ok(second > first, `${second} must be longer than ${first}`);
        for (let i = 0; i < 50; i++) assert.equal(use(selector), "good");

        await clock.advance(second);
        until(selector, "bad").done({ duration: 1 });
        assert.equal(bad.ejectedUntil, 0);
        until(selector, "good").done({ duration: 1 });
        const seen = new Set(Array.from({ length: 100 }, () => use(selector)));
        assert.equal(seen.size, 2);
      },
    );

    run(
      "a node whose port belongs to another service is ejected, and comes back when it serves again",
      async (mesh) => {
        const { clock, registry, selector } = mesh;
        for (const id of ["a", "b"]) await registry.register(record("1", id), { ttl: 100 * MINUTE });
        await selector.ready("greeter");
        const stranger = (id = "muon.server") =>
          new MuonError("unimplemented", "not served here", { id, code: 404, notProcessed: true });
        for (let i = 0; i < 5; i++) until(selector, "a").done({ duration: 1, error: stranger("greeter") });
        const [candidate] = selector.candidates("greeter");
        assert.equal(candidate!.ejectedUntil, 0, "an endpoint that the service does not have");
        until(selector, "a").done({ duration: 1, error: stranger() });
        const first = candidate!.ejectedUntil - clock.now();
        assert.ok(first > 0);
        for (let i = 0; i < 50; i++) assert.equal(use(selector), "b");
        await clock.advance(first);
        until(selector, "a").done({ duration: 1, error: stranger() });
        const second = candidate!.ejectedUntil - clock.now();
        assert.ok(second > first, `${second} must be longer than ${first}`);
        await clock.advance(second);
        until(selector, "a").done({ duration: 1 });
        assert.equal(candidate!.ejectedUntil, 0);
      },
    );

    run("all nodes are picked if all are ejected", async ({ registry, selector }) => {
      for (const id of ["a", "b"]) await registry.register(record("1", id), { ttl: MINUTE });
      await selector.ready("greeter");
      await fail(selector, "a", 3);
      await fail(selector, "b", 3);
      const seen = new Set(Array.from({ length: 100 }, () => use(selector)));
      assert.equal(seen.size, 2);
    });

    run(
      "errors of handlers and cancelled calls eject no node",
      async ({ registry, selector }) => {
        for (const id of ["a", "b"]) await registry.register(record("1", id), { ttl: MINUTE });
        await selector.ready("greeter");
        for (const status of ["not_found", "internal", "invalid_argument", "canceled"] as const) {
          await fail(selector, "a", 5, { status });
          assert.equal(selector.candidates("greeter")[0]!.ejectedUntil, 0, status);
        }
        for (const status of ["unavailable", "deadline_exceeded"] as const) {
          await fail(selector, "a", 5, { status, answered: true });
          assert.equal(selector.candidates("greeter")[0]!.ejectedUntil, 0, `${status}, which the node says`);
        }
        await fail(selector, "a", 2);
        until(selector, "a").done({ duration: 1 });
        await fail(selector, "a", 2);
        assert.equal(selector.candidates("greeter")[0]!.ejectedUntil, 0);
      },
    );

    run("a signal ends only its own call's waiting", async ({ registry, selector }) => {
      await registry.register(record("1", "a"), { ttl: MINUTE });
      const controller = new AbortController();
      const one = selector.ready("greeter", { signal: controller.signal });
      const other = selector.ready("greeter");
      controller.abort(new Error("enough"));
      await assert.rejects(one!, /enough/);
      await other;
      assert.equal(use(selector), "a");
    });

    run("a disposed selector leaves no timer and no watch", async ({ clock, registry, selector }) => {
      await registry.register(record("1", "a"), { ttl: MINUTE });
      await selector.ready("greeter");
      await selector[Symbol.asyncDispose]();
      await registry[Symbol.asyncDispose]();
      assert.equal(clock.pending, 0);
      await assert.rejects(async () => await selector.ready("greeter"), { status: "failed_precondition" });
      const late = refused(() => selector.pick(pickContext("greeter")));
      assert.equal(late.status, "failed_precondition", "that nobody is known is not what is wrong");
    });
  });
}

interface Mesh {
  readonly clock: VirtualClock;
  readonly registry: Registry;
  readonly selector: Selector;
}

const MINUTE = 60_000;

/** Creates the context of a call that needs a node. */
export function pickContext(service: string, context: Partial<PickContext> = {}): PickContext {
  return { service, endpoint: "Greeter.Hello", filters: [], tried: [], ...context };
}

/** Creates a record with one node. */
export function record(
  version: string,
  id: string,
  service: Partial<ServiceRecord> = {},
  address = "127.0.0.1:4000",
): ServiceRecord {
  return {
    name: "greeter",
    version,
    metadata: {},
    endpoints: [{ name: "Greeter.Hello", request: null, response: null, metadata: {} }],
    nodes: [{ id, address, metadata: {} }],
    ...service,
  };
}

/** Creates `count` idle candidates: `n0`, `n1` and so on. */
export function candidates(count: number): Candidate[] {
  return Array.from({ length: count }, (_, i) => {
    const service = record("1", `n${i}`);
    return { node: service.nodes[0]!, service, inflight: 0, latency: 0, ejectedUntil: 0 };
  });
}

/** Picks a node, ends the call at once, and returns the id of the node. */
export function use(
  selector: Selector,
  context: Partial<PickContext> = {},
  outcome: Outcome = { duration: 1 },
): string {
  const pick = selector.pick(pickContext("greeter", context));
  // A cancelled call says nothing about the node, so this pick does not affect later ones.
  pick.done(
    outcome.error === undefined ? { duration: 0, error: new MuonError("canceled", "looked") } : outcome,
  );
  return pick.candidate.node.id;
}

function all(selector: Selector): string[] {
  return selector.candidates("greeter").map(({ node }) => node.id);
}

function until(selector: Selector, id: string): ReturnType<Selector["pick"]> {
  for (let i = 0; i < 1_000; i++) {
    const pick = selector.pick(pickContext("greeter", { strategy: "random" }));
    if (pick.candidate.node.id === id) return pick;
    pick.done({ duration: 0, error: new MuonError("canceled", "looked") });
  }
  assert.fail(`${id} was never picked`);
}

async function fail(
  selector: Selector,
  id: string,
  times: number,
  { status = "unavailable", ...options }: MuonErrorOptions & { readonly status?: MuonError["status"] } = {},
): Promise<void> {
  const only: Filter = { name: `only ${id}`, keep: ({ node }) => node.id === id };
  for (let i = 0; i < times; i++) {
    const pick = selector.pick(pickContext("greeter", { filters: [only] }));
    pick.done({ duration: 1, error: new MuonError(status, "failed", options) });
    await undefined;
  }
}

function refused(pick: () => unknown): MuonError {
  try {
    pick();
  } catch (error) {
    assert.ok(error instanceof MuonError);
    return error;
  }
  assert.fail("a node was picked where none should be");
}

// Declaration files need these names for inferred types.
export type { VirtualClock } from "../virtual_clock.ts";
