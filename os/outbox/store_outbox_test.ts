/** Which process publishes the events of a store, and when it starts to. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { outboxes } from "../../runtime/events/outboxes.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { inKv } from "../../tests/support/outbox/storages.ts";
import { start } from "../../tests/support/outbox/world.ts";
import { KV_STORE_KIND } from "../kv/kinds.ts";
import { stores } from "../kv/stores.ts";
import { event } from "../mod.ts";

/** Starts a process that opens the store as the commands of `muon` do. */
function startTool(world, address) {
  return world.process(address, undefined, {
    open(mesh) {
      mesh.use(stores).of("notes").leaveEvents();
      return world.open(mesh);
    },
  });
}

test("a process that only reads finds the events of a stopped one within 2 s", async () => {
  await using world = await start(inKv);
  const reader = await world.process("a");
  await world.clock.advance(0);
  await world.leave("a", ["left"]);
  await world.clock.advance(2_000);
  assert.deepEqual(reader.heard, ["left"]);
});

test("a process that only reads keeps looking after the store has failed", async () => {
  await using world = await start(inKv);
  await world.leave("a", ["left"]);
  world.hooks.list = () => Promise.reject(new Error("no connection"));
  const reader = await world.process("a");
  await world.clock.advance(0);
  world.hooks.list = undefined;
  await world.clock.advance(2_000);
  assert.deepEqual(reader.heard, ["left"]);
});

test("a process that only reads neither writes nor watches while another one publishes", async () => {
  await using world = await start(inKv);
  await world.putOld("1", "{}", '"taken"');
  await world.put("muon.outbox.relay", "");
  const operations = [];
  world.hooks.commit = world.hooks.watch = (what) => operations.push(what);
  const reader = await world.process("a");
  await world.clock.advance(5_000);
  await reader.stop();
  assert.deepEqual([operations, world.clock.pending], [[], 0]);
});

test("a process that stops while it looks for events starts no relay", async () => {
  await using world = await start(inKv);
  await world.putOld("1", "{}", '"left"');
  world.hooks.get = (key) => key === "muon.outbox.relay" && sleep(world.clock, 100);
  const reader = await world.process("a");
  await world.clock.advance(0);
  await reader.stop();
  await world.clock.advance(60_000);
  assert.deepEqual([reader.tried, world.clock.pending], [[], 0]);
});

const WITHOUT_OUTBOX = {
  "is not durable": { durable: false },
  "has no transactions": { steps: 1 },
  "may drop entries": { evicts: true },
};

for (const [flaw, can] of Object.entries(WITHOUT_OUTBOX)) {
  test(`a store that ${flaw} is not searched for events`, async () => {
    await using world = await start((clock) => inKv(clock, can));
    await world.putOld("1", "{}", '"left"');
    const reader = await world.process("a");
    await world.clock.advance(3_000);
    assert.deepEqual([reader.heard, await reader.state()], [[], undefined]);
  });
}

test("a store that relays keeps the events that others have left, and they are counted", async () => {
  await using world = await start((clock) => inKv(clock, { relays: true }));
  await world.leave("a", ["left"]);
  const reader = await world.process("a");
  await world.clock.advance(3_000);
  assert.deepEqual([reader.heard, (await reader.state()).lanes[0].waiting], [[], 1]);
});

test("a client of muon.kv looks for the events of others only when it starts", async () => {
  await using world = await start((clock) => inKv(clock, { name: "muon" }));
  const early = await world.process("a");
  await world.clock.advance(0);
  await world.leave("a", ["left"]);
  await world.clock.advance(5_000);
  const late = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual([early.heard, late.heard], [[], ["left"]]);
});

test("a tool leaves its events to any broker, and those for later to its own", async () => {
  await using world = await start(inKv);
  const tool = await startTool(world, "a");
  await tool.write("a", "now");
  await tool.write("a", "later", { delay: 500 });
  await world.clock.advance(3_000);
  const blog = await world.process("b");
  await world.clock.advance(0);
  const shop = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual([tool.heard, blog.heard, shop.heard], [[], ["now"], ["later"]]);
});

test("a tool publishes its own event if the store has no transactions", async () => {
  await using world = await start((clock) => inKv(clock, { steps: 1 }));
  const tool = await startTool(world, "a");
  const store = tool.mesh.use(stores).of("notes");
  await store.use((kv) => kv.commit([store.publication(store.take(event("a", "changed")))]));
  await world.clock.advance(1_000);
  assert.deepEqual([tool.heard, (await tool.state()).lanes], [["changed"], []]);
});

test("a running relay publishes the event of a tool at once, also after its watch has failed", async () => {
  await using world = await start(inKv);
  let watches = 0;
  world.hooks.watch = () => ++watches === 1 && Promise.reject(new Error("no connection"));
  const shop = await world.process("a");
  await shop.write("a", "own");
  await world.clock.advance(999);
  assert.equal(watches, 1);
  await world.clock.advance(500);
  const tool = await startTool(world, "b");
  await tool.write("a", "of the tool");
  await world.clock.advance(0);
  assert.deepEqual([shop.heard, watches], [["own", "of the tool"], 2]);
});

test("an event that is committed while the relay reads does not wait for its next look", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a");
  await shop.write("a", "1");
  await world.clock.advance(0);
  world.hooks.list = (prefix) => prefix === "muon.outbox/" && sleep(world.clock, 10);
  await world.clock.advance(1_005);
  await shop.write("a", "2");
  await world.clock.advance(50);
  assert.deepEqual(shop.heard, ["1", "2"]);
});

test("the outbox of a closed store is not reported, even if it was still opening", async () => {
  await using world = await start(inKv);
  const { mesh } = await world.process("a", undefined, { open() {} });
  const count = async () => (await mesh.use(outboxes).states()).length;
  const open = mesh.use(stores).create("kept:", KV_STORE_KIND);
  await open.open();
  assert.equal(await count(), 1);
  await open.close();
  const opening = mesh.use(stores).create("kept:", KV_STORE_KIND);
  await Promise.all([opening.open(), opening.close()]);
  assert.equal(await count(), 0);
});
