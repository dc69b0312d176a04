import { Redis } from "ioredis";
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect } from "../../../mod.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { spawnOn } from "../../../tests/support/processes.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { startCluster } from "../../../tools/servers/clusters.ts";

const value = utf8("1");
const timeout = 180_000;

async function ask(server, line) {
  const client = new Redis(server.url, { enableReadyCheck: false });
  return await client.call(...line.split(" ")).finally(() => client.disconnect());
}

/** Writes four keys at a time, so that writes share a script. `stop` returns those that were acknowledged. */
function keepWriting(write) {
  const keys = [];
  let running = true;
  const loop = (async () => {
    for (let n = 0; running; n++) {
      await Promise.all(
        [0, 1, 2, 3].map((part) => `a/${n}.${part}`).map((key) =>
          write(key).then(() => keys.push(key), (error) => assert.equal(error.status, "unavailable", error))
        ),
      );
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  })();
  return {
    more: (count = keys.length + 40) => Promise.race([loop, until(() => keys.length >= count)]),
    stop: () => (running = false, loop.then(() => keys)),
  };
}

async function assertEnds(url) {
  await using program = spawnOn(currentRuntime(), "tests/fixtures/writes_once.ts", { args: [url] });
  assert.equal(await program.exited, 0, program.stderr);
  assert.equal(program.stdout.trim(), "written");
}

describe("Redis Sentinel", { skip: without("redis") }, () => {
  test("with ?wait=1, a planned failover loses no write and no event", { timeout }, async () => {
    await using cluster = await startCluster("redis-sentinel");
    const [old, promoted, sentinel] = cluster.members;
    const url = `${cluster.url}&wait=1`;
    await using store = await openStore(url);
    await using mesh = await connect({ ...withStore({}), broker: url });
    const seen = await mirror(store.kv, "a/");
    const loops = [(key) => store.kv.commit([{ key, value }]), (key) => mesh.publish("said", key)].map(
      keepWriting,
    );
    await Promise.all(loops.map(({ more }) => more()));
    await ask(sentinel, "SENTINEL FAILOVER main");
    await until(
      async () => (await ask(old, "ROLE"))[0] === "slave" && (await ask(promoted, "ROLE"))[0] === "master",
      { despiteErrors: true },
    );
    await Promise.all(loops.map(({ more }) => more()));
    const [written, published] = await Promise.all(loops.map(({ stop }) => stop()));
    await until(() => written.every((key) => seen.has(key)));
    const events = await Array.fromAsync(mesh.read("said"), ({ event }) => event);
    assert.deepEqual(published.filter((key) => !events.includes(key)), []);
  });

  test("a store leaves a silent primary, and does without one Sentinel", { timeout }, async () => {
    await using cluster = await startCluster("redis-sentinel");
    const [primary, , sentinel] = cluster.members;
    using _silent = sentinel.freeze();
    await using careless = await openStore(cluster.url);
    await assert.rejects(careless.kv.get("a/1"), { status: "failed_precondition", detail: /wait=0/ });
    await assertEnds(`${cluster.url}&wait=0`);
    await using store = await openStore(`${cluster.url}&wait=0`);
    const seen = await mirror(store.kv, "a/");
    using _frozen = primary.freeze();
    await until(() => store.kv.commit([{ key: "a/1", value }]), { despiteErrors: true });
    await until(() => seen.has("a/1"));
    await using mistaken = await openStore(cluster.members[3].url);
    await assert.rejects(mistaken.kv.get("a/1"), { status: "failed_precondition", detail: /master_name/ });
  });
});

describe("Redis Cluster", { skip: without("redis") }, () => {
  test("a store works through any node, and follows its slot and a failover", { timeout }, async () => {
    await using cluster = await startCluster("redis-cluster");
    const { members } = cluster;
    for (const { url } of members) await assertEnds(`${url}?wait=0`);
    const slot = await ask(members[0], "CLUSTER KEYSLOT {muon.kv}");
    const at = Math.floor(slot / 5_462);
    const [from, to] = [members[at], members[(at + 1) % 3]];
    await using store = await openStore(`${to.url}?wait=0`);
    const seen = await mirror(store.kv, "a/");
    const { more, stop } = keepWriting((key) => store.kv.commit([{ key, value }]));
    await more();
    const id = await ask(to, "CLUSTER MYID");
    await ask(to, `CLUSTER SETSLOT ${slot} IMPORTING ${await ask(from, "CLUSTER MYID")}`);
    await ask(from, `CLUSTER SETSLOT ${slot} MIGRATING ${id}`);
    for (let key; ([key] = await ask(from, `CLUSTER GETKEYSINSLOT ${slot} 1`), key);) {
      await ask(from, `MIGRATE 127.0.0.1 ${to.port} ${key} 0 5000`);
    }
    for (const node of [to, from]) await ask(node, `CLUSTER SETSLOT ${slot} NODE ${id}`);
    await more();
    const written = await stop();
    await until(() => written.every((key) => seen.has(key)));
    const stored = await Array.fromAsync(store.kv.list("a/"), ({ key }) => key);
    assert.deepEqual(stored.sort(), written.sort());
    // The only node that the address names.
    await to.kill();
    await until(() => store.kv.commit([{ key: "a/last", value }]), { despiteErrors: true });
    await until(() => seen.has("a/last"));
  });
});
