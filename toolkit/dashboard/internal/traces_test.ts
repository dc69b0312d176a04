// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { TraceStore } from "./traces.ts";

test("a page gets every call of a burst under muon dev, and a sample elsewhere", () => {
  const shown = (hasPayload) => {
    const traces = new TraceStore();
    for (let n = 1; n <= 50; n++) {
      traces.add(`trace${n}`, { kind: "server", start: n, ms: 1, status: "ok", hasPayload });
    }
    return [...traces.take(), ...traces.take()].length;
  };
  assert.deepEqual([shown(true), shown(false)], [50, 10]);
});

test("a trace is sent once its root is there, also if a store's span sorts first", () => {
  const traces = new TraceStore();
  traces.add("t", {
    kind: "client",
    service: "sqlite",
    store: true,
    from: "orders",
    start: 1,
    ms: 1,
    status: "ok",
  });
  assert.deepEqual([...traces.take(), ...traces.take()], []);
  traces.add("t", { kind: "server", service: "orders", start: 1, ms: 2, status: "ok" });
  assert.equal(traces.take().length, 1);
});
