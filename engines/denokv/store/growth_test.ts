/** Large buckets, dead connections and busy writers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createDenoKvRegistry } from "../../../runtime/registry/denokv/denokv.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { below, seeded } from "../../../runtime/base/system/random.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { BilledDenoKv } from "../../../tests/support/fakes/billed_deno_kv.ts";
import { byUtf8 } from "../../../os/store/kv.ts";
import plugin from "./deno.ts";

const HOUR = 3_600_000;
const value = Uint8Array.of(1);
const keysIn = (database, root) =>
  Array.fromAsync(database.list({ prefix: [root] }), ({ key }) => key.at(-1));

/** Returns a client of a database. `travel` runs before each request, and before each response. */
function clientOf(database, travel) {
  const far = (request) => async (...given) => {
    await travel();
    const result = await request(...given);
    await travel();
    return result;
  };
  const plain = ["get", "getMany", "set", "delete"].map((name) => [name, far(database[name].bind(database))]);
  return {
    ...Object.fromEntries(plain),
    async *list(...given) {
      yield* await far(() => Array.fromAsync(database.list(...given)))();
    },
    atomic() {
      const atomic = database.atomic();
      return Object.assign(atomic, { commit: far(atomic.commit) });
    },
    close() {},
  };
}

const storeAt = (database, roundTrip) =>
  database.openStore(clientOf(database, () => sleep(database.clock, roundTrip / 2)));

test("a page of 100 entries costs one request, and two among expired entries", async () => {
  const database = new BilledDenoKv();
  const kv = await database.openStore();
  await Promise.all(
    Array.from(
      { length: 2_000 },
      (_, n) => kv.commit([{ key: `b/${1_000 + n}`, value, ...n % 4 && { ttl: 10 } }]),
    ),
  );
  for (const [expected, last] of [[1, "b/2100"], [2, "b/2400"]]) {
    let requests = 0;
    database.before = () => requests++;
    const page = [];
    for await (const { key } of kv.list("b/", { after: "b/2000" })) if (page.push(key) === 100) break;
    assert.deepEqual([requests, page.at(-1)], [expected, last]);
    await database.clock.advance(10);
  }
});

test("seeded ranges have the keys that a filter finds", async () => {
  const kv = await new BilledDenoKv().openStore();
  const random = seeded(1);
  const pick = (list) => list[below(random, list.length)];
  const parts = ["a", "b", "/", "\ud7ff", "\uffff", "😀", "\u{10ffff}", "x".repeat(401)];
  const keyOf = (length) =>
    pick(["b/", "b/", "b/", "b.c/", "b"]) + Array.from({ length }, () => pick(parts)).join("");
  const keys = [...new Set(Array.from({ length: 400 }, () => keyOf(3)))].sort(byUtf8);
  await Promise.all(keys.map((key) => kv.commit([{ key, value }])));
  for (let round = 0; round < 150; round++) {
    const prefix = keyOf(below(random, 2));
    const [after, before] = [0, 1].map(() => pick([undefined, pick(keys), keyOf(2)]));
    const limit = pick([undefined, 1, 7]);
    const expected = keys.filter((key) =>
      key.startsWith(prefix) && byUtf8(key, after ?? "") > 0 && byUtf8(key, before ?? "z") < 0
    );
    const found = kv.list(prefix, { after, before, limit, routine: round % 3 === 0 });
    assert.deepEqual(await Array.fromAsync(found, ({ key }) => key), expected.slice(0, limit));
  }
});

test("the server deletes an entry an hour after its last expiry, when its writer is long gone", async () => {
  const database = new BilledDenoKv();
  {
    await using kv = await database.openStore();
    await kv.commit(
      ["plain", "kept", "extended", "lasting"].map((name) => ({ key: `b/${name}`, value, ttl: 1_000 })),
    );
    await database.clock.advance(500);
    await kv.commit([{ key: "b/kept", value, keepTtl: true }, { key: "b/extended", ttl: 1_000 }, {
      key: "b/lasting",
      value,
    }]);
  }
  for (const [ms, left] of [[HOUR + 499, 4], [1, 2], [500, 1]]) {
    await database.clock.advance(ms);
    assert.equal((await keysIn(database, "muon.kv")).length, left);
  }
});

/** A system whose clients get no response once they have met `link.isDown`. */
function overLink() {
  const database = new BilledDenoKv();
  const link = { isDown: false, opened: 0, closed: 0 };
  async function openDenoKv() {
    let isDead = false;
    const travel = () => (isDead ||= link.isDown) && new Promise(() => {});
    await travel();
    link.opened++;
    return { ...clientOf(database, travel), close: () => link.closed++ };
  }
  const { clock } = database;
  return { clock, database, link, system: { ...createVirtualSystem({ clock }), platform: { openDenoKv } } };
}

test("a store replaces a silent client, also one that is silent while it opens", async () => {
  const { clock, link, system } = overLink();
  const kv = await plugin.create({ address: "https://kv.test", system, log: SILENT });
  for (const round of [1, 2]) {
    link.isDown = true;
    for (let attempt = 0; attempt < round; attempt++) {
      const requests = [kv.get("b/a"), kv.commit([{ key: "b/lost", value }])];
      await Promise.all([
        ...requests.map((one) => assert.rejects(one, { status: "unavailable" })),
        clock.advance(5_000),
      ]);
    }
    link.isDown = false;
    assert.ok(await kv.commit([{ key: "b/a", value }]));
    assert.deepEqual([link.opened, link.closed, await kv.get("b/lost")], [round + 1, round, undefined]);
  }
});

test("a watch that begins during a silence waits, and a silent list makes way for a new client", async () => {
  const { clock, link, system } = overLink();
  const kv = await plugin.create({ address: "https://kv.test", system, log: SILENT });
  link.isDown = true;
  const first = kv.watch("b/").next();
  await clock.advance(6_000);
  link.isDown = false;
  assert.equal((await Promise.all([first, clock.advance(5_000)]))[0].value.type, "sync");
  await kv[Symbol.asyncDispose]();

  const lister = await plugin.create({ address: "https://kv.test", system, log: SILENT });
  link.isDown = true;
  const failed = assert.rejects(Array.fromAsync(lister.list("b/")), /no response/);
  await clock.advance(5_000);
  link.isDown = false;
  assert.equal(await lister.get("b/a"), undefined);
  await lister[Symbol.asyncDispose]();
  assert.equal(link.closed, link.opened);
  await Promise.all([failed, clock.advance(55_000)]);
});

test("a slow request fails alone", async () => {
  const { clock, database, link, system } = overLink();
  const kv = await plugin.create({ address: "https://kv.test", system, log: SILENT });
  database.before = () => sleep(clock, 6_000);
  const slow = assert.rejects(kv.get("b/slow"), /no response/);
  await clock.advance(4_900);
  database.before = () => sleep(clock, 400);
  const healthy = Promise.all([kv.get("b/a"), kv.commit([{ key: "b/a", value }])]);
  await Promise.all([slow, clock.advance(200)]);
  assert.equal(link.closed, 0);
  await Promise.all([healthy, clock.advance(1_000)]);
  assert.equal(link.closed, 1);
});

test("a database in memory is never opened again", async () => {
  const { clock, link, system } = overLink();
  const kv = await plugin.create({ address: ":memory:", system, log: SILENT });
  link.isDown = true;
  await Promise.all([assert.rejects(kv.get("b/a"), /no response/), clock.advance(5_000)]);
  assert.equal(link.closed, 0);
});

test("a registry replaces a silent client of a server", async () => {
  const { clock, link, system } = overLink();
  const registry = createDenoKvRegistry({
    system,
    address: "https://kv.test",
    kv: system.platform.openDenoKv,
  });
  for (const round of [0, 1, 2]) {
    assert.deepEqual([await registry.listServices(), link.closed], [[], round]);
    link.isDown = true;
    await Promise.all([
      assert.rejects(registry.listServices(), { status: "unavailable" }),
      clock.advance(10_000),
    ]);
    link.isDown = false;
  }
});

for (const roundTrips of [[10, 100], [10, 10, 10, 60, 200], Array(6).fill(60)]) {
  test(`busy writers that are ${roundTrips.join(", ")} ms away all get their turns`, async () => {
    const database = new BilledDenoKv();
    const { clock } = database;
    const end = clock.now() + 10_000;
    const longest = roundTrips.map(async (roundTrip, n) => {
      const kv = await storeAt(database, roundTrip);
      const times = [];
      for (let began = clock.now(); began < end; began = clock.now()) {
        await kv.commit([{ key: `b/${n}`, value }]);
        times.push(clock.now() - began);
      }
      return Math.max(...times);
    });
    await clock.advance(15_000);
    assert.ok(Math.max(...await Promise.all(longest)) < 3_000, `${await Promise.all(longest)}`);
    assert.deepEqual(await keysIn(database, "muon.kv.ticket"), []);
  });
}

test("the tickets of dead processes cost one pause, and a writer that is alone loses no time", async () => {
  const database = new BilledDenoKv();
  const { clock } = database;
  const kv = await storeAt(database, 20);
  for (let round = 0; round < 2; round++) {
    for (const ticket of ["0 a", "0 b"]) await database.set(["muon.kv.ticket", ticket], value);
    const times = Array.fromAsync(Array(30).keys(), async () => {
      const began = clock.now();
      await kv.commit([{ key: "b/a", value }]);
      return clock.now() - began;
    });
    await clock.advance(3_000);
    assert.deepEqual((await times).filter((ms) => ms > 60).map((ms) => ms < 1_700), [true]);
    assert.deepEqual([(await times).at(-1), await keysIn(database, "muon.kv.ticket")], [40, []]);
  }
});
