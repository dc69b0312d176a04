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
