import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, test } from "node:test";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";

const value = utf8("1");

describe("store consul", { skip: without("consul") }, () => {
  test("300 watches leave room for requests", async () => {
    await using consul = await startServer("consul");
    await using store = await openStore(`consul://${consul.address}`);
    const seen = await Promise.all(
      Array.from({ length: 300 }, (_, n) => mirror(store.kv, `b${n % 50}/${n}.`)),
    );
    await store.kv.commit([0, 299].map((n) => ({ key: `b${n % 50}/${n}.`, value })));
    await until(() => seen[0].size === 1 && seen[299].size === 1);
    assert.equal(seen.filter(({ size }) => size > 0).length, 2);
  });

  test("fifteen processes watch twenty buckets each, within the agent's connections", async () => {
    await using consul = await startServer("consul");
    const stores = await Promise.all(
      Array.from({ length: 15 }, () => openStore(`consul://${consul.address}`)),
    );
    try {
      const buckets = Array.from({ length: 20 }, (_, n) => `b${n}/`);
      const seen = await Promise.all(stores.flatMap(({ kv }) => buckets.map((bucket) => mirror(kv, bucket))));
      await Promise.all(
        stores.flatMap(({ kv }, n) => buckets.map((bucket) => kv.commit([{ key: bucket + n, value }]))),
      );
      await until(() => seen.every(({ size }) => size === 15));
    } finally {
      for (const store of stores) await store[Symbol.asyncDispose]();
    }
  });

  test("a token that may list only its own buckets watches them all", async () => {
    const acl =
      'acl { enabled = true, default_policy = "deny", enable_key_list_policy = true, tokens { master = "root" } }';
    await using consul = await startServer("consul", { args: [`-hcl=${acl}`] });
    const create = async (path, body) => {
      const request = { method: "PUT", headers: { "x-consul-token": "root" }, body: JSON.stringify(body) };
      return await (await fetch(`http://${consul.address}/v1/acl/${path}`, request)).json();
    };
    await until(
      () => create("policy", { Name: "own", Rules: 'key_prefix "muon/own" { policy = "write" }' }),
      { despiteErrors: true },
    );
    const { SecretID } = await create("token", { Policies: [{ Name: "own" }] });
    await using store = await openStore(`consul://${consul.address}`, { CONSUL_HTTP_TOKEN: SecretID });
    const seen = [await mirror(store.kv, "own1/"), await mirror(store.kv, "own2/")];
    await store.kv.commit([{ key: "own1/a", value }, { key: "own2/a", value }]);
    await until(() => seen.every(({ size }) => size === 1));
  });

  test("it follows Consul's variables, and a token without rights gets no empty list", async () => {
    const acl = 'acl { enabled = true, default_policy = "deny", tokens { master = "root" } }';
    await using consul = await startServer("consul", { args: [`-hcl=${acl}`] });
    const file = join(consul.setup.folder, "token");
    await writeFile(file, "root\n");
    const env = { CONSUL_HTTP_ADDR: consul.address, CONSUL_HTTP_TOKEN_FILE: file };
    await using root = await openStore("consul:", env);
    // The leader starts its ACLs a little later.
    await until(() => root.kv.commit([{ key: "a/1", value }]), { despiteErrors: true });
    for (const token of ["", "wrong"]) {
      await using other = await openStore(`consul://${consul.address}`, { CONSUL_HTTP_TOKEN: token });
      await assert.rejects(Array.fromAsync(other.kv.list("a/")), { status: "failed_precondition" });
      await assert.rejects(mirror(other.kv, "a/"), { status: "failed_precondition" });
    }
    await using secure = await openStore("consul:", { ...env, CONSUL_HTTP_SSL: "true" });
    await assert.rejects(secure.kv.get("a/1"), /Consul at https:/);
    await using here = await openStore(`consul://127.0.0.1:1,${consul.address}?dc=dc1`, env);
    assert.ok(await here.kv.get("a/1"));
    await using elsewhere = await openStore(`consul://${consul.address}?dc=other`, env);
    await assert.rejects(elsewhere.kv.get("a/1"), { status: "failed_precondition" });
  });
});
