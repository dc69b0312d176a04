/** `--auth_http_origin`: an issuer without TLS. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { Method, Service } from "../../edge/mod.ts";
import { SILENT } from "../../mod.ts";
import { LOGIN, METADATA, openId } from "../../tests/support/fakes/openid.ts";
import { bearer } from "../../tests/support/worlds/auth_world.ts";
import { identifyBy } from "../../web/access/authorize.ts";
import { allow, osCredentials } from "../mod.ts";
import { openEdge } from "../../tests/support/edge.ts";

const ORIGIN = "http://login.example:8080";
const ALLOWED = { auth: ORIGIN, auth_http_origin: ORIGIN };

@Service("shop")
class Shop {
  @Method({ http: "GET /run", interceptors: [allow("*")] })
  run() {
    return "done";
  }
}

async function withoutTls(settings = {}) {
  const w = await openId({ ...ALLOWED, ...settings });
  w.pages[METADATA] = { issuer: ORIGIN, jwks_uri: `${ORIGIN}/keys`, token_endpoint: `${ORIGIN}/token` };
  const start = (options) => w.world.serve((service) => service.handle(Shop), { ...w.options, ...options });
  return Object.assign(w, { start, token: await w.sign({ iss: ORIGIN }) });
}

test("a service and the gateway accept the tokens of the issuer or key set at that origin", async () => {
  for (const source of [ORIGIN, `jwks:${ORIGIN}/keys`]) {
    await using w = await withoutTls({
      auth: source,
      ...source !== ORIGIN && { auth_issuer: ORIGIN },
      auth_http_origin: "HTTP://Login.example:8080/",
    });
    assert.equal((await w.verify(w.token)).id, "ada");
    const { system, settings } = w.options;
    const setting = (name) => settings[name];
    const identify = await identifyBy(source, {
      system,
      mesh: w.mesh,
      log: SILENT,
      audience: "muon",
      setting,
    });
    const { metadata } = bearer(w.token);
    assert.equal((await identify({ header: (name) => metadata[name] ?? null })).account.name, "ada");
  }
});

test("the edge reads the variable", async () => {
  await using w = await withoutTls();
  const app = openEdge(Shop, { system: w.options.system, settings: { kv: "memory:" }, log: SILENT });
  const request = new Request("https://shop.example/run", { headers: bearer(w.token).metadata });
  const response = await app.fetch(request, { MUON_AUTH: ORIGIN, MUON_AUTH_HTTP_ORIGIN: ORIGIN });
  assert.equal(response.status, 200);
});

test("without it, also with insecure, the error names the flag and its value", async () => {
  await using w = await withoutTls();
  await assert.rejects(
    w.start({ insecure: true, settings: { auth: `${ORIGIN}/realms/acme` } }),
    /--auth must be an https URL.*in a private network, set --auth_http_origin http:\/\/login.example:8080$/,
  );
  assert.equal(w.fetches(METADATA), 0);
});

test("it must be exactly the origin of the issuer", async () => {
  await using w = await withoutTls();
  for (
    const wrong of [
      "true",
      "*",
      "login.example:8080",
      "http://login.example",
      "http://login.example:808",
      "https://login.example:8080",
      "http://other.example:8080",
      `${ORIGIN}/realms/acme`,
      `${ORIGIN},http://other.example`,
    ]
  ) {
    await assert.rejects(
      w.start({ settings: { ...ALLOWED, auth_http_origin: wrong } }),
      /set --auth_http_origin http:\/\/login.example:8080; its current value is not that origin$/,
      wrong,
    );
  }
  assert.equal(w.fetches(METADATA), 0);
});

test("it allows no second issuer, no other scheme and no password", async () => {
  await using w = await withoutTls();
  const ftp = "ftp://login.example";
  for (
    const [settings, error] of [
      [{ auth: `${ORIGIN},http://other.example` }, /current value is http:\/\/other.example\//],
      [{ auth: `jwks:${ftp}/keys`, auth_http_origin: ftp }, /current value is ftp:\/\/login.example\/keys$/],
      [{ auth: "http://ada:secret@login.example:8080" }, /must not have a user or a password/],
      [{ auth: "jwks:keys" }, /--auth must be an https URL$/],
    ]
  ) await assert.rejects(w.start({ settings: { ...ALLOWED, ...settings } }), error);
});

test("keys come without TLS only from the issuer's own origin", async () => {
  await using w = await withoutTls();
  for (
    const [issuer, keys] of [
      [ORIGIN, "http://other.example:8080"],
      [ORIGIN, "http://login.example:8081"],
      [LOGIN, ORIGIN],
    ]
  ) {
    w.pages[METADATA] = { issuer, jwks_uri: `${keys}/keys` };
    await assert.rejects(
      w.start({ settings: { ...ALLOWED, auth: issuer } }),
      /jwks_uri of \S+ must be an https/,
    );
  }
  assert.equal(w.fetches(), 0);
  w.pages[METADATA] = { issuer: ORIGIN, jwks_uri: `${LOGIN}/keys` };
  assert.equal((await w.verify(w.token)).id, "ada");
});

test("no redirect is followed", async () => {
  await using w = await withoutTls();
  w.pages["/keys"] = ({ redirect }) => {
    assert.equal(redirect, "manual");
    return Response.redirect("http://other.example/keys");
  };
  await assert.rejects(w.start(), /returns HTTP 302$/);
});

test("a service logs in at that origin, and sends its secret to no other origin without TLS", async () => {
  await using w = await withoutTls({ auth_id: "orders", auth_secret: "s" });
  w.pages["/token"] = { access_token: w.token, token_type: "Bearer", expires_in: 300 };
  await w.mesh.use(osCredentials)({ service: "shop" });
  assert.equal(w.fetches("/token"), 1);

  await using other = await withoutTls({ auth_id: "orders", auth_secret: "s" });
  other.pages[METADATA].token_endpoint = "http://login.example:8081/token";
  await assert.rejects(
    other.mesh.use(osCredentials)({ service: "shop" }),
    /token_endpoint of \S+ must be an https/,
  );
  assert.equal(other.fetches("/token"), 0);
});
