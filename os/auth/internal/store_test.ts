/** The tokens and signing keys of the provider `store`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeJwt, decodeProtectedHeader } from "jose";
import { MuonError } from "../../../mod.ts";
import { definePlugin } from "../../../plugin.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { createVirtualSystem } from "../../../testing.ts";
import { elapse } from "../../../tests/support/elapse.ts";
import { AuthWorld, bearer, statusOf } from "../../../tests/support/worlds/auth_world.ts";
import { stores } from "../../kv/stores.ts";
import { auth, osCredentials } from "../../mod.ts";
import { authDefinition, serveOs } from "../../services.ts";
import memory from "../../store/drivers/memory.ts";

const ADA = { id: "ada" };
const RULE = { id: "a", scope: "", service: "muon.*", endpoint: "*", access: "granted", priority: 0 };

const entriesOf = (mesh, kind) => Array.fromAsync(mesh.use(stores).of("").list(`muon.auth/${kind}/`));

async function start(world: AuthWorld, options = {}) {
  const os = await world.serve((service) => serveOs(service, ["auth", "kv"]), options);
  const tokens = os.use(auth);
  const statuses = async (...all) => {
    await elapse(world.clock);
    return await Promise.all(all.map((token) => statusOf(tokens.verify(token))));
  };
  return { os, tokens, statuses, admin: os.client(authDefinition, { credentials: os.use(osCredentials) }) };
}

/** Returns the options of a process whose store in memory has some other methods. */
function withStore(methods) {
  const create = async (context) =>
    Object.assign(await memory.create(context), methods(await memory.create(context)));
  return { plugins: [definePlugin({ kind: "kv", name: "odd", create })], settings: { kv: "odd" } };
}

test("a token has the standard header and claims, which the account's own claims cannot replace", async () => {
  await using world = new AuthWorld();
  const mesh = await world.mesh();
  const claims = { email: "a@b", sub: "root", scope: "admin", exp: 1, jti: "mine" };
  const token = await mesh.use(auth).issue({ id: "ada", scopes: ["a", "b"], claims }, { ttl: 1_001 });
  const { jti, ...rest } = decodeJwt(token);
  const iat = Math.floor(world.clock.wall() / 1_000);
  assert.deepEqual(rest, {
    iss: "muon",
    email: "a@b",
    sub: "ada",
    aud: "muon",
    scope: "a b",
    iat,
    exp: iat + 2,
  });
  assert.match(jti, /^[\da-f-]{36}$/);

  const { kid, x: _, ...key } = JSON.parse(text((await entriesOf(mesh, "keys"))[0].value));
  assert.deepEqual(key, { kty: "OKP", crv: "Ed25519", alg: "EdDSA", use: "sig" });
  assert.deepEqual(decodeProtectedHeader(token), { alg: "EdDSA", typ: "at+jwt", kid });
  assert.deepEqual((await entriesOf(mesh, "secrets")).map(({ key }) => key), ["muon.auth/secrets/key"]);
});

test("the URL in --auth is the issuer, and must be secure", async () => {
  await using world = new AuthWorld();
  const issue = async (url) =>
    await (await world.mesh({ settings: { auth: `store:${url}` } })).use(auth).issue(ADA);
  assert.equal(decodeJwt(await issue("https://auth.example/a/")).iss, "https://auth.example/a");
  await assert.rejects(issue("http://auth.example"), /--auth store:URL must be an https URL/);
});

test("a token needs an id, and a finite ttl of at least a second", async () => {
  await using world = new AuthWorld();
  const tokens = (await world.mesh()).use(auth);
  for (const id of ["", 7, undefined]) await assert.rejects(tokens.issue({ id }), /^TypeError: The id/);
  for (const ttl of [999, Infinity, NaN, "1000"]) {
    await assert.rejects(tokens.issue(ADA, { ttl }), RangeError);
  }
  assert.deepEqual((await tokens.verify(await tokens.issue(ADA, { ttl: 1_000 }))).scopes, []);
});

test("a revocation ends only its own token, and is kept for five minutes after the token's end", async () => {
  await using world = new AuthWorld();
  world.clock.jump(-world.clock.wall() % 1_000);
  const { os, tokens } = await start(world);
  const [revoked, other] = [await tokens.issue(ADA, { ttl: 10_000 }), await tokens.issue(ADA)];
  const account = await tokens.verify(other);
  for (const token of [revoked, revoked, "no token"]) {
    await tokens.revoke(token, { author: "bob" });
    await elapse(world.clock);
  }
  await assert.rejects(tokens.verify(revoked), /it was revoked/);
  assert.equal(await tokens.verify(other), account, "the other token is not even verified again");
  const changes = world.logged(/token\.revoked/).map((line) => JSON.parse(line));
  assert.deepEqual(changes.map(({ author, before }) => [author, before]), [["bob", {
    jti: decodeJwt(revoked).jti,
  }]]);
  await world.clock.advance(309_999);
  assert.equal((await entriesOf(os, "revoked")).length, 1);
  await world.clock.advance(1);
  assert.deepEqual(await entriesOf(os, "revoked"), []);
});

test("each replaced key lasts for its own grace, and a grace of 0 ends all older keys", async () => {
  await using world = new AuthWorld();
  const { tokens, admin, statuses } = await start(world);
  await admin.rotateKey({ grace: 1 });
  const issued = [];
  for (const grace of [1_000, 60_000]) {
    issued.push(await tokens.issue(ADA));
    await admin.rotateKey({ grace });
  }
  issued.push(await tokens.issue(ADA));
  await world.clock.advance(999);
  assert.deepEqual(await statuses(...issued), ["ok", "ok", "ok"]);
  await world.clock.advance(1);
  assert.deepEqual(await statuses(...issued), ["unauthenticated", "ok", "ok"]);
  await admin.rotateKey({ grace: 0 });
  assert.deepEqual(await statuses(...issued), Array(3).fill("unauthenticated"));
  assert.deepEqual(world.logged(/key\.rotated/).map((line) => JSON.parse(line).after.grace), [
    1,
    1_000,
    60_000,
    0,
  ]);
});

test("a process that loses the race for a new key leaves no key behind, and a rotation tries again", async () => {
  await using world = new AuthWorld();
  const rivals = [];
  const { os, tokens, admin, statuses } = await start(
    world,
    withStore((kv) => ({
      async commit(steps) {
        if (steps[0].key === "muon.auth/secrets/key") await rivals.shift()?.();
        return await kv.commit(steps);
      },
    })),
  );
  let rivalToken;
  rivals.push(async () => rivalToken = await tokens.issue(ADA));
  assert.deepEqual(await statuses(await tokens.issue(ADA), rivalToken), ["ok", "ok"]);
  assert.equal((await entriesOf(os, "keys")).length, 1);

  rivals.push(async () => {
    await admin.rotateKey({});
    rivalToken = await tokens.issue(ADA);
  });
  await admin.rotateKey({ grace: 0 });
  assert.deepEqual(await statuses(await tokens.issue(ADA), rivalToken), ["ok", "unauthenticated"]);
  assert.equal((await entriesOf(os, "keys")).length, 1);
});

test("a key that the watch has not reported is read from the store, unless its id is malformed", async () => {
  await using world = new AuthWorld();
  let isAway = false;
  const mesh = await world.mesh(withStore((kv) => ({
    watch: (_, options) => kv.watch("nothing/", options),
    get: (key) => isAway ? Promise.reject(new MuonError("unavailable", "away")) : kv.get(key),
  })));
  const tokens = mesh.use(auth);
  const token = await tokens.issue(ADA);
  const withKey = (kid) =>
    statusOf(
      tokens.verify(
        token.replace(/^[^.]+/, Buffer.from(JSON.stringify({ alg: "EdDSA", kid })).toString("base64url")),
      ),
    );
  assert.equal((await tokens.verify(token)).id, "ada");
  assert.equal(await withKey("a".repeat(43)), "unauthenticated");
  isAway = true;
  assert.equal(await statusOf(tokens.verify(token)), "unavailable");
  await assert.rejects(tokens.revoke(token), { status: "unavailable", id: "muon.auth" });
  for (const kid of [undefined, "a", "a".repeat(44), "/".repeat(43), ["a".repeat(43)]]) {
    assert.equal(await withKey(kid), "unauthenticated", String(kid));
  }
});

test("a token of a known key is verified without a read of the store", async () => {
  await using world = new AuthWorld();
  const token = await (await world.mesh()).use(auth).issue(ADA);
  const mesh = await world.mesh(withStore(() => ({ get: () => Promise.reject(new Error("away")) })));
  assert.equal((await mesh.use(auth).verify(token)).id, "ada");
});

test("not even a known token is accepted once keys or revocations have a newer format", async () => {
  for (const kind of ["keys", "revoked"]) {
    await using world = new AuthWorld();
    const token = await (await world.mesh()).use(auth).issue(ADA);
    const upgrade = new AbortController();
    const mesh = await world.mesh(withStore((kv) => ({
      async *watch(prefix, options) {
        if (prefix !== `muon.auth/${kind}/`) return yield* kv.watch(prefix, options);
        yield* kv.watch(prefix, upgrade);
        checkFormat(prefix, 2);
      },
    })));
    await mesh.use(auth).verify(token);
    upgrade.abort();
    await elapse(world.clock);
    assert.equal(await statusOf(mesh.use(auth).verify(token)), "unavailable", kind);
  }
});

test("a new process knows the revocations before it accepts a token", async () => {
  await using world = new AuthWorld();
  const tokens = (await world.mesh()).use(auth);
  const token = await tokens.issue(ADA);
  await tokens.revoke(token);
  await assert.rejects((await world.mesh()).use(auth).verify(token), /it was revoked/);
});

test("a process that closes ends its watches of keys, revocations and rules", async () => {
  await using world = new AuthWorld();
  const signals = [];
  const { os } = await start(
    world,
    withStore((kv) => ({
      watch(prefix, options) {
        if (prefix.startsWith("muon.auth/")) signals.push(options.signal);
        return kv.watch(prefix, options);
      },
    })),
  );
  await os.stop();
  assert.deepEqual(signals.map(({ aborted }) => aborted), [true, true, true]);
});

test("muon.auth signs a token only for the owner, and for callers with the scope muon:signer", async () => {
  await using world = new AuthWorld();
  const { os, tokens, admin } = await start(world);
  await tokens.setRule(RULE);
  await elapse(world.clock);
  const withScope = async (scope) =>
    os.client(authDefinition, bearer(await tokens.issue({ id: "edge", scopes: [scope] })));
  for (
    const caller of [os.client(authDefinition), await withScope("admin"), await withScope("muon:signer-test")]
  ) {
    await assert.rejects(caller.issue(ADA), { status: "permission_denied", id: "muon.auth" });
  }
  for (const caller of [admin, await withScope("muon:signer")]) {
    const { sub, exp, iat } = decodeJwt((await caller.issue(ADA)).token);
    assert.deepEqual([sub, exp - iat], ["ada", 3_600]);
  }
});

test("the edge has muon.auth sign its tokens if its store is muon.kv, and else signs them itself", async () => {
  await using world = new AuthWorld();
  const { tokens } = await start(world);
  await tokens.setRule(RULE);
  const auth_token = await tokens.issue({ id: "edge", scopes: ["muon:signer"] });
  const issue = async (runtime, settings) => {
    const system = createVirtualSystem({ clock: world.clock });
    const mesh = await world.mesh({ system, settings });
    Object.assign(system.platform, { runtime });
    return await mesh.use(auth).issue({ id: "ada", scopes: ["a"], claims: { email: "a@b" } }, { ttl: 5_000 });
  };
  for (const settings of [{ kv: "muon:", auth_token }, {}]) {
    const { id, scopes, claims: { email, exp, iat } } = await tokens.verify(await issue("workers", settings));
    assert.deepEqual([id, scopes, email, exp - iat], ["ada", ["a"], "a@b", 5]);
  }
  assert.equal(await statusOf(issue("virtual", { kv: "muon:", auth_token })), "permission_denied");
});
