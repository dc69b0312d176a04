/** The token shapes of real providers, at `allow` and at the gateway. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { SILENT } from "../../mod.ts";
import { Issuers } from "../../tests/support/fakes/issuers.ts";
import { blocksOf } from "../../tests/support/snippets.ts";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { identifyBy } from "../../web/access/authorize.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { auth } from "../mod.ts";

const LOGIN = "https://login.example";
const ENTRA = "https://login.microsoftonline.com";
const ALL_TENANTS = `${ENTRA}/{tenantid}/v2.0`;

/** Returns a function that gives the scopes of a token, or the status of its refusal. Both verifiers must agree. */
async function verifier(world: AuthWorld, issuers: Issuers, settings: Record<string, string>) {
  const system = issuers.system();
  const mesh = await world.mesh({ system, settings });
  const identify = await identifyBy(settings.auth, {
    mesh,
    system,
    log: SILENT,
    setting: (name) => settings[name],
  });
  return async (signed: Promise<string>) => {
    const token = await signed;
    const header = (name: string) => name === "authorization" ? `Bearer ${token}` : null;
    const [inService, atGateway] = await Promise.all(
      [mesh.use(auth).verify(token), identify({ header }).then(({ account }) => account)]
        .map((account) => account.then(({ scopes }) => scopes, ({ status }) => status)),
    );
    assert.deepEqual(atGateway, inService);
    return inService;
  };
}

describe("the recipes of the guide", () => {
  const blocks = blocksOf(
    readFileSync(join(ROOT, "docs/reference/identity_providers.md"), "utf8"),
  );
  assert.equal(blocks.length, 10);
  for (let at = 0; at < blocks.length; at += 2) {
    const settings = Object.fromEntries(
      [...blocks[at].code.matchAll(/MUON_(\w+)=(\S+)/g)].map((
        [, name, value],
      ) => [name.toLowerCase(), value]),
    );
    const claims = JSON.parse(blocks[at + 1].code);
    test(settings.auth, async () => {
      await using world = new AuthWorld();
      const issuers = new Issuers(world.clock);
      const sign = await issuers.add(settings.auth, {
        issuer: settings.auth_issuer ? ALL_TENANTS : claims.iss,
      });
      const verify = await verifier(world, issuers, settings);
      assert.ok((await verify(sign(claims))).includes("orders:write"));
      assert.equal(await verify(sign({ ...claims, iss: `${claims.iss}2` })), "unauthenticated");
      assert.equal(await verify(sign({ ...claims, aud: "other", client_id: "other" })), "unauthenticated");
    });
  }
});

test("roles count as scopes, and client_id as audience, only by a setting", async () => {
  await using world = new AuthWorld();
  const issuers = new Issuers(world.clock);
  const sign = await issuers.add(LOGIN);
  const settings = { auth: LOGIN, auth_audience: "app" };
  const plain = await verifier(world, issuers, settings);
  const set = await verifier(world, issuers, {
    ...settings,
    auth_audience_claims: "aud,client_id",
    auth_scope_claims: "scp, roles,https://a.example/roles,access.a.b.roles,constructor.name",
  });
  const refused = "unauthenticated";
  for (
    const [claims, without, withSettings] of [
      [{ aud: "app", scope: "a b", scp: "c d", roles: ["e"] }, ["a", "b"], ["c", "d", "e"]],
      [{ aud: "app", roles: "former admin" }, [], ["former admin"]],
      [{ aud: "app", "https://a.example/roles": ["a", 1], access: { "a.b": { roles: ["b"] } } }, [], [
        "a",
        "b",
      ]],
      [{ client_id: "app", token_use: "access" }, refused, []],
      [{ client_id: "other" }, refused, refused],
      [{ aud: "other", client_id: "app" }, refused, refused],
      [{ aud: "app", token_use: "id" }, refused, refused],
      [{ aud: "app", typ: "ID" }, refused, refused],
      ...["Refresh", "Offline", "Logout"].map((typ) => [{ aud: "app", typ }, refused, refused]),
      [{ aud: "app", at_hash: "abc" }, refused, refused],
      [
        { aud: "app", events: { "http://schemas.openid.net/event/backchannel-logout": {} } },
        refused,
        refused,
      ],
      [{ aud: "app", typ: "Bearer", nonce: "1", events: ["launch"] }, [], []],
      [{ aud: "app", iss: `${LOGIN}/` }, refused, refused],
      [{ aud: "app", sub: "" }, refused, refused],
      [{ aud: "app", exp: 1 }, refused, refused],
      [{}, refused, refused],
    ]
  ) {
    assert.deepEqual(
      [await plain(sign(claims)), await set(sign(claims))],
      [without, withSettings],
      JSON.stringify(claims),
    );
  }
  const results = ["id_token+jwt", "application/Logout+JWT", "at+jwt"].map((typ) =>
    plain(sign({ aud: "app" }, { typ }))
  );
  assert.deepEqual(await Promise.all(results), [refused, refused, []]);
});

test("of several issuers, each signs only its own tokens", async () => {
  await using world = new AuthWorld();
  const issuers = new Issuers(world.clock);
  const [a, b, c] = await Promise.all(["a", "b", "c"].map((name) => issuers.add(`${LOGIN}/${name}`)));
  const settings = { auth: `${LOGIN}/a,${LOGIN}/b`, auth_audience: "app" };
  const verify = await verifier(world, issuers, settings);
  const aud = "app";
  assert.deepEqual([await verify(a({ aud })), await verify(b({ aud }))], [[], []]);
  for (const token of [c({ aud }), a({ aud, iss: `${LOGIN}/b` }), Promise.resolve("x.y.z")]) {
    assert.equal(await verify(token), "unauthenticated");
  }
  await assert.rejects(verifier(world, issuers, { ...settings, auth_issuer: "x" }), /each is an issuer/);
});

test("Entra's issuer for all tenants must be asked for, and a tenant's key signs only for that tenant", async () => {
  await using world = new AuthWorld();
  const issuers = new Issuers(world.clock);
  const settings = { auth: `${ENTRA}/common/v2.0`, auth_audience: "app" };
  const of = (tid: string) => ({ aud: "app", tid, iss: `${ENTRA}/${tid}/v2.0` });
  const shared = await issuers.add(settings.auth, { issuer: ALL_TENANTS, key: { issuer: ALL_TENANTS } });
  await assert.rejects(
    verifier(world, issuers, settings),
    /List the issuers of your tenants in --api_issuer/,
  );
  const verify = await verifier(world, issuers, { ...settings, auth_issuer: ALL_TENANTS });
  assert.deepEqual(await verify(shared(of("t1"))), []);
  assert.equal(await verify(shared({ ...of("t1"), tid: "t2" })), "unauthenticated");

  const own = await issuers.add(settings.auth, { issuer: ALL_TENANTS, key: { issuer: of("t1").iss } });
  for (const auth_issuer of [ALL_TENANTS, `${of("t1").iss},${of("t2").iss}`]) {
    const bound = await verifier(world, issuers, { ...settings, auth_issuer });
    assert.deepEqual([await bound(own(of("t1"))), await bound(own(of("t2")))], [[], "unauthenticated"]);
  }
});
