// test: once
import { jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { without } from "../../../tools/programs.ts";
import { startCluster } from "../../../tools/servers/clusters.ts";
import { ifApplicable, notApplicable } from "../../../testing/conformance/not_applicable.ts";

const value = utf8("1");
const timeout = 300_000;
const adminOf = (members) => connect({ servers: members.map(({ address }) => address) });

test(`a full bucket can be read and emptied`, { skip: without("go") }, async () => {
  await using cluster = await startCluster("nats-current");
  await using admin = await adminOf(cluster.members);
  await new Kvm(admin).create("muon", { max_bytes: 20_000 });
  await using store = await openStore(cluster.url);
  let count = 0;
  for (const size of [1_000, 1]) {
    await assert.rejects(async () => {
      for (;; count++) await store.kv.commit([{ key: `a/${count}`, value: new Uint8Array(size) }]);
    }, { status: "resource_exhausted" });
  }
  const keys = await Array.fromAsync(store.kv.list("a/"), ({ key }) => key);
  assert.equal(keys.length, count);
  for (const key of keys) assert.notEqual(await store.kv.commit([{ key, value: null }]), undefined);
  assert.deepEqual(await Array.fromAsync(store.kv.list("a/")), []);
  assert.ok(await store.kv.commit([{ key: "a/new", value }]));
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
