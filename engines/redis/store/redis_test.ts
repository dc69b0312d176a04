// test: once
// test: programs
import { Redis } from "ioredis";
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { openStore } from "../../../tests/support/engines.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";

const value = utf8("1");

async function start(...args) {
  const server = await startServer("redis", { args });
  async function ask(line) {
    const client = new Redis(server.url);
    return await client.call(...line.split(" ")).finally(() => client.disconnect());
  }
  return Object.assign(server, { ask });
}

describe("store redis", { skip: without("redis") }, () => {
  test("whichever right is missing, a commit writes nothing, and names it", async () => {
    await using redis = await start();
    await using admin = await openStore(redis.url);
    await admin.kv.commit([{ key: "a/old", value }]);
    const steps = [{ key: "a/old", value: null }, { key: "a/new", value }, {
      key: "b/lock",
      value,
      ttl: 60_000,
    }];
    const lacks = [
      ["resetchannels", /PUBLISH on \{muon.kv\}!changed:/],
      ["resetkeys ~{muon.kv}!* ~{muon.kv}:a/*", /keys/],
      ...["HSET", "PEXPIRE", "PERSIST", "ZADD", "ZREM", "DEL"].map((name) => [`-${name}`, new RegExp(name)]),
    ];
    const state = async () => [(await redis.ask("KEYS *")).sort(), await redis.ask("HGETALL {muon.kv}!head")];
    const before = await state();
    for (const [rule, detail] of lacks) {
      await redis.ask(`ACL SETUSER app reset on >pw ~* &* +@all ${rule}`);
      await using app = await openStore(`redis://app:pw@${redis.address}`);
      await assert.rejects(app.kv.commit(steps), { status: "failed_precondition", detail }, rule);
      assert.deepEqual(await state(), before, rule);
    }
  });

  test("a user of one bucket can write after an entry of another one has expired", async () => {
    await using redis = await start();
    await using admin = await openStore(redis.url);
    await admin.kv.commit([{ key: "b/1", value, ttl: 1 }]);
    await until(async () => await admin.kv.get("b/1") === undefined);
    await redis.ask(
      "ACL SETUSER app on >pw ~{muon.kv}!* ~{muon.kv}:a/* &{muon.kv}!changed: &{muon.kv}!changed:a +@all",
    );
    await using app = await openStore(`redis://app:pw@${redis.address}`);
    assert.ok(await app.kv.commit([{ key: "a/1", value }]));
    assert.deepEqual(await redis.ask("ZRANGE {muon.kv}!index 0 -1"), ["a/1"]);
  });

  test("a full Redis can be read and emptied, and keeps locks", async () => {
    await using redis = await start();
    await using store = await openStore(redis.url);
    const revision = await store.kv.commit([{ key: "lock", value, ttl: 60_000 }, { key: "a/1", value }]);
    await redis.ask("CONFIG SET maxmemory 1");
    await assert.rejects(store.kv.commit([{ key: "a/2", value }]), { status: "resource_exhausted" });
    assert.ok(await store.kv.commit([{ key: "lock", revision, ttl: 60_000 }]));
    assert.ok(await store.kv.commit([{ key: "lock", revision }, { key: "a/1", value: null, revision }]));
    assert.ok(await store.kv.commit([{ key: "a/1", value: null }]));
    assert.deepEqual(await Array.fromAsync(store.kv.list(""), ({ key }) => key), ["lock"]);
  });

  test("with ?wait=1, a primary whose replica was promoted confirms nothing", async () => {
    await using primary = await start("--repl-diskless-sync-delay", "0");
    await using replica = await start("--replicaof", "127.0.0.1", `${primary.port}`);
    await using careful = await openStore(`${primary.url}?wait=1`);
    await until(() => careful.kv.commit([{ key: "a", value }]), { despiteErrors: true });
    assert.equal(await replica.ask("HGET {muon.kv}:a v"), "1");
    await using careless = await openStore(`${primary.url}/1`);
    await assert.rejects(careless.kv.get("a"), { status: "failed_precondition", detail: /wait=1.*wait=0/ });
    await using accepting = await openStore(`${primary.url}/1?wait=0`);
    await accepting.kv.get("a");
    await replica.ask("REPLICAOF NO ONE");
    await assert.rejects(careful.kv.commit([{ key: "b", value }]), {
      status: "unavailable",
      detail: /0 of the 1 replicas.*unknown whether/,
    });
  });

  test("a database that does not exist, or a list of servers that is no cluster, is refused", async () => {
    await using redis = await start();
    for (
      const [rest, detail] of [["/99", /DB index/], [",127.0.0.1:1", /Name one server/], [
        "?master_name=a",
        /Sentinels/,
      ]]
    ) {
      await using store = await openStore(redis.url + rest);
      await assert.rejects(store.kv.get("a"), { status: "failed_precondition", detail });
    }
  });
});
