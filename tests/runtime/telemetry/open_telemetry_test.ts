/** Spans of muon in OpenTelemetry's SDK. It is a file of its own, as the SDK is registered for the whole process. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { context, propagation, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import {
  AlwaysOffSampler,
  AlwaysOnSampler,
  InMemorySpanExporter,
  ParentBasedSampler,
  SimpleSpanProcessor,
  TracerProvider,
} from "@opentelemetry/sdk-trace";
import { Hono } from "hono";
import { z } from "zod";
import { edge } from "../../../edge/mod.ts";
import {
  connect,
  type Context,
  createService,
  fetchHandler,
  Method,
  MuonError,
  Service,
  SILENT,
  Subscribe,
  system,
} from "../../../mod.ts";
import { event, Every, kv, workflows } from "../../../os/mod.ts";
import { PROOF, subjectOf, UserKey } from "../../../runtime/base/system/user_key.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { contextOf, defineWeb } from "../../../web/site/mod.ts";
import { startMuon } from "../../support/command.ts";
import { HAS_NATIVE_SERVER, IN_PROCESS, publicDoor } from "../../support/entry_points.ts";
import "../../support/fakes/context_manager.ts";
import { shopWith } from "../../support/worlds/workflow_world.ts";
import { testGateway } from "../../support/gateway.ts";

const handled = Promise.withResolvers<void>();

@Service("telemetry.stock")
class Stock {
  @Method()
  take() {
    trace.getTracer("test").startSpan("query").end();
    throw new MuonError("not_found", "no such thing");
  }

  @Method({ http: "GET /look" })
  look(_: void, ctx: Context) {
    const span = trace.getActiveSpan()?.spanContext();
    return {
      logged: ctx.metadata.get("traceparent").slice(3, 35),
      active: span?.traceId,
      sampled: span?.traceFlags,
      state: span?.traceState?.serialize(),
      user: propagation.getActiveBaggage()?.getEntry("user")?.value,
    };
  }

  @Method()
  crash() {
    throw new Error("cannot reach postgres://app:s3cret@db/shop");
  }

  @Method()
  async store(_: void, ctx: Context) {
    await ctx.use(kv("stock", z.int())).set("a", 1, {
      publish: event({ name: "telemetry.stored", schema: z.any() }, {}),
    });
  }

  @Subscribe("telemetry.placed", { queue: "stock", durable: false })
  placed() {
    handled.resolve();
  }
}

@Service("telemetry.shop")
class Shop {
  @Method()
  async order(_: void, ctx: Context) {
    await ctx.client<Stock>("telemetry.stock").take().catch(() => {});
    await ctx.publish("telemetry.placed", {});
  }
}

/** Registers the SDK, and starts the two services with it. */
async function traced({ sampler, transport = "ws", env = {} } = {}) {
  const exporter = new InMemorySpanExporter();
  trace.setGlobalTracerProvider(
    new TracerProvider({ sampler, spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
  );
  const real = await system();
  const options = {
    ...inMemory({ isolated: true }),
    transport,
    log: SILENT,
    system: { ...real, platform: { ...real.platform, isTerminal: false, env: (name) => env[name] } },
  };
  const stack = new AsyncDisposableStack();
  stack.defer(() => void (trace.disable(), propagation.disable()));
  const stock = stack.use(createService({ ...options, grpc: transport === "grpc" }).handle(Stock));
  const shop = stack.use(createService({ ...options, grpc: transport === "grpc" }).handle(Shop));
  for (const service of [stock, shop]) await service.start();
  const mesh = stack.use(await connect(options));
  // A process without the SDK.
  const provider = trace.getTracerProvider().getDelegate();
  trace.disable();
  const plain = stack.use(await connect(options));
  trace.setGlobalTracerProvider(provider);
  const spans = async () => {
    await new Promise((resolve) => setImmediate(resolve));
    return exporter.getFinishedSpans();
  };
  return { stock, mesh, plain, spans, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

test("a handler's span keeps what withScope has put into the context, as Sentry 10 needs", async () => {
  await using _ = await traced();
  const scope = Symbol("scope");
  const outer = trace.getTracer("test").startSpan("outer");
  const seen = Promise.withResolvers();
  await using service = createService({
    ...inMemory({ isolated: true }),
    name: "scoped",
    log: SILENT,
    withScope: (begin) => context.with(trace.setSpan(context.active(), outer).setValue(scope, "own"), begin),
  }).subscribe("placed", () => seen.resolve(context.active()), { everyNode: true });
  await service.start();
  await service.publish("placed", {});
  const active = await seen.promise;
  assert.equal(active.getValue(scope), "own");
  assert.notEqual(trace.getSpanContext(active).traceId, outer.spanContext().traceId);
});

test("each attempt of a workflow's steps is a span below the start of its run, also after a park", async () => {
  await using world = await traced();
  const Orders = shopWith(async (_, flow) => {
    await flow.step("charge", (_, { attempt }) => assert.equal(attempt, 2), { retry: { backoff: 1 } });
    await flow.wait("delivery", "go");
    await flow.step("review", () => trace.getTracer("test").startSpan("query").end());
  }, { signals: { go: z.void() } });
  await using service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Orders);
  await service.start();
  const run = workflows(service, "shop").order("1");
  await run.start();
  await until(async () => {
    const { state, open } = await run.status();
    return state === "waiting" && open[0].name === "delivery";
  });
  // The signal has a trace of its own, which the next step must not join.
  await run.send("go");
  await run.result();

  const spans = await world.spans();
  const below = (parent) =>
    spans.filter((span) => span.parentSpanContext?.spanId === parent.spanContext().spanId);
  const start = spans.find(({ name, kind }) => name.endsWith("OrderStart") && kind === 1);
  const steps = below(start).filter(({ name }) => name.includes("order/"));
  assert.deepEqual(
    steps.map(({ name, status }) => [name.split("/").at(-1), status.code === 2]),
    [["charge", true], ["charge", false], ["review", false]],
  );
  assert.deepEqual(below(steps[2]).map((span) => [span.name, span.spanContext().traceId]), [[
    "query",
    start.spanContext().traceId,
  ]]);
});

test("where OpenTelemetry is registered, it gets one tree of calls, events and the program's own spans", async () => {
  await using world = await traced();
  const { mesh } = world;
  await trace.getTracer("test").startActiveSpan("request", async (request) => {
    await mesh.client<Shop>("telemetry.shop").order();
    request.end();
  });
  await handled.promise;

  const spans = await world.spans();
  const tree = (parent: string | undefined, depth = 0): string[] =>
    spans.filter((span) => span.parentSpanContext?.spanId === parent).flatMap((span) => [
      `${"  ".repeat(depth)}${span.name}${span.status.code === 2 ? " failed" : ""}`,
      ...tree(span.spanContext().spanId, depth + 1),
    ]);
  assert.deepEqual(tree(undefined), [
    "request",
    "  telemetry.shop/Shop.Order",
    "    telemetry.shop/Shop.Order",
    "      telemetry.stock/Stock.Take failed",
    "        telemetry.stock/Stock.Take",
    "          query",
    "      send telemetry.placed",
    "        process telemetry.placed",
  ]);
});

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
const UNSAMPLED = { traceparent: `00-${TRACE}-00f067aa0ba902b7-00` };
const look = (caller, metadata?) => caller.call("telemetry.stock", "Stock.Look", {}, { metadata });

for (const transport of ["ws", "http", "grpc"]) {
  test(`over ${transport}, a caller without the SDK leaves the decision to the sampler, and its trace id stays`, async () => {
    await using world = await traced({ transport });
    await using gateway = await testGateway({ mesh: world.plain });
    const seen = [
      await look(world.plain),
      await (await gateway.fetch(new Request("http://api/look"))).json(),
    ];
    for (const { logged, active, sampled } of seen) assert.deepEqual([active, sampled], [logged, 1]);
    const exported = (await world.spans()).map((span) => span.spanContext().traceId);
    assert.deepEqual(exported, seen.map(({ logged }) => logged));
    for (const id of exported) assert.doesNotMatch(id, /0{10}/);
  });
}

test("a tracer's decision goes to the sampler as that of the parent, and the handler runs in its trace", async () => {
  for (const [sampler, sampled] of [[undefined, 0], [new AlwaysOnSampler(), 1]]) {
    await using world = await traced({ sampler });
    assert.deepEqual(
      await look(world.plain, { ...UNSAMPLED, tracestate: "ot=th:8" }),
      { logged: TRACE, active: TRACE, sampled, state: "ot=th:8", user: undefined },
    );
    assert.equal((await world.spans()).length, sampled);
  }
});

test("a failed call that the sampler drops is still kept by muon", async () => {
  await using world = await traced({ sampler: new ParentBasedSampler({ root: new AlwaysOffSampler() }) });
  await assert.rejects(async () => await world.plain.call("telemetry.stock", "Stock.Take", {}));
  assert.deepEqual(await world.spans(), []);
  const [{ calls }] = await recordsOf(world.stock, "telemetry.stock");
  assert.deepEqual(calls.map(({ kind, status }) => [kind, status]), [["server", "not_found"]]);
});

test("the registered propagator reads and writes its own headers, and baggage", async () => {
  await using world = await traced({ transport: "http" });
  propagation.setGlobalPropagator({
    fields: () => ["b3", "baggage"],
    inject(context, headers) {
      const { traceId, spanId } = trace.getSpanContext(context);
      headers.B3 = `${traceId}-${spanId}`;
      headers.baggage = `user=${propagation.getBaggage(context)?.getEntry("user")?.value}`;
    },
    extract(context, { b3, baggage = "" }) {
      if (b3 === undefined) return context;
      const [traceId, spanId] = b3.split("-");
      const user = { value: baggage.slice(5) };
      const joined = trace.setSpanContext(context, { traceId, spanId, traceFlags: 1, isRemote: true });
      return propagation.setBaggage(joined, propagation.createBaggage({ user }));
    },
  });
  const joined = await look(world.plain, { b3: `${TRACE}-00f067aa0ba902b7`, baggage: "user=ada" });
  assert.deepEqual([joined.active, joined.logged, joined.user], [TRACE, TRACE, "ada"]);
  const own = propagation.setBaggage(ROOT_CONTEXT, propagation.createBaggage({ user: { value: "bob" } }));
  assert.equal((await context.with(own, () => look(world.mesh))).user, "bob");
  assert.equal((await context.with(own, () => look(world.mesh, { baggage: "user=eve" }))).user, "eve");
});

test("only its own faults count against a server, and no span has a secret", async () => {
  await using world = await traced();
  for (const endpoint of ["Stock.Take", "Stock.Crash"]) {
    await assert.rejects(async () => await world.mesh.call("telemetry.stock", endpoint, {}));
  }
  const spans = (await world.spans()).filter(({ name }) => name !== "query");
  assert.deepEqual(
    spans.map(({ kind, status, attributes, events }) => [
      kind === 1 ? "server" : "client",
      status.code,
      attributes["rpc.response.status_code"],
      attributes["error.type"],
      events.map(({ name }) => name),
    ]),
    [
      ["server", 0, "NOT_FOUND", undefined, []],
      ["client", 2, "NOT_FOUND", "NOT_FOUND", []],
      ["server", 2, "INTERNAL", "INTERNAL", ["exception"]],
      ["client", 2, "INTERNAL", "INTERNAL", []],
    ],
  );
  assert.match(spans[2].status.message, /app:\[redacted\]@db/);
  assert.doesNotMatch(JSON.stringify(spans.map(({ status, events }) => [status, events])), /s3cret/);
});

test("a call has only the current attributes, whatever OTEL_SEMCONV_STABILITY_OPT_IN says", async () => {
  for (const optIn of [undefined, "rpc/dup"]) {
    await using world = await traced({ env: { OTEL_SEMCONV_STABILITY_OPT_IN: optIn } });
    await look(world.plain);
    const [{ attributes }] = await world.spans();
    assert.deepEqual(
      ["rpc.method", "rpc.system", "rpc.service", "rpc.system.name", "server.address", "network.peer.address"]
        .map((name) => attributes[name]),
      ["telemetry.stock/Stock.Look", undefined, undefined, "muon", "telemetry.stock", "127.0.0.1"],
    );
  }
});

test("what a call opens for all calls keeps nothing of its trace", async () => {
  await using world = await traced();
  const ids = ["1", "2", "3"].map((digit) => digit.repeat(32));
  const sent = async () => (await world.spans()).filter(({ name }) => name === "send telemetry.stored");
  for (const [at, id] of ids.entries()) {
    const metadata = { traceparent: `00-${id}-00f067aa0ba902b7-01` };
    await world.plain.call("telemetry.stock", "Stock.Store", undefined, { metadata });
    await until(async () => (await sent()).length > at);
  }
  assert.deepEqual((await sent()).map((span) => span.spanContext().traceId), ids);
  const resource = { name: "span", open: () => ({ span: trace.getActiveSpan() }) };
  assert.deepEqual(trace.getTracer("test").startActiveSpan("first", () => world.mesh.use(resource)), {
    span: undefined,
  });
});

test("muon api has a span for each request, also one that it refuses, and its call is below", async () => {
  await using world = await traced();
  const code = { ...inMemory(), log: SILENT };
  await using stock = createService(code).handle(Stock);
  await stock.start();
  await using api = startMuon("api --api_address 127.0.0.1:0 --api_rate 1/h --api_trusted_proxies 0", {
    code,
  });
  const url = await api.printed(/http:\S+/);
  const headers = { traceparent: `00-${TRACE}-00f067aa0ba902b7-01` };
  for (const path of ["/look?token=s3cret", "/look", "/none", "/healthz"]) {
    await (await fetch(url + path, { headers })).text();
  }
  const spans = (await world.spans()).filter((span) => span.spanContext().traceId === TRACE);
  const nameOf = (id) => spans.find((span) => span.spanContext().spanId === id)?.name ?? id;
  assert.deepEqual(
    spans.map(({ name, attributes, parentSpanContext }) =>
      [name, attributes["http.response.status_code"], nameOf(parentSpanContext.spanId)].join()
    ).sort(),
    [
      "GET /look,200,00f067aa0ba902b7",
      "GET /look,429,00f067aa0ba902b7",
      "GET,404,00f067aa0ba902b7",
      "telemetry.stock/Stock.Look,,GET /look",
      "telemetry.stock/Stock.Look,,telemetry.stock/Stock.Look",
    ],
  );
  assert.doesNotMatch(JSON.stringify(spans.map(({ attributes }) => attributes)), /s3cret/);
});

test("the spans of calls over gRPC have gRPC's names", async () => {
  await using world = await traced();
  @Service("acme.shop-2", { handler: "Shop" })
  class Shop {
    @Method()
    async order({ transport, address }, ctx: Context) {
      await ctx.call(ctx.service, "Shop.Find", {}, { transport, address }).catch(() => {});
    }

    @Method()
    find() {
      throw new MuonError("not_found", "no such thing");
    }
  }
  await using service = createService({
    registry: "memory",
    broker: "memory",
    transport: "grpc",
    log: SILENT,
  });
  await service.handle(Shop).start();
  const spansOf = async (name, options) => {
    await service.call(name, "Shop.Order", options);
    const [server, client] = (await world.spans()).filter(({ name }) => name.endsWith("Find")).slice(-2)
      .sort((a, b) => a.kind - b.kind);
    assert.equal(server.name, client.name);
    return client;
  };
  const direct = await spansOf("acme.shop-2", { address: `grpc://${service.address}` });
  assert.equal(direct.name, "acme.shop_2.Shop/Find");
  assert.deepEqual(direct.attributes, {
    "rpc.system.name": "grpc",
    "rpc.method": "acme.shop_2.Shop/Find",
    "rpc.response.status_code": "NOT_FOUND",
    "error.type": "NOT_FOUND",
    "server.address": "127.0.0.1",
    "server.port": Number(service.address.split(":")[1]),
  });
  const listed = await spansOf("acme.shop-2", {});
  assert.deepEqual([listed.name, listed.attributes["rpc.system.name"]], [direct.name, "grpc"]);
  assert.equal((await spansOf("acme.shop-2", { transport: "ws" })).name, "acme.shop-2/Shop.Find");
  await service.call("acme.shop-2", "Shop.Find", {}).catch(() => {});
  const outsideOfHandlers = (await world.spans()).filter(({ name }) => name.endsWith("Find")).slice(-2);
  assert.deepEqual(outsideOfHandlers.map(({ name }) => name), [direct.name, direct.name]);
});

test("each failed handler gives its exception the stack, without secrets, and muon's own records stay without", async () => {
  await using world = await traced();
  const failInHandler = () => {
    throw new Error("cannot reach postgres://app:s3cret@db/shop");
  };
  @Service("failing")
  class Failing {
    @Method()
    call() {
      failInHandler();
    }

    @Method()
    long() {
      throw new Error("x".repeat(100_000));
    }

    @Subscribe("failing.event", { everyNode: true })
    event() {
      failInHandler();
    }

    @Every(100)
    job() {
      failInHandler();
    }
  }
  const Orders = shopWith((_, flow) => flow.step("charge", failInHandler));
  const app = new Hono().get("/route", (c) => (contextOf(c), failInHandler()));
  await using site = await publicDoor([Failing, Orders], { web: defineWeb({ app }) });
  const { service } = site;
  for (const endpoint of ["Failing.Call", "Failing.Long"]) {
    await assert.rejects(async () => await service.call("failing", endpoint, {}));
  }
  await service.publish("failing.event", {});
  await workflows(service, "shop").order("1").start();
  await site.send("GET /route");
  const stackOf = async (name) =>
    (await world.spans()).find((span) => span.name.endsWith(name) && span.events.length > 0)?.events[0];
  for (const name of ["Failing.Call", "process failing.event", "/job", "/charge", "GET /route"]) {
    await until(() => stackOf(name));
    const stack = (await stackOf(name)).attributes["exception.stacktrace"];
    assert.match(`${name}: ${stack}`, /app:\[redacted\]@db[^]*failInHandler/);
  }
  const long = (await stackOf("Failing.Long")).attributes["exception.stacktrace"];
  assert.match(long, /^.{500} … [^]{1800}$/);
  assert.match(long, /open_telemetry_test/);
  assert.doesNotMatch(JSON.stringify(await recordsOf(service, "failing")), /failInHandler/);
});

/** Opens a span for a request, as the instrumentation of a server does. */
function inRequestSpan(respond, parent = ROOT_CONTEXT) {
  return trace.getTracer("test").startActiveSpan("request", {}, parent, async (span) => {
    try {
      return await respond();
    } finally {
      span.end();
    }
  });
}

/** Returns the names of a span and of those above it. An unknown parent appears as its id. */
function ancestry(spans, span): string[] {
  const id = span.parentSpanContext?.spanId;
  const parent = spans.find((other) => other.spanContext().spanId === id);
  return [span.name, ...parent === undefined ? [id ?? []].flat() : ancestry(spans, parent)];
}

async function recordsOf(service, name) {
  const key = service.use({ name: "key", open: ({ system }) => new UserKey(system) });
  const [{ nodes: [{ id, address }] }] = await service.registry.getService(name);
  const metadata = { [PROOF]: await key.proofFor(subjectOf(id, address)) };
  return await Array.fromAsync(
    service.call(name, "Debug.Recent", { what: ["calls", "spans"] }, { metadata }),
  );
}

@Service("catalog")
class Catalog {
  @Method({ http: "GET /look" })
  look(_: void, ctx: Context) {
    return { logged: ctx.traceId };
  }
}

const LOOK = "catalog/Catalog.Look";

test("a method's span is below that of its request, at every door, also with withScope", async () => {
  await using world = await traced();
  const app = new Hono().use((_, next) => inRequestSpan(next));
  for (const server of HAS_NATIVE_SERVER ? [undefined, "native"] : [undefined]) {
    for (const withScope of [undefined, (begin) => begin()]) {
      await using site = await publicDoor([Catalog], { web: defineWeb({ app, server }), withScope });
      const { logged } = JSON.parse((await site.send("GET /look")).text);
      const spans = (await world.spans()).filter((span) => span.spanContext().traceId === logged);
      assert.deepEqual(ancestry(spans, spans[0]), [LOOK, "request"]);
    }
  }
  // It starts during its first request.
  const worker = edge([Catalog], { log: SILENT, web: defineWeb({}) });
  await inRequestSpan(() => worker.fetch(new Request("http://localhost/look")));
  const spans = await world.spans();
  assert.deepEqual(ancestry(spans, spans.at(-2)), [LOOK, "request"]);
});

test("a call that the edge makes to itself stays below its caller's span", async () => {
  await using world = await traced();
  @Service("front")
  class Front {
    @Method({ http: "GET /front" })
    show(_: void, ctx: Context) {
      return ctx.client<Catalog>("catalog").look();
    }
  }
  const worker = edge([Front, Catalog], { log: SILENT, web: defineWeb({}) });
  await inRequestSpan(() => worker.fetch(new Request("http://localhost/front")));
  const spans = await world.spans();
  assert.deepEqual(ancestry(spans, spans[0]), [LOOK, LOOK, "front/Front.Show", "request"]);
});

test("a traceparent wins over a request's span that has ignored it, or has taken muon's own for a decision", async () => {
  await using world = await traced();
  const service = createService({ ...IN_PROCESS, web: defineWeb({ hosts: [] }) }).handle(Catalog);
  const handler = fetchHandler(service);
  await using _ = service;
  await service.start();
  const cases = [
    ["00f067aa0ba902b7-01", { isContinued: true, above: ["request", "00f067aa0ba902b7"] }],
    ["00f067aa0ba902b7-01", { isContinued: false, above: ["00f067aa0ba902b7"] }],
    ["6d756f6e0e0e4736-00", { isContinued: true, above: ["6d756f6e0e0e4736"] }],
  ];
  for (const [caller, { isContinued, above }] of cases) {
    const [spanId, flags] = caller.split("-");
    const sent = trace.setSpanContext(ROOT_CONTEXT, { traceId: TRACE, spanId, traceFlags: Number(flags) });
    const request = new Request("http://localhost/look", {
      headers: { traceparent: `00-${TRACE}-${caller}` },
    });
    const response = await inRequestSpan(() => handler(request), isContinued ? sent : ROOT_CONTEXT);
    assert.equal((await response.json()).logged, TRACE);
    const spans = await world.spans();
    assert.deepEqual(ancestry(spans, spans.findLast(({ name }) => name === LOOK)), [LOOK, ...above]);
  }
});

test("a request without a span does not join the span in which its service has started", async () => {
  await using world = await traced();
  for (const web of [defineWeb(), defineWeb({ app: new Hono() })]) {
    await using site = await inRequestSpan(() => publicDoor([Catalog], { web }));
    await site.send("GET /look");
    const spans = await world.spans();
    assert.deepEqual(ancestry(spans, spans.at(-1)), [LOOK]);
  }
});

test("the propagator writes a call's headers within the call's span, as Sentry 11 demands", async () => {
  await using world = await traced();
  const areActive = [];
  propagation.setGlobalPropagator({
    fields: () => [],
    inject: (given) => areActive.push(given === context.active()),
    extract: (given) => given,
  });
  await look(world.mesh);
  assert.deepEqual(areActive, [true]);
});
