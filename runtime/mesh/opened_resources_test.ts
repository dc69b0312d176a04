/** `/readyz` also checks the resources that the listed ones open. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, SILENT } from "../../mod.ts";
import { inMemory, replace } from "../../testing.ts";

const down = { name: "pool", open: () => ({}), ready: () => Promise.reject(new Error("connection refused")) };
const above = (name, ...below) => ({ name, open: ({ use }) => below.map(use) });
const db = above("db", down);

async function started(...uses) {
  const service = createService({
    ...inMemory({ isolated: true }),
    transport: "http",
    log: SILENT,
    name: "shop",
    uses,
  });
  await service.start();
  return service;
}

async function statusOf(service) {
  const response = await fetch(`http://${service.address}/readyz`);
  await response.body.cancel();
  return response.status;
}

async function statusWith(...uses) {
  await using service = await started(...uses);
  return await statusOf(service);
}

test("a resource is not ready while one that it has opened is not, at any depth", async () => {
  const late = { name: "late", open: ({ use }) => Promise.resolve().then(() => use(down)) };
  for (const listed of [db, above("repository", db), late, { ...db, ready() {} }]) {
    assert.equal(await statusWith(listed), 503, listed.name);
  }
  assert.equal(await statusWith(above("db", { ...down, ready() {} })), 200);
});

test("a replacement decides, and a resource without ready may fail to open", async () => {
  assert.equal(await statusWith(db, replace(down, {})), 200);
  assert.equal(await statusWith(db, replace(db, [])), 200);
  const optional = { name: "cache", open: () => Promise.reject(new Error("connection refused")) };
  assert.equal(await statusWith({ name: "db", open: ({ use }) => use(optional).catch(() => {}) }), 200);
});

test("a resource counts from its first use, also if two resources use each other", async () => {
  const lazy = { name: "lazy", open: ({ use }) => () => use(inner) };
  const inner = { ...down, open: ({ use }) => ({ lazy: use(lazy) }) };
  await using service = await started(lazy);
  assert.equal(await statusOf(service), 200);
  service.use(lazy)();
  assert.equal(await statusOf(service), 503);
});

test("a built-in resource judges the built-in ones that it opens, but not those of the program", async () => {
  const builtIn = (resource) => ({ ...resource, isBuiltIn: true });
  assert.equal(
    await statusWith(builtIn(above("cached", builtIn(down), above("helper", builtIn(down))))),
    200,
  );
  assert.equal(await statusWith(builtIn(db)), 503);
  assert.equal(await statusWith(above("repository", builtIn(down))), 503);
});

test("a start that fails does not say that the service starts without other resources", async () => {
  const warnings = [];
  const log = { ...SILENT, warn: (message) => warnings.push(message), child: () => log };
  const ready = () => new Promise((_, reject) => setTimeout(reject, 20, new TypeError("a wrong setting")));
  const uses = [down, { name: "table", open: () => ({}), ready }];
  await using service = createService({ ...inMemory({ isolated: true }), log, name: "shop", uses });
  await assert.rejects(service.start(), /"table" cannot be used/);
  assert.deepEqual(warnings, []);
});

test("resources that reach each other through the service are named as a circle", async () => {
  await using service = await started();
  const hen = { name: "hen", open: () => service.use(egg) };
  const egg = { name: "egg", open: () => service.use(hen) };
  const farm = { name: "farm", open: () => service.use(hen) };
  assert.throws(() => service.use(farm), /cannot use each other: hen → egg → hen$/);
});
