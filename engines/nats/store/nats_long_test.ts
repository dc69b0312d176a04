// test: once
import { jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { text, utf8 } from "../../../runtime/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { harnessOf, manualWall, testStore } from "../../../tests/support/stores.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { release } from "../../../tests/support/releases.ts";
import { without } from "../../../tools/programs.ts";
import { startCluster } from "../../../tools/servers/clusters.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { ifApplicable, notApplicable } from "../../../testing/conformance/not_applicable.ts";

const value = utf8("1");
const timeout = 300_000;
const old = release("d510b07");
const adminOf = (members) => connect({ servers: members.map(({ address }) => address) });

// servers_test.ts has format 2.
testStore({
  name: "nats, format 1",
  skip: without("nats"),
  async create() {
    const server = await startServer("nats");
    await using admin = await adminOf([server]);
    await new Kvm(admin).create("muon");
    return await harnessOf({ kv: server.url }, { time: manualWall(), owns: server });
  },
});

for (const format of [1, 2]) {
  test(`a full bucket of format ${format} can be read and emptied`, { skip: without("go") }, async () => {
    await using cluster = await startCluster("nats-current");
    await using admin = await adminOf(cluster.members);
    await new Kvm(admin).create("muon", { max_bytes: 20_000 });
    await using store = await openStore(cluster.url);
    if (format === 2) await store.kv.migrate();
    let count = 0;
    for (const size of [1_000, 1]) {
      await assert.rejects(async () => {
        for (;; count++) await store.kv.commit([{ key: `a/${count}`, value: new Uint8Array(size) }]);
      }, { status: "resource_exhausted" });
    }
    const keys = await Array.fromAsync(store.kv.list("a/"), ({ key }) => key);
    assert.equal(keys.length, count);
    // In format 1, the last one may still wait in the journal.
    for (const key of keys) assert.notEqual(await store.kv.commit([{ key, value: null }]), undefined);
    assert.deepEqual(await Array.fromAsync(store.kv.list("a/")), []);
    assert.ok(await store.kv.commit([{ key: "a/new", value }]));
  });
}

test("d510b07 works on until the migration, and then fails and changes nothing", {
  skip: old.skip || without("nats"),
}, async () => {
  await using server = await startServer("nats");
  await using before = await old.openStore(server.url);
  await before.kv.commit([{ key: "a/n", value: utf8("0") }, { key: "a/lock", value, ttl: 600_000 }]);
  const lock = await before.kv.get("a/lock");
  await using now = await openStore(server.url);
  let added = 0;
  async function count({ kv }, times) {
    for (let n = 0; n < times; n++) {
      const { revision, value } = await kv.get("a/n");
      const steps = [{ key: "a/n", revision, value: utf8(`${Number(text(value)) + 1}`) }, {
        key: "a/lock",
        revision: lock.revision,
      }];
      if (await kv.commit(steps) !== undefined) added++;
    }
  }
  await Promise.all([count(before, 30), count(now, 30)]);
  const refusal = /Update_muon_this_store_has_format_2/;
  const running = [assert.rejects(count(before, Infinity), refusal), count(now, 60)];
  assert.deepEqual(await now.kv.migrate(), { from: 1, to: 2 });
  await Promise.all(running);
  assert.equal(text((await now.kv.get("a/n")).value), `${added}`);

  await using admin = await adminOf([server]);
  const sequence = async () => (await (await jetstreamManager(admin)).streams.info("KV_muon")).state.last_seq;
  const last = await sequence();
  await assert.rejects(before.kv.commit([{ key: "a/n", value }]), refusal);
  await assert.rejects(Array.fromAsync(before.kv.list("a/")), refusal);
  assert.equal(await sequence(), last);
  assert.deepEqual(await now.kv.get("a/lock"), lock);
});

test("on a cluster, a store and its watches outlast each server, and one that is replaced", {
  skip: without("go"),
  timeout,
}, async () => {
  await using cluster = await startCluster("nats-cluster");
  await using store = await openStore(cluster.url);
  const seen = await mirror(store.kv, "a/");
  let count = 0;
  async function check() {
    const key = `a/${count++}`;
    await until(() => store.kv.commit([{ key, value }]), { despiteErrors: true });
    await until(() => seen.size === count);
    let listed;
    await until(async () => listed = await Array.fromAsync(store.kv.list("a/")), { despiteErrors: true });
    assert.equal(listed.length, count);
  }
  for (const member of cluster.members) {
    {
      using _frozen = member.freeze();
      await check();
      await using late = await openStore(cluster.url);
      await until(() => late.kv.get("a/0"), { despiteErrors: true });
    }
    await cluster.healthy();
    await member.kill();
    await check();
    await member.restart();
    await cluster.healthy();
  }
  await cluster.members[0].kill();
  await rm(join(cluster.members[0].setup.folder, "jetstream"), { recursive: true });
  await cluster.members[0].restart();
  await check();
  assert.doesNotMatch(store.lines.join(), /one replica/);
});

test(
  "on a cluster of NATS 2.9.10, replicas are refused, and their lack is logged",
  {
    skip: without("nats"),
    timeout,
  },
  ifApplicable(async () => {
    await using cluster = await startCluster("nats-cluster-debian");
    await using admin = await adminOf(cluster.members);
    if (admin.info.version !== "2.9.10") notApplicable(`the installed NATS is ${admin.info.version}`);
    const refusal = { status: "failed_precondition", detail: /2\.9\.10 loses updates.*2\.9\.21 or later/ };
    await using asking = await openStore(cluster.url, { MUON_JETSTREAM_REPLICAS: "3" });
    await until(() => assert.rejects(asking.kv.get("a"), refusal).then(() => true), { despiteErrors: true });
    await using plain = await openStore(cluster.url);
    await until(() => plain.kv.commit([{ key: "a", value }]), { despiteErrors: true });
    assert.match(plain.lines.join(), /one replica/);
    await (await jetstreamManager(admin)).streams.update("KV_muon", { num_replicas: 3 });
    await using later = await openStore(cluster.url);
    await until(() => assert.rejects(later.kv.get("a"), refusal).then(() => true), { despiteErrors: true });
  }),
);
