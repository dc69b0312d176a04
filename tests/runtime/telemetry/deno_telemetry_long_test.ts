/** Deno's own OpenTelemetry, with a mock of a collector. */
// test: once
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { until } from "../../../testing/conformance/real_time.ts";
import { spawnOn } from "../../support/processes.ts";

/** Starts the site and its collector. */
async function tracedSite(stack, server) {
  const spans = [];
  const collector = createServer(async (request, response) => {
    const { resourceSpans = [] } = await json(request);
    spans.push(...resourceSpans.flatMap(({ scopeSpans }) => scopeSpans).flatMap(({ spans }) => spans));
    response.end("{}");
  }).listen(0, "127.0.0.1");
  stack.defer(() => void collector.close());
  await once(collector, "listening");
  const program = spawnOn("deno", "tests/fixtures/traced_site.ts", {
    env: {
      SERVER: server,
      OTEL_DENO: "true",
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${collector.address().port}`,
      OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
      OTEL_BSP_SCHEDULE_DELAY: "50",
      no_proxy: "127.0.0.1",
    },
  });
  const [, site] = await stack.use(program).ready(/site (\S+)/);
  return { site, spans };
}

test("with OTEL_DENO, the request of an application on muon's server has a span", async () => {
  await using stack = new AsyncDisposableStack();
  const { site, spans } = await tracedSite(stack, "muon");
  await (await fetch(`http://${site}/trace`)).json();
  await until(() => spans.some(({ name }) => name === "GET"));
});

test("with OTEL_DENO, the method of a native site is below the span of its own request", async () => {
  await using stack = new AsyncDisposableStack();
  const { site, spans } = await tracedSite(stack, "native");
  for (const count of [2, 4]) {
    const trace = await (await fetch(`http://${site}/trace`)).json();
    await until(() => spans.length >= count);
    const [method, request] = ["shop/Shop.Trace", "GET"].map((name) =>
      spans.find((span) => span.name === name && span.traceId === trace)
    );
    assert.ok(request, "the request is in another trace");
    assert.equal(method.parentSpanId, request.spanId);
  }
});
