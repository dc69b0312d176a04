/** `muon os`, and what `muon get` shows of resources. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import type { Resource } from "../../../mod.ts";
import { kv, router } from "../../../os/mod.ts";
import { OS_PARTS } from "../../../os/services.ts";
import { VirtualFiles } from "../../../testing.ts";
import { eventually, testServiceOf } from "../../../tests/support/conformance/part.ts";
import { VirtualCluster } from "../../../tests/support/worlds/virtual_cluster.ts";

const orders = kv("orders", z.number());

test("muon os serves every part until it is interrupted", async () => {
  await using cluster = new VirtualCluster();
  const stop = new AbortController();
  const started = Promise.withResolvers<string>();
  const running = cluster.muon("os", { signal: stop.signal, printed: started.resolve });
  assert.match(await Promise.race([started.promise, running.then(({ err }) => err)]), /^muon os on 127/);
  const mesh = await cluster.connect({ settings: { kv: "muon:" } });
  const names = async () => (await mesh.registry.listServices()).map(({ name }) => name).sort();
  assert.deepEqual(await names(), OS_PARTS.map((part) => `muon.${part}`).sort());
  await mesh.use(orders).set("a", 1);
  assert.equal(await (await cluster.connect()).use(orders).get("a"), 1);
  stop.abort();
  assert.equal((await running).code, 130);
  assert.deepEqual(await names(), []);
});

for (
  const [line, message] of [
    ["os cache", /has no part "cache"; it has .*kv/],
    ["os --server_address 0.0.0.0:8090 --insecure", /without --auth/],
    ["os --registry muon://127.0.0.1:8090", /which is itself/],
    ["os --kv muon:", /which is itself/],
  ] as const
) {
  test(`muon ${line} is refused`, async () => {
    const { code, err } = await new VirtualCluster().muon(line);
    assert.match(err, message);
    assert.equal(code, 2);
  });
}

test("muon os does not start with an unknown store", async () => {
  const { code, err } = await new VirtualCluster().muon("os kv", { machine: { env: { MUON_KV: "rediz:" } } });
  assert.match(err, /rediz.*MUON_KV/s);
  assert.equal(code, 2);
});

test("muon api --api_routed follows the routes", async () => {
  await using cluster = new VirtualCluster();
  for (const major of [1, 2]) await cluster.start(testServiceOf("shop", () => major, `${major}.0.0`));
  await (await cluster.connect()).use(router).create({ service: "shop", id: "all", version: "^2" });
  const stop = new AbortController();
  const started = Promise.withResolvers<string>();
  let ended = false;
  const running = cluster.muon("api --expose shop --api_routed", {
    signal: stop.signal,
    printed: started.resolve,
  }).finally(() => ended = true);
  await Promise.race([started.promise, running]);
  const request = {
    method: "POST",
    headers: { host: "127.0.0.1:8080", "content-type": "application/json" },
    body: "{}",
  };
  for (let call = 0; call < 20; call++) {
    assert.equal(await (await cluster.network.fetch("http://127.0.0.1:8080/shop/run", request)).json(), 2);
  }
  stop.abort();
  await eventually(cluster, () => ended);
});

const resource = (name: string, more: Partial<Resource<number>> = {}): Resource<number> => ({
  name,
  open: () => 1,
  ...more,
});

test("muon get shows what a service uses, without secrets, and only to its own user", async () => {
  await using cluster = new VirtualCluster();
  const sql = resource("sql", {
    ready: () => Promise.reject(new Error("no route")),
    report: () => [{ name: "url", value: "pg://a:hunter2@db", note: "MUON_SQL" }, {
      name: "apiKey",
      value: "hunter2",
    }],
  });
  const service = await cluster.start(() => {}, { name: "shop", uses: [sql, resource("pool")] });
  service.use(orders);
  const { out } = await cluster.muon("get shop");
  assert.deepEqual(
    out.slice(out.indexOf("USES")).trim().split("\n").map((row) => row.trim().split(/ {2,}/)),
    [
      ["USES", "NAME", "VALUE", "NOTE"],
      ["sql", "state", "not ready", "no route"],
      ["url", "pg://a:[redacted]@db", "MUON_SQL"],
      ["apiKey", "[redacted]"],
      ["pool", "state", "ready"],
      ["kv orders", "store", "memory:"],
    ],
  );
  const stranger = await cluster.muon("get shop --json", {
    machine: { files: new VirtualFiles(cluster.clock) },
  });
  const [{ uses }] = JSON.parse(stranger.out);
  assert.deepEqual(uses.resources, []);
  assert.match(uses.error, /Only the user who runs this node/);
});

test("a resource whose report hangs, throws or is no list does not hide the others", async () => {
  await using cluster = new VirtualCluster();
  const asked = Promise.withResolvers<void>();
  const uses = [
    resource("hangs", { report: () => new Promise(() => asked.resolve()) }),
    resource("throws", { report: () => assert.fail("broken") }),
    resource("wrong", { report: () => "fine" as never }),
    orders,
  ];
  await cluster.start(() => {}, { name: "shop", uses });
  const got = cluster.muon("get shop --json");
  await asked.promise;
  await cluster.clock.advance(1_000);
  const [{ uses: { resources } }] = JSON.parse((await got).out);
  assert.deepEqual(resources.map(({ problem }: { problem?: string }) => problem), [
    "no response within 1000 ms",
    "broken",
    "report must return an array of { name, value }",
    undefined,
  ]);
});
