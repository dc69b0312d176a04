/** Attacks on the services of `muon os`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { UserKey } from "../../runtime/base/system/user_key.ts";
import { createVirtualSystem, VirtualFiles } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { kvDefinition } from "../kv/service.ts";
import { auth, configStore, osCredentials } from "../mod.ts";
import { authDefinition, OS_PARTS, remoteConfigStore, serveOs } from "../services.ts";
import { OWNER_PROOF } from "./owner.ts";

/** Starts all services, and a process of another user, `eve`, whom rules let call some of them. */
async function start(world: AuthWorld, granted: readonly string[] = []) {
  const os = await world.serve((service) => serveOs(service));
  const admin = os.client(authDefinition, { credentials: os.use(osCredentials) });
  const { secret = "" } = await admin.createAccount({ id: "eve", scopes: ["app"] });
  await admin.createRule({ id: "everything", scope: "", service: "*" });
  for (const service of granted) await admin.createRule({ id: service, scope: "app", service });
  const env = { MUON_AUTH_ID: "eve", MUON_AUTH_SECRET: secret, MUON_KV: "muon:" };
  const eve = await world.mesh({ files: new VirtualFiles(world.clock), env });
  return { os, admin, eve, asEve: { credentials: eve.use(osCredentials) } };
}

test("every endpoint but Oauth2.Token refuses callers that no rule names", async () => {
  await using world = new AuthWorld();
  const { os, eve, asEve } = await start(world);
  const namedLikeOwner = bearer(await os.use(auth).issue({ id: "muon:owner", scopes: ["*"] }));
  for (const service of OS_PARTS.map((part) => `muon.${part}`)) {
    const [record] = await eve.registry.getService(service);
    for (const { name } of record!.endpoints.filter(({ name }) => name !== "Oauth2.Token")) {
      const calls = [{}, asEve, namedLikeOwner].map((options) =>
        statusOf(Array.fromAsync(eve.call(service, name, {}, options)))
      );
      assert.deepEqual(await Promise.all(calls), [
        "unauthenticated",
        "permission_denied",
        "permission_denied",
      ], `${service} ${name}`);
    }
  }
});

test("the owner's proof works for one service at one address, for a minute", async () => {
  await using world = new AuthWorld();
  const { os, eve } = await start(world);
  const service = "muon.config";
  const { address } = (await os.registry.getService(service))[0]!.nodes[0]!;
  const prove = os.use(osCredentials);
  const send = async (proof: ReturnType<typeof prove>) =>
    await statusOf(eve.call(service, "Config.Search", {}, { metadata: await proof }));
  const proof = prove({ service, address });
  assert.equal(await send(proof), "ok");
  assert.equal(await send(prove({ service, address: "10.6.6.6:80" })), "unauthenticated");
  assert.equal(await send(prove({ service: "muon.kv", address })), "unauthenticated");
  // `muon logs` sends a proof to any node, for the id that the node claims.
  const forDebug = await new UserKey(createVirtualSystem(world)).proofFor(`${service} ${address}`);
  assert.equal(await send({ [OWNER_PROOF]: forDebug }), "unauthenticated");
  assert.equal(
    await statusOf(os.call(service, "Config.Search", {})),
    "unauthenticated",
    "a gateway adds no proof",
  );
  await world.clock.advance(61_000);
  assert.equal(await send(proof), "unauthenticated");
});

test("a rule for muon.kv is enough to verify tokens, but not to sign them or to write rules", async () => {
  await using world = new AuthWorld();
  const { os, admin, eve, asEve } = await start(world, ["muon.kv"]);
  assert.equal((await eve.use(auth).verify(await os.use(auth).issue({ id: "ada" }))).id, "ada");
  assert.equal(await statusOf(eve.use(auth).issue({ id: "root" })), "permission_denied");
  const kv = eve.client(kvDefinition, asEve);
  const value = utf8("{}");
  for (
    const key of [
      "muon.auth/rules/x",
      "muon.auth/keys/x",
      "muon.config/shop",
      "muon.config.log/shop/1",
      "muon.router/shop",
    ]
  ) {
    for (
      const write of [
        () => kv.put({ key, value }),
        () => kv.del({ key }),
        () => kv.commit({ steps: [{ key, ttl: 1 }] }),
      ]
    ) {
      assert.equal(await statusOf(write()), "permission_denied", key);
    }
  }
  const seen: unknown[] = await Array.fromAsync(kv.list({ prefix: "" }));
  for await (const change of kv.watch({ prefix: "" })) {
    seen.push(change);
    if (change.type === "set" && change.entry.key === "orders/1") break;
    if (change.type !== "sync") continue;
    await admin.rotateKey({});
    await kv.put({ key: "orders/1", value });
  }
  assert.match(JSON.stringify(seen), /muon.auth\/keys/);
  assert.doesNotMatch(JSON.stringify(seen), /secrets/);
});

test("a caller cannot put another name into the audit log", async () => {
  await using world = new AuthWorld();
  const { eve } = await start(world, ["muon.config"]);
  const { authors } = await eve.use(remoteConfigStore).update("shop", { discount: 1 }, { author: "ada" });
  assert.deepEqual(authors, { discount: "eve" });
});

for (
  const [withdraw, id, status] of [["deleteAccount", "eve", "unauthenticated"], [
    "deleteRule",
    "muon.config",
    "permission_denied",
  ]] as const
) {
  test(`an open watch delivers nothing after ${withdraw}`, async () => {
    await using world = new AuthWorld();
    const { os, admin, eve } = await start(world, ["muon.config"]);
    const changes = eve.use(remoteConfigStore).watch("shop")[Symbol.asyncIterator]();
    await changes.next();
    await admin[withdraw]({ id });
    await world.clock.advance(50);
    await os.use(configStore).update("shop", { discount: 1 }, { author: "ada" });
    assert.equal(await statusOf(changes.next()), status);
  });
}

test("a caller who may register services and publish events cannot pose as muon's own", async () => {
  await using world = new AuthWorld();
  const { eve, asEve } = await start(world, ["muon.discovery", "muon.event"]);
  const [record] = await eve.registry.getService("muon.auth");
  for (
    const [name, expected] of [["shop", "ok"], ["muon.auth", "permission_denied"], [
      "MUON.kv",
      "permission_denied",
    ]]
  ) {
    for (const method of ["Register", "Renew", "Deregister"]) {
      const call = eve.call("muon.discovery", `Registry.${method}`, { service: { ...record, name } }, asEve);
      assert.equal(await statusOf(call), expected, `${method} ${name}`);
    }
    assert.equal(
      await statusOf(eve.call("muon.event", "Event.Create", { topic: name, event: {} }, asEve)),
      expected,
    );
  }
});

test("the public endpoint does not repeat a large input in its error", async () => {
  await using world = new AuthWorld();
  const { eve } = await start(world);
  const input = Object.fromEntries(Array.from({ length: 100 }, (_, n) => [`${n}`.padEnd(1_000, "x"), 0]));
  await assert.rejects(eve.call("muon.auth", "Oauth2.Token", input), {
    status: "invalid_argument",
    detail: /^.{1,1000}$/,
  });
});

test("a process logs in again after a change of its account has revoked its token", async () => {
  await using world = new AuthWorld();
  const { admin, eve } = await start(world, ["muon.config"]);
  const read = () => statusOf(eve.use(remoteConfigStore).read("shop"));
  assert.equal(await read(), "ok");
  await admin.updateAccount({ id: "eve", scopes: ["app", "more"] });
  await world.clock.advance(2_000);
  assert.equal(await read(), "unauthenticated");
  await until(async () => await read() === "ok");
});
