/**
 * The conformance suite for registries. Run it against your own registry.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Registry, renewOrRegister } from "../../runtime/registry/registry.ts";
import { LACKS } from "../../runtime/base/model/record/node_endpoints.ts";
import type { EndpointRecord, Node, ServiceRecord } from "../../runtime/base/model/record/record.ts";
import { shape, watching } from "./registry_watching.ts";
import { ifApplicable, notApplicable } from "./not_applicable.ts";

export { type ReadOnlyRegistryHarness, testReadOnlyRegistry } from "./registry_read_only.ts";

/** Two registries that share a backend, as in two processes. Disposing the harness disposes both. */
export interface RegistryHarness extends AsyncDisposable {
  /** The registry that registers services. */
  readonly here: Registry;
  /** The registry that looks services up. */
  readonly there: Registry;
  /** Lets `ms` milliseconds pass, on a virtual clock or by waiting, and finishes the I/O that is due by then. */
  advance(ms: number): Promise<void>;
  /** Makes the server learn that the process of `here` has ended. Only for the lifetime `process`. @default {disposes `here`} */
  end?(): Promise<void>;
}

/** Options of {@link testRegistry}. */
export interface RegistrySuite {
  /** Name of the implementation. */
  readonly name: string;
  /** Creates a harness with an empty backend. */
  readonly create: () => Promise<RegistryHarness> | RegistryHarness;
  /** Shortest time to live that the implementation supports, in ms. @default {1000} */
  readonly ttl?: number;
  /**
   * What ends a node. `process`: it stays without renewals until its process has ended, and `detached` is refused.
   * @default {"ttl"}
   */
  readonly lifetime?: "ttl" | "process";
  /**
   * Whether the implementation can store a service with this name. It must reject others with a RangeError.
   * @default {it can store every name}
   */
  readonly holds?: (name: string) => boolean;
  /** Why the suite cannot run here, such as a server that is not installed. @default {false: it runs} */
  readonly skip?: string | false;
}

const MINUTE = 60_000;

/**
 * Runs the suite.
 *
 * @example
 * ```ts
 * testRegistry({ name: "memory", create: () => harness });
 * ```
 */
export function testRegistry(suite: RegistrySuite): void {
  const run = (title: string, body: (harness: RegistryHarness) => Promise<void>) =>
    test(title, { skip: suite.skip ?? false }, async () => {
      const harness = await suite.create();
      try {
        await body(harness);
      } finally {
        await harness[Symbol.asyncDispose]();
      }
    });

  const lacking = (reason: string): typeof run => (title) =>
    test(title, { skip: suite.skip ?? false }, ifApplicable(() => notApplicable(reason)));
  const expiring = suite.lifetime === "process" ? lacking("a node ends with its process") : run;
  const lasting = suite.lifetime === "process" ? run : lacking("a node ends with its time to live");

  describe(`registry ${suite.name}`, () => {
    lasting("a node stays without renewals, and is gone when its process has ended", async (harness) => {
      const { here, there } = harness;
      const ttl = suite.ttl ?? 1_000;
      await here.register(greeter("1.0.0", "a"), { ttl });
      await using watch = watching(harness, there, "greeter");
      await harness.advance(2 * ttl);
      await watch.until(() => watch.events.length > 0);
      assert.deepEqual(shape(watch.records), ["1.0.0: a"]);
      assert.equal(await here.renew?.(greeter("1.0.0", "a"), { ttl }) ?? true, true);
      await (harness.end?.() ?? here[Symbol.asyncDispose]());
      await watch.until(() => watch.records.length === 0);
    });

    lasting("a record that should outlive its process is refused", async ({ here, there }) => {
      const registering = here.register(greeter("1.0.0", "a"), { ttl: MINUTE, detached: true });
      await assert.rejects(registering, { status: "unimplemented" });
      assert.deepEqual(await there.listServices(), []);
    });

    run("getService returns nothing for an unknown service", async ({ there }) => {
      assert.deepEqual(await there.getService("nobody"), []);
      assert.deepEqual(await there.listServices(), []);
    });

    run("one process finds the whole record that another one registered", async ({ here, there }) => {
      const record = greeter("1.0.0", "a");
      await here.register(record, { ttl: MINUTE });
      assert.deepEqual(plain(await there.getService("greeter")), [plain(record)]);
      assert.deepEqual(plain(await there.listServices()), [{ name: "greeter", version: "1.0.0" }]);
    });

    run("a record is stored under its service, version and node id", async ({ here, there }) => {
      await here.register(greeter("1.0.0", "b"), { ttl: MINUTE });
      await here.register(greeter("1.0.0", "a"), { ttl: MINUTE });
      await here.register(greeter("2.0.0", "a"), { ttl: MINUTE });
      await here.register({ ...greeter("1.0.0", "a"), name: "other" }, { ttl: MINUTE });
      assert.deepEqual(shape(await there.getService("greeter")), ["1.0.0: a b", "2.0.0: a"]);
      assert.deepEqual(shape(await there.getService("other")), ["1.0.0: a"]);
      assert.deepEqual(
        (await there.listServices()).map(({ name, version }) => `${name} ${version}`).sort(),
        ["greeter 1.0.0", "greeter 2.0.0", "other 1.0.0"],
      );
      await here.deregister(greeter("1.0.0", "a"));
      assert.deepEqual(shape(await there.getService("greeter")), ["1.0.0: b", "2.0.0: a"]);
    });

    run(
      "service names with slashes, dots, newlines or 300 characters work, or are rejected",
      async ({ here, there }) => {
        const names = [
          "../../etc/passwd",
          "a/b",
          "A",
          "a",
          "ü".repeat(90),
          "x".repeat(300),
          ".",
          "con",
          "a\nb",
          "__proto__",
        ];
        const held = names.filter((name) => suite.holds?.(name) ?? true);
        for (const [index, name] of names.entries()) {
          const registered = here.register({ ...greeter("1", `n${index}`), name }, { ttl: MINUTE });
          if (held.includes(name)) await registered;
          else await assert.rejects(registered, RangeError, `service ${name}`);
        }
        for (const [index, name] of names.entries()) {
          const expected = held.includes(name) ? [`1: n${index}`] : [];
          assert.deepEqual(shape(await there.getService(name)), expected, `service ${name}`);
        }
        assert.equal((await there.listServices()).length, held.length);
      },
    );

    run("registering a node again replaces it", async ({ here, there }) => {
      await here.register(greeter("1.0.0", "a"), { ttl: MINUTE });
      const moved = greeter("1.0.0", "a", { address: "127.0.0.1:9999" });
      await here.register(moved, { ttl: MINUTE });
      assert.deepEqual(plain(await there.getService("greeter")), [plain(moved)]);
    });

    run("deregistering an unknown node does nothing", async ({ here, there }) => {
      await here.register(greeter("1.0.0", "a"), { ttl: MINUTE });
      await here.deregister(greeter("1.0.0", "z"));
      await here.deregister({ ...greeter("1.0.0", "a"), name: "nobody" });
      assert.deepEqual(shape(await there.getService("greeter")), ["1.0.0: a"]);
    });

    expiring("a node expires unless it is renewed", async ({ here, there, advance }) => {
      const ttl = suite.ttl ?? 1_000;
      await here.register(greeter("1.0.0", "dies"), { ttl });
      await here.register(greeter("1.0.0", "lives"), { ttl });
      assert.deepEqual(shape(await there.getService("greeter")), ["1.0.0: dies lives"]);
      for (let i = 0; i < 6; i++) {
        await advance(ttl / 3);
        await renewOrRegister(here, greeter("1.0.0", "lives"), { ttl });
      }
      assert.deepEqual(shape(await there.getService("greeter")), ["1.0.0: lives"]);
      await advance(2 * ttl);
      assert.deepEqual(shape(await there.getService("greeter")), []);
      assert.deepEqual(await there.listServices(), []);
    });

    run("register rejects an invalid time to live and a record without name or nodes", async ({ here }) => {
      const record = greeter("1.0.0", "a");
      await assert.rejects(here.register(record, { ttl: 0 }), RangeError);
      await assert.rejects(here.register(record, { ttl: Number.NaN }), RangeError);
      await assert.rejects(here.register(record, { ttl: Infinity }), RangeError);
      await assert.rejects(here.register({ ...record, nodes: [] }, { ttl: 1 }), TypeError);
      await assert.rejects(here.register({ ...record, name: "" }, { ttl: 1 }), TypeError);
      assert.deepEqual(await here.listServices(), []);
    });

    run("changing a registered or returned record does not change the registry", async ({ here, there }) => {
      const metadata: Record<string, string> = { zone: "a" };
      await here.register({ ...greeter("1.0.0", "a"), metadata }, { ttl: MINUTE });
      metadata.zone = "changed";
      const found = await there.getService("greeter");
      assert.equal(found[0]!.metadata.zone, "a");
      found.length = 0;
      assert.equal((await there.getService("greeter")).length, 1);
    });

    run("an aborted signal ends a lookup", async ({ there }) => {
      const signal = AbortSignal.abort(new Error("enough"));
      await assert.rejects(there.getService("greeter", { signal }), /enough/);
      await assert.rejects(there.listServices({ signal }), /enough/);
    });

    run("a watch begins with the current records and then gets each change", async (harness) => {
      const { here, there } = harness;
      await here.register(greeter("1.0.0", "a"), { ttl: MINUTE });
      await using watch = watching(harness, there, "greeter");
      await watch.until(() => watch.events.length > 0);
      assert.equal(watch.events[0]!.type, "sync");
      assert.deepEqual(shape(watch.records), ["1.0.0: a"]);

      await here.register(greeter("1.0.0", "b"), { ttl: MINUTE });
      await watch.until(() => shape(watch.records)[0] === "1.0.0: a b");
      await here.register(greeter("2.0.0", "c"), { ttl: MINUTE });
      await watch.until(() => watch.records.length === 2);
      const renamed = greeter("2.0.0", "c", { address: "127.0.0.1:9999" });
      await here.register(renamed, { ttl: MINUTE });
      await watch.until(() => watch.records[1]?.nodes[0]?.address === "127.0.0.1:9999");
      await here.deregister(greeter("1.0.0", "a"));
      await watch.until(() => shape(watch.records)[0] === "1.0.0: b");
      await here.deregister(renamed);
      await watch.until(() => watch.records.length === 1);
      assert.deepEqual(plain(watch.records), plain(await there.getService("greeter")));
    });

    run("a watch of an empty registry begins with an empty sync", async (harness) => {
      await using watch = watching(harness, harness.there, undefined);
      await watch.until(() => watch.events.length > 0);
      assert.deepEqual(watch.events[0], { type: "sync", services: [] });
    });

    run(
      "a watch of one service gets only its events, and a watch of all gets every event",
      async (harness) => {
        await using one = watching(harness, harness.there, "greeter");
        await using all = watching(harness, harness.there, undefined);
        await one.until(() => one.events.length > 0);
        await all.until(() => all.events.length > 0);
        await harness.here.register({ ...greeter("1", "x"), name: "other" }, { ttl: MINUTE });
        await harness.here.register(greeter("1", "a"), { ttl: MINUTE });
        await one.until(() => one.records.length === 1);
        await all.until(() => all.records.length === 2);
        assert.deepEqual(one.names(), ["greeter"]);
        assert.deepEqual(all.names(), ["greeter", "other"]);
      },
    );

    run("a watch gets no event when a node is renewed, or registered again unchanged", async (harness) => {
      const { here, there } = harness;
      const ttl = 3 * (suite.ttl ?? 1_000);
      const record = greeter("1.0.0", "a");
      await here.register(record, { ttl });
      await using watch = watching(harness, there, "greeter");
      await watch.until(() => watch.events.length > 0);
      for (let i = 0; i < 4; i++) {
        await harness.advance(ttl / 9);
        if (i === 2) await here.register(record, { ttl });
        else await renewOrRegister(here, record, { ttl });
      }
      await here.register(greeter("1.0.0", "last"), { ttl });
      await watch.until(() => shape(watch.records)[0] === "1.0.0: a last");
      const changes = watch.events.filter(({ type }) => type !== "sync");
      assert.deepEqual(changes.map((event) => event.type), ["create"]);
    });

    expiring(
      "a node that stops renewing is gone when its time to live ends, and back with its next renewal",
      async (harness) => {
        const { here, there } = harness;
        const ttl = suite.ttl ?? 1_000;
        const record = greeter("1.0.0", "a");
        await here.register(record, { ttl });
        await using watch = watching(harness, there, "greeter");
        await watch.until(() => watch.records.length === 1);
        await harness.advance(ttl / 3);
        await renewOrRegister(here, record, { ttl });
        await watch.until(() => watch.records.length === 0);
        assert.deepEqual(await there.getService("greeter"), []);
        await renewOrRegister(here, record, { ttl });
        assert.deepEqual(shape(await there.getService("greeter")), ["1.0.0: a"]);
        await watch.until(() => watch.records.length === 1);
      },
    );

    run("a watch gets an event when endpoints change", async (harness) => {
      const { here, there } = harness;
      await here.register(greeter("1.0.0", "a"), { ttl: MINUTE });
      await using watch = watching(harness, there, "greeter");
      await watch.until(() => watch.records.length === 1);
      const more = {
        ...greeter("1.0.0", "a"),
        endpoints: [endpoint("Greeter.Hello"), endpoint("Greeter.Bye")],
      };
      await here.register(more, { ttl: MINUTE });
      await watch.until(() => watch.records[0]?.endpoints.length === 2);
    });

    run("nodes of one version say which endpoints only the others have", async (harness) => {
      const { here, there } = harness;
      const other = {
        ...greeter("1.0.0", "b", { address: "127.0.0.1:4001" }),
        endpoints: [endpoint("Greeter.Bye")],
      };
      await here.register(greeter("1.0.0", "a"), { ttl: MINUTE });
      await using watch = watching(harness, there, "greeter");
      const lacking = () =>
        watch.records[0]?.nodes.map(({ metadata }) => metadata[LACKS] ?? "nothing").join();
      await here.register(other, { ttl: MINUTE });
      await watch.until(() => lacking() === "Greeter.Bye,Greeter.Hello");
      await here.deregister(other);
      await watch.until(() => lacking() === "nothing");
    });

    run("a watch ends with its signal, and when its loop is left", async ({ there }) => {
      const controller = new AbortController();
      const waiting = (async () => {
        for await (const _ of there.watch({ signal: controller.signal }));
      })();
      controller.abort();
      await waiting;
      for await (const event of there.watch({ service: "greeter" })) {
        assert.equal(event.type, "sync");
        break;
      }
      for await (const _ of there.watch({ signal: AbortSignal.abort() })) {
        assert.fail("a watch with an aborted signal has no event");
      }
    });

    run("disposing a registry ends its own watches and no others", async ({ here, there }) => {
      const watches = [here, there].map(async (registry) => {
        for await (const _ of registry.watch());
      });
      await there[Symbol.asyncDispose]();
      await watches[1];
      await here.register(greeter("1.0.0", "a"), { ttl: MINUTE });
      await here[Symbol.asyncDispose]();
      await watches[0];
      await assert.rejects(here.register(greeter("1.0.0", "a"), { ttl: MINUTE }));
      await there[Symbol.asyncDispose]();
    });
  });
}

/** Two registries that share a store. Each watches the store by polling it. */
export interface StoredRegistryHarness extends RegistryHarness {
  /** Moves the wall clock forward by `ms` milliseconds, or back if `ms` is negative. */
  jump(ms: number): void;
  /** Makes every read of the store fail with this error. `undefined` ends that. */
  fail(error: Error | undefined): void;
  /** The log lines of `there`. Each begins with its level. */
  readonly lines: readonly string[];
}

/**
 * Runs additional tests for a registry over a shared store. Other processes write to the store with their own clocks,
 * and the store may be unreachable. Run {@link testRegistry}, too.
 *
 * @param suite `create`: creates a harness with an empty store and a virtual clock.
 */
export function testStoredRegistry(suite: {
  readonly name: string;
  readonly create: () => Promise<StoredRegistryHarness> | StoredRegistryHarness;
}): void {
  const run = (title: string, body: (harness: StoredRegistryHarness) => Promise<void>) =>
    test(title, async () => {
      const harness = await suite.create();
      try {
        await body(harness);
      } finally {
        await harness[Symbol.asyncDispose]();
      }
    });
  const nodes = async ({ there }: RegistryHarness) =>
    (await there.getService("greeter")).flatMap((record) => record.nodes.map(({ id }) => id));
  const DAY = 86_400_000;

  describe(`registry ${suite.name}, as a store`, () => {
    run(
      "an unreachable store leaves watches with the last records, and `away` says for how long",
      async (harness) => {
        const { here, there, lines, advance, fail } = harness;
        await here.register(greeter("1", "a"), { ttl: 2 * MINUTE });
        await using watch = watching(harness, there, "greeter");
        await watch.until(() => watch.events.length > 0);
        fail(new Error("stale handle"));
        await advance(5_000);
        assert.deepEqual(watch.events.map(({ type }) => type), ["sync"]);
        assert.equal(lines.filter((line) => line.startsWith("warn")).length, 1, lines.join(""));
        assert.ok(there.away! > 3_000 && there.away! <= 5_000, `${there.away} ms`);
        await assert.rejects(there.getService("greeter"), /unavailable.*stale handle/);
        fail(undefined);
        await advance(1_000);
        assert.equal(there.away, 0);
        assert.equal(lines.filter((line) => line.startsWith("info")).length, 1, lines.join(""));
        await here.register(greeter("1", "b"), { ttl: MINUTE });
        await watch.until(() => watch.events.length > 1);
        assert.deepEqual(watch.events.map(({ type }) => type), ["sync", "create"]);
      },
    );

    for (const ms of [-DAY, DAY]) {
      run(
        `a wall clock that jumps by ${ms} ms removes no live node, and keeps no dead one`,
        async (harness) => {
          const { here, there, advance, jump } = harness;
          await here.register(greeter("1", "a"), { ttl: MINUTE });
          await using watch = watching(harness, there, "greeter");
          await watch.until(() => watch.records.length === 1);
          jump(ms);
          for (let i = 0; i < 6; i++) {
            await advance(20_000);
            await renewOrRegister(here, greeter("1", "a"), { ttl: MINUTE });
            assert.deepEqual(await nodes(harness), ["a"]);
          }
          const lost = () => watch.events.filter(({ type }) => type === "delete").length;
          assert.equal(lost(), 0);
          await advance(61_000);
          assert.equal(lost(), 1);
        },
      );
    }

    run(
      "a process that starts after the wall clock jumped forward sees a node at its next renewal",
      async (harness) => {
        const { here, there, advance, jump } = harness;
        await here.register(greeter("1", "a"), { ttl: MINUTE });
        jump(DAY);
        assert.deepEqual(await nodes(harness), []);
        assert.deepEqual(there.expired!("greeter"), { count: 1, age: DAY });
        assert.equal(there.expired!("users"), undefined);
        await advance(20_000);
        await renewOrRegister(here, greeter("1", "a"), { ttl: MINUTE });
        assert.deepEqual(await nodes(harness), ["a"]);
        assert.equal(there.expired!("greeter"), undefined);
      },
    );

    run("a record that the store has lost is back with its next renewal", async ({ here, there }) => {
      const record = greeter("1.0.0", "a");
      await here.register(record, { ttl: MINUTE });
      await there.deregister(record);
      assert.deepEqual(await there.getService("greeter"), []);
      await renewOrRegister(here, record, { ttl: MINUTE });
      assert.deepEqual(plain(await there.getService("greeter")), [plain(record)]);
    });

    run(
      "deregistering leaves a node that another process has registered at another address",
      async (harness) => {
        const { here, there } = harness;
        await here.register(greeter("1", "a"), { ttl: MINUTE });
        const moved = greeter("1", "a", { address: "127.0.0.1:9999" });
        await there.register(moved, { ttl: MINUTE });
        await here.deregister(greeter("1", "a"));
        assert.deepEqual(plain(await here.getService("greeter")), [plain(moved)]);
        await there.deregister(moved);
        assert.deepEqual(await nodes(harness), []);
      },
    );

    run("a process that has not read the store for long does not return expired nodes", async (harness) => {
      const { here, advance } = harness;
      await here.register(greeter("1", "a"), { ttl: 1_000 });
      assert.deepEqual(await nodes(harness), ["a"]);
      await advance(500);
      await renewOrRegister(here, greeter("1", "a"), { ttl: 1_000 });
      await advance(5_000);
      assert.deepEqual(await nodes(harness), []);
    });
  });
}

/** Creates a record of the service that the suite registers. */
export function greeter(version: string, id: string, node: Partial<Node> = {}): ServiceRecord {
  return {
    name: "greeter",
    version,
    metadata: { type: "helloworld" },
    endpoints: [endpoint("Greeter.Hello")],
    nodes: [{ id, address: "127.0.0.1:4000", metadata: { protocol: "mucp", muon: "muon.v1" }, ...node }],
  };
}

function endpoint(name: string): EndpointRecord {
  return {
    name,
    request: {
      name: "HelloRequest",
      type: "HelloRequest",
      values: [{ name: "name", type: "string", values: null }],
    },
    response: null,
    metadata: { member: "hello", idempotent: "true" },
  };
}

function plain(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value));
}
