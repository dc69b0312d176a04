/** Whom the page names for calls, events and failures. */
// test: own process
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service } from "../../mod.ts";
import { event, kv } from "../../os/mod.ts";
import type { Stats } from "../../plugin.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { createVirtualSystem, VirtualClock } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { runMuon } from "../../tests/support/command.ts";
import { readCommandLine } from "../process/command_line.ts";
import type { Update } from "./internal/model.ts";
import { MeshMonitor } from "./monitor.ts";
import { readStats } from "./stats.ts";
import { TrafficAggregator } from "./internal/traffic.ts";
import { testGateway } from "../../tests/support/gateway.ts";

@Service("orders")
class Orders {
  @Method({ http: "GET /orders" })
  list() {
    throw new Error("Failed query", { cause: new Error("no such table") });
  }
}

function virtualProcess() {
  const clock = new VirtualClock();
  const lines: string[] = [];
  const log = lineLogger((line) => lines.push(line));
  const options = {
    system: createVirtualSystem({ clock }),
    log,
    broker: "memory",
    settings: { kv: "memory:" },
  } as const;
  return { clock, lines, options };
}

test("pages get failed deliveries and the causes of errors, callers get no cause, and closing a page logs nothing", async () => {
  const { clock, lines, options } = virtualProcess();
  await using orders = createService({ ...options, name: "orders" }).handle(Orders);
  await orders.subscribe("paid", () => new Orders().list(), { everyNode: true, retry: { attempts: 1 } })
    .start();
  await using line = await readCommandLine([], {
    flags: {},
    system: options.system,
    code: { broker: "memory" },
  });
  await using monitor = new MeshMonitor(line);
  const updates: Update[] = [];
  const page = monitor.listen((update) => void updates.push(JSON.parse(update)));
  const advanceUntil = (isDone: () => boolean) =>
    until(async () => {
      await clock.advance(1_000);
      return isDone();
    });
  await advanceUntil(() => monitor.archive.logs.find({}).count > 0);
  // The first polls load modules in real time, so they end late, and the next one follows sooner than in a second.
  await advanceUntil(() => updates.length > 2 && updates.at(-1)!.time - updates.at(-3)!.time === 2_000);
  await assert.rejects(orders.call("orders", "Orders.List"), { detail: "Failed query" });
  await orders.publish("paid", {});
  const spans = () => updates.flatMap(({ traces = [] }) => traces).flatMap(({ spans }) => spans);
  await advanceUntil(() => spans().some(({ kind }) => kind === "consumer"));

  for (const side of ["server", "consumer"]) {
    assert.equal(spans().find(({ kind }) => kind === side)?.detail, "Failed query; caused by: no such table");
  }
  assert.deepEqual(updates.flatMap(({ points }) => points?.["orders events"] ?? []), [1, 1, null, null]);
  const failure = monitor.archive.logs.find({}).lines.find(({ message }) => message === "call failed");
  assert.match(failure!.fields, /^error\.cause\.message=no such table\n(?:.*\n)*error\.stack=/m);

  lines.length = 0;
  page[Symbol.dispose]();
  await clock.advance(10_000);
  assert.deepEqual(lines, []);
});

test("an event of an outbox counts for the process that wrote it, and not for the process that relays it", async () => {
  const { clock, options } = virtualProcess();
  await using orders = createService(options).handle(Orders);
  await orders.start();
  await orders.use(kv("totals", z.number())).set("1", 5, { publish: event("placed", 5) });
  await clock.advance(1_000);
  const { traffic: { published: [row] } } = await orders.call<Stats>("orders", "Debug.Stats");
  const once = { topic: "placed", requests: 1, errors: 0 };
  assert.deepEqual(row, { ...once, written: 1, relayed: 1 });
  const shown = (counted: unknown) => readStats({ traffic: { published: [counted] } }).published;
  assert.deepEqual(shown(row), [once]);
  assert.deepEqual(shown({ ...row, written: 0 }), []);
  assert.deepEqual(shown({ ...row, requests: 0, relayed: 0 }), [once]);
  assert.deepEqual(shown(once), [once], "a node of an earlier release");
});

for (const other of ["archive", "warehouse"]) {
  test(`calls and events count for the service whose handler made them, in a process with ${other}`, async () => {
    @Service("shop")
    class Shop {
      @Method()
      async place(_, ctx) {
        await ctx.client(other).keep();
        await ctx.client(other).fail().catch(() => {});
        await ctx.publish("placed", {});
        await ctx.use(kv("totals", z.number())).set("1", 5, { publish: event("totalled", 5) });
      }
    }
    @Service(other)
    class Other {
      @Method()
      async keep(_, ctx) {
        await ctx.publish("kept", {});
      }

      @Method()
      fail() {
        throw new Error("a bug");
      }
    }
    const { clock, options } = virtualProcess();
    await using both = createService(options).handle(Shop).handle(Other);
    await both.start();
    await both.call("shop", "Shop.Place");
    await clock.advance(1_000);

    const code = { system: options.system, broker: "memory" };
    const { topics } = JSON.parse(await runMuon("events --json", { code }));
    assert.deepEqual(
      topics.map(({ topic, publishedBy, events }) => [topic, publishedBy, events]),
      [["kept", [other], 1], ["placed", ["shop"], 1], ["totalled", ["shop"], 1]],
    );

    const counted = readStats(await both.call(other, "Debug.Stats"));
    assert.deepEqual(
      counted.calls.map((
        { from, endpoint, requests, errors },
      ) => [from, endpoint.split(".")[1], requests, errors]),
      [
        ["shop", "Keep", 1, 0],
        ["shop", "Fail", 1, 1],
        [undefined, "Place", 1, 0],
      ],
    );
    const traffic = new TrafficAggregator();
    traffic.add({ record: { name: other }, node: { id: "1" } }, counted, {
      time: 1,
      share: 1,
      shared: false,
    });
    const shown = traffic.topics([], { subscription: () => undefined });
    assert.deepEqual(shown.map(({ publishers }) => publishers), [[other], ["shop"], ["shop"]]);
    assert.ok(traffic.edges(shown).some(({ from, to }) => from === "shop" && to === other));
  });
}

test("the calls of a gateway count for the service with routes in its process", async () => {
  const { clock, options } = virtualProcess();
  await using orders = createService(options).handle(Orders);
  await orders.start();
  await using mesh = await connect(options);
  const gateway = await testGateway({ mesh, clock });
  await using site = createService({ ...options, name: "site" }).app((app) => {
    app.all("*", (c) => gateway.fetch(c.req.raw));
  });
  await site.start();
  await gateway.fetch(new Request("http://localhost/orders"));
  const callsOf = async (name: string) => (await mesh.call<Stats>(name, "Debug.Stats")).traffic.calls;
  assert.deepEqual(await callsOf("site"), [{
    service: "orders",
    endpoint: "Orders.List",
    requests: 1,
    errors: 1,
  }]);
  assert.deepEqual(await callsOf("orders"), []);
  await gateway[Symbol.asyncDispose]();
  assert.deepEqual(await callsOf("site"), []);
});
