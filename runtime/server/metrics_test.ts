import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServiceDefinition } from "../base/model/definition.ts";
import { Latency, LATENCY_BUCKETS } from "../base/util/latency.ts";
import { CallStats } from "../base/model/call_stats.ts";
import { serverMetrics } from "./metrics.ts";
import { serviceEntry } from "./internal/table.ts";

const debug = {
  node: "n1",
  started: 1_700_000_000_500,
  now: () => 0,
  health: () => "ok",
  registryAway: () => 0,
};

function scrape() {
  const definition: ServiceDefinition = {
    name: "acme.greeter",
    version: 'v"1\\',
    handler: "Greeter",
    metadata: {},
    forward: [],
    endpoints: [{ name: "Greeter.Hello", member: "hello", idempotent: true }],
    subscriptions: [],
  };
  const entry = serviceEntry(definition, { hello: () => 1 });
  const { stats } = entry.endpoints.get("Greeter.Hello")!;
  stats.succeed(1);
  stats.fail("not_found", 30_000);
  stats.fail("resource_exhausted");
  stats.inflight = 1;
  entry.unknown.fail("unimplemented");
  return serverMetrics({ services: [entry], unknown: new CallStats(), debug, ready: false });
}

test("latencies fall into the bucket whose bound they do not exceed", () => {
  const latency = new Latency();
  for (const ms of [-1, 0, 0.5, 0.6, 1, 10_000, 10_001, NaN]) latency.observe(ms);
  assert.equal(latency.count, 8);
  assert.deepEqual([latency.counts[0], latency.counts[1], latency.counts.at(-2), latency.counts.at(-1)], [
    4,
    2,
    1,
    1,
  ]);
  assert.equal(latency.counts.length, LATENCY_BUCKETS.length + 1);
  assert.ok(Math.abs(latency.sum - 20.0031) < 1e-9);
});

test("a scrape is Prometheus' text format, line by line", () => {
  const text = scrape();
  const name = "[a-zA-Z_:][a-zA-Z0-9_:]*";
  const label = `[a-zA-Z_][a-zA-Z0-9_]*="(?:[^"\\\\\\n]|\\\\[\\\\"n])*"`;
  const line = new RegExp(
    `^(?:# HELP ${name} .+|# TYPE ${name} (?:counter|gauge|histogram)|${name}(?:\\{${label}(?:,${label})*\\})? (?:\\+Inf|[-+0-9.e]+))$`,
  );
  assert.ok(text.endsWith("\n"));
  for (const each of text.slice(0, -1).split("\n")) assert.match(each, line);

  const families = [...text.matchAll(/^# TYPE (\S+) (\S+)$/gm)].map(([, family, type]) =>
    `${family} ${type}`
  );
  assert.deepEqual(families, [
    "muon_service_info gauge",
    "muon_service_ready gauge",
    "process_start_time_seconds gauge",
    "muon_server_requests_total counter",
    "muon_server_inflight_requests gauge",
    "muon_server_request_duration_seconds histogram",
  ]);
  const of = '{service="acme.greeter",endpoint="Greeter.Hello"';
  for (
    const sample of [
      'muon_service_info{service="acme.greeter",version="v\\"1\\\\",node="acme.greeter-n1"} 1',
      "muon_service_ready 0",
      "process_start_time_seconds 1700000000.5",
      `muon_server_requests_total${of},status="ok"} 1`,
      `muon_server_requests_total${of},status="not_found"} 1`,
      `muon_server_requests_total${of},status="resource_exhausted"} 1`,
      'muon_server_requests_total{service="acme.greeter",endpoint="unknown",status="unimplemented"} 1',
      `muon_server_inflight_requests${of}} 1`,
      `muon_server_request_duration_seconds_bucket${of},le="0.0005"} 0`,
      `muon_server_request_duration_seconds_bucket${of},le="0.001"} 1`,
      `muon_server_request_duration_seconds_bucket${of},le="10"} 1`,
      `muon_server_request_duration_seconds_bucket${of},le="+Inf"} 2`,
      `muon_server_request_duration_seconds_sum${of}} 30.001`,
      `muon_server_request_duration_seconds_count${of}} 2`,
    ]
  ) assert.ok(text.split("\n").includes(sample), sample);
});

test("a method has a series for internal before its first failure, and none for the rarer statuses", () => {
  assert.deepEqual(scrape().match(/^muon_server_requests_total.* 0$/gm), [
    'muon_server_requests_total{service="acme.greeter",endpoint="Greeter.Hello",status="internal"} 0',
  ]);
});

test("memory and CPU time are there if the runtime tells them", () => {
  const ofProcess = (known) =>
    serverMetrics({ services: [], unknown: new CallStats(), debug: { ...debug, ...known }, ready: true })
      .match(/^muon_process_.*/gm);
  assert.deepEqual(ofProcess({ memory: () => 50_000_000, cpuTime: () => 1_500 }), [
    "muon_process_resident_memory_bytes 50000000",
    "muon_process_cpu_seconds_total 1.5",
  ]);
  assert.equal(ofProcess({ memory: () => undefined }), null);
  const memory = () => {
    throw new Error("EMFILE: too many open files, uv_resident_set_memory");
  };
  assert.deepEqual(ofProcess({ memory, cpuTime: () => 0 }), ["muon_process_cpu_seconds_total 0"]);
});

test("metrics are empty if nothing is served", () => {
  const text = serverMetrics({ services: [], unknown: new CallStats(), debug, ready: true });
  assert.match(text, /^muon_service_ready 1$/m);
  assert.doesNotMatch(text, /requests_total|service_info/);
});
