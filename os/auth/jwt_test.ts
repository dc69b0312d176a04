/** Which tokens of an OpenID provider are valid: their signatures, times, audiences and issuers. */
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import { KEY, LOGIN, METADATA, openId } from "../../tests/support/fakes/openid.ts";
import { statusOf } from "../../tests/support/worlds/auth_world.ts";

const ALL_TENANTS = `${LOGIN}/{tenantid}/v2.0`;
const tenant = (tid) => ({ tid, iss: `${LOGIN}/${tid}/v2.0` });
const refused = (detail) => ({ status: "unauthenticated", detail });
const OTHER_ISSUER = refused(/another issuer/);

test("each usual signature with a public key is accepted", async () => {
  for (
    const [algorithms, ...kind] of [
      ["RS256 RS384 RS512 PS256 PS384 PS512", "rsa", { modulusLength: 2_048 }],
      ["ES384", "ec", { namedCurve: "P-384" }],
      ["ES512", "ec", { namedCurve: "P-521" }],
      ["EdDSA Ed25519", "ed25519"],
    ]
  ) {
    await using w = await openId();
    const { publicKey, privateKey } = generateKeyPairSync(...kind);
    w.pages["/keys"] = { keys: [{ ...publicKey.export({ format: "jwk" }), kid: "k1" }] };
    for (const alg of algorithms.split(" ")) {
      assert.equal(
        await statusOf(w.verify(w.sign({}, { alg }, privateKey.export({ format: "jwk" })))),
        "ok",
        alg,
      );
    }
  }
});

test("a token needs an end, and its times may be off by less than 30 seconds", async () => {
  await using w = await openId();
  const now = Math.floor(w.clock.wall() / 1_000);
  for (const claims of [{ exp: now - 29 }, { nbf: now + 29 }]) await w.verify(w.sign(claims));
  for (const claims of [{ exp: undefined }, { exp: now - 30 }, { nbf: now + 31 }]) {
    await assert.rejects(w.verify(w.sign(claims)), refused(/"exp"|"nbf"/));
  }
});

test("a token needs a subject, and one of the audiences", async () => {
  await using w = await openId({ auth_audience: "a, b,", auth_audience_claims: "aud,app.id" });
  for (const claims of [{ aud: "b" }, { aud: ["c", "a"] }, { aud: undefined, app: { id: "a" } }]) {
    await w.verify(w.sign(claims));
  }
  for (
    const [claims, why] of [
      [{ aud: ["c", ""] }, /another audience \(aud\); it must be "a" or "b"$/],
      [{ aud: "a-test" }, /another audience/],
      [{ aud: ["my-b", "a, b"] }, /another audience/],
      [{ aud: undefined, app: null }, /no audience \(aud, app.id\)/],
      [{ aud: "a", sub: 7 }, /no subject/],
      [{ aud: "a", typ: "ID" }, /an ID token/],
    ]
  ) await assert.rejects(w.verify(w.sign(claims)), refused(why));
});

test("a list of audiences without an item does not admit every audience", async () => {
  await using w = await openId({ auth_audience: "," });
  await assert.rejects(w.verify(w.sign()), refused(/it must be ","/));
});

test("scopes are the texts in scope, else in scp, or at the paths of a setting", async () => {
  for (
    const [paths, claims, scopes] of [
      ["", { scp: " a  b a" }, ["a", "b"]],
      ["", { scope: ["a b", "", 1], scp: "c" }, ["a b"]],
      ["a.b.c", { "a.b": {}, a: { b: { c: "deep" } } }, ["deep"]],
      ["a.b.c", { "a.b": { c: "longest" }, a: { b: { c: "deep" } } }, ["longest"]],
      ["a.0,b.0,.c", { a: ["item"], b: "text", "": { c: "nameless" } }, []],
    ]
  ) {
    await using w = await openId({ auth_scope_claims: paths });
    assert.deepEqual((await w.verify(w.sign(claims))).scopes, scopes);
  }
});

test("the log names the first wrong issuer, and no more than 200 characters of it", async () => {
  await using w = await openId();
  for (const iss of ["x".repeat(300), undefined]) {
    await assert.rejects(w.verify(w.sign({ iss })), OTHER_ISSUER);
  }
  const lines = w.world.logged(/another issuer/).map((line) => JSON.parse(line));
  assert.deepEqual(lines.map(({ iss, expected }) => [iss, expected]), [["x".repeat(200), LOGIN]]);
});

test("a list of issuers may have spaces around its commas, and commas within a URL", async () => {
  const second = `${LOGIN}/a,b`;
  await using w = await openId({ auth: `${LOGIN}/  ,  ${second}` });
  w.pages[`/a,b${METADATA}`] = { ...w.pages[METADATA], issuer: second };
  for (const iss of [LOGIN, second]) await w.verify(w.sign({ iss }));
  for (const iss of [`${LOGIN}/a`, undefined]) await assert.rejects(w.verify(w.sign({ iss })), OTHER_ISSUER);
  assert.equal(JSON.parse(w.world.logged(/another issuer/)[0]).expected, `${LOGIN}, ${second}`);
});

test("--auth_issuer admits the issuers that it lists, and as a tenant only a plain name", async () => {
  await using w = await openId({ auth_issuer: `https://old.example,${ALL_TENANTS}` });
  for (const claims of [{ iss: "https://old.example" }, tenant("t-1")]) await w.verify(w.sign(claims));
  for (const claims of [{}, { iss: ALL_TENANTS }, ...["a/b", "", "{tenantid}", 7, undefined].map(tenant)]) {
    await assert.rejects(w.verify(w.sign(claims)), OTHER_ISSUER);
  }
});

test("a tenant's key signs for each issuer of that tenant, and for no other, also just after it was fetched", async () => {
  const older = { tid: "a", iss: "https://old.example/a/" };
  await using w = await openId({
    auth_issuer: [older, tenant("a"), tenant("b")].map(({ iss }) => iss).join(),
  });
  await w.verify(w.sign(tenant("b")));
  w.pages["/keys"] = { keys: [KEY, { ...KEY, kid: "own", issuer: tenant("a").iss }] };
  await w.clock.advance(5_000);
  const verify = (claims) => w.verify(w.sign(claims, { kid: "own" }));
  for (const claims of [tenant("b"), { ...tenant("b"), tid: "a" }]) {
    await assert.rejects(verify(claims), OTHER_ISSUER);
  }
  for (const claims of [older, { iss: tenant("a").iss }]) await verify(claims);
  await w.verify(w.sign(tenant("b")));
  assert.equal(JSON.parse(w.world.logged(/another issuer/)[0]).expected, tenant("a").iss);
});

test("a tenant's key does not sign for another tenant if the token leaves out the id of the key", async () => {
  await using w = await openId({ auth_issuer: ALL_TENANTS });
  w.pages["/keys"] = { keys: [{ ...KEY, issuer: tenant("a").iss }] };
  for (const kid of [undefined, 7]) {
    await assert.rejects(w.verify(w.sign(tenant("b"), { kid })), { status: "unauthenticated" });
  }
  await w.verify(w.sign(tenant("a"), { kid: undefined }));
});
