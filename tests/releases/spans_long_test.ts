/** The same calls make the same complete spans as in a release: in OpenTelemetry's SDK, and in `Debug.Recent`. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { propagation, trace } from "@opentelemetry/api";
import { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } from "@opentelemetry/core";
import { B3Propagator } from "@opentelemetry/propagator-b3";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import * as z from "zod";
import { seeded } from "../../runtime/system/random.ts";
import { ROOT } from "../../tools/runtimes.ts";
import "../support/fakes/context_manager.ts";
import { release } from "../support/releases.ts";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
/** What callers send of their traces. */
const CARRIED = [
  {},
  { traceparent: `00-${TRACE}-00f067aa0ba902b7-01`, tracestate: "a=1,b=2", baggage: "user=ada" },
  { traceparent: `00-${TRACE}-00f067aa0ba902b8-00` },
  { traceparent: `01-${TRACE}-00f067aa0ba902b9-01-later` },
  { traceparent: "damaged", tracestate: "a=1" },
  { b3: "80f198ee56343ba864fe8b2a57d3eff7-e457b5a2e4d86bd1-1" },
];

const PROPAGATORS = {
  "no propagator": () => [],
  W3C: () => [new W3CTraceContextPropagator(), new W3CBaggagePropagator()],
  B3: () => [new B3Propagator()],
};

function createServices({ Method, MuonError, Service, Subscribe, kv }, handled: { next(): void }) {
  @Service("stock")
  class Stock {
    @Method()
    look(_, ctx) {
      const seen = {
        ...ctx.metadata.toJSON(),
        user: propagation.getActiveBaggage()?.getEntry("user")?.value,
      };
      trace.getTracer("test").startSpan("query", { attributes: seen }).end();
    }

    @Method()
    take() {
      throw new MuonError("not_found", "no such thing");
    }

    @Method()
    crash() {
      throw new Error("cannot reach postgres://app:s3cret@db/shop");
    }

    @Method()
    async *list() {
      yield await Promise.resolve(1);
    }
  }

  @Service("shop")
  class Shop {
    @Method()
    async order(_, ctx) {
      const stock = ctx.client("stock", { strategy: "roundrobin" });
      const filters = [{ name: "new", keep: ({ service }) => service.version === "2", cacheable: true }];
      const weights = [{
        name: "old",
        of: ({ service }) => Number(service.version === "1"),
        cacheable: true,
      }];
      for (const options of [{}, { filters }, { weights }, { explain: ({ nodes }) => nodes.pop() }]) {
        for (let call = 0; call < 4; call++) await stock.look(undefined, options);
      }
      for (const call of [stock.take, stock.crash]) await call().catch(() => {});
      await stock.look(undefined, { filters: [{ name: "none", keep: () => false }], retries: 0 }).catch(
        () => {},
      );
      await Array.fromAsync(stock.list());
      await ctx.use(kv("orders", z.int())).set("a", 1);
      await ctx.publish("placed", {});
    }

    @Subscribe("placed", { queue: "shop" })
    placed() {
      handled.next();
    }
  }
  return { Stock, Shop };
}

/** Makes calls with the code in a folder, and returns all spans. */
async function spansOf(root: string, { propagators, env = {} }) {
  const load = (path: string) => import(pathToFileURL(join(root, path)).href);
  const muon = { ...await load("mod.ts"), ...await load("os/mod.ts"), ...await load("testing.ts") };
  const { PROOF, subjectOf, UserKey } = await load("runtime/system/user_key.ts");
  const exporters = [new InMemorySpanExporter(), new InMemorySpanExporter()];
  const register = (exporter) =>
    propagators && trace.setGlobalTracerProvider(
      new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
    );
  const real = await muon.system();
  const platform = { ...real.platform, isTerminal: false, env: (name) => env[name] };
  const options = {
    ...muon.inMemory({ isolated: true }),
    transport: "ws",
    log: muon.SILENT,
    system: { ...real, platform, random: seeded(1) },
  };
  await using stack = new AsyncDisposableStack();
  stack.defer(() => void (trace.disable(), propagation.disable()));
  const untraced = stack.use(await muon.connect(options));
  register(exporters[0]);
  if (propagators) propagation.setGlobalPropagator(new CompositePropagator({ propagators: propagators() }));
  const handled = { next() {} };
  const { Stock, Shop } = createServices(muon, handled);
  const services = [[Stock, "1"], [Stock, "2"], [Shop, "1"]].map(([handler, version]) =>
    stack.use(muon.createService({ ...options, version, address: "127.0.0.1:0" }).handle(handler))
  );
  for (const service of services) await service.start();
  const traced = stack.use(await muon.connect(options));
  const order = async (mesh, metadata) => {
    const event = new Promise((resolve) => handled.next = resolve);
    await mesh.call("shop", "Shop.Order", undefined, { metadata });
    await event;
    await new Promise((resolve) => setImmediate(resolve));
  };
  for (const metadata of CARRIED) for (const mesh of [traced, untraced]) await order(mesh, metadata);
  // The provider is removed, and later another one is registered.
  trace.disable();
  await order(traced, {});
  register(exporters[1]);
  await order(traced, {});

  const exported = exporters.map((exporter) => exporter.getFinishedSpans().map(wholeSpan));
  const key = services[0].use({ name: "key", open: ({ system }) => new UserKey(system) });
  const records = [...await traced.registry.getService("stock"), ...await traced.registry.getService("shop")];
  const recorded = [];
  for (const { name, nodes: [{ id, address }] } of records) {
    const metadata = { [PROOF]: await key.proofFor(subjectOf(id, address)) };
    const what = ["spans", "calls"];
    recorded.push(
      await Array.fromAsync(untraced.call(name, "Debug.Recent", { what }, { address, metadata })),
    );
  }
  return withoutChance({ exported, recorded });
}

function wholeSpan(span) {
  const { name, kind, attributes, status, events, links, instrumentationScope, parentSpanContext } = span;
  const ids = (context) => context && { ...context, traceState: context.traceState?.serialize() };
  const [own, parent] = [ids(span.spanContext()), ids(parentSpanContext)];
  return { name, kind, attributes, status, events, links, instrumentationScope, own, parent };
}

/**
 * Replaces times with their type, and each random id or port with the number of its first use. Removes the frames of
 * stack traces, because they have the paths and line numbers of a checkout.
 */
function withoutChance(spans: object) {
  const numbers = new Map<string, string>();
  const numbered = (id: string) => numbers.get(id) ?? numbers.set(id, `#${numbers.size}`).get(id);
  const json = JSON.stringify(
    spans,
    (key, value) => {
      if (key === "exception.stacktrace") return value.replace(/\n {4}at .*/g, "");
      return ["start", "ms", "time", "network.peer.port"].includes(key) ? typeof value : value;
    },
  );
  return JSON.parse(
    json.replace(/[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|[\da-f]{16,32}|127\.0\.0\.1:\d+/g, numbered),
  );
}

/** Removes what releases after eefecb9 have added: an exception's stack trace, and `from` of a call without a span. */
function withoutLaterFields(spans: object) {
  return JSON.parse(JSON.stringify(spans), (key, value) => {
    if (key === "exception.stacktrace") return undefined;
    if (key !== "calls") return value;
    return value.map(({ from, ...call }) =>
      call.id === undefined || from === undefined ? call : { ...call, from }
    );
  });
}

for (const commit of ["eefecb9", "fca51196"] as const) {
  const comparable = (spans) => commit === "eefecb9" ? withoutLaterFields(spans) : spans;
  const { folder, skip } = release(commit);

  for (const [name, propagators] of Object.entries(PROPAGATORS)) {
    test(`with OpenTelemetry and ${name}, all spans equal those of ${commit}`, { skip }, async () => {
      const env = name === "B3" ? { OTEL_SEMCONV_STABILITY_OPT_IN: "rpc" } : {};
      const now = await spansOf(ROOT, { propagators, env });
      assert.deepEqual(comparable(now), await spansOf(folder, { propagators, env }));
      assert.ok(now.exported.every((spans) => spans.length > 50), "both providers have got spans");
      assert.match(JSON.stringify(now.recorded), /"leftOutBy":"new".*"zeroBy":"old"/);
    });
  }

  test(`without OpenTelemetry, the recorded spans equal those of ${commit}`, { skip }, async () => {
    const how = { env: { OTEL_TRACES_SAMPLER: "always_on" } };
    const now = await spansOf(ROOT, how);
    assert.deepEqual(comparable(now), await spansOf(folder, how));
    assert.match(JSON.stringify(now.recorded), /"leftOutBy":"new".*"zeroBy":"old"/);
  });
}
