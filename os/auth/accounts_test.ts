/** The accounts of `muon.auth`, and the tokens that they get. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { elapse } from "../../tests/support/elapse.ts";
import { AuthWorld, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { shopWith, storeWith } from "../../tests/support/worlds/shortcuts.ts";
import { accountOf, allow, auth, serviceToken } from "../mod.ts";
import { authDefinition, serveOs } from "../services.ts";
import { oauthRoutes } from "./oauth_routes.ts";

const ADA = { id: "ada", scopes: ["read", "write", "sell"] };
const OFFLINE = { scope: "offline_access" };

const oauthError = (status, value) => ({
  status,
  id: "muon.auth",
  details: [{ type: "muon.auth.OAuthError", value }],
});
const INVALID_GRANT = oauthError("unauthenticated", "invalid_grant");

/** Starts `muon.auth`, open to everybody, with the account `ada`. `race` runs work just before the next commit. */
async function start(world: AuthWorld) {
  const rivals = [];
  const os = await world.serve(
    (service) => serveOs(service, ["auth"]),
    storeWith({}, async (name, work) => {
      if (name === "commit") await rivals.shift()?.();
      return await work();
    }),
  );
  await os.use(auth).setRule({
    id: "a",
    scope: "",
    service: "muon.auth",
    endpoint: "*",
    access: "granted",
    priority: 0,
  });
  await elapse(world.clock);
  const admin = os.client(authDefinition);
  const { secret } = await admin.createAccount(ADA);
  const client = { client_id: "ada", client_secret: secret };
  const login = (more) => admin.token({ grant_type: "client_credentials", ...client, ...more });
  const refresh = ({ refresh_token }, more) => login({ grant_type: "refresh_token", refresh_token, ...more });
  const isActive = async ({ access_token: token }) => {
    await elapse(world.clock);
    return (await admin.introspect({ token })).active;
  };
  const race = async (work) => {
    await elapse(world.clock);
    rivals.push(work);
  };
  return { os, admin, client, login, refresh, isActive, race };
}

test("a token has the scopes that were asked for, by default all of the account", async () => {
  await using world = new AuthWorld();
  const { admin, login } = await start(world);
  for (const [asked, scope] of [[undefined, "read write sell"], [" write  read write", "write read"]]) {
    const { access_token: token, ...rest } = await login({ scope: asked });
    assert.deepEqual(rest, { token_type: "Bearer", expires_in: 3_600, scope });
    const claims = await admin.introspect({ token });
    assert.deepEqual([claims.sub, claims.client_id, claims.iss, claims.scope], ["ada", "ada", "muon", scope]);
  }
});

test("a wrong request for a token gets a status and OAuth's code", async () => {
  await using world = new AuthWorld();
  const { login } = await start(world);
  for (
    const [request, status, code, detail] of [
      [{ client_secret: "wrong" }, "unauthenticated", "invalid_client", /id or secret/],
      [{ client_id: "bob" }, "unauthenticated", "invalid_client", /id or secret/],
      [{ client_id: "../key" }, "unauthenticated", "invalid_client", /id or secret/],
      [{ grant_type: "refresh_token" }, "unauthenticated", "invalid_grant", /refresh token/],
      [{ grant_type: "password" }, "invalid_argument", "unsupported_grant_type", /grant_type/],
      [{ scope: "read admin" }, "invalid_argument", "invalid_scope", /scope admin/],
      [{ scope: "rea" }, "invalid_argument", "invalid_scope", /scope rea/],
      [{ scope: "read-all" }, "invalid_argument", "invalid_scope", /scope read-all/],
    ]
  ) await assert.rejects(login(request), { ...oauthError(status, code), detail });
});

test("a refresh token keeps the scopes of its login, and a request for more does not use it up", async () => {
  await using world = new AuthWorld();
  const { login, refresh } = await start(world);
  const first = await login({ scope: "read write offline_access" });
  await assert.rejects(refresh(first, { scope: "sell" }), oauthError("invalid_argument", "invalid_scope"));
  const second = await refresh(first, { scope: "read" });
  assert.deepEqual([second.scope, (await refresh(second)).scope], ["read", "read write"]);
});

test("of two concurrent requests with one refresh token, one fails", async () => {
  await using world = new AuthWorld();
  const { login, refresh, race } = await start(world);
  const first = await login(OFFLINE);
  let rival;
  await race(async () => rival = await statusOf(refresh(first)));
  await assert.rejects(refresh(first), INVALID_GRANT);
  assert.equal(rival, "ok");
});

test("a refresh token lasts for 30 days", async () => {
  await using world = new AuthWorld();
  const { os, client, login } = await start(world);
  const tokens = [await login(OFFLINE), await login(OFFLINE)];
  await os.stop();
  await world.clock.advance(30 * 86_400_000 - 1);
  const later = (await world.serve((service) => serveOs(service, ["auth"]))).client(authDefinition);
  const refresh = ({ refresh_token }) =>
    later.token({ grant_type: "refresh_token", ...client, refresh_token });
  await refresh(tokens[0]);
  await world.clock.advance(1);
  await assert.rejects(refresh(tokens[1]), INVALID_GRANT);
});

test("a change of the scopes keeps the secret, and ends all tokens for as long as they could last", async () => {
  await using world = new AuthWorld();
  const { os, admin, login, refresh } = await start(world);
  const old = await login(OFFLINE);
  const changed = { id: "ada", scopes: ["read"] };
  assert.deepEqual([await admin.updateAccount(changed), await admin.readAccount({ id: "ada" })], [
    changed,
    changed,
  ]);
  assert.equal((await login()).scope, "read");
  await assert.rejects(refresh(old), INVALID_GRANT);
  await os.stop();
  await world.clock.advance(3_620_000);
  await assert.rejects((await world.mesh()).use(auth).verify(old.access_token), /it was revoked/);
});

for (const method of ["updateAccount", "deleteAccount"]) {
  test(`${method} also ends the tokens that were issued after a concurrent change`, async () => {
    await using world = new AuthWorld();
    const { admin, login, isActive, race } = await start(world);
    let between;
    await race(async () => {
      await admin.updateAccount({ id: "ada", scopes: ["read"] });
      between = await login();
    });
    await admin[method]({ id: "ada" });
    assert.equal(await isActive(between), false);
    const { accounts } = await admin.searchAccounts({});
    assert.deepEqual(accounts, method === "updateAccount" ? [{ id: "ada", scopes: ["read"] }] : []);
  });
}

test("an account is created once, and only one that exists can be read, changed or deleted", async () => {
  await using world = new AuthWorld();
  const { admin, login } = await start(world);
  await assert.rejects(admin.createAccount({ id: "ada" }), { status: "already_exists", id: "muon.auth" });
  await login();
  for (const method of ["readAccount", "updateAccount", "deleteAccount"]) {
    await assert.rejects(admin[method]({ id: "bob" }), { status: "not_found", id: "muon.auth" });
  }
});

test("the record of a change has the scopes before and after, and whether the secret is new", async () => {
  await using world = new AuthWorld();
  const { admin } = await start(world);
  await admin.updateAccount({ id: "ada", scopes: ["a"] });
  assert.match((await admin.updateAccount({ id: "ada", newSecret: true })).secret, /^[\da-f]{64}$/);
  await admin.deleteAccount({ id: "ada" });
  const changes = world.logged(/"account\./).map((line) => JSON.parse(line));
  assert.deepEqual(changes.map(({ action, before, after }) => [action, before, after]), [
    ["account.created", undefined, { scopes: ADA.scopes }],
    ["account.updated", { scopes: ADA.scopes }, { scopes: ["a"], rotated: false }],
    ["account.updated", { scopes: ["a"] }, { scopes: ["a"], rotated: true }],
    ["account.deleted", { scopes: ["a"] }, undefined],
  ]);
  assert.equal(changes[0].author, "muon:anonymous");
});

test("over HTTP, a client inspects any token, and revokes only those that it has asked for", async () => {
  await using world = new AuthWorld();
  const { os, admin, client, refresh, isActive } = await start(world);
  const app = new Hono();
  oauthRoutes(os)(app);
  assert.equal((await (await app.request("/.well-known/jwks.json")).json()).keys.length, 1);
  const post = async (path, form) => {
    const body = new URLSearchParams({ ...client, ...form });
    return await (await app.request(`https://auth.example/oauth2/${path}`, { method: "POST", body })).json();
  };
  assert.equal((await post("token")).error, "invalid_request");
  const own = await post("token", { grant_type: "client_credentials", ...OFFLINE });
  const bob = { client_id: "bob", client_secret: (await admin.createAccount({ id: "bob" })).secret };
  const { active, iss } = await post("introspect", { token: own.access_token, ...bob });
  assert.deepEqual([active, iss], [true, "https://auth.example"]);
  assert.deepEqual(await post("introspect", { token: "unknown" }), { active: false });

  assert.deepEqual(await post("revoke", { token: "unknown" }), {});
  assert.equal((await post("revoke", { token: await os.use(auth).issue(ADA) })).error, "unauthorized_client");
  for (const token of [own.access_token, own.refresh_token]) {
    assert.equal((await post("revoke", { token, ...bob })).error, "unauthorized_client");
    assert.deepEqual(await post("revoke", { token }), {});
  }
  assert.equal(await isActive(own), false);
  await assert.rejects(refresh(own), INVALID_GRANT);
  assert.deepEqual(world.logged(/token\.revoked/).map((line) => JSON.parse(line).author), ["ada", "ada"]);
});

test("a service logs in for its scopes, and keeps the token", async () => {
  await using world = new AuthWorld();
  const { client } = await start(world);
  const run = (_, ctx) => accountOf(ctx).claims;
  await world.serve((service) => service.handle(shopWith({ interceptors: [allow("*")] }), { run }));
  const mesh = await world.mesh({
    settings: { auth_secret: client.client_secret },
    callInterceptors: [serviceToken("ada", { scopes: ["read", "sell"], to: ["shop"] })],
  });
  const first = await mesh.call("shop", "Shop.Run");
  assert.equal(first.scope, "read sell");
  await world.clock.advance(10_000);
  assert.deepEqual(await mesh.call("shop", "Shop.Run"), first);
});
