/** When the keys of an OpenID provider are fetched, and what happens if that fails. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Method, Service } from "../../../edge/mod.ts";
import { jsonLogger, SILENT } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { elapse } from "../../../tests/support/elapse.ts";
import { KEY, LOGIN, METADATA, openId } from "../../../tests/support/fakes/openid.ts";
import { bearer, statusOf } from "../../../tests/support/worlds/auth_world.ts";
import { identifyBy } from "../../../web/access/authorize.ts";
import { allow } from "../../mod.ts";
import { openEdge } from "../../../tests/support/edge.ts";

const down = () => new Response(null, { status: 503 });
const UNKNOWN_KEY = { kid: "k2" };

@Service("shop")
class Shop {
  @Method({ http: "GET /run", interceptors: [allow("*")] })
  run() {
    return "done";
  }
}

test("keys are fetched again after five minutes, and a token is verified again only if they have changed", async () => {
  await using w = await openId();
  const token = await w.sign();
  const account = await w.verify(token);
  const fetchesAfter = async (ms) => {
    await w.clock.advance(ms);
    assert.equal(await w.verify(token), account);
    const count = w.fetches(METADATA);
    // A token with an unknown key waits for the fetch that runs.
    if (count > 1) await statusOf(w.verify(w.sign({}, UNKNOWN_KEY)));
    return count;
  };
  assert.deepEqual([await fetchesAfter(299_999), await fetchesAfter(1), await fetchesAfter(0)], [1, 2, 2]);
  w.pages["/keys"] = { keys: [] };
  assert.equal(await fetchesAfter(300_000), 3);
  assert.equal(await statusOf(w.verify(token)), "unauthenticated");
});

test("only a token with an unknown key causes a fetch, and at most one in five seconds", async () => {
  await using w = await openId();
  assert.deepEqual([await statusOf(w.verify("no-token")), w.fetches()], ["unauthenticated", 0]);
  await Promise.all([w.verify(w.sign()), w.verify(w.sign())]);
  w.pages["/keys"] = { keys: [{ ...KEY, ...UNKNOWN_KEY }] };
  await w.clock.advance(4_999);
  assert.equal(await statusOf(w.verify(w.sign({}, UNKNOWN_KEY))), "unauthenticated");
  await w.clock.advance(1);
  for (const kid of ["k1", undefined]) await w.verify(w.sign({}, { kid }));
  assert.equal(w.fetches(), 1);
  await w.verify(w.sign({}, UNKNOWN_KEY));
  assert.equal(w.fetches(), 2);
});

test("known keys outlast an outage of less than an hour, and the log has one line for each outage", async () => {
  await using w = await openId();
  const token = await w.sign();
  const warningsAfter = async (page) => {
    w.pages["/keys"] = page;
    await w.clock.advance(5_000);
    assert.equal(
      await statusOf(w.verify(w.sign({}, UNKNOWN_KEY))),
      page === down ? "unavailable" : "unauthenticated",
    );
    return w.world.logged(/known keys are used/).length;
  };
  const up = { keys: [KEY] };
  for (const [page, lines] of [[down, 0], [up, 0], [down, 1], [down, 1], [up, 1], [down, 2]]) {
    assert.equal(await warningsAfter(page), lines);
  }
  await w.clock.advance(3_600_000 - 5_001);
  assert.equal(await statusOf(w.verify(token)), "ok");
  await w.clock.advance(1);
  assert.equal(await statusOf(w.verify(token)), "unavailable");
});

test("a URL that is no provider fails the start, and the error says why", async () => {
  for (
    const [path, page, why] of [
      [METADATA, undefined, /--auth \S+ is not the issuer URL of an OpenID provider: \S+ returns HTTP 404$/],
      [METADATA, () => new Response("<html>"), /returns no JSON object$/],
      [METADATA, [], /returns no JSON object$/],
      [METADATA, {}, /names the issuer undefined$/],
      [METADATA, { issuer: `${LOGIN}/other` }, /names the issuer "https:\/\/login.example\/other"$/],
      [METADATA, { issuer: `${LOGIN}/{tenantid}` }, /your tenants in --auth_issuer$/],
      ["/keys", {}, /publishes no keys$/],
      ["/keys", { keys: [KEY, "key"] }, /publishes no keys$/],
    ]
  ) {
    await using w = await openId();
    w.pages[path] = page;
    await assert.rejects(
      w.world.serve((service) => service.handle(Shop), w.options),
      ({ message, cause }) => {
        assert.match(message, why);
        assert.deepEqual([cause.status, cause.id], ["failed_precondition", "muon.auth"]);
        return true;
      },
    );
  }
});

test("neither metadata nor keys are fetched without TLS", async () => {
  await using w = await openId();
  const start = (auth) =>
    w.world.serve((service) => service.handle(Shop), { ...w.options, settings: { auth } });
  for (const auth of ["oidc:", `${LOGIN},http://login.example`]) {
    await assert.rejects(start(auth), /--auth must be an https URL/);
  }
  w.pages[METADATA].jwks_uri = "http://login.example/keys";
  await assert.rejects(start(LOGIN), /jwks_uri of \S+ must be an https URL/);
  assert.equal(w.fetches(), 0);
});

test("a check of readiness fetches no keys that are known", async () => {
  await using w = await openId();
  const node = await w.world.serve((service) => service.handle(Shop), w.options);
  await elapse(w.clock, 10_000);
  assert.deepEqual([await node.call("shop", "Debug.Ready"), w.fetches()], [{ failing: {} }, 1]);
});

test("with the URL of a key set, the gateway needs no metadata", async () => {
  await using w = await openId();
  const open = (path) =>
    identifyBy(`jwks:${LOGIN}${path}`, {
      ...w.options,
      mesh: w.mesh,
      log: jsonLogger((line) => w.world.lines.push(line)),
      audience: "any",
      issuer: "anybody",
      setting() {},
    });
  const { metadata } = bearer(await w.sign({ iss: "anybody", aud: "anything", scope: "read" }));
  const { account } = await (await open("/keys"))({ header: (name) => metadata[name] ?? null });
  assert.deepEqual([account.scopes, w.fetches(METADATA)], [["read"], 0]);
  await open("/none");
  await until(() => w.world.logged(/keys cannot be fetched/).length > 0);
  assert.equal(w.world.logged(/is not the URL of a key set/).length, 1);
});

test("the requests of an isolate share the keys, and the pause between two fetches", async () => {
  await using w = await openId({ kv: "memory:" });
  const app = openEdge(Shop, { ...w.options, log: SILENT });
  const after = async (ms, header) => {
    await w.clock.advance(ms);
    const waited = [];
    const request = new Request("https://shop.example/run", {
      headers: bearer(await w.sign({}, header)).metadata,
    });
    const { status } = await app.fetch(request, {}, { waitUntil: (work) => waited.push(work) });
    while (waited.length > 0) await waited.shift();
    return [status, w.fetches()];
  };
  assert.deepEqual(await after(0), [200, 1]);
  assert.deepEqual(await after(4_999, UNKNOWN_KEY), [401, 1]);
  assert.deepEqual(await after(1), [200, 1]);
  assert.deepEqual(await after(0, UNKNOWN_KEY), [401, 2]);
  assert.deepEqual(await after(300_000), [200, 3]);
});
