/** What a relay does when its broker fails, is slow, or refuses an event. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { inKv, inSqlite } from "../../../tests/support/outbox/storages.ts";
import { down, numbers, start } from "../../../tests/support/outbox/world.ts";

const ALL_WAIT = /events wait in the outbox until/;
const ALL_GO_ON = /are published again/;
const TOPIC_WAITS = /events of a topic wait/;
const TOPIC_GOES_ON = /events of a topic leave/;

const pausesOf = (tries) => tries.slice(1).map(({ time }, at) => time - tries[at].time);

test("the pause after a failure doubles up to 5 s, and new events do not shorten it", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a", down);
  for (const word of numbers(20)) {
    await shop.write("a", word);
    await world.clock.advance(1_000);
  }
  assert.deepEqual(pausesOf(shop.tried), [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000]);
  assert.ok(shop.tried.every(({ word }) => word === "0"));
});

test("each outage of the broker is logged once with its error, and so is its end", async () => {
  await using world = await start(inSqlite);
  let away = false;
  const shop = await world.process("a", () => away ? down() : undefined);
  for (const outages of [1, 2]) {
    away = true;
    await shop.write("a", "waits");
    await world.clock.advance(20_000);
    assert.deepEqual([ALL_WAIT, /the broker is down/, ALL_GO_ON].map(world.logged), [
      outages,
      outages,
      outages - 1,
    ]);
    away = false;
    await world.clock.advance(10_000);
    assert.deepEqual([shop.heard.length, world.logged(ALL_GO_ON)], [outages, outages]);
  }
  assert.deepEqual([TOPIC_WAITS, TOPIC_GOES_ON].map(world.logged), [0, 0]);
});

for (const [name, storage] of Object.entries({ "a store": inKv, SQLite: inSqlite })) {
  test(`in ${name}, a failing topic holds up others for 3 s, and is then tried every 5 s`, async () => {
    await using world = await start(storage);
    let denied = true;
    const shop = await world.process("a", (topic) => denied && topic === "secret" ? down() : undefined);
    await shop.write("secret", "secret");
    await shop.write("open", "open");
    await world.clock.advance(3_000);
    assert.deepEqual(shop.heard, []);
    await world.clock.advance(100);
    assert.deepEqual(shop.heard, ["open"]);

    for (const word of numbers(32)) {
      await shop.write("open", word);
      await world.clock.advance(0);
      assert.equal(shop.heard.at(-1), word);
      await world.clock.advance(500);
    }
    assert.deepEqual(pausesOf(shop.tried.filter(({ word }) => word === "secret")).slice(5), [
      5_000,
      5_000,
      5_000,
    ]);
    assert.deepEqual([TOPIC_WAITS, TOPIC_GOES_ON].map(world.logged), [1, 0]);

    denied = false;
    await world.until(() => shop.heard.at(-1) === "secret");
    assert.deepEqual([TOPIC_WAITS, TOPIC_GOES_ON].map(world.logged), [1, 1]);
  });
}

test("a topic that has recovered holds up the others again when it fails next", async () => {
  await using world = await start(inSqlite);
  let away = true;
  const shop = await world.process("a", (_, word) => away || word === "fails" ? down() : undefined);
  for (const word of ["recovers", "fails"]) await shop.write("a", word);
  await shop.write("b", "other");
  await world.clock.advance(3_000);
  away = false;
  await world.clock.advance(2_900);
  assert.deepEqual(shop.heard, ["recovers"]);
});

test("a failure is forgotten once another process has published the event", async () => {
  await using world = await start(inSqlite);
  const cutOff = await world.process("a", down);
  await cutOff.write("a", "1");
  await world.clock.advance(0);
  const other = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual(other.heard, ["1"]);
  await world.clock.advance(100);
  assert.equal(world.logged(ALL_GO_ON), 1);
});

test("an event is sent again if the broker has not responded within 5 s", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a", () => shop.tried.length === 1 ? new Promise(() => {}) : undefined);
  await shop.write("a", "1");
  await world.until(() => shop.heard.length === 1);
  assert.deepEqual(pausesOf(shop.tried), [5_100]);
  assert.equal(world.logged(/events wait.*The broker does not respond/), 1);
});

test("an event is set aside after an error that would come again", async () => {
  const statuses = ["invalid_argument", "out_of_range", "unimplemented", "data_loss"];
  const errors = [
    ...statuses.map((status) => new MuonError(status, "no")),
    ...[RefusedMessage, TypeError, RangeError].map((Kind) => new Kind("no")),
  ];
  await using world = await start(inSqlite);
  const shop = await world.process("a", (_, word) => errors[word]);
  for (const word of [...numbers(errors.length), "good"]) await shop.write("a", word);
  await world.clock.advance(0);
  assert.deepEqual(shop.heard, ["good"]);
  assert.deepEqual(await shop.state(), { name: "sql", lanes: [], refused: errors.length });
});

test("an event is tried again after any other error", async () => {
  const statuses = ["resource_exhausted", "permission_denied", "failed_precondition", "internal"];
  const errors = [new Error("no"), ...statuses.map((status) => new MuonError(status, "no"))];
  await using world = await start(inSqlite);
  const shop = await world.process("a", () => errors.pop());
  await shop.write("a", "1");
  await world.clock.advance(4_000);
  assert.deepEqual([shop.heard, errors], [["1"], []]);
});

test("the reason for a refusal is short, has no password, and is a text that any database takes", async () => {
  await using world = await start(inKv);
  const reasons = ["redis://ada:s3cret@host refuses", "a\0b", `${"x".repeat(499)}😀 and more`];
  const shop = await world.process("a", (_, word) => new RefusedMessage(reasons[word]));
  for (const id of numbers(3)) await shop.write("a", id, { id });
  await world.clock.advance(0);
  const [address, ...others] = world.values("muon.outbox.refused/").map((value) => JSON.parse(value).refused);
  assert.match(address, /host refuses/);
  assert.doesNotMatch(address, /s3cret/);
  assert.deepEqual(others, ["ab", `${"x".repeat(499)}\ufffd`]);
});

test("events wait while the outbox cannot be read, and the log says why", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a");
  world.hooks.list = () => Promise.reject(new Error("the disk is gone"));
  await shop.write("a", "1");
  await world.clock.advance(1_000);
  assert.deepEqual([shop.heard, world.logged(/events wait.*the disk is gone/)], [[], 1]);
  world.hooks.list = undefined;
  await world.clock.advance(500);
  assert.deepEqual(shop.heard, ["1"]);
});

for (const [name, storage] of Object.entries({ "a store": inKv, SQLite: inSqlite })) {
  test(`a process that stops publishes what is left in ${name}, and leaves no timer`, async () => {
    await using world = await start(storage);
    let away = true;
    const shop = await world.process("a", () => away ? down() : undefined);
    for (const word of numbers(101)) await shop.write("a", word);
    await world.clock.advance(0);
    away = false;
    await shop.stop();
    assert.deepEqual(shop.heard, numbers(101));
    // The store itself has one last timer.
    if (storage === inKv) await world.clock.advance(60_000);
    assert.equal(world.clock.pending, 0);
  });
}

test("a process that stops begins no event after 2 s, and leaves the rest to the next one", async () => {
  await using world = await start(inSqlite);
  await world.leave("a", numbers(210));
  let away = true;
  const shop = await world.process("a", () => away ? down() : world.clock.block(15));
  await world.clock.advance(0);
  away = false;
  await shop.stop();
  assert.equal(shop.heard.length, Math.ceil(2_000 / 15));
  assert.equal(world.logged(/no more time to close/), 1);
  const next = await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual([...shop.heard, ...next.heard], numbers(210));
});

test("a process that stops does not repeat a publication that fails meanwhile", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a", () => sleep(world.clock, 500).then(down));
  await shop.write("a", "1");
  await world.clock.advance(100);
  await Promise.all([shop.stop(), world.clock.advance(2_000)]);
  assert.equal(shop.tried.length, 1);
  assert.equal(world.logged(/closes after a failure.*the broker is down/), 1);
});

test("the 2 s of a stop also hold for a batch that has begun before", async () => {
  await using world = await start(inSqlite);
  await world.leave("a", numbers(20));
  const shop = await world.process("a", () => sleep(world.clock, 600));
  await world.clock.advance(100);
  await Promise.all([shop.stop(), world.clock.advance(20_000)]);
  assert.deepEqual(shop.heard, numbers(4));
});
