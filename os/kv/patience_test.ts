/** How long an operation waits for a store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, SILENT } from "../../mod.ts";
import { sleep } from "../../plugin.ts";
import { inMemory, VirtualClock } from "../../testing.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { stores } from "./stores.ts";

/** `ask` uses a store with one connection that takes 100 ms for each operation, and returns when and how that ends. */
async function busyStore() {
  const clock = new VirtualClock();
  const mesh = await connect({ ...inMemory(), log: SILENT, system: createVirtualSystem({ clock }) });
  const store = mesh.use(stores).of("");
  await store.open();
  const began = clock.now();
  let queue = Promise.resolve();
  const queued = () => queue = queue.then(() => sleep(clock, 100));
  const ask = (work = queued, call = undefined) =>
    store.use(work, call).then(() => "ok", ({ status }) => `${status} after ${clock.now() - began}`);
  const pass = async (ms, each = () => {}) => {
    for (let passed = 0; passed < ms; passed += 100) await clock.advance(100).then(each);
  };
  return { clock, ask, queued, pass, [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() };
}

test("operations wait their turn while the store serves those before them, but not beyond their call", async () => {
  await using store = await busyStore();
  const burst = Array.from({ length: 120 }, () => store.ask());
  const inCall = store.ask(store.queued, { remaining: () => 7_000 });
  await store.pass(13_000);
  assert.deepEqual(new Set(await Promise.all(burst)), new Set(["ok"]));
  assert.equal(await inCall, "unavailable after 7000");
});

test("an operation that hangs fails although later ones succeed", async () => {
  await using store = await busyStore();
  const hanging = store.ask(() => new Promise(() => {}));
  await store.pass(6_000, () => void store.ask());
  assert.equal(await hanging, "unavailable after 5000");
});

test("a queue fails 5 seconds after the store has fallen silent", async () => {
  await using store = await busyStore();
  for (let n = 0; n < 30; n++) store.ask();
  const hanging = store.ask(() => new Promise(() => {}));
  await store.pass(9_000);
  assert.equal(await hanging, "unavailable after 8000");
});

test("an operation waits while its transfer goes on, but not beyond its call", async () => {
  await using store = await busyStore();
  const transfer = async (_, { progressed }) => {
    for (let second = 0; second < 8; second++) await sleep(store.clock, 1_000).then(progressed);
    await new Promise(() => {});
  };
  const outcomes = [store.ask(transfer), store.ask(transfer, { remaining: () => 7_000 })];
  await store.pass(14_000);
  assert.deepEqual(await Promise.all(outcomes), ["unavailable after 13000", "unavailable after 7000"]);
});
