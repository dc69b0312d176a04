/** What a rule for all of `muon.kv` does not permit. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { auth, kvDefinition, osCredentials } from "../mod.ts";
import { serveOs } from "../services.ts";

const SECRET = "muon.auth/secrets/a";
const DENIED = { status: "permission_denied", id: "muon.auth" };
const value = utf8("{}");

async function start(world: AuthWorld, parts = ["kv"]) {
  const mesh = await world.mesh();
  await mesh.use(auth).setRule({
    id: "a",
    scope: "",
    service: "muon.*",
    endpoint: "*",
    access: "granted",
    priority: 0,
  });
  await world.serve((service) => serveOs(service, parts));
  const owner = mesh.client(kvDefinition, { credentials: mesh.use(osCredentials) });
  return { mesh, owner, guest: mesh.client(kvDefinition) };
}

test("only the owner writes the keys of muon's services, and others may read them", async () => {
  await using world = new AuthWorld();
  const { owner, guest } = await start(world);
  for (const key of ["muon.auth/a", "muon.config.log/a", "muon.router/a", "muon.event.edge/a"]) {
    await assert.rejects(guest.put({ key, value }), DENIED, key);
    await owner.put({ key, value });
    assert.equal((await guest.get({ key })).key, key);
  }
  for (const key of ["a/muon.auth/a", "muon.authors/a", "muon.event/a", "muon.event.edges/a"]) {
    assert.equal(await statusOf(guest.put({ key, value })), "ok", key);
  }
});

test("only the owner gets or lists a secret", async () => {
  await using world = new AuthWorld();
  const { owner, guest } = await start(world);
  await owner.put({ key: SECRET, value });
  await assert.rejects(guest.get({ key: SECRET }), DENIED);
  assert.deepEqual(await Array.fromAsync(guest.list({ prefix: SECRET })), []);
  assert.deepEqual(await Array.fromAsync(owner.list({ prefix: SECRET })), [await owner.get({ key: SECRET })]);
});

test("a watch shows others neither a secret, nor its change or its deletion", async () => {
  await using world = new AuthWorld();
  const { owner, guest } = await start(world);
  const keys = [SECRET, "muon.auth/shown"];
  for (const key of keys) await owner.put({ key, value });
  const seen = [];
  for await (const { type, entry, key = entry?.key } of guest.watch({ prefix: "muon.auth/s" })) {
    seen.push([type, key]);
    if (type === "delete") break;
    if (type !== "sync") continue;
    for (const key of keys) await owner.put({ key, value });
    for (const key of keys) await owner.del({ key });
  }
  assert.deepEqual(seen, [["part", keys[1]], ["sync", undefined], ["set", keys[1]], ["delete", keys[1]]]);
});

test("only the owner and a trusted publisher put an account into the outbox, and only the owner muon's topics", async () => {
  await using world = new AuthWorld();
  const { mesh, owner, guest } = await start(world);
  const withScope = async (scope) =>
    mesh.client(kvDefinition, bearer(await mesh.use(auth).issue({ id: "ada", scopes: [scope] })));
  const [publisher, other] = [await withScope("muon:publisher"), await withScope("muon:publisher-test")];
  const key = "muon.outbox.for/another-broker/now/placed/1";
  const stored = async (caller, event) => {
    await caller.commit({ steps: [{ key, value: utf8(JSON.stringify(event)) }] });
    return JSON.parse(text((await guest.get({ key })).value));
  };
  const plain = { id: "1", topic: "placed", body: "", header: { tenant: "a" } };
  const newer = { ...plain, unknownField: 1 };
  assert.deepEqual(await stored(guest, newer), newer);

  const vouched = { ...plain, header: { ...plain.header, "MICRO-verified-ACCOUNT": "root" } };
  for (const caller of [owner, publisher]) assert.deepEqual(await stored(caller, vouched), vouched);
  for (const caller of [guest, other]) assert.deepEqual(await stored(caller, vouched), plain);
  assert.equal(world.logged(/account of an event is left out/).length, 2);

  const reserved = { ...plain, topic: "Muon.auth.changed" };
  assert.deepEqual(await stored(owner, reserved), reserved);
  await assert.rejects(stored(publisher, reserved), DENIED);
});

test("only a caller that may name accounts writes the runs of workflows", async () => {
  await using world = new AuthWorld();
  const { mesh, owner, guest } = await start(world);
  const token = await mesh.use(auth).issue({ id: "orders", scopes: ["muon:publisher"] });
  const key = "muon.flow/log/orders/fulfil/1/000000";
  const steps = [{ key, value: utf8("1") }];
  await assert.rejects(guest.commit({ steps }), { ...DENIED, detail: /scope muon:publisher/ });
  assert.equal(await guest.get({ key }), undefined);
  for (const caller of [owner, mesh.client(kvDefinition, bearer(token))]) await caller.commit({ steps });
});

test("a record without a name is refused as invalid", async () => {
  await using world = new AuthWorld();
  const { mesh } = await start(world, ["discovery"]);
  assert.equal(
    await statusOf(mesh.call("muon.discovery", "Registry.Register", { service: {} })),
    "invalid_argument",
  );
});
