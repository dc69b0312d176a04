/** What every outbox does with bad events, several brokers, frozen processes and events for later. */
// test: slow, on deno
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { after, before, describe, test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { createPool } from "mysql2/promise";
import postgres from "postgres";
import { z } from "zod";
import { connect, jsonLogger, type Mesh, MuonError, topic } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { RefusedMessage } from "../../runtime/broker/broker.ts";
import { outboxes } from "../../runtime/events/outboxes.ts";
import { text, utf8 } from "../../runtime/util/bytes.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { ENGINE, transaction } from "../../tests/fixtures/mysql_orders.ts";
import { keepAlive } from "../../tests/support/keep_alive.ts";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";
import { KvMemory, MemoryKv } from "../store/drivers/memory.ts";
import { event, kv, outbox } from "../mod.ts";

const DAY = 86_400_000;
const named = (name) => topic(name, z.string());

/** Each place has: `write` and `cancel` for a mesh; `putOld`, which writes as d510b07 does; `old`, the ids that it would publish. */
function inKv(clock) {
  const system = createVirtualSystem({ clock });
  const memory = new KvMemory(system);
  const raw = new MemoryKv(system, memory);
  const notes = kv("notes", z.number());
  const listed = { entries: 0 };
  const create = () =>
    Object.assign(new MemoryKv(system, memory), {
      can: { ...raw.can, durable: true },
      async *list(prefix, options) {
        for await (const entry of raw.list(prefix, options)) yield (listed.entries++, entry);
      },
    });
  return {
    listed,
    options: { plugins: [definePlugin({ kind: "kv", name: "kept", create })], settings: { kv: "kept:" } },
    open: (mesh) => mesh.use(notes).get("a"),
    write: (mesh, name, word, options) =>
      mesh.use(notes).set("a", 1, { publish: event(named(name), word, options) }),
    cancel: (mesh, name, id) => mesh.use(notes).cancelEvent(named(name), id),
    putOld: (id, header, body) =>
      raw.commit([{
        key: `muon.outbox/${id}`,
        value: utf8(`{"id":"${id}","topic":"a","header":${header},"body":"${btoa(body)}"}`),
      }]),
    old: () => Array.fromAsync(raw.list("muon.outbox/"), ({ value }) => JSON.parse(text(value)).id),
  };
}

function inSqlite() {
  const sql = new DatabaseSync(":memory:");
  const events = outbox({ name: "sql", open: () => sql, close() {} });
  const transact = async (mesh, work) => {
    await undefined;
    const box = mesh.use(events);
    sql.exec("BEGIN");
    try {
      return work(box);
    } finally {
      sql.exec("COMMIT");
    }
  };
  return {
    open: (mesh) => transact(mesh, (box) => box.first(sql, "open")),
    write: (mesh, name, word, options) =>
      transact(mesh, (box) => box.publish(sql, named(name), word, options)),
    cancel: (mesh, name, id) => transact(mesh, (box) => box.cancelEvent(sql, named(name), id)),
    putOld: (id, header, body) =>
      sql.prepare("INSERT INTO muon_outbox (id, topic, header, body) VALUES (?, 'a', ?, ?)").run(
        id,
        header,
        utf8(body),
      ),
    old: () => sql.prepare("SELECT id FROM muon_outbox WHERE refused IS NULL").all().map(({ id }) => id),
    retryAll: () => sql.exec("UPDATE muon_outbox SET refused = NULL"),
  };
}

async function inPostgres(sql) {
  await sql`DROP TABLE IF EXISTS muon_outbox, muon_handled`;
  const events = outbox({ name: "sql", open: () => sql, close() {} });
  return {
    open: (mesh) => sql.begin((tx) => mesh.use(events).first(tx, "open")),
    write: (mesh, name, word, options) =>
      sql.begin((tx) => mesh.use(events).publish(tx, named(name), word, options)),
    cancel: (mesh, name, id) => sql.begin((tx) => mesh.use(events).cancelEvent(tx, named(name), id)),
    putOld: (id, header, body) =>
      sql`INSERT INTO muon_outbox (id, topic, header, body) VALUES (${id}, 'a', ${header}, ${utf8(body)})`,
    old: async () => (await sql`SELECT id FROM muon_outbox WHERE refused IS NULL`).map(({ id }) => id),
    retryAll: () => sql`UPDATE muon_outbox SET refused = NULL`,
    pause: () => sql`SELECT 1`,
  };
}

async function inMysql(pool) {
  await pool.query("DROP TABLE IF EXISTS muon_outbox, muon_outbox_locks, muon_handled");
  const events = outbox({ name: "sql", open: () => pool, close() {} });
  const transact = (mesh, work) => transaction(pool, (open) => work(mesh.use(events), open));
  return {
    open: (mesh) => transact(mesh, (box, open) => box.first(open, "open")),
    write: (mesh, name, word, options) =>
      transact(mesh, (box, open) => box.publish(open, named(name), word, options)),
    cancel: (mesh, name, id) => transact(mesh, (box, open) => box.cancelEvent(open, named(name), id)),
    putOld: (...values) =>
      pool.query("INSERT INTO muon_outbox (id, topic, header, body) VALUES (?, 'a', ?, ?)", values),
    old: async () =>
      (await pool.query("SELECT id FROM muon_outbox WHERE refused IS NULL"))[0].map(({ id }) => `${id}`),
    retryAll: () => pool.query("UPDATE muon_outbox SET refused = NULL"),
    pause: () => pool.query("SELECT 1"),
    polls: true,
  };
}

async function start(create) {
  const clock = new VirtualClock({ start: Date.now() });
  const place = await create(clock);
  const meshes: Mesh[] = [];
  const lines: string[] = [];
  const until = async (holds, step = 100) => {
    while (!await holds()) {
      await clock.advance(step);
      await (place.pause ?? turn)();
    }
  };
  return {
    ...place,
    clock,
    lines,
    until,
    /** Starts a process. Its broker throws what `fails` returns. */
    async process(address, fails = (_topic, _word) => undefined, own = clock) {
      const heard: string[] = [];
      const times: number[] = [];
      const broker = {
        name: "redis",
        address,
        can: { ordered: true },
        async publish(name, { id, body }) {
          const failure = await fails(name, JSON.parse(text(body)));
          if (failure !== undefined) throw failure;
          heard.push(JSON.parse(text(body)));
          times.push(clock.wall());
          return { id, accepted: 1 };
        },
        subscribe() {},
        async [Symbol.asyncDispose]() {},
      };
      const system = createVirtualSystem({ clock: own, seed: meshes.length + 1 });
      const log = jsonLogger((line) => lines.push(line));
      const mesh = await connect({ ...inMemory(), ...place.options, system, broker, log });
      meshes.push(mesh);
      await place.open(mesh);
      const state = async () => (await mesh.use(outboxes).states())[0];
      return { mesh, heard, times, state, write: (...what) => place.write(mesh, ...what) };
    },
    async [Symbol.asyncDispose]() {
      for (const mesh of meshes) await mesh[Symbol.asyncDispose]();
    },
  };
}

const down = () => new MuonError("unavailable", "the broker is down");

function relayTests(create) {
  test("an event that is too large, or cannot be read, harms only itself", async () => {
    await using world = await start(create);
    const shop = await world.process(
      "a",
      (_, word) => word === "large" ? new RefusedMessage("too large") : undefined,
    );
    await world.putOld("no header", "{", '"x"');
    await world.putOld("no-body", "{}", "{");
    for (const word of ["1", "large", "2"]) await shop.write("a", word);
    await world.until(async () => (await shop.state()).refused === 3 && shop.heard.length === 2);
    assert.deepEqual(shop.heard, ["1", "2"]);
    assert.match(world.lines.join(), /refuses an event of the outbox.*too large/);
  });

  test("a topic that keeps failing waits in order, while the others go on", async () => {
    await using world = await start(create);
    let denied = true;
    const shop = await world.process(
      "a",
      (name) => denied && name === "secret" ? new MuonError("permission_denied", "no") : undefined,
    );
    const secrets = Array.from({ length: 120 }, (_, n) => `secret ${n}`);
    for (const word of secrets) await shop.write("secret", word);
    for (const word of ["1", "2"]) await shop.write("open", word);
    await world.until(() => shop.heard.length === 2);
    await shop.write("open", "3");
    await world.until(() =>
      /events of a topic wait.*"secret"/.test(world.lines.join()) && shop.heard.length === 3
    );
    denied = false;
    await world.until(() => shop.heard.length === 123);
    assert.deepEqual(shop.heard, ["1", "2", "3", ...secrets]);
  });

  test("after the broker was away for long, the events of all topics keep their order", async () => {
    await using world = await start(create);
    let attempts = 0;
    let [away, returning] = [true, false];
    const shop = await world.process("a", (_, word) => {
      // Within a round, a broker that returns looks like one that refuses a single topic.
      if (returning && word === "0") away = false;
      return away ? (attempts++, down()) : undefined;
    });
    for (const [at, name] of [..."abab"].entries()) await shop.write(name, `${at}`);
    await world.until(() => attempts > 14, 250);
    returning = true;
    await shop.write("c", "4");
    await world.until(() => shop.heard.length === 5);
    assert.deepEqual(shop.heard, ["0", "1", "2", "3", "4"]);
  });

  test("an event goes only to its writer's broker, until it is reassigned", async () => {
    await using world = await start(create);
    const shop = await world.process("redis://ada:secret@old", down);
    const blog = await world.process("new");
    const written = world.clock.wall();
    for (const word of ["1", "2"]) await shop.write("a", word);
    await shop.write("a", "later", { delay: 400_000 });
    await shop.mesh[Symbol.asyncDispose]();
    await blog.write("a", "own");
    await world.until(() => /wait for another broker.*redis:\/\/old:6379/.test(world.lines.join()), 20_000);
    await world.until(async () => (await blog.state()).lanes.length < 2);
    assert.deepEqual([blog.heard, await world.old()], [["own"], []]);
    assert.deepEqual((await blog.state()).lanes, [
      { broker: "redis://old:6379", waiting: 2, oldest: written, scheduled: 1, next: written + 400_000 },
    ]);

    assert.equal(await blog.mesh.use(outboxes).reassign("redis://old:6379", "redis://new:6379"), 3);
    // While a server was slow, the virtual time may have passed that of the fourth.
    await world.until(() => blog.heard.length >= 3);
    await world.until(() => blog.heard.length === 4, 20_000);
    assert.deepEqual(blog.heard, ["own", "1", "2", "later"]);
    assert.ok(blog.times[3] >= written + 400_000);
  });

  test("events of an earlier release go to any broker, before later ones, and can be left to it", async () => {
    await using world = await start(create);
    let away = true;
    const shop = await world.process("a", () => away ? down() : undefined);
    await world.putOld("first", "{}", '"old"');
    await shop.write("a", "new");
    await world.until(() => /events wait in the outbox/.test(world.lines.join()));
    away = false;
    await world.until(() => shop.heard.length === 2);
    assert.deepEqual(shop.heard, ["old", "new"]);

    away = true;
    await shop.write("a", "now", { id: "now" });
    await shop.write("a", "later", { delay: DAY });
    assert.equal(await shop.mesh.use(outboxes).reassign("redis://a:6379", "any"), 1);
    await shop.mesh[Symbol.asyncDispose]();
    assert.deepEqual(await world.old(), ["now"]);
  });

  test("another process takes over from one that is frozen while it publishes", async () => {
    await using world = await start(create);
    const [frozen, thawed] = [Promise.withResolvers(), Promise.withResolvers()];
    const stopped = new VirtualClock({ start: world.clock.wall() });
    const first = await world.process("a", () => (frozen.resolve(), thawed.promise), stopped);
    await first.write("a", "1");
    // MySQL announces no commit, so its outbox needs time to find one.
    for (let isFrozen = false; world.polls && !isFrozen; await stopped.advance(5)) {
      isFrozen = await Promise.race([frozen.promise.then(() => true), world.pause().then(() => false)]);
    }
    await frozen.promise;
    const second = await world.process("a");
    await second.write("a", "2");
    await world.until(() => second.heard.length === 2);
    assert.deepEqual(second.heard, ["1", "2"]);
    thawed.resolve();
  });

  test("events for later outlast their process, come in the order of their times, and can be canceled", async () => {
    await using world = await start(create);
    const shop = await world.process("a");
    const now = world.clock.wall();
    await shop.write("a", "third", { delay: 90 * DAY });
    await shop.write("a", "replaced", { delay: DAY, id: "twice" });
    await shop.write("b", "first", { at: new Date(now + 2 * DAY), id: "twice" });
    await shop.write("a", "canceled", { delay: DAY, id: "one" });
    await shop.write("a", "replaced", { delay: DAY, id: "past" });
    await shop.write("a", "past", { at: new Date(0), id: "past" });
    await world.until(() => shop.heard.length === 1, 1);
    await shop.write("a", "second", { delay: 3 * DAY, id: "twice" });
    const canceled = [];
    for (const id of ["one", "one", "past"]) canceled.push(await world.cancel(shop.mesh, "a", id));
    assert.deepEqual(canceled, [true, false, false]);
    await shop.mesh[Symbol.asyncDispose]();
    assert.deepEqual([shop.heard, await world.old()], [["past"], []]);

    await world.retryAll?.();
    await world.clock.advance(4 * DAY);
    const next = await world.process("a");
    await world.until(() => next.heard.length === 2);
    assert.equal(await world.cancel(next.mesh, "a", "twice"), false);
    await next.mesh[Symbol.asyncDispose]();
    await world.clock.advance(now + 90 * DAY - 2_000 - world.clock.wall());
    const last = await world.process("a");
    await world.until(() => last.heard.length === 1);
    assert.deepEqual([next.heard, last.heard], [["first", "second"], ["third"]]);
    assert.ok(last.times[0] >= now + 90 * DAY);
  });

  test("refuses wrong options before anything is written", async () => {
    await using world = await start(create);
    const shop = await world.process("a");
    for (const options of [{ delay: -1 }, { delay: "1s" }, { at: 5 }, { at: new Date(NaN) }, { id: "a b" }]) {
      await assert.rejects(shop.write("a", "x", options), /Option "(delay|at|id)"/);
    }
    assert.deepEqual((await shop.state()).lanes, []);
  });
}

let alive: Disposable;
before(() => void (alive = keepAlive()));
after(() => alive[Symbol.dispose]());

describe("the outbox of a store", () => {
  relayTests(inKv);

  test("reads a backlog a few times, not once for each batch", async () => {
    await using world = await start(inKv);
    let away = true;
    const shop = await world.process("a", () => away ? down() : undefined);
    const words = Array.from({ length: 2_000 }, (_, n) => `${n}`);
    for (const word of words) await shop.write("a", word);
    away = false;
    await world.until(() => shop.heard.length === words.length);
    assert.deepEqual(shop.heard, words);
    assert.ok(world.listed.entries < 3 * words.length, `${world.listed.entries} entries were listed`);
  });
});

describe("an outbox in node:sqlite", () => relayTests(inSqlite));

describe("an outbox in PostgreSQL", { skip: without("postgres") }, () => {
  let server, sql;
  before(async () => {
    server = await startServer("postgres");
    sql = postgres(server.url, { onnotice() {} });
  });
  after(async () => {
    await sql.end();
    await server[Symbol.asyncDispose]();
  });
  relayTests(() => inPostgres(sql));
});

describe(`an outbox in ${ENGINE}`, { skip: without(ENGINE) }, () => {
  let server, pool;
  before(async () => {
    server = await startServer(ENGINE);
    pool = createPool(server.url);
  }, { timeout: 120_000 });
  after(async () => {
    await pool.end();
    await server[Symbol.asyncDispose]();
  });
  relayTests(() => inMysql(pool));
});
