// test: once
// test: programs
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { system } from "../../../mod.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { EtcdClient } from "../client/etcd.ts";
import { createEtcdRegistry } from "../registry/etcd.ts";
import { EtcdKv } from "./etcd.ts";

const { clock } = await system();
const value = utf8("1");

async function start(...args) {
  const server = await startServer("etcd", {
    args: ["--bcrypt-cost=4", "--heartbeat-interval=10", "--election-timeout=50", ...args],
  });
  const { address } = server;
  return Object.assign(server, {
    kv: `etcd://${address}`,
    root: new EtcdClient({ address, username: "root", password: "secret", fetch, clock }),
  });
}

test("etcd: a path is refused, as it would not keep data apart", async () => {
  await assert.rejects(openStore("etcd://127.0.0.1:1/staging"), /A path would not keep data apart/);
});

describe("store etcd", { skip: without("etcd") }, () => {
  test("a write whose response is lost happens once, and its outcome is unknown", async () => {
    await using etcd = await start();
    let losses = 1;
    const losing = async (url, init) => {
      const response = await fetch(url, init);
      if (url.endsWith("/txn") && losses-- > 0) throw new Error("connection reset");
      return response;
    };
    await using kv = new EtcdKv({ address: `${etcd.address},${etcd.address}`, fetch: losing, clock });
    await assert.rejects(kv.commit([{ key: "a", value, revision: 0 }]), {
      status: "unavailable",
      detail: /unknown whether/,
    });
    assert.equal((await kv.get("a")).revision, 2);
  });

  test("it logs in with ETCD_USERNAME, and again after a change of the users", async (t) => {
    const folder = await mkdtemp(join(tmpdir(), "muon-jwt-"));
    t.after(() => rm(folder, { recursive: true }));
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    await writeFile(join(folder, "key"), privateKey.export({ type: "sec1", format: "pem" }));
    await using etcd = await start(`--auth-token=jwt,priv-key=${join(folder, "key")},sign-method=ES256`);
    const addUser = async (name, ...rights) => {
      await etcd.root.call("auth/user/add", { name, password: "secret" });
      await etcd.root.call("auth/role/add", { name });
      await etcd.root.call("auth/user/grant", { user: name, role: name });
      for (const permType of rights) {
        await etcd.root.call("auth/role/grant", {
          name,
          perm: { permType, key: btoa("muon/"), range_end: btoa("muon0") },
        });
      }
    };
    await addUser("root");
    await addUser("app", "READWRITE");
    await using app = await openStore(etcd.kv, { ETCD_USERNAME: "app", ETCD_PASSWORD: "secret" });
    await app.kv.commit([{ key: "before/users", value }]);
    await etcd.root.call("auth/enable", {});
    await app.kv.commit([{ key: "a/1", value }]);
    await addUser("writer", "WRITE");
    await app.kv.commit([{ key: "a/2", value }]);
    await addUser("nobody");
    const seen = await mirror(app.kv, "a/");
    await using writer = await openStore(`etcd://writer:secret@${etcd.address}`);
    await writer.kv.commit([{ key: "a/3", value }]);
    await until(() => seen.size === 3);
    await assert.rejects(mirror(writer.kv, "a/"), {
      status: "failed_precondition",
      detail: /permission denied/,
    });
    await using wrong = await openStore(`etcd://app:wrong@${etcd.address}`);
    await assert.rejects(Array.fromAsync(wrong.kv.list("a/")), { status: "failed_precondition" });
  });

  test("only entries that exist have a lease, and the leases of other programs stay", async () => {
    await using etcd = await start();
    await using store = await openStore(etcd.kv);
    const foreign = await etcd.root.grant(600_000);
    for (const key of ["muon/hot", "theirs"]) await etcd.root.put(key, value, foreign);
    const ttl = 600_000;
    for (let n = 0; n < 5; n++) {
      await store.kv.commit([{ key: "hot", value, ttl }, { key: "gone", value, ttl }]);
      await store.kv.commit([{ key: "hot", value, ttl, revision: 0 }]);
      await store.kv.commit([{ key: "hot", value, ttl, keepTtl: true }]);
      await store.kv.commit([{ key: "gone", value: null }]);
    }
    await until(async () => (await etcd.root.call("lease/leases", {})).leases.length === 2);
    assert.equal((await etcd.root.read([{ key: "muon/hot" }, { key: "theirs" }])).pairs.length, 2);
  });

  test("300 watches leave room for requests", async () => {
    await using etcd = await start();
    await using store = await openStore(etcd.kv);
    const seen = await Promise.all(
      Array.from({ length: 300 }, (_, n) => mirror(store.kv, `b${n % 50}/${n}.`)),
    );
    await store.kv.commit([0, 299].map((n) => ({ key: `b${n % 50}/${n}.`, value })));
    await until(() => seen[0].size === 1 && seen[299].size === 1);
    assert.equal(seen.filter(({ size }) => size > 0).length, 2);
  });

  test("a watch notices that its connection has gone silent", async () => {
    await using etcd = await start();
    let silences = 2;
    const firstLineOnly = async (url, init) => {
      const response = await fetch(url, init);
      if (!url.endsWith("/watch") || silences-- <= 0) return response;
      const { value } = await response.body.getReader().read();
      return new Response(new ReadableStream({ start: (stream) => stream.enqueue(value) }));
    };
    const fast = {
      ...clock,
      now: () => clock.now() * 5,
      after: (ms, ...rest) => clock.after(ms < 5_000 ? ms / 5 : ms, ...rest),
    };
    await using kv = new EtcdKv({ address: etcd.address, fetch: firstLineOnly, clock: fast });
    await kv.commit([{ key: "a/1", value }, { key: "b/1", value }]);
    const [changed, deleted] = [await mirror(kv, "a/"), await mirror(kv, "b/")];
    await kv.commit([{ key: "a/1", value: utf8("2") }, { key: "b/1", value: null }]);
    await until(() => changed.get("a/1") === "2" && deleted.size === 0);
  });

  test("a full etcd can be read and emptied, keeps locks, and serves as a registry", async () => {
    await using etcd = await start("--quota-backend-bytes=1000000");
    await using store = await openStore(etcd.kv);
    await using registry = createEtcdRegistry({ address: etcd.address, fetch, clock });
    const record = {
      name: "shop",
      version: "1",
      metadata: {},
      endpoints: [],
      nodes: [{ id: "a", address: "a:1", metadata: {} }],
    };
    await registry.register(record, { ttl: 600_000 });
    const revision = await store.kv.commit([{ key: "lock", value, ttl: 600_000 }]);
    await assert.rejects(async () => {
      for (let n = 0;; n++) await store.kv.commit([{ key: `a/${n}`, value: new Uint8Array(50_000) }]);
    }, { status: "resource_exhausted", detail: /alarm disarm/ });
    assert.notEqual(await store.kv.commit([{ key: "lock", revision, ttl: 600_000 }]), undefined);
    assert.equal(await store.kv.commit([{ key: "lock", revision: 1, ttl: 600_000 }]), undefined);
    assert.equal((await registry.getService("shop")).length, 1);
    assert.equal(await registry.renew(record, { ttl: 600_000 }), true);
    for await (const { key } of store.kv.list("a/")) await store.kv.commit([{ key, value: null }]);
    assert.deepEqual(await Array.fromAsync(store.kv.list("a/")), []);
  });
});
