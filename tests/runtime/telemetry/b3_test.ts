/** B3's headers, with OpenTelemetry's propagator. It is a file of its own, as that is registered for the whole process. */
// test: own process
import assert from "node:assert/strict";
import { test } from "node:test";
import { propagation, trace } from "@opentelemetry/api";
import { B3InjectEncoding, B3Propagator } from "@opentelemetry/propagator-b3";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { type Context, createService, Method, Service, SILENT } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import "../../support/fakes/context_manager.ts";
import { testGateway } from "../../support/gateway.ts";

const TRACE = "80f198ee56343ba864fe8b2a57d3eff7";
const PARENT = "e457b5a2e4d86bd1";
const single = (span: string, sampled = "1") => ({ b3: `${TRACE}-${span}-${sampled}` });
const multi = (span: string, sampled = "1") => ({
  "x-b3-traceid": TRACE,
  "x-b3-spanid": span,
  "x-b3-sampled": sampled,
});

const exporter = new InMemorySpanExporter();
trace.setGlobalTracerProvider(
  new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
);

@Service("relay")
class Relay {
  @Method({ http: "GET /first" })
  async first(_: void, ctx: Context) {
    return [this.second(_, ctx), await ctx.client<Relay>("relay").second()];
  }

  @Method()
  second(_: void, ctx: Context) {
    return Object.fromEntries([...ctx.metadata].filter(([key]) => key.includes("b3")));
  }
}

for (
  const [injectEncoding, written] of [[B3InjectEncoding.SINGLE_HEADER, single], [
    B3InjectEncoding.MULTI_HEADER,
    multi,
  ]]
) {
  for (const read of [single, multi]) {
    test(`a trace arrives in B3's ${read.name} form, and goes on in the ${written.name} form alone`, async () => {
      propagation.disable();
      propagation.setGlobalPropagator(new B3Propagator({ injectEncoding }));
      await using service = createService({ registry: "memory", broker: "memory", log: SILENT }).handle(
        Relay,
      );
      await service.start();
      await using gateway = await testGateway({ mesh: service });
      const get = async (headers) =>
        await (await gateway.fetch(new Request("http://localhost/first", { headers }))).json();
      exporter.reset();

      assert.match(Object.values((await get(read(PARENT, "0")))[1]).join(), /[-,]0(,|$)/);
      const sent = await get({
        ...read(PARENT),
        ...read === multi && { "x-b3-parentspanid": "1".repeat(16) },
      });
      await until(() => exporter.getFinishedSpans().length >= 4);
      const spans = exporter.getFinishedSpans().toReversed();
      const ids = spans.map((span) => span.spanContext().spanId);
      assert.deepEqual(spans.map((span) => span.parentSpanContext.spanId), [PARENT, ...ids.slice(0, 3)]);
      assert.ok(spans.every((span) => span.spanContext().traceId === TRACE));
      assert.deepEqual(sent, [written(ids[0]), written(ids[2])]);
    });
  }
}
