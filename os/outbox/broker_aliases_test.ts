/** When an outbox asks for the id of its broker. `tests/support/outbox/move_suite.ts` tests what the id changes. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../mod.ts";
import { OWN_PARTS } from "../../runtime/mesh/own_parts.ts";
import { inKv } from "../../tests/support/outbox/storages.ts";
import { DAY, start } from "../../tests/support/outbox/world.ts";
import { ownBrokerOf } from "./broker_aliases.ts";
import { OUTBOX } from "./outbox_entries.ts";

const storedId = () => Promise.resolve("1");

test("an id depends on the kind of broker and on the namespace, and the edge asks for none", async () => {
  const brokerOf = (broker, context = {}) => ownBrokerOf({ ...context, [OWN_PARTS]: { broker } });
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
    if (key.startsWith(OUTBOX.brokers)) throw new MuonError("permission_denied", "no rule allows it");
  };
  Object.assign(world.hooks, { list: deny, commit: ([{ key }]) => deny(key) });
  const shop = await world.process("a", undefined, { storedId });
  await shop.write("a", "timer", { id: "1", delay: DAY });
  await shop.write("a", "word");
  await world.until(() => shop.heard.length === 1);
  assert.equal(await shop.cancel("a", "1"), true);
});
