import assert from "node:assert/strict";
import { test } from "node:test";
import { greeter, testRegistry } from "../../../testing/conformance/registry.ts";
import { lineLogger } from "../../base/log/log.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "./memory.ts";

testRegistry({
  name: "memory",
  create() {
    const clock = new VirtualClock();
    const store = new MemoryRegistryStore(clock);
    const here = createMemoryRegistry({ system: { clock }, store });
    const there = createMemoryRegistry({ system: { clock }, store });
    return {
      here,
      there,
      advance: (ms) => clock.advance(ms),
      async [Symbol.asyncDispose]() {
        await here[Symbol.asyncDispose]();
        await there[Symbol.asyncDispose]();
      },
    };
  },
});

test("a memory registry without a store has one of its own", async () => {
  const clock = new VirtualClock();
  await using here = createMemoryRegistry({ system: { clock } });
  await using there = createMemoryRegistry({ system: { clock } });
  await here.register(greeter("1", "a"), { ttl: 1_000 });
  assert.deepEqual(await there.getService("greeter"), []);
});

test("a node expires exactly when its time to live ends", async () => {
  const clock = new VirtualClock();
  await using registry = createMemoryRegistry({ system: { clock } });
  await registry.register(greeter("1", "a"), { ttl: 1_000 });
  await clock.advance(999);
  assert.equal((await registry.getService("greeter")).length, 1);
  await clock.advance(1);
  assert.equal((await registry.getService("greeter")).length, 0);
});

test("the records of a closed registry expire, and it leaves no timer", async () => {
  const clock = new VirtualClock();
  const store = new MemoryRegistryStore(clock);
  const here = createMemoryRegistry({ system: { clock }, store });
  await here.register(greeter("1", "a"), { ttl: 1_000 });
  await here.register(greeter("1", "b"), { ttl: 5_000 });
  await here[Symbol.asyncDispose]();
  assert.equal(clock.pending, 0);
  await clock.advance(2_000);
  await using there = createMemoryRegistry({ system: { clock }, store });
  assert.deepEqual((await there.getService("greeter"))[0]?.nodes.map(({ id }) => id), ["b"]);
});

test("a time to live beyond the longest timer is kept", async () => {
  const clock = new VirtualClock();
  await using registry = createMemoryRegistry({ system: { clock } });
  await registry.register(greeter("1", "a"), { ttl: 2 ** 32 });
  await clock.advance(2 ** 31 + 5);
  assert.equal((await registry.getService("greeter")).length, 1);
  await clock.advance(2 ** 31);
  assert.equal((await registry.getService("greeter")).length, 0);
});

test("two services with one node id log one warning each, and stopping one leaves the other's record", async () => {
  const clock = new VirtualClock();
  const store = new MemoryRegistryStore(clock);
  const lines: string[] = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  await using first = createMemoryRegistry({ system: { clock }, store, log });
  await using second = createMemoryRegistry({ system: { clock }, store, log });
  const at = (address: string) => greeter("1", "fixed", { address });
  for (let i = 0; i < 3; i++) {
    await first.register(at("127.0.0.1:1"), { ttl: 60_000 });
    await second.register(at("127.0.0.1:2"), { ttl: 60_000 });
  }
  assert.equal(
    lines.filter((line) => /another service registers with the same node id/.test(line)).length,
    2,
  );
  await first.deregister(at("127.0.0.1:1"));
  assert.equal((await second.getService("greeter"))[0]?.nodes[0]?.address, "127.0.0.1:2");
});
