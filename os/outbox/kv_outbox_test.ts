/** The entries of an outbox in a store, also when others change them at the same time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RefusedMessage } from "../../runtime/broker/broker.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { inKv } from "../../tests/support/outbox/storages.ts";
import { DAY, down, numbers, start } from "../../tests/support/outbox/world.ts";
import { KvOutbox } from "./kv_outbox.ts";
import { leftForServicePrefixOf } from "./outbox_entries.ts";

const A = "redis://a:6379";
const B = "redis://b:6379";
const [LANE, LATER, DUE, REFUSED] = ["for", "later", "due", "refused"].map((kind) =>
  `muon.outbox.${kind}/${encodeURIComponent(A)}/`
);

const stored = (word, more = {}) =>
  JSON.stringify({ id: word, topic: "a", header: {}, body: btoa(JSON.stringify(word)), ...more });

/** Does something just before the next commit that deletes a key with a prefix. */
function beforeDeletion({ hooks }, prefix, interfere) {
  hooks.commit = (steps) => {
    if (!steps.some(({ key, value }) => key.startsWith(prefix) && value === null)) return;
    hooks.commit = undefined;
    return interfere();
  };
}

test("events have the keys that other releases read", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a", down);
  await shop.write("x/y", "seen", { id: "1", delay: DAY });
  await shop.write("x/y", "now", { id: "2" });
  await shop.write("x/y", "unseen", { id: "3", delay: DAY });
  await world.clock.advance(0);
  assert.deepEqual(world.keys("muon.outbox"), [
    `${DUE}00${world.clock.wall() + DAY}/x%2Fy/1`,
    `${LANE}later/x%2Fy/3`,
    `${LANE}now/x%2Fy/2`,
    `${LATER}x%2Fy/1`,
  ]);
  await shop.reassign(A, "any");
  assert.deepEqual(world.keys("muon.outbox/"), ["muon.outbox/x%2Fy/2"]);
});

test("an entry that is no event is set aside as it is", async () => {
  await using world = await start(inKv);
  const flaws = [{ id: 1 }, { topic: null }, { body: 1234 }, { header: null }, { header: "x" }, {
    header: { a: "b", c: 1 },
  }];
  const values = ["{", "null", ...flaws.map((flaw) => stored("x", flaw))];
  for (const [at, value] of values.entries()) await world.put(`${LANE}now/a/${at}`, value);
  await world.put(`${LANE}now/a/good`, stored("good"));
  const shop = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual([shop.heard, world.values(`${REFUSED}now/a/`), world.keys(LANE)], [["good"], values, []]);
});

test("an event with an invalid time is published at once, in its order", async () => {
  await using world = await start(inKv);
  for (const [n, at] of [0, -1, 1.5, "9999999999999", 2 ** 53, undefined].entries()) {
    await world.put(`${LANE}now/a/${n}`, stored(`${n}`, { at }));
  }
  const shop = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual(shop.heard, numbers(6));
});

test("a refused event is kept without its reason if the store has no room for both", async () => {
  const withReason = stored("1", { refused: "no" });
  await using world = await start((clock) => inKv(clock, { maxValue: withReason.length }));
  for (const word of ["1", "22"]) await world.put(`${LANE}now/a/${word}`, stored(word));
  await world.process("a", () => new RefusedMessage("no"));
  await world.clock.advance(0);
  assert.deepEqual(world.values(REFUSED), [withReason, stored("22")]);
});

test("events are read 100 at a time, and deleted in commits that the store can take", async () => {
  await using world = await start((clock) => inKv(clock, { steps: 50 }));
  for (const word of numbers(120)) await world.put(`${LANE}now/a/${word}`, stored(word));
  let reads = 0;
  const deletions = [];
  world.hooks.get = (key) => key.startsWith(LANE) && reads++;
  world.hooks.commit = (steps) => steps[0].key.startsWith(LANE) && deletions.push([reads, steps.length]);
  const shop = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual(shop.heard, numbers(120));
  assert.deepEqual([deletions, reads], [[[100, 50], [100, 50], [120, 20]], 120]);
});

test("an event does not overtake an earlier one that a list has missed", async () => {
  await using world = await start(inKv);
  await world.leave("a", ["0"]);
  const words = numbers(5).slice(1);
  world.hooks.list = async (prefix) => {
    world.hooks.misses = undefined;
    if (prefix !== LANE || world.keys("muon.outbox.relays/").length === 0) return;
    const pair = words.splice(0, 2);
    for (const word of pair) await world.put(`${LANE}now/a/${word}`, stored(word));
    world.hooks.misses = (key) => key === `${LANE}now/a/${pair[0]}`;
  };
  const shop = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual(shop.heard, numbers(5));
});

test("an entry that is deleted while it waits is not published, and one that is written anew comes last", async () => {
  await using world = await start(inKv);
  for (const word of numbers(3)) await world.put(`${LANE}now/a/${word}`, stored(word));
  let away = true;
  const shop = await world.process("a", () => away ? down() : undefined);
  await world.clock.advance(0);
  world.memory.commit([{ key: `${LANE}now/a/0`, value: null }]);
  await shop.write("a", "3");
  await world.put(`${LANE}now/a/1`, stored("anew"));
  away = false;
  await world.clock.advance(100);
  assert.deepEqual(shop.heard, ["2", "3", "anew"]);
});

test("the events of a failing topic are not read between its tries, and a slow store lists them seldom", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a", (topic) => topic === "secret" ? down() : undefined);
  for (const topic of ["secret", "open"]) await shop.write(topic, topic);
  await world.until(() => shop.heard.length === 1);
  const lists = [];
  const reads = [];
  world.hooks.get = (key) => key.includes("secret") && reads.push(key);
  world.hooks.list = async (prefix) => {
    if (prefix !== LANE) return;
    lists.push(world.clock.now());
    await sleep(world.clock, 200);
  };
  await world.clock.advance(4_000);
  assert.deepEqual([reads, lists.length], [[], 2]);
  assert.ok(lists[1] - lists[0] >= 2_000);
});

test("a slow list does not delay the next event if no topic fails", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a");
  world.hooks.list = (prefix) => prefix === LANE && sleep(world.clock, 100);
  for (const word of numbers(2)) {
    await shop.write("a", word);
    await world.clock.advance(400);
    assert.equal(shop.heard.at(-1), word);
  }
});

test("an idle relay reads its lane each second, and the events for later every 5 s", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a");
  await shop.write("a", "later", { delay: DAY });
  await world.clock.advance(500);
  const lists = [];
  world.hooks.list = (prefix) => lists.push(prefix);
  await world.clock.advance(5_000);
  assert.deepEqual([LANE, DUE].map((prefix) => lists.filter((one) => one === prefix).length), [5, 1]);
});

test("an event that a stopped process has scheduled is published on time by a running one", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a");
  await shop.write("a", "own");
  await world.clock.advance(0);
  await world.leave("a", ["later"], { delay: 6_500 });
  await world.clock.advance(7_000);
  assert.equal(shop.times[1] - shop.times[0], 6_500);
  assert.deepEqual(world.keys("muon.outbox"), []);
});

test("the first of many due events is published before all have left the index", async () => {
  await using world = await start(inKv);
  await world.leave("a", numbers(110), { delay: 500 });
  const indexed = [];
  await world.process("a", () => void indexed.push(world.keys(DUE).length));
  await world.clock.advance(500);
  assert.deepEqual([indexed[0], indexed.length], [10, 110]);
});

test("a key of the index without an event or a time is deleted", async () => {
  await using world = await start(inKv);
  for (const rest of ["000000000000001/a/gone", "damaged"]) await world.put(DUE + rest, "");
  const shop = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual([shop.heard, world.keys("muon.outbox")], [[], []]);
});

test("canceling leaves no entry, whether or not the relay has seen the event", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a", down);
  for (const id of ["seen", "both"]) await shop.write("a", id, { id, delay: DAY });
  await shop.write("a", "holds up the relay", { id: "1" });
  await world.clock.advance(0);
  for (const id of ["unseen", "both"]) await shop.write("a", id, { id, delay: DAY });
  await world.put(`${LATER}a/damaged`, "{");
  for (const id of ["seen", "unseen", "both", "damaged"]) assert.equal(await shop.cancel("a", id), true);
  assert.deepEqual(world.keys("muon.outbox"), [`${LANE}now/a/1`]);
});

test("canceling returns false if the event is published meanwhile", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a");
  await shop.write("a", "due", { id: "1", delay: 500 });
  await world.clock.advance(0);
  beforeDeletion(world, LATER, () => world.clock.advance(500));
  assert.deepEqual([await shop.cancel("a", "1"), shop.heard], [false, ["due"]]);
});

for (const [moment, prefix] of [["the relay first sees it", `${LANE}later/`], ["it becomes due", DUE]]) {
  test(`an event that is canceled just as ${moment} is not published`, async () => {
    await using world = await start(inKv);
    const shop = await world.process("a");
    let canceled;
    beforeDeletion(world, prefix, async () => canceled = await shop.cancel("a", "1"));
    await shop.write("a", "canceled", { id: "1", delay: 500 });
    await world.clock.advance(2_000);
    assert.deepEqual([canceled, shop.heard, world.keys("muon.outbox")], [true, [], []]);
  });

  test(`an event that is moved just as ${moment} comes only at its new time`, async () => {
    await using world = await start(inKv);
    const shop = await world.process("a");
    const at = world.clock.wall() + 1_700;
    beforeDeletion(world, prefix, () => shop.write("a", "moved", { id: "1", at: new Date(at) }));
    await shop.write("a", "replaced", { id: "1", delay: 500 });
    await world.clock.advance(2_000);
    assert.deepEqual([shop.heard, shop.times, world.keys("muon.outbox")], [["moved"], [at], []]);
  });
}

for (const [who, prefix] of [["no relay", `${LANE}later/`], ["a relay", LATER]]) {
  test(`an event that is delivered early has the value that has just replaced it, if ${who} has seen that`, async () => {
    await using world = await start(inKv);
    const shop = await world.process("a");
    await shop.write("a", "replaced", { id: "1", delay: DAY });
    await world.clock.advance(0);
    const at = world.clock.wall() + DAY;
    beforeDeletion(world, LATER, () => world.put(`${prefix}a/1`, stored("newer", { id: "1", at })));
    await shop.later().deliverNow("a", "1");
    await world.clock.advance(1_000);
    assert.deepEqual([shop.heard, world.keys("muon.outbox")], [["newer"], []]);
  });
}

test("an event that was moved is not published at its former time, which the index still has", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a");
  for (const delay of [500, 1_700]) {
    await shop.write("a", `${delay}`, { id: "1", delay });
    await world.clock.advance(0);
  }
  const at = world.clock.wall() + 1_700;
  await world.clock.advance(2_000);
  assert.deepEqual([shop.heard, shop.times], [["1700"], [at]]);
});

test("an event that another relay has moved just as it becomes due comes only at its new time", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a");
  await shop.write("a", "replaced", { id: "1", delay: 500 });
  await world.clock.advance(0);
  const at = world.clock.wall() + 1_700;
  beforeDeletion(world, DUE, async () => {
    await world.put(`${LATER}a/1`, stored("moved", { id: "1", at }));
    await world.put(`${DUE}00${at}/a/1`, "");
  });
  await world.clock.advance(6_000);
  assert.deepEqual([shop.heard, shop.times[0] >= at], [["moved"], true]);
});

test("an event that is set again for a time whose stale key is being deleted is still published", async () => {
  await using world = await start(inKv);
  const at = world.clock.wall() - 1;
  await world.put(`${DUE}00${at}/a/1`, "");
  beforeDeletion(world, DUE, async () => {
    await world.put(`${LATER}a/1`, stored("again", { id: "1", at }));
    await world.put(`${DUE}00${at}/a/1`, "");
  });
  const shop = await world.process("a");
  await world.clock.advance(6_000);
  assert.deepEqual(shop.heard, ["again"]);
});

test("an event that two processes take back for their service at once is published once", async () => {
  await using world = await start(inKv);
  const left = leftForServicePrefixOf({ service: "shop", broker: A });
  await world.put(`${left}1`, stored("1"));
  let other;
  beforeDeletion(world, left, async () => {
    other = await world.process("a", undefined, { service: "shop" });
    await world.until(() => other.heard.length === 1);
  });
  await new KvOutbox(world.connect, world.clock, { services: ["shop"] }).takeBack(A);
  await world.clock.advance(6_000);
  assert.deepEqual([other.heard, world.keys("muon.outbox")], [["1"], []]);
});

test("an outbox that has not got a lease does not release that of another process", async () => {
  await using world = await start(inKv);
  const [holder, other] = [0, 1].map(() => new KvOutbox(world.connect, world.clock));
  assert.deepEqual([await holder.lease(A), await other.lease(A)], [true, false]);
  await other.release(A);
  assert.equal(await other.lease(A), false);
});

test("reassigning keeps the newer of two events with one id, and leaves only damaged entries", async () => {
  await using world = await start(inKv);
  await world.leave("a", ["replaced"], { id: "1", delay: 500 });
  await world.put(`${LANE}later/a/1`, stored("newer", { id: "1", at: world.clock.wall() + 700 }));
  await world.put(`${LANE}now/a/damaged`, "{");
  const blog = await world.process("b");
  await blog.reassign(A, B);
  assert.deepEqual([LANE, LATER, DUE].flatMap(world.keys), [`${LANE}now/a/damaged`]);
  await world.clock.advance(3_000);
  assert.deepEqual(blog.heard, ["newer"]);
});

test("events that are published while they are reassigned do not reach both brokers", async () => {
  await using world = await start(inKv);
  await world.leave("a", numbers(2));
  const blog = await world.process("b");
  beforeDeletion(world, LANE, async () => {
    const shop = await world.process("a");
    await world.until(() => shop.heard.length === 2);
  });
  assert.equal(await blog.reassign(A, B), 0);
  await world.clock.advance(3_000);
  assert.deepEqual(blog.heard, []);
});

test("the backlog has the earliest times of each lane, and counts damaged entries", async () => {
  await using world = await start(inKv);
  for (const [n, time] of [20, 10, 30, undefined].entries()) {
    await world.put(`muon.outbox/${n}`, stored("x", { time }));
    await world.put(`${LATER}a/${n}`, stored("x", { at: time ?? 40 }));
  }
  await world.put("muon.outbox.for/%/now/a/1", "{");
  const blog = await world.process("b", down);
  assert.deepEqual(await blog.state(), {
    name: "kv",
    store: "kept:",
    refused: 0,
    lanes: [
      { broker: "any", waiting: 4, oldest: 10, scheduled: 0 },
      { broker: "%", waiting: 1, scheduled: 0 },
      { broker: A, waiting: 0, scheduled: 4, next: 10 },
    ],
  });
});

test("large events are read in pages of a few megabytes", async () => {
  const value = new TextEncoder().encode(stored("x".repeat(1_200_000), { id: "1" }));
  const entries = [1, 2, 3, 4, 5].map((revision) => ({ key: `${LANE}now/a/${revision}`, value, revision }));
  const kv = { list: () => entries, get: (key) => entries.find((entry) => entry.key === key) };
  const page = await new KvOutbox(() => kv, { now: () => 0 }).oldest(A, new Set());
  assert.deepEqual(page.map(({ endsPage }) => endsPage), [undefined, undefined, true]);
});
