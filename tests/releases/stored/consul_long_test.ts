// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, SILENT } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { testStored } from "./suite.ts";

testStored("consul");

test("Consul: a reader of one bucket", { skip: without("consul") }, async () => {
  const acl = 'acl { enabled = true, default_policy = "deny", tokens { master = "root" } }';
  await using consul = await startServer("consul", { args: [`-hcl=${acl}`] });
  const put = async (path: string, body: unknown) => {
    const request = { method: "PUT", headers: { "x-consul-token": "root" }, body: JSON.stringify(body) };
    const response = await fetch(`${consul.url}/v1/${path}`, request);
    await response.text();
    return response.ok;
  };
  // The leader starts its ACLs a little later.
  await until(() =>
    put("acl/policy", { Name: "reader", Rules: 'key_prefix "muon/notes/" { policy = "read" }' })
  );
  await until(() =>
    put("acl/token/00000000-0000-0000-0000-000000000002", { Policies: [{ Name: "reader" }] })
  );
  await put("kv/muon/notes/a", "b");
  await using mesh = await connect({
    ...inMemory(),
    log: SILENT,
    settings: { kv: `consul://${consul.address}` },
  });
  const notes = mesh.use(kv("notes", z.string()));
  assert.equal(await notes.get("a"), "b");
  await assert.rejects(notes.set("a", "c"), /perm/i);
});

test("Consul: two namespaces and none have their own entries", { skip: without("consul") }, async () => {
  await using consul = await startServer("consul");
  for (const [at, namespace] of ["shop", "shop-2", undefined].entries()) {
    await using mesh = await connect({
      registry: "memory",
      broker: "memory",
      log: SILENT,
      namespace,
      settings: { kv: `consul://${consul.address}` },
    });
    const notes = mesh.use(kv("notes", z.number()));
    await notes.set(`only-${at}`, at);
    assert.deepEqual(await Array.fromAsync(notes.list(), ({ key }) => key), [`only-${at}`]);
  }
});
