/** From what nodes count to what pages show. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { ServiceRecord } from "../../plugin.ts";
import type { SpanView } from "./internal/model.ts";
import { PointAggregator, RateAggregator } from "./internal/rates.ts";
import { type EndpointCounts, readStats } from "./stats.ts";
import { sampleNodes } from "./internal/targets.ts";
import { TraceStore } from "./internal/traces.ts";

test("Debug.Stats of a foreign program may return anything", () => {
  const wrong = [undefined, null, 7, "ok", [], { endpoints: null }, {
    endpoints: { a: null },
    buckets: {},
    traffic: [1],
  }];
  for (const value of wrong) assert.equal(readStats(value).inflight, 0);
  const { endpoints, calls, started } = readStats({
    started: 5n,
    endpoints: { "A.B": { requests: "3", errors: -1, latency: { counts: [1, NaN, 2n] } } },
    traffic: { calls: [{ service: "b", endpoint: "B.C", requests: 2 }, { service: 1 }, null] },
  });
  assert.equal(started, 5);
  assert.deepEqual(endpoints.get("A.B"), { requests: 0, errors: 0, latency: [1, 0, 2] });
  assert.deepEqual(calls, [{ service: "b", endpoint: "B.C", requests: 2, errors: 0 }]);
});

describe("counters become rates", () => {
  const counts = (requests: number, latency: readonly number[] = []): EndpointCounts => ({
    requests,
    errors: 0,
    latency,
  });

  test("with medians over the last calls, also after a node has started again", () => {
    const series = new PointAggregator();
    const how = { to: ["all"], seconds: 1, buckets: [0.1, 1], share: 1 };
    series.add("node", counts(100, [100, 0, 0]), how);
    assert.deepEqual(series.take(), {});
    series.add("node", counts(110, [110, 0, 0]), how);
    assert.deepEqual(series.take(), { all: [10, 0, 50, 99] });
    series.add("node", counts(4, [0, 4, 0]), how);
    const { all } = series.take();
    assert.deepEqual([all![0], all![2]], [4, 70]);
  });

  test("over ten seconds, and a counter that is new since the last look began at 0", () => {
    const rates = new RateAggregator<"to">();
    const add = (requests: number, time: number, before?: number) =>
      rates.add({ to: "a" }, { requests, errors: 0 }, { node: "n", time, before, share: 2 });
    add(6, 2_000, 1_000);
    assert.deepEqual(rates.all, [{ to: "a", rate: 12, errors: 0, count: 12 }]);
    add(6, 4_000);
    assert.equal(rates.all[0]!.rate, 4);
  });
});

test("with many nodes, some of each service are asked, always the same", () => {
  const record = (name: string, nodes: number): ServiceRecord => ({
    name,
    version: "1",
    metadata: {},
    endpoints: [],
    nodes: Array.from({ length: nodes }, (_, at) => ({ id: `${name}-${at}`, address: "a:1", metadata: {} })),
  });
  const places = [record("a", 90), record("b", 1)].flatMap((each) =>
    each.nodes.map((node) => ({ record: each, node }))
  );
  const asked = sampleNodes(places);
  assert.equal(asked.length, 26);
  assert.ok(asked.some(({ record: { name } }) => name === "b"));
  assert.deepEqual(
    sampleNodes(places.toReversed()).map(({ node }) => node.id).sort(),
    asked.map(({ node }) => node.id).sort(),
  );
  assert.equal(sampleNodes(places.slice(0, 50)).length, 50);
});

describe("requests", () => {
  const span = (start: number, more: Partial<SpanView> = {}): SpanView => ({
    kind: "server",
    service: "a",
    endpoint: "A.B",
    start,
    ms: 5,
    status: "ok",
    ...more,
  });

  test("are shown once all processes had time to send their part", () => {
    const traces = new TraceStore();
    traces.add("t", span(2, { kind: "client", from: "shop" }));
    for (let look = 0; look < 3; look++) assert.deepEqual(traces.take(), []);
    traces.add("t", span(1, { service: "shop" }));
    const [trace] = [...traces.take(), ...traces.take()];
    assert.deepEqual(trace!.spans.map(({ start }) => start), [1, 2]);
    assert.equal(traces.latest.length, 1);
  });

  test("are forgotten, the oldest first, and do not come back", () => {
    const traces = new TraceStore();
    for (let at = 1; at <= 1_300; at++) traces.add(`t${at}`, span(at));
    traces.add("t1", span(1, { service: "late" }));
    traces.take();
    const shown = traces.take();
    assert.ok(shown.length > 0 && shown.length <= 25);
    assert.ok(shown.every(({ id }) => id !== "t1"));
  });
});

test("the mistakes of callers count as errors neither of an endpoint nor of a link", () => {
  const { endpoints, calls } = readStats({
    endpoints: { "A.B": { requests: 9, errors: 5 }, "A.C": { requests: 1, errors: 1 } },
    mistakes: { "A.B": 3 },
    traffic: { calls: [{ service: "b", endpoint: "B.C", requests: 9, errors: 7, mistakes: 4 }] },
  });
  assert.deepEqual([...endpoints.values(), ...calls].map(({ errors }) => errors), [2, 1, 3]);
});
