/** A program behind the sidecar responds in plain HTTP, so its 404 may come from a handler that has run. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, SILENT, system as realSystem } from "../../../mod.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../../runtime/registry/memory/memory.ts";

const system = await realSystem();
const notFound = () => Response.json({ detail: "no such coupon" }, { status: 404 });
const charged = () => Response.json("charged");
const NOT_FOUND = { status: "not_found", notProcessed: false, detail: /no such coupon/ };
/** Tries the nodes in the order of their ids. */
const strategy = {
  name: "in order",
  pick: (from) => from.toSorted((a, b) => a.node.id.localeCompare(b.node.id))[0],
};

async function programs(described) {
  const parts = new AsyncDisposableStack();
  const registry = parts.use(createMemoryRegistry({ system, store: new MemoryRegistryStore(system.clock) }));
  const [runs, lengths] = [[], []];
  const addresses = {};
  for (const [id, program] of Object.entries(described)) {
    const { version = "1", respond, hasSidecar = true, isDescribed = true, lacks } = program;
    const host = parts.use(await system.platform.serve({}));
    host.mount({
      name: "program",
      matches: () => true,
      async fetch(request) {
        if (request.method !== "POST") return new Response("", { status: respond ? 405 : 503 });
        await request.arrayBuffer();
        lengths.push(request.headers.get("content-length"));
        runs.push(id);
        return respond();
      },
    });
    const address = addresses[id] = host.addresses[0];
    const metadata = { muon: "connect", ...hasSidecar && { sidecar: `ws://${address}` } };
    const endpoints = Object.entries({ "Billing.Charge": {}, "Billing.Get": { idempotent: "true" } })
      .filter(([name]) => isDescribed && name !== lacks)
      .map(([name, metadata]) => ({ name, request: null, response: null, metadata }));
    const record = { name: "billing", version, metadata: {}, endpoints, nodes: [{ id, address, metadata }] };
    await registry.register(record, { ttl: 600_000 });
  }
  const mesh = parts.use(await connect({ registry, broker: "memory", log: SILENT }));
  const call = (method, options = { strategy }) => mesh.call("billing", `Billing.${method}`, {}, options);
  return Object.assign(parts, { call, runs, lengths, addresses });
}

test("a call that gets a 404 runs once, and its node is not ejected", async () => {
  await using world = await programs({ a: { respond: notFound }, b: { respond: charged } });
  for (let i = 0; i < 10; i++) await assert.rejects(world.call("Charge"), NOT_FOUND);
  assert.equal(world.runs.join(""), "a".repeat(10));
});

test("a call has a Content-Length, without which a WSGI program reads no body", async () => {
  await using world = await programs({ a: { respond: charged } });
  await world.call("Charge");
  assert.deepEqual(world.lengths, ["2"]);
});

test("an idempotent call tries each node once", async () => {
  await using world = await programs({ a: { respond: notFound }, b: { respond: notFound } });
  await assert.rejects(world.call("Get"), NOT_FOUND);
  assert.deepEqual(world.runs, ["a", "b"]);
});

test("an idempotent call finds the version that has its method, whatever the retries and their budget are", async () => {
  await using world = await programs({ a: { respond: notFound }, b: { respond: charged, version: "2" } });
  for (let i = 0; i < 80; i++) assert.equal(await world.call("Get", { strategy, retries: 0 }), "charged");
  assert.equal(world.runs.join(""), "ab".repeat(80));
});

test("a program that describes its methods can gain a method without a new version", async () => {
  await using world = await programs({
    a: { respond: notFound, lacks: "Billing.Charge" },
    b: { respond: charged },
  });
  assert.equal(await world.call("Charge"), "charged");
});

test("a 404 is final, whichever versions the nodes have", async () => {
  const unknown = { version: "latest", isDescribed: false };
  for (const [a, b] of [[unknown, unknown], [{}, { version: "2" }]]) {
    await using world = await programs({ a: { respond: notFound, ...a }, b: { respond: charged, ...b } });
    await assert.rejects(world.call("Charge"), NOT_FOUND);
    assert.deepEqual(world.runs, ["a"]);
  }
});

test("if the other version is down, the caller gets the 404, and the first node no second call", async () => {
  await using world = await programs({ a: { respond: notFound }, b: { version: "2" } });
  await assert.rejects(world.call("Get"), NOT_FOUND);
  assert.deepEqual(world.runs, ["a"]);
});

test("an error in Connect's form is final", async () => {
  const respond = () => Response.json({ code: "not_found", message: "no such coupon" }, { status: 404 });
  await using world = await programs({ a: { respond }, b: { respond: charged, version: "2" } });
  await assert.rejects(world.call("Get"), NOT_FOUND);
  assert.deepEqual(world.runs, ["a"]);
});

test("a 204 is a success without an output, also after a call by address", async () => {
  await using world = await programs({ a: { respond: () => new Response(null, { status: 204 }) } });
  await assert.rejects(world.call("Charge", { address: `http://${world.addresses.a}` }), /HTTP 204/);
  assert.equal(await world.call("Charge"), undefined);
});

test("without a sidecar, a plain 404 comes from a stranger at the node's port", async () => {
  await using world = await programs({
    a: { respond: notFound, hasSidecar: false },
    b: { respond: charged },
  });
  assert.equal(await world.call("Charge"), "charged");
});
