/** `muon call` and the sidecar follow routes. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { definePlugin } from "../../plugin.ts";
import { eventually, testServiceOf } from "../../tests/support/conformance/part.ts";
import { realCluster } from "../../tests/support/os_parts.ts";
import { VirtualCluster } from "../../tests/support/worlds/virtual_cluster.ts";
import { router } from "../mod.ts";
import { routedIfStored, routeOfCall } from "./for_tools.ts";

const BETA = { service: "shop", id: "beta", version: "^2", when: { tenant: "beta" } };

async function twoVersions(cluster = new VirtualCluster()) {
  for (const major of [1, 2]) await cluster.start(testServiceOf("shop", () => major, `${major}.0.0`));
  return cluster;
}

/** Returns the distinct results of some calls. */
async function results(call, times = 8) {
  const found = new Set();
  for (let count = 0; count < times; count++) found.add(String(await call()).trim());
  return [...found].sort().join();
}

async function startSidecar(cluster, mesh) {
  const [stop, started] = [new AbortController(), Promise.withResolvers()];
  const running = cluster.muon("sidecar", { signal: stop.signal, printed: started.resolve, mesh });
  assert.match(await Promise.race([started.promise, running.then(({ err }) => err)]), /^muon sidecar on/);
  return {
    async call(headers) {
      const response = await cluster.network.fetch("http://127.0.0.1:8081/shop/run", {
        method: "POST",
        headers: { host: "127.0.0.1:8081", "content-type": "application/json", ...headers },
        body: "{}",
      });
      return await response.text();
    },
    [Symbol.asyncDispose]: () => cluster.stop({ [Symbol.asyncDispose]: () => (stop.abort(), running) }),
  };
}

/** Options with a store whose `get` and `watch` never respond. */
function withStore(can, opened = () => {}) {
  const never = () => new Promise(() => {});
  const store = {
    name: "odd",
    can: { steps: 1, durable: false, minTtl: 1, maxValue: 1_000, ...can },
    get: never,
    commit: never,
    list: () => ({ [Symbol.asyncIterator]: () => ({ next: never }) }),
    watch: () => store.list(),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
  const plugin = definePlugin({ kind: "kv", name: "odd", create: () => (opened(), store) });
  return { plugins: [plugin], settings: { kv: "odd:" } };
}

test("muon call follows routes, unless it names a node", async () => {
  await using cluster = await twoVersions();
  const mesh = await cluster.connect();
  const call = (flags) => results(async () => (await cluster.muon(`call shop run${flags}`)).out);
  assert.equal(await call(""), "1,2");
  await mesh.use(router).create(BETA);
  assert.deepEqual([await call(""), await call(" --metadata Tenant=beta")], ["1", "2"]);
  const [, { nodes: [{ address }] }] = await mesh.registry.getService("shop");
  assert.equal(await call(` --node ${address}`), "2");
});

test("the sidecar follows routes that are created while it runs", async () => {
  await using cluster = await twoVersions();
  await using sidecar = await startSidecar(cluster);
  assert.equal(await results(sidecar.call), "1,2");
  await (await cluster.connect()).use(router).create(BETA);
  await cluster.advance(100);
  assert.deepEqual([await results(sidecar.call), await results(() => sidecar.call({ tenant: "beta" }))], [
    "1",
    "2",
  ]);
});

for (
  const [store, mesh, warning] of [
    ["is a cache", withStore({ evicts: true }), /^$/],
    ["cannot watch", withStore({ watch: false }), /^$/],
    ["does not respond", withStore({}), /routes cannot be read.*odd: has not responded within 2000 ms/],
    ["is unknown", { settings: { kv: "rediz:" } }, /routes cannot be read.*rediz/],
    ["has no URL", { settings: { kv: "orders=" } }, /routes cannot be read.*has no URL/],
  ]
) {
  test(`muon call and the sidecar work with a store that ${store}`, async () => {
    await using cluster = await twoVersions();
    await using sidecar = await startSidecar(cluster, mesh);
    let done = false;
    const both = Promise.all([cluster.muon("call shop run", { mesh }), sidecar.call()]).finally(() =>
      done = true
    );
    await eventually(cluster, () => done);
    const [{ out, err }, response] = await both;
    assert.match(`${out}${response}`, /^[12]\n[12]$/);
    assert.match(err, warning);
  });
}

test("muon call opens no store for a service with one version", async () => {
  await using cluster = new VirtualCluster();
  for (let node = 0; node < 2; node++) await cluster.start(testServiceOf("shop", () => 1));
  let opened = 0;
  const { out } = await cluster.muon("call shop run", { mesh: withStore({ evicts: true }, () => opened++) });
  assert.deepEqual([out, opened], ["1\n", 0]);
});

test("the default store is not created, and is used once it exists", async () => {
  let folder;
  await using cluster = await twoVersions(await realCluster((made) => (folder = made, { settings: {} })));
  const tool = await cluster.connect({ callInterceptors: [routedIfStored] });
  const call = () => results(() => tool.call("shop", "Test.Run"), 30);
  assert.deepEqual([await call(), await tool.use(routeOfCall)("shop", {})], ["1,2", []]);
  assert.deepEqual(readdirSync(folder, { recursive: true }).filter((name) => name.includes("kv.db")), []);
  await (await cluster.connect()).use(router).create(BETA);
  assert.equal((await tool.use(routeOfCall)("shop", {})).length, 1);
  await eventually(cluster, async () => await call() === "1");
});
