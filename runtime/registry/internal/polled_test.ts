import assert from "node:assert/strict";
import { test } from "node:test";
import { lineLogger } from "../../base/log/log.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { createPolledRegistry, type PolledBackend } from "./polled.ts";

const record = { name: "a", version: "1", metadata: {}, endpoints: [], nodes: [] };
const node = { id: "a-1", address: "127.0.0.1:1", metadata: {} };

function polled(over: Partial<PolledBackend>) {
  const clock = new VirtualClock();
  const lines: string[] = [];
  const backend = {
    name: "shelf",
    look: () => Promise.resolve([]),
    put: () => Promise.resolve(),
    remove: () => Promise.resolve(),
    ...over,
  };
  const registry = createPolledRegistry(backend, {
    clock,
    log: lineLogger((line) => lines.push(line), { time: false }),
  });
  return { clock, lines, registry };
}

test("a backend that hangs blocks neither aborted lookups nor closing", async () => {
  let closed = 0;
  const { clock, lines, registry } = polled({
    look: () => new Promise(() => {}),
    close: () => Promise.resolve(void closed++),
  });
  const patience = new AbortController();
  const abandoned = assert.rejects(registry.getService("a", { signal: patience.signal }), /enough/);
  patience.abort(new Error("enough"));
  await abandoned;
  const asked = assert.rejects(registry.getService("a"), /shelf registry is closed/);
  const watch = registry.watch()[Symbol.asyncIterator]().next();
  const over = registry[Symbol.asyncDispose]();
  await asked;
  assert.deepEqual(await watch, { done: true, value: undefined });
  await clock.advance(999);
  assert.equal(closed, 0, "it may still answer");
  await clock.advance(1);
  await over;
  assert.equal(closed, 1);
  assert.match(lines.join(), /registry was closed while it was read/);
  assert.equal(clock.pending, 0);
});

test("invalid records of a backend are left out and logged once", async () => {
  const { lines, registry } = polled({
    look: () =>
      Promise.resolve([{ ...record, nodes: [node] }, { ...record, nodes: [{ id: 7 }] }, 7] as never),
  });
  for (let i = 0; i < 3; i++) {
    assert.deepEqual(await registry.getService("a"), [{ ...record, nodes: [node] }]);
  }
  assert.equal(lines.length, 2, lines.join("\n"));
  assert.match(lines[0]!, /service=a version=1 .*nodes\[0\]\.id must be a string: current value is 7/);
  await registry[Symbol.asyncDispose]();
});

test("one read in each interval serves the watches of all services", async () => {
  const reads = [];
  const { clock, registry } = polled({
    look(services) {
      reads.push([...services].join());
      return Promise.resolve([]);
    },
  });
  for (const service of ["a", "b", "c"]) {
    await registry.watch({ service })[Symbol.asyncIterator]().next();
    await clock.advance(100);
  }
  reads.length = 0;
  await clock.advance(2_000);
  assert.deepEqual(reads, ["a,b,c", "a,b,c"]);
  await registry[Symbol.asyncDispose]();
});
