/** When an outbox asks for the id of its broker. `tests/support/outbox/move_suite.ts` tests what the id changes. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { createVirtualSystem, VirtualClock } from "../../../testing.ts";
import { inKv } from "../../../tests/support/outbox/storages.ts";
import { DAY, start } from "../../../tests/support/outbox/world.ts";
import { MemoryKv } from "../../store/drivers/memory.ts";
import { ownBrokerOf } from "./broker_aliases.ts";
import { KvOutbox } from "../kv_outbox.ts";
import { decodeOutboxEntry, enqueueStepOf, OUTBOX_PREFIXES, outboxPrefixOf } from "../outbox_entries.ts";
import { OUTBOX_BATCH_SIZE } from "../outbox_store.ts";

const storedId = () => Promise.resolve("1");

test("an id depends on the kind of broker and on the namespace, and the edge asks for none", async () => {
  const brokerOf = (broker, context = {}) => ownBrokerOf({ ...context, process: { broker } });
  const redis = { name: "redis", storedId };
  const brokers = [
    brokerOf(redis),
    brokerOf({ ...redis, name: "kafka" }),
    ...["a", "b"].map((namespace) => brokerOf(redis, { namespace })),
  ];
  assert.equal(new Set(await Promise.all(brokers.map((broker) => broker.id()))).size, 4);
  assert.deepEqual([brokerOf({ name: "nats" }), brokerOf(redis, { isolate: {} })], [undefined, undefined]);
});

test("a process that only reads a store leaves its broker alone, and one that publishes asks once a minute", async () => {
  await using world = await start(inKv);
  let asked = 0;
  const shop = await world.process("a", undefined, { storedId: () => (asked++, storedId()) });
  await world.clock.advance(120_000);
  assert.deepEqual([asked, world.keys("muon.outbox")], [0, []]);
  await shop.write("a", "word");
  await world.clock.advance(90_000);
  assert.deepEqual([asked, world.keys("muon.outbox").length], [2, 1]);
});

test("an account that may not use the notes in a store publishes and cancels by the address", async () => {
  await using world = await start(inKv);
  const deny = (key) => {
    if (key.startsWith(OUTBOX_PREFIXES.brokers)) {
      throw new MuonError("permission_denied", "no rule allows it");
    }
  };
  Object.assign(world.hooks, { list: deny, commit: ([{ key }]) => deny(key) });
  const shop = await world.process("a", undefined, { storedId });
  await shop.write("a", "timer", { id: "1", delay: DAY });
  await shop.write("a", "word");
  await world.until(() => shop.heard.length === 1);
  assert.equal(await shop.cancel("a", "1"), true);
});

test("of the settings of a timer that no relay has seen, the last one counts, whichever is read first", async () => {
  for (const [before, after] of [["one", "other"], ["other", "one"]]) {
    for (const order of [["one", "other"], ["other", "one"]]) {
      const { kv, outboxOf, set, settle } = twoAddresses();
      await set(before, 1_000);
      await set(after, 2_000);
      for (const address of order) await settle(address);
      const timers = await outboxOf("one").findScheduled({ limit: 9, bytes: 999 });
      assert.deepEqual(timers.map(({ at }) => at), [2_000]);
      assert.deepEqual(await Array.fromAsync(kv.list(OUTBOX_PREFIXES.lanes)), []);
    }
  }
});

test("timers whose new settings wait at another address are not published, and hold up no other timer", async () => {
  const { clock, kv, outboxOf, set, settle } = twoAddresses();
  const ids = Array.from({ length: OUTBOX_BATCH_SIZE + 1 }, (_, id) => `${id}`);
  for (const id of [...ids, "unmoved"]) await set("one", 1_000, id).then(() => settle("one"));
  for (const id of ids) await set("other", 9_000, id);
  await clock.advance(1_000);
  await outboxOf("one").look("one");
  const lane = await Array.fromAsync(kv.list(outboxPrefixOf("lanes", "one")));
  assert.deepEqual(lane.map(({ value }) => decodeOutboxEntry(value).id), ["unmoved"]);
});

test("a timer that an earlier release has moved is not replaced by an older setting", async () => {
  const { clock, kv, outboxOf, set, settle } = twoAddresses();
  await set("one", 500);
  await settle("one");
  await set("one", 1_000);
  await clock.advance(1);
  await set("other", 2_000);
  await settle("other", new KvOutbox(() => Promise.resolve(kv), clock));
  await settle("one");
  assert.deepEqual((await outboxOf("one").findScheduled({ limit: 9, bytes: 999 })).map(({ at }) => at), [
    2_000,
  ]);
});

test("a new setting replaces an indexed timer, also if the clock of its writer is behind", async () => {
  const { kv, outboxOf, set, settle } = twoAddresses();
  await set("one", 1_000);
  await settle("one");
  await kv.commit([
    enqueueStepOf({
      id: "1",
      topic: "a",
      header: {},
      body: new Uint8Array(),
      time: -1,
      at: 2_000,
      broker: "other",
    }),
  ]);
  await settle("other");
  assert.deepEqual((await outboxOf("one").findScheduled({ limit: 9, bytes: 999 })).map(({ at }) => at), [
    2_000,
  ]);
});

test("a timer that is canceled at another address after the relay has read it stays canceled", async () => {
  const { outboxOf, set } = twoAddresses();
  await set("one", 1_000);
  const relayed = outboxOf("one");
  await relayed.lease("one");
  const postponed = [...await relayed.oldest("one", new Set())];
  await relayed.noteId("other", "1");
  const [timer] = await outboxOf("other").findTimer("other", { topic: "a", id: "1" });
  assert.ok(await timer.remove());
  await relayed.settle({ published: [], refused: new Map(), postponed });
  assert.deepEqual([postponed.length, await relayed.findScheduled({ limit: 9, bytes: 999 })], [1, []]);
});

function twoAddresses() {
  const clock = new VirtualClock({ start: 0 });
  const kv = new MemoryKv(createVirtualSystem({ clock }));
  const outboxOf = (address) =>
    new KvOutbox(() => Promise.resolve(kv), clock, { broker: { name: () => address, id: storedId } });
  return {
    clock,
    kv,
    outboxOf,
    async set(broker, at, id = "1") {
      await outboxOf(broker).noteId(broker, "1");
      const event = {
        id,
        topic: "a",
        header: {},
        body: new Uint8Array(),
        time: clock.wall(),
        at,
        broker,
      };
      await kv.commit([enqueueStepOf(event)]);
    },
    async settle(address, outbox = outboxOf(address)) {
      await outbox.look(address);
      await outbox.lease(address);
      const postponed = [...await outbox.oldest(address, new Set())];
      await outbox.settle({ published: [], refused: new Map(), postponed });
      await outbox.release(address);
    },
  };
}
