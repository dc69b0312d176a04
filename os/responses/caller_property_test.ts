/** Pairs of calls that differ in one thing: no caller gets a response that the handler would not have given it. */
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { valueKey } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { seeded } from "../../runtime/system/random.ts";
import { mounted } from "../../tests/support/mounted.ts";
import { shopWith, twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { accountOf, allowAnyone, cached, once } from "../mod.ts";

const SEED = 48;
const ROUNDS = 180;
const ROUNDS_IN_FRONT = 60;
const PLAN = valueKey("plan", undefined);
/** What a guard hands to the handler in a way that muon cannot see. */
const regions = new WeakMap();

/** Its tokens are their claims as JSON. */
const provider = definePlugin({
  kind: "auth",
  name: "plain",
  create: () => ({
    verify(token) {
      const claims = JSON.parse(token);
      return Promise.resolve({
        account: { id: claims.sub, scopes: [claims.scope], claims },
        expires: Infinity,
      });
    },
  }),
});

/** The ways in which a handler learns something about its call. */
const READERS = {
  id: (ctx) => accountOf(ctx)?.id,
  tenant: (ctx) => accountOf(ctx)?.claims.tenant,
  issuer: (ctx) => accountOf(ctx)?.claims.iss,
  role: (ctx) => accountOf(ctx)?.claims.role,
  scopes: (ctx) => accountOf(ctx)?.scopes,
  header: (ctx) => ctx.metadata.get("X-Tenant"),
  language: (ctx) => ctx.metadata.has("x-language"),
  cookie: (ctx) => ctx.metadata.get("cookie"),
  plan: (ctx) => ctx.values.get(PLAN),
  region: (ctx) => regions.get(ctx.values),
  forwarded: (ctx) => ctx.call("shop", "Shop.Echo"),
  passedOn: (ctx) => ctx.call("shop", "Shop.Echo", undefined, { metadata: ctx.metadata }),
  remaining: (ctx) => ctx.metadata.without("cookie").get("x-language"),
  all: (ctx) => [...ctx.metadata].filter(([key]) => key.startsWith("x-")),
};

const withClaims = (claims) => (call) => ({ ...call, claims: call.claims && { ...call.claims, ...claims } });
const withHeaders = (headers) => (call) => ({ ...call, headers: { ...call.headers, ...headers } });
const CHANGES = {
  account: withClaims({ sub: "8" }),
  tenant: withClaims({ tenant: "b" }),
  issuer: withClaims({ iss: "b" }),
  claim: withClaims({ role: "b" }),
  scope: withClaims({ scope: "b" }),
  header: withHeaders({ "x-tenant": "b" }),
  addedHeader: withHeaders({ "x-language": "b" }),
  removedHeader: withHeaders({ "x-region": "b" }),
  cookie: withHeaders({ cookie: "session=b" }),
  baggage: withHeaders({ baggage: "team=b" }),
  guard: (call) => ({ ...call, plan: "b" }),
  order: (call) => ({ ...call, sort: { name: 1, price: 1 } }),
};

/** Returns the call again, with the changes that an interceptor must ignore. */
function retryOf(call, readers, interceptor) {
  const readsAll = readers.includes("all") || readers.includes("passedOn");
  const renewed = interceptor === "cached" ? call : withClaims({ iat: 2, exp: 2, jti: "2" })(call);
  return withHeaders({
    "request-id": "2",
    baggage: `sentry-trace_id=2,${call.headers.baggage}`,
    ...!readsAll && { "postman-token": "2" },
  })(renewed);
}

for (const [name, create] of Object.entries({ once, cached })) {
  test(`${name} gives each call its own response, and an honest retry the stored one`, async () => {
    let plan;
    const guard = (next) => (call) => {
      if (call.endpoint === "Shop.Echo") return next(call);
      call.values.set(PLAN, { plan });
      regions.set(call.values, call.metadata.get("x-region"));
      call.metadata = call.metadata.without("x-region");
      return next(call);
    };
    const endpoints = [
      ...shopWith({ interceptors: [allowAnyone, create({ ttl: 60_000 })] }).endpoints,
      ...shopWith({ interceptors: [allowAnyone] }, { members: ["other"] }).endpoints,
      { name: "Shop.Echo", member: "other", idempotent: false },
    ];
    const handler = async (input, ctx) => {
      if (ctx.endpoint === "Shop.Echo") {
        const { baggage, cookie, "x-tenant": tenant } = ctx.metadata.toJSON();
        return [/team=./.exec(baggage)[0], cookie, tenant];
      }
      const seen = await Promise.all(input.readers.map((reader) => READERS[reader](ctx)));
      // For once, a request with its fields in another order is the same request.
      return JSON.stringify([seen, name === "cached" && input.sort]);
    };
    const process = { plugins: [provider], settings: { auth: "plain" }, interceptors: [guard] };
    await using w = await twoNodes({}, handler, {
      nodes: 1,
      endpoints,
      process,
      forward: ["x-tenant", "authorization"],
    });
    const random = seeded(SEED);
    const changes = Object.keys(CHANGES);
    const mattered = new Set();
    for (let round = 0; round < ROUNDS; round++) {
      const change = changes[round % changes.length];
      const readers = Object.keys(READERS).filter(() => random.next() < 0.25);
      const send = (endpoint, { claims, headers, sort, plan: current }) => {
        plan = current;
        const metadata = { ...headers, ...claims && { authorization: `Bearer ${JSON.stringify(claims)}` } };
        return w.mesh.call("shop", endpoint, { round, readers, sort }, {
          metadata,
          idempotencyKey: `${round}`,
        });
      };
      const base = {
        claims: random.next() < 0.75 &&
          { sub: "7", iss: "a", tenant: "a", scope: "a", iat: 1, exp: 1, jti: "1" },
        headers: { "x-tenant": "a", "x-region": "a", cookie: "session=a", baggage: "team=a" },
        plan: "a",
        sort: { price: 1, name: 1 },
      };
      const pair = [base, CHANGES[change](base)];
      const [first, second] = random.next() < 0.5 ? pair : pair.reverse();
      const where = `seed ${SEED}, round ${round}: another ${change}, with the readers ${readers}`;

      const stored = await send("Shop.Run", first);
      const right = await send("Shop.Other", second);
      if (right !== stored) mattered.add(change);
      const got = await send("Shop.Run", second).catch((error) => error);
      if (name === "once" && got instanceof Error) {
        assert.match(got.detail, /differs from it in the .* by /, where);
      } else assert.equal(got, right, where);

      const runs = w.runs.length;
      assert.equal(await send("Shop.Run", retryOf(first, readers, name)), stored, where);
      if (name === "cached") {
        assert.equal(await send("Shop.Run", retryOf(second, readers, name)), right, where);
      }
      assert.equal(w.runs.length, runs, where);
    }
    assert.deepEqual(changes.filter((change) => !mattered.has(change)), name === "once" ? ["order"] : []);
  });
}

/** The headers by which a middleware in front may recognize a caller. */
const IN_FRONT = ["cookie", "x-tenant", "x-language", "x-region", "baggage"];

for (
  const [name, create, withAccounts] of [
    ["cached", () => cached({ ttl: 60_000 }), true],
    ["once", () => once(), false],
    ["once with compare", (session) => once({ compare: session }), true],
  ]
) {
  test(`${name} keeps callers apart whom only a middleware in front knows`, async () => {
    let read;
    const site = mounted((session) => [allowAnyone, create(session)], {
      recognize: (headers) => read.map((name) => headers.get(name)).join(),
      plugins: [provider],
      settings: { auth: "plain" },
    });
    const random = seeded(SEED);
    const changes = ["header", "addedHeader", "removedHeader", "cookie", "baggage"];
    const mattered = new Set();
    for (let round = 0; round < ROUNDS_IN_FRONT; round++) {
      const change = changes[round % changes.length];
      read = IN_FRONT.filter(() => random.next() < 0.5);
      const send = ({ claims, headers }) =>
        site.send(round, { ...headers, ...claims && { authorization: `Bearer ${JSON.stringify(claims)}` } });
      const base = {
        claims: withAccounts && random.next() < 0.5 && { sub: "7", scope: "a" },
        headers: { "x-tenant": "a", "x-region": "a", cookie: "session=a", baggage: "team=a" },
      };
      const pair = [base, CHANGES[change](base)];
      const [first, second] = random.next() < 0.5 ? pair : pair.reverse();
      const where = `seed ${SEED}, round ${round}: another ${change}, and the middleware reads ${read}`;

      const stored = await send(first);
      const right = read.map((name) => second.headers[name]).join();
      if (right !== stored.user) mattered.add(change);
      const got = await send(second);
      if (name !== "cached" && got.refusal) assert.match(got.refusal, /differs from it in .* compare/, where);
      else assert.equal(got.user, right, where);

      const retry = name === "cached" ? withHeaders({ "request-id": "2" })(first) : retryOf(first, []);
      // Sentry's members would change what this middleware takes for the user.
      const { baggage } = (read.includes("baggage") ? first : retry).headers;
      assert.deepEqual(await send(withHeaders({ baggage })(retry)), stored, where);
    }
    assert.deepEqual([...mattered].sort(), changes.toSorted());
  });
}
