import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, test } from "node:test";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  type Interceptor,
  type Mesh,
  Method,
  MuonError,
  Service,
  SILENT,
  Subscribe,
} from "../../mod.ts";
import { createVirtualSystem, VirtualClock, VirtualFiles, VirtualNetwork } from "../../testing.ts";
import { system } from "../../preset.ts";
import type { Decision } from "../base/model/selection.ts";
import type { Recent, Span } from "../base/model/span.ts";
import { debugEntries } from "../server/debug.ts";
import type { System } from "../base/system/platform.ts";
import { PROOF, subjectOf, UserKey } from "../base/system/user_key.ts";

const home = await mkdtemp(join(tmpdir(), "muon-recorder-"));
process.env.XDG_STATE_HOME = home;
after(() => rm(home, { recursive: true }));

@Service("records.stock")
class Stock {
  @Method({ input: z.number(), output: z.number() })
  async *count(to: number) {
    for (let n = 0; n < to; n++) yield await Promise.resolve(n);
  }

  @Method({ input: z.string(), output: z.string() })
  take(sku: string, ctx: Context) {
    ctx.log.info("taking", { sku, token: "abc" });
    if (sku === "none") throw new MuonError("not_found", "no such thing at nats://user:hunter2@host");
    return sku;
  }

  @Subscribe("order.placed", { queue: "stock", durable: false })
  placed(_: unknown, ctx: Context) {
    return ctx.call("records.stock", "Stock.Take", "event").then(() => handled.resolve());
  }
}
let handled = Promise.withResolvers<void>();

@Service("records.shop")
class Shop {
  @Method({ input: z.string(), output: z.number() })
  async order(sku: string, ctx: Context) {
    const stock = ctx.client<Stock>("records.stock");
    await stock.take(sku);
    let sum = 0;
    for await (const n of stock.count(3)) sum += n;
    await ctx.publish("order.placed", { sku });
    return sum;
  }
}

/** A caller and two services, each on a machine of its own. */
async function start({ env = {}, terminal = false }) {
  const clock = new VirtualClock();
  const shared = { clock, network: new VirtualNetwork(), files: new VirtualFiles(clock), terminal, env };
  const machine = (pid: number) => createVirtualSystem({ ...shared, seed: pid, pid });
  const options = { broker: "memory", logLevel: "info" } as const;
  const stock = createService({ ...options, system: machine(1) }).handle(Stock);
  const shop = createService({ ...options, system: machine(2) }).handle(Shop);
  await stock.start();
  await shop.start();
  const system = machine(3);
  const mesh = await connect({ ...options, system });
  machines.set(mesh, system);
  return {
    mesh,
    clock,
    [Symbol.asyncDispose]: async () => {
      for (const part of [mesh, shop, stock]) await part[Symbol.asyncDispose]();
    },
  };
}

/** Proves to the only node of a service that this process belongs to the same user. */
async function proof(mesh: Mesh, service: string): Promise<Record<string, string>> {
  const [record] = await mesh.registry.getService(service);
  const { id, address } = record!.nodes[0]!;
  return {
    [PROOF]: await new UserKey(machines.get(mesh) ?? await system()).proofFor(subjectOf(id, address)),
  };
}
const machines = new WeakMap<Mesh, System>();

/** Asks a service for everything that it has recorded. */
async function recent(mesh: Mesh, service: string, request = {}): Promise<Recent> {
  const all = { calls: [] as unknown[], spans: [] as unknown[], lines: [] as unknown[] };
  const options = { metadata: await proof(mesh, service) };
  for await (const item of mesh.call<Recent>(service, "Debug.Recent", request, options)) {
    for (const kind of ["calls", "spans", "lines"] as const) all[kind].push(...item[kind]);
  }
  return all as unknown as Recent;
}

function tree(spans: readonly Span[], parent: string | undefined, depth = 0): string[] {
  return spans.filter((span) => span.parent === parent).flatMap((span) => [
    `${"  ".repeat(depth)}${span.kind} ${span.service} ${span.endpoint} ${span.status}`,
    ...tree(spans, span.id, depth + 1),
  ]);
}

const TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

for (const transport of ["ws", "http", "memory"]) {
  test(`the spans of two services form one tree over calls, streams and events, over ${transport}`, async () => {
    const options = { registry: "memory", broker: "memory", transport, log: SILENT } as const;
    await using stock = createService(options).handle(Stock);
    await using shop = createService(options).handle(Shop);
    for (const service of [stock, shop]) await service.start();
    await using mesh = await connect(options);
    handled = Promise.withResolvers();
    const metadata = { traceparent: TRACEPARENT };
    assert.equal(await mesh.client<Shop>("records.shop").order("a", { metadata }), 3);
    await handled.promise;
    const trace = TRACEPARENT.slice(3, 35);
    const nodes = await Promise.all(
      ["records.shop", "records.stock"].map((name) => recent(mesh, name, { trace })),
    );
    const spans = nodes.flatMap((node) => node.spans);
    const [first] = spans.filter(({ endpoint }) => endpoint === "Shop.Order");
    assert.deepEqual(tree(spans, first!.parent), [
      "server records.shop Shop.Order ok",
      "  client records.stock Stock.Take ok",
      "    server records.stock Stock.Take ok",
      "  client records.stock Stock.Count ok",
      "    server records.stock Stock.Count ok",
      "  producer records.shop order.placed ok",
      "    consumer records.stock order.placed ok",
      "      client records.stock Stock.Take ok",
      "        server records.stock Stock.Take ok",
    ]);
    const [call] = spans.filter(({ kind }) => kind === "client");
    assert.equal(call!.from, "records.shop");
    assert.equal(call!.node, call!.decision!.picked);
    assert.equal(call!.decision!.known, 1);
  });
}

test("a process without a terminal records only failed calls, unless the caller or a variable samples the trace", async () => {
  await using system = await start({});
  const { mesh } = system;
  const shop = mesh.client<Shop>("records.shop");
  await assert.rejects(shop.order("none"));
  assert.deepEqual((await recent(mesh, "records.shop")).spans, []);
  const { calls } = await recent(mesh, "records.shop");
  const [inner, outer] = calls;
  assert.deepEqual([inner!.kind, inner!.service, inner!.status], ["client", "records.stock", "not_found"]);
  assert.deepEqual([outer!.kind, outer!.service, outer!.status], ["server", "records.shop", "internal"]);
  assert.match(inner!.detail!, /user:\[redacted\]@host/);
  assert.equal(inner!.trace, outer!.trace);
  assert.deepEqual(
    (await recent(mesh, "records.shop", { trace: outer!.trace, what: ["calls"] })).calls,
    calls,
  );

  await shop.order("a", { metadata: { traceparent: TRACEPARENT } });
  const { spans } = await recent(mesh, "records.shop");
  assert.deepEqual([...new Set(spans.map(({ trace }) => trace))], [TRACEPARENT.slice(3, 35)]);
  for (
    const machine of [{ env: { OTEL_TRACES_SAMPLER_ARG: "1" } }, {
      env: { OTEL_TRACES_SAMPLER: "parentbased_always_on" },
    }, { terminal: true }]
  ) {
    await using all = await start(machine);
    await all.mesh.client<Shop>("records.shop").order("a");
    assert.equal((await recent(all.mesh, "records.shop")).spans.length, 4);
  }
});

test("Debug.Recent returns log lines without secrets, and continues with new ones until the caller leaves", async () => {
  await using system = await start({});
  const { mesh, clock } = system;
  const stock = mesh.client<Stock>("records.stock");
  await stock.take("first");
  const seen: unknown[] = [];
  const request = { what: ["lines"], follow: true };
  const options = { metadata: await proof(mesh, "records.stock") };
  const following = mesh.call<Recent>("records.stock", "Debug.Recent", request, options);
  for await (const { lines } of following) {
    for (const { message, sku, token } of lines) if (message === "taking") seen.push([sku, token]);
    if (seen.length === 2) break;
    await stock.take("second");
    await clock.advance(1_000);
  }
  assert.deepEqual(seen, [["first", "[redacted]"], ["second", "[redacted]"]]);
  const last = await recent(mesh, "records.stock", { what: ["lines"], latest: 1 });
  assert.equal(last.lines.length, 1);
  await assert.rejects(recent(mesh, "records.stock", { what: ["secrets"] }), { status: "invalid_argument" });
  for (const request of [{ latest: -1 }, { interval: 0 }, { search: null }, { search: { limit: -1 } }]) {
    await assert.rejects(recent(mesh, "records.stock", request), { status: "invalid_argument" });
  }
});

test("the privileged endpoints of Debug refuse callers that cannot read the key file of the node's user", async () => {
  await using system = await start({});
  const { mesh } = system;
  const request = { service: "records.stock", endpoint: "Stock.Take" };
  const explain = (metadata = {}) =>
    mesh.call<Decision>("records.shop", "Debug.Explain", request, { metadata });
  const open = /^Debug\.(Health|Ready|Work|Stats|Describe)$/;
  const privileged = Array.from(debugEntries({ definition: {} }, {}), ([name]) => name).filter((name) =>
    !open.test(name)
  );
  assert.ok(privileged.includes("Debug.RunJob"));
  for (const endpoint of privileged) {
    await assert.rejects(mesh.call("records.shop", endpoint, { from: "a", to: "b" }), {
      status: "permission_denied",
      message: /Run muon as that user/,
    });
  }
  await assert.rejects(explain(await proof(mesh, "records.stock")), /for another node/);
  const decision = await explain(await proof(mesh, "records.shop"));
  assert.deepEqual([decision.picked, decision.known], [undefined, 1]);
  assert.deepEqual(decision.nodes.map(({ leftOutBy }) => leftOutBy), [""]);
});

test("interceptors of a caller see the call or event whose handler makes theirs", async () => {
  const seen: unknown[] = [];
  const callInterceptors: Interceptor[] = [(next) => (invocation) => {
    seen.push([invocation.endpoint, invocation.parent?.endpoint]);
    return next(invocation);
  }];
  const options = { registry: "memory", broker: "memory", transport: "memory", log: SILENT } as const;
  await using stock = createService({ ...options, callInterceptors }).handle(Stock);
  await using shop = createService({ ...options, callInterceptors }).handle(Shop);
  for (const service of [stock, shop]) await service.start();
  handled = Promise.withResolvers();
  await shop.client<Shop>("records.shop").order("a");
  await handled.promise;
  assert.deepEqual(seen, [
    ["Shop.Order", undefined],
    ["Stock.Take", "Shop.Order"],
    ["Stock.Count", "Shop.Order"],
    ["order.placed", "Shop.Order"],
    ["Stock.Take", "order.placed"],
  ]);
});
