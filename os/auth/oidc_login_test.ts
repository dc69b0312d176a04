/** How a process gets its own token from an OpenID provider. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { elapse } from "../../tests/support/elapse.ts";
import { METADATA, openId } from "../../tests/support/fakes/openid.ts";
import { osCredentials } from "../mod.ts";

const FORM = { "content-type": "application/x-www-form-urlencoded" };

/** `login` returns the process's `authorization`. `requests` has what the provider's token endpoint got. */
async function start({ settings, metadata, respond = () => Response.json({ access_token: "t" }) } = {}) {
  const w = await openId({ auth_id: "a:b", auth_secret: "c%d", ...settings });
  const requests = [];
  Object.assign(w.pages[METADATA], metadata);
  w.pages["/token"] = ({ method, headers, body }) => {
    requests.push({ method, headers, form: Object.fromEntries(new URLSearchParams(body)) });
    return respond();
  };
  const login = async () => (await w.mesh.use(osCredentials)({ service: "shop" })).authorization;
  return { ...w, requests, login };
}

test("the secret goes into the header if the provider takes it there, or does not say", async () => {
  for (const methods of [undefined, ["client_secret_post", "client_secret_basic"]]) {
    await using w = await start({ metadata: { token_endpoint_auth_methods_supported: methods } });
    assert.equal(await w.login(), "Bearer t");
    assert.deepEqual(w.requests, [{
      method: "POST",
      headers: { ...FORM, authorization: `Basic ${btoa("a%3Ab:c%25d")}` },
      form: { grant_type: "client_credentials", audience: "muon" },
    }]);
  }
});

test("the form has the scopes, a URL as resource, and the secret if the provider wants it there", async () => {
  await using w = await start({
    metadata: { token_endpoint_auth_methods_supported: ["client_secret_post"] },
    settings: { auth_audience: "https://shop.example,other", auth_login_scope: "read write" },
  });
  await w.login();
  assert.deepEqual(w.requests[0].headers, FORM);
  assert.deepEqual(w.requests[0].form, {
    grant_type: "client_credentials",
    audience: "https://shop.example",
    resource: "https://shop.example",
    scope: "read write",
    client_id: "a:b",
    client_secret: "c%d",
  });
});

test("a token is renewed after half of its life, which is a minute if the provider names none", async () => {
  for (const [expires_in, half] of [["100", 50_000], [undefined, 30_000]]) {
    await using w = await start({ respond: () => Response.json({ access_token: "t", expires_in }) });
    for (const [ms, requests] of [[0, 1], [half - 1, 1], [1, 2]]) {
      await w.clock.advance(ms);
      await w.login();
      await elapse(w.clock);
      assert.equal(w.requests.length, requests);
    }
    assert.equal(w.fetches(METADATA), 1);
  }
});

test("a login fails with the provider's error or status, unless it gets 200 and a token", async () => {
  for (
    const [status, body, detail] of [
      [400, '{"error":"invalid_scope","access_token":"t"}', /: invalid_scope\./],
      [200, '{"access_token":7}', /: HTTP 200\./],
      [403, "<html>", /: HTTP 403\./],
    ]
  ) {
    await using w = await start({ respond: () => new Response(body, { status }) });
    await assert.rejects(w.login(), { status: "unauthenticated", id: "muon.auth", detail });
  }
});

test("the secret is not sent without TLS", async () => {
  await using w = await start({ metadata: { token_endpoint: "http://login.example/token" } });
  await assert.rejects(w.login(), /token_endpoint of \S+ must be an https URL/);
  assert.deepEqual(w.requests, []);
});
