// test: once
// test: programs
import { Redis } from "ioredis";
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { system } from "../../../mod.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { mirror } from "../../../tests/support/engines.ts";
import { faultyStore } from "../../../tests/support/faulty_store.ts";
import { without } from "../../../tools/programs.ts";
import plugin from "./redis.ts";

const machine = await system();
const value = utf8("1");
const keysOf = (count) => Array.from({ length: count }, (_, n) => `a/${n}`);
const outcomes = (writes) =>
  Promise.all(writes.map((write) => write.then(() => "ok", ({ status }) => status)));

/** A store that has just swept. Its clock stands still, so its next plain writes do not sweep. */
async function start() {
  const store = await faultyStore("redis");
  const admin = new Redis(store.server.url);
  const ask = (line) => admin.call(...line.split(" "));
  await ask("ACL SETUSER app on >pw ~* &* +@all");
  let now = 0;
  const kv = await plugin.create({
    address: store.url.replace("//", "//app:pw@"),
    system: { ...machine, clock: { ...machine.clock, now: () => now } },
    log: SILENT,
  });
  const set = (key, content = "1", options = {}) => kv.commit([{ key, value: utf8(content) }], options);
  await set("a/old");
  return {
    kv,
    ask,
    set,
    cut: store.cut,
    advance: (ms) => now += ms,
    get: (key) => ask(`HGET {muon.kv}:${key} v`),
    names: (sortedSet) => ask(`ZRANGE {muon.kv}!${sortedSet} 0 -1`),
    /** Begins writes while the connection is in use, so that none is sent alone. */
    together(begin) {
      kv.get("a/old").catch(() => {});
      return begin();
    },
    async scriptCallsOf(work) {
      await ask("CONFIG RESETSTAT");
      await work();
      return Number(/evalsha:calls=(\d+)/.exec(await ask("INFO commandstats"))[1]);
    },
    async [Symbol.asyncDispose]() {
      admin.disconnect();
      await kv[Symbol.asyncDispose]();
      await store[Symbol.asyncDispose]();
    },
  };
}

describe("plain writes to redis", { skip: without("redis") }, () => {
  test("those of a turn share a call, up to a number and a size", async () => {
    await using redis = await start();
    const callsFor = (count, bytes) =>
      redis.scriptCallsOf(() =>
        Promise.all(redis.together(() => keysOf(count).map((key) => redis.set(key, "x".repeat(bytes)))))
      );
    assert.equal(await callsFor(1_024, 1), 1);
    assert.equal(await callsFor(1_025, 1), 2);
    assert.equal(await callsFor(5, 400_000), 3);
    // On an idle connection, the first write does not wait.
    assert.equal(await redis.scriptCallsOf(() => Promise.all(keysOf(9).map((key) => redis.set(key)))), 2);
  });

  test("each has its own revision, also if the server's clock is behind", async () => {
    await using redis = await start();
    const last = 4_000_000_999_999_998;
    await redis.ask(`HSET {muon.kv}!head revision ${last}`);
    const bytes = Uint8Array.of(0xff, 0);
    const revisions = await Promise.all(redis.together(() => [
      redis.set("a/1"),
      redis.set("a/2", ""),
      redis.kv.commit([{ key: "a/1", value: bytes }]),
    ]));
    assert.deepEqual(revisions, [last + 1, last + 2, last + 3]);
    assert.deepEqual(await Array.fromAsync(redis.kv.list("a/", { limit: 2 })), [
      { key: "a/1", value: bytes, revision: last + 3 },
      { key: "a/2", value: utf8(""), revision: last + 2 },
    ]);
    assert.equal(await redis.kv.commit([{ key: "a/1", value, revision: last + 1 }]), undefined);
    assert.equal(await redis.kv.commit([{ key: "a/2", value, revision: last + 2 }]), last + 4);
  });

  test("they keep their order among reads and other commits", async () => {
    await using redis = await start();
    const read = async () => text((await redis.kv.get("a/1"))?.value ?? utf8("none"));
    const results = await Promise.all([
      read(),
      redis.set("a/1", "first"),
      read(),
      redis.set("a/1", "second"),
      redis.kv.commit([{ key: "a/1", value: null }]),
      read(),
      redis.set("a/1", "third"),
      redis.kv.list("a/").next().then((first) => first.value.key),
    ]);
    assert.deepEqual(results.filter((result) => typeof result === "string"), [
      "none",
      "first",
      "none",
      "a/1",
    ]);
  });

  test("they keep their order after Redis has lost its scripts", async () => {
    await using redis = await start();
    const expiring = () => redis.kv.commit([{ key: "a/1", value, ttl: 60_000 }]);
    const plain = () => redis.set("a/1");
    for (const reload of [() => {}, plain, expiring]) {
      await redis.ask("SCRIPT FLUSH");
      await reload();
      const revisions = await Promise.all([plain(), expiring(), plain(), plain(), expiring()]);
      assert.deepEqual(revisions, [...new Set(revisions)].sort());
    }
  });

  test("each bucket's watch is notified, and sees each write", async () => {
    await using redis = await start();
    const seen = [await mirror(redis.kv, "a/"), await mirror(redis.kv, "b/"), await mirror(redis.kv, "")];
    await redis.ask("CONFIG RESETSTAT");
    await Promise.all(redis.together(() => ["a/1", "b/1", "a/old", "top"].map((key) => redis.set(key, "2"))));
    assert.match(await redis.ask("INFO commandstats"), /publish:calls=3,/);
    await until(() => seen.map((values) => [...values.values()].join("")).join() === "22,2,2222", {
      despiteErrors: true,
    });
  });

  test("a watch notices that the server was emptied before a write", async () => {
    await using redis = await start();
    const seen = await mirror(redis.kv, "a/");
    await redis.ask("FLUSHALL");
    const revision = await redis.set("a/1");
    assert.equal(await redis.ask("HGET {muon.kv}!head first"), String(revision));
    await until(() => [...seen.keys()].join() === "a/1", { despiteErrors: true });
  });

  test("they end an expiry, also for a user who may not ask for it", async () => {
    await using redis = await start();
    for (const rule of ["+PTTL", "-PTTL"]) {
      await redis.ask(`ACL SETUSER app ${rule}`);
      await redis.kv.commit([60_000, 60_000, 1].map((ttl, n) => ({ key: `a/${n}`, value, ttl })));
      await redis.ask("PERSIST {muon.kv}:a/1");
      await until(async () => await redis.get("a/2") === null, { despiteErrors: true });
      await Promise.all(redis.together(() => keysOf(3).map((key) => redis.set(key))));
      for (const key of keysOf(3)) assert.equal(await redis.ask(`PTTL {muon.kv}:${key}`), -1);
      assert.deepEqual(await redis.names("expires"), []);
    }
  });

  test("a write with keepTtl is not plain", async () => {
    await using redis = await start();
    await redis.kv.commit([{ key: "a/1", value, ttl: 60_000 }]);
    await redis.kv.commit([{ key: "a/1", value, keepTtl: true }]);
    assert.ok(await redis.ask("PTTL {muon.kv}:a/1") > 0);
  });

  test("one write a second sweeps, and the next one too if a sweep was full or has failed", async () => {
    await using redis = await start();
    const expire = (count) => redis.ask(`ZADD {muon.kv}!expires 1 ${keysOf(count).join(" 1 ")}`);
    const leftAfterWrite = () => redis.set("a/old").then(() => redis.ask("ZCARD {muon.kv}!expires"));
    await expire(1_001);
    await redis.ask("ZADD {muon.kv}!changes 7 a/ancient");
    redis.advance(999);
    assert.equal(await leftAfterWrite(), 1_001);
    redis.advance(1);
    await redis.ask("SET {muon.kv}:a/foreign 1");
    await assert.rejects(redis.set("a/foreign"), /WRONGTYPE/);
    assert.equal(await leftAfterWrite(), 1);
    assert.equal(await leftAfterWrite(), 0);
    assert.equal(await redis.ask("HGET {muon.kv}!head forgotten"), "7");
    await expire(1);
    assert.equal(await leftAfterWrite(), 1);
  });

  test("whichever right is missing, they write nothing, and name it", async () => {
    await using redis = await start();
    const changes = async () =>
      /rdb_changes_since_last_save:\d+/.exec(await redis.ask("INFO persistence"))[0];
    const before = await changes();
    const lacks = [
      ["resetchannels &{muon.kv}!changed:a", /PUBLISH on \{muon.kv\}!changed:\./],
      ["resetchannels &{muon.kv}!changed:", /PUBLISH on \{muon.kv\}!changed:a/],
      ["-HSET (+HSET ~{muon.kv}:*)", /HSET/],
      ["-HSET (+HSET ~{muon.kv}!*)", /HSET/],
      ["-ZADD (+ZADD ~{muon.kv}!index)", /ZADD/],
      ["-ZADD (+ZADD ~{muon.kv}!changes)", /ZADD/],
      ["-PERSIST", /PERSIST/],
      ["-ZREM", /ZREM/],
    ];
    for (const [rule, detail] of lacks) {
      await redis.ask(`ACL SETUSER app reset on >pw ~* &* +@all ${rule}`);
      const refused = (key) =>
        assert.rejects(redis.set(key), { status: "failed_precondition", detail }, rule);
      await Promise.all(redis.together(() => keysOf(2).map(refused)));
      assert.equal(await changes(), before, rule);
    }
  });

  test("a write that is refused fails only itself", async () => {
    await using redis = await start();
    await redis.ask("SET {muon.kv}:a/foreign 1");
    await redis.ask("ACL SETUSER app resetkeys ~{muon.kv}!* ~{muon.kv}:a/*");
    const writes = redis.together(() => ["b/1", "a/1", "a/foreign", "a/2"].map((key) => redis.set(key)));
    assert.deepEqual(await outcomes(writes), ["failed_precondition", "ok", "unavailable", "ok"]);
    assert.equal((await redis.kv.get("a/2")).revision, await writes[3]);
    assert.deepEqual(await redis.names("changes"), ["a/old", "a/1", "a/2"]);
    assert.deepEqual(await redis.names("index"), ["a/1", "a/2", "a/old"]);
  });

  test("a full Redis refuses each of them, and keeps an expiry", async () => {
    await using redis = await start();
    await redis.kv.commit([{ key: "a/lock", value, ttl: 60_000 }]);
    await redis.ask("CONFIG SET maxmemory 1");
    const writes = redis.together(() => ["a/lock", "a/old", "a/new"].map((key) => redis.set(key, "2")));
    assert.deepEqual(await outcomes(writes), Array(3).fill("resource_exhausted"));
    assert.equal(await redis.get("a/old"), "1");
    assert.ok(await redis.ask("PTTL {muon.kv}:a/lock") > 0);
  });

  test("if the response is lost, each fails and none is sent again", async () => {
    await using redis = await start();
    await redis.ask("CLIENT PAUSE 60000 WRITE");
    const writes = redis.together(() => keysOf(3).map((key) => redis.set(key)));
    const failed = writes.map((write) =>
      assert.rejects(write, { status: "unavailable", detail: /unknown whether/ })
    );
    await until(async () => /blocked_clients:1/.test(await redis.ask("INFO clients")));
    {
      using _silent = redis.cut("silent");
      await redis.ask("CLIENT UNPAUSE");
      await until(() => redis.get("a/2"), { despiteErrors: true });
      await redis.ask("DEL {muon.kv}:a/2");
      using _reset = redis.cut("reset");
    }
    await Promise.all(failed);
    await Promise.all(["b/1", "b/2"].map((key) => redis.set(key)));
    assert.equal(await redis.get("a/2"), null);
  });

  test("those that a replica refuses are sent again, unless they were aborted meanwhile", async () => {
    await using redis = await start();
    // It becomes a replica of itself, and so never gets data.
    await redis.ask(`REPLICAOF 127.0.0.1 ${/tcp_port:(\d+)/.exec(await redis.ask("INFO server"))[1]}`);
    const controller = new AbortController();
    const { signal } = controller;
    const results = outcomes(redis.together(() => [redis.set("a/1", "1", { signal }), redis.set("a/2")]));
    await until(async () => /READONLY/.test(await redis.ask("INFO errorstats")));
    controller.abort({ status: "aborted" });
    await redis.ask("REPLICAOF NO ONE");
    assert.deepEqual(await results, ["aborted", "ok"]);
    assert.deepEqual(await redis.names("index"), ["a/2", "a/old"]);
  });

  test("an aborted write is not sent, and the signal of another write is not created", async () => {
    await using redis = await start();
    const aborted = { aborted: true, signal: AbortSignal.abort({ status: "aborted" }) };
    const lazy = {
      aborted: false,
      get signal() {
        throw new Error("the signal was read");
      },
    };
    const writes = redis.together(() => [redis.set("a/1", "1", aborted), redis.set("a/2", "1", lazy)]);
    assert.deepEqual(await outcomes(writes), ["aborted", "ok"]);
    assert.deepEqual(await redis.names("index"), ["a/2", "a/old"]);
  });
});
