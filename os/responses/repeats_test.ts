/** The option `compare` of `once`, and repeats behind a middleware. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { valueKey } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { toBase64Url, utf8 } from "../../runtime/util/bytes.ts";
import { mounted } from "../../tests/support/mounted.ts";
import { bearer } from "../../tests/support/worlds/auth_world.ts";
import { twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { accountOf, allow, once } from "../mod.ts";

const USER = valueKey("user", undefined);
const tenantOf = (ctx) => ctx.values.get(USER).tenant;

/** Its tokens are their claims as JSON. */
const provider = definePlugin({
  kind: "auth",
  name: "plain",
  create: () => ({
    verify: (token) =>
      Promise.resolve({ account: { id: "7", scopes: [], claims: JSON.parse(token) }, expires: Infinity }),
  }),
});
const PLAIN = { plugins: [provider], settings: { auth: "plain" } };

/** Starts two nodes whose guard loads another row for each call. `send` returns the run, or why the call was refused. */
async function shopOf(options) {
  let row = { credit: 100 };
  const load = (next) => (call) => (call.values.set(USER, row), next(call));
  const w = await twoNodes({ interceptors: [allow("*"), load, once(options)] }, (_, ctx, run) => {
    return { run, read: [ctx.values.get(USER), ctx.metadata.get("region"), accountOf(ctx).claims.plan] };
  }, { process: PLAIN });
  function send({ tenant = "a", claims, headers } = {}) {
    row = { tenant, credit: row.credit - 1 };
    const { metadata } = bearer(JSON.stringify({ iss: "a", plan: "a", picture: "a", ...claims }));
    return w.shop.run(1, { idempotencyKey: "k", metadata: { ...metadata, ...headers } })
      .then(({ run }) => run, ({ detail }) => detail);
  }
  return { ...w, send };
}

test("compare counts in place of values and unread claims, but not of what else is read", async () => {
  await using shop = await shopOf({ compare: tenantOf });
  assert.equal(await shop.send(), 1);
  assert.equal(await shop.send(), 1);
  assert.equal(await shop.send({ claims: { picture: "b" } }), 1);
  assert.match(await shop.send({ tenant: "b" }), /in the result of the option compare/);
  assert.match(await shop.send({ claims: { plan: "b" } }), /in the claim plan/);
  assert.match(await shop.send({ claims: { gained: "b" } }), /in the claim gained/);
  assert.match(await shop.send({ claims: { iss: "b" } }), /in the claim iss/);
  assert.match(await shop.send({ headers: { region: "b" } }), /in the metadata region/);
  assert.equal(shop.runs.length, 1);
});

test("unless both calls have a result of compare, a changed value is refused, and the error names the option", async () => {
  for (const results of [[], ["a"], [undefined, "a"]]) {
    await using shop = await shopOf({ compare: () => Promise.resolve(results.shift()) });
    assert.equal(await shop.send(), 1);
    assert.match(await shop.send(), /in the value user\. .* option compare/);
  }
});

test("compare also counts beside by", async () => {
  await using shop = await shopOf({ by: () => "ada", compare: tenantOf });
  assert.deepEqual([await shop.send(), await shop.send()], [1, 1]);
  assert.match(await shop.send({ tenant: "b" }), /option compare/);
});

test("compare must be a function that returns a text", async () => {
  assert.throws(() => once({ compare: ["user"] }), /once: compare must be a function/);
  await using shop = await shopOf({ compare: (ctx) => ctx.values.get(USER) });
  await shop.send();
  assert.equal(shop.world.logged(/compare must return a text/).length, 1);
  assert.deepEqual(shop.runs, []);
});

test("of what compare reads, only its result counts", async () => {
  for (const read of [(metadata) => metadata.get("cookie"), (metadata) => metadata.toJSON().cookie]) {
    const site = mounted(() => [once({ compare: (ctx) => read(ctx.metadata).split(";")[0] })]);
    const first = await site.send(1, { cookie: "session=ada; seen=1" });
    assert.deepEqual(await site.send(1, { cookie: "session=ada; seen=2", "x-try": "2" }), first);
    assert.match((await site.send(1, { cookie: "session=bob; seen=1" })).refusal, /option compare/);
  }
});

test("behind a middleware, a retry may differ in what platforms, analytics and a renewed token change", async () => {
  const site = mounted(() => [once()]);
  const headersOf = (n, session = "ada") => ({
    ...bearer(`e30.${toBase64Url(utf8(JSON.stringify({ sub: "7", exp: n })))}.c2ln`).metadata,
    cookie: `session=${session}; _ga_1=${n}`,
    "x-vercel-id": `${n}`,
  });
  const first = await site.send(1, headersOf(1));
  assert.deepEqual(await site.send(1, { ...headersOf(2), baggage: "sentry-trace_id=2" }), first);
  assert.match((await site.send(1, headersOf(1, "bob"))).refusal, /in the metadata cookie/);
});

test("behind a middleware, the retry of a verified account may differ in any header that nobody reads", async () => {
  const site = mounted(() => [allow("*"), once()], PLAIN);
  for (const attempt of ["1", "2"]) {
    assert.equal((await site.send(1, { ...bearer("{}").metadata, "x-try": attempt })).run, 1);
  }
});

test("behind a middleware, the login and the scopes of an unverified token count", async () => {
  const site = mounted(() => [once()]);
  const send = (changed) => {
    const claims = { sub: "7", sid: "a", scope: "read tenant:a", ...changed };
    return site.send(1, bearer(`e30.${toBase64Url(utf8(JSON.stringify(claims)))}.c2ln`).metadata);
  };
  assert.deepEqual(await send(), await send({ exp: 2, scope: "tenant:a read" }));
  for (const changed of [{ sid: "b" }, { scope: "read tenant:b" }, { scp: ["tenant:b"] }]) {
    assert.match((await send(changed)).refusal, /in the metadata authorization/);
  }
});

test("the order of a value counts, whatever its name", async () => {
  const scope = valueKey("scope", []);
  const paths = [["1", "2"], ["2", "1"]];
  const load = (next) => (call) => (call.values.set(scope, paths.shift()), next(call));
  const site = mounted(() => [load, once()], { onRun: (ctx) => ctx.values.get(scope) });
  await site.send(1, {});
  assert.match((await site.send(1, {})).refusal, /in the value scope/);
});
