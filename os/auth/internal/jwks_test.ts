// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { definePlugin } from "../../../plugin.ts";
import { Issuers } from "../../../tests/support/fakes/issuers.ts";
import { AuthWorld } from "../../../tests/support/worlds/auth_world.ts";
import { auth, osCredentials } from "../../mod.ts";

const ISSUER = "https://login.example";

async function withKeySet(world, settings) {
  const issuers = new Issuers(world.clock);
  const sign = await issuers.add(ISSUER);
  const signElsewhere = await issuers.add("https://other.example");
  const mesh = await world.mesh({
    system: issuers.system(),
    settings: { auth: `jwks:${ISSUER}/keys`, ...settings },
  });
  return { mesh, sign, signElsewhere, verify: async (token) => await mesh.use(auth).verify(await token) };
}

test("--auth jwks:URL checks the signature, the issuer and the audience", async () => {
  await using world = new AuthWorld();
  const { sign, signElsewhere, verify } = await withKeySet(world, {
    auth_issuer: ISSUER,
    auth_audience: "shop",
  });
  assert.equal((await verify(sign({ aud: "shop" }))).id, "ada");
  await assert.rejects(verify(sign({ aud: "bank" })), /another audience/);
  await assert.rejects(verify(sign({ aud: "shop", iss: "tenant" })), /another issuer/);
  await assert.rejects(verify(signElsewhere({ aud: "shop", iss: ISSUER })), /signature/);
});

test("a key set without --auth_issuer fails the start", async () => {
  await using world = new AuthWorld();
  await assert.rejects(
    world.serve(() => {}, { name: "shop", uses: [auth], settings: { auth: `jwks:${ISSUER}/keys` } }),
    /name the claim iss of your tokens with --auth_issuer/,
  );
});

test("a service cannot log in at a key set", async () => {
  await using world = new AuthWorld();
  const { mesh } = await withKeySet(world, { auth_issuer: ISSUER, auth_id: "orders", auth_secret: "s" });
  await assert.rejects(mesh.use(osCredentials)({ service: "shop" }), /no token endpoint/);
});

test("a program's own plugin named jwks wins", async () => {
  await using world = new AuthWorld();
  const create = ({ address }) => ({ verify: () => ({ account: { id: address, scopes: [] }, expires: 0 }) });
  const plugins = [definePlugin({ kind: "auth", name: "jwks", create })];
  const mesh = await world.mesh({ plugins, settings: { auth: "jwks:own" } });
  assert.equal((await mesh.use(auth).verify("a")).id, "own");
});
