/** Which differences between two calls count for `once` and for `cached`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Metadata, MuonError, valueKey } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { ACCOUNT } from "../../runtime/events/event_credentials.ts";
import { Values } from "../../runtime/model/context.ts";
import { toBase64Url, utf8 } from "../../runtime/util/bytes.ts";
import { bearer } from "../../tests/support/worlds/auth_world.ts";
import { guardReading, shopWith, twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { accountOf, allow, auth, cached, once } from "../mod.ts";
import { CACHE_COMPARISON_RULES, CallerFields } from "./caller.ts";
import { CallerReads, recordReads } from "./reads.ts";

const K = { idempotencyKey: "k" };
const USER = valueKey("user", undefined);
const differing = (key, others = {}) => ["a", "b"].map((value) => ({ ...others, [key]: value }));
const jwt = (claims) => bearer(`e30.${toBase64Url(utf8(JSON.stringify(claims)))}.c2ln`).metadata;
const header = (key) => (ctx) => ctx.metadata.get(key);
const SESSIONS = [{ claims: { sid: "a" } }, { claims: { sid: "b" } }];

class Hidden {
  #id = 1;
  get id() {
    return this.#id;
  }
}
class Visible {
  id = 1;
}
class User {
  constructor(tenant) {
    this.tenant = tenant;
  }
  belongsTo(tenant) {
    return this.tenant === tenant;
  }
}
const ORDERS = [["a", "b"], ["b", "a"]];
const reordered = (name) => ORDERS.map((list) => ({ claims: { [name]: list } }));
const withKind = () => ({ tenant: Object.assign(new (class extends Hidden {})(), { kind: "tenant" }) });
const unlisted = (value) => Object.defineProperty({}, "id", { value });
const guardSetting = (derive) => (next) => (call) => (call.values.set(USER, derive(call)), next(call));
const reused = Object.assign(new Hidden(), { tenant: 0 });
const cyclic = {};
cyclic.self = cyclic;

/**
 * Two calls have `metadata`, the tokens of `accounts`, or the `values` of a guard. `field` is what `once` refuses the
 * second call for. `cached` misses if there is such a field, or with `misses`.
 */
const PAIRS = {
  "a header that nobody reads": { metadata: differing("x-vercel-id") },
  "a cookie that nobody reads": { metadata: differing("cookie") },
  "a request id that a guard reads": {
    metadata: differing("x-request-id"),
    guards: [guardReading("x-request-id")],
  },
  "a request id that the handler reads": {
    metadata: differing("x-request-id"),
    read: header("x-request-id"),
    misses: true,
  },
  "a trace that the log reads": { read: (ctx) => ctx.log.debug("runs") },
  "an address that a guard reads": {
    metadata: differing("x-real-ip"),
    guards: [guardReading("x-real-ip")],
    misses: true,
  },
  "an address that the handler reads": {
    metadata: differing("x-real-ip"),
    read: header("x-real-ip"),
    field: "metadata x-real-ip",
  },
  "a header that only the size shows": {
    metadata: [{}, { a: "1" }],
    read: (ctx) => ctx.metadata.size,
    field: "metadata a",
  },
  "a header in a copy of the metadata": {
    metadata: differing("a"),
    read: (ctx) => ctx.metadata.with({ b: "1" }).toJSON(),
    field: "metadata a",
  },
  "a header in what remains without another": {
    metadata: differing("a"),
    read: (ctx) => ctx.metadata.without("b").get("a"),
    field: "metadata a",
  },
  "a header that a guard removes unread": {
    metadata: differing("a"),
    guards: [(next) => (call) => next(Object.assign(call, { metadata: call.metadata.without("a") }))],
  },
  "a header in the pairs": {
    metadata: differing("a"),
    read: (ctx) => ctx.metadata.pairs,
    field: "metadata a",
  },
  "metadata that a guard makes up": {
    guards: [
      (next) => (call) =>
        next(
          Object.assign(call, {
            metadata: Metadata.from({ "idempotency-key": "k", a: crypto.randomUUID() }),
          }),
        ),
    ],
    read: header("a"),
    field: "metadata a",
  },
  "a key that nobody reads": { metadata: differing("x-api-key"), field: "credential x-api-key" },
  "a token for the account that the gateway names": {
    metadata: differing("authorization", { "muon-account": "ada" }),
  },
  "a renewed token that nobody reads": { metadata: [jwt({ sub: "7", exp: 1 }), jwt({ sub: "7", exp: 2 })] },
  "an issuer in a token that nobody reads": {
    metadata: [jwt({ sub: "7", iss: "a" }), jwt({ sub: "7", iss: "b" })],
    field: "credential authorization",
  },
  "a token that the handler checks": {
    metadata: [jwt({ sub: "7", exp: 1 }), jwt({ sub: "7", exp: 2 })],
    read: header("authorization"),
    field: "metadata authorization",
  },
  "a claim that nobody reads": { accounts: [{}, { claims: { tenant: "b" } }], field: "claim tenant" },
  "a new login": { accounts: SESSIONS, read: (ctx) => accountOf(ctx).id, misses: true },
  "a login that the output contains": { accounts: SESSIONS, read: accountOf, field: "claim sid" },
  "a token's id that the handler reads": {
    accounts: [{}, {}],
    read: (ctx) => accountOf(ctx).claims.jti,
    misses: true,
  },
  "a verified token that a guard reads": {
    accounts: [{}, { scopes: ["a"] }],
    guards: [guardReading("authorization")],
    misses: true,
  },
  "a verified token that a guard lists": {
    accounts: [{}, {}],
    guards: [(next) => (call) => (call.metadata.toJSON(), next(call))],
    misses: true,
  },
  "a verified token that the handler only lists": {
    accounts: [{}, {}],
    read: (ctx) => ctx.metadata.size,
    misses: true,
  },
  "a token's id that a guard reads": {
    accounts: [{}, {}],
    guards: [guardSetting((call) => void accountOf(call).claims.jti)],
    misses: true,
  },
  "scopes in a token that the handler takes": {
    accounts: [{}, { scopes: ["a"] }],
    read: header("authorization"),
    field: "claim scope",
  },
  "a value that the handler does not read": { values: [1, 2], read() {} },
  "equal instances": { values: [new Visible(), new Visible()] },
  "an entity that is loaded again": { values: [new User("a"), new User("a")], misses: true },
  "an entity of another tenant": {
    accounts: [{}, {}],
    values: [new User("a"), new User("b")],
    field: "value user",
  },
  "a tenant under a second key of the same name": {
    values: [new User("a"), new User("b")],
    guards: [(next) => (call) => (call.values.set(valueKey("user", 0), 1), next(call))],
    field: "value user",
  },
  "the order of groups": {
    accounts: reordered("groups"),
    read: (ctx) => accountOf(ctx).claims.groups,
    misses: true,
  },
  "the order of scopes": { accounts: ORDERS.map((scopes) => ({ scopes })), read: accountOf, misses: true },
  "the order of a claim that nobody reads": { accounts: reordered("tenants"), field: "claim tenants" },
  "the order of a list within a claim": {
    accounts: ORDERS.map((path) => ({ claims: { groups: { path } } })),
    field: "claim groups",
  },
  "the order of objects in a claim": {
    accounts: ORDERS.map((ids) => ({ claims: { groups: ids.map((id) => ({ id })) } })),
    field: "claim groups",
  },
  "the order of a list in a value": { values: ORDERS.map((groups) => ({ groups })), field: "value user" },
  "the order of a claim that is read": {
    accounts: reordered("tenants"),
    read: (ctx) => accountOf(ctx).claims.tenants[0],
    field: "claim tenants",
  },
  "the order of groups in a token that nobody reads": {
    metadata: ORDERS.map((groups) => jwt({ sub: "7", groups })),
    misses: true,
  },
  "another group": {
    accounts: [{ claims: { groups: ["a"] } }, { claims: { groups: ["b"] } }],
    field: "claim groups",
  },
  "the same cyclic object": { values: [cyclic, cyclic] },
  "instances with private fields": { values: [new Hidden(), new Hidden()], field: "value user" },
  "instances with public and private fields": { values: [withKind(), withKind()], field: "value user" },
  "fields that are not enumerable": { values: [unlisted(1), unlisted(2)], field: "value user" },
  "the same instance": { values: [reused, reused] },
  "a change of the same instance": {
    guards: [guardSetting(() => (reused.tenant++, reused))],
    field: "value user",
  },
  "a login that a guard reads": {
    accounts: SESSIONS,
    guards: [guardSetting((call) => void accountOf(call).claims.sid)],
    field: "claim sid",
  },
  "a new login of an account that is a value": {
    accounts: SESSIONS,
    guards: [guardSetting(accountOf)],
    misses: true,
  },
  "a login that is read through a value": {
    accounts: SESSIONS,
    guards: [guardSetting(accountOf)],
    read: (ctx) => ctx.values.get(USER).claims.sid,
    field: "claim sid",
  },
  "functions in a value": { values: [{ a: 1, id: () => 1 }, { a: 1, id: () => 2 }], field: "value user" },
};

for (const [name, create] of Object.entries({ once, cached })) {
  for (const [what, pair] of Object.entries(PAIRS)) {
    const { metadata, accounts, values, guards = [], read = (ctx) => void ctx.values.get(USER), field } =
      pair;
    const counts = field !== undefined || (name === "cached" && pair.misses === true);
    test(`${name} ${counts ? "heeds" : "ignores"} ${what}`, async () => {
      let calls = 0;
      const derive = (next) => (call) => {
        call.values.set(USER, values?.[calls++]);
        return next(call);
      };
      const interceptors = [...accounts ? [allow("*")] : [], derive, ...guards, create({ ttl: 60_000 })];
      await using w = await twoNodes({ interceptors }, (_, ctx, run) => ({ run, seen: read(ctx) }), {
        nodes: 1,
      });
      const send = async (at) => {
        const token = accounts && await w.mesh.use(auth).issue({ id: "7", ...accounts[at] });
        return await w.shop.run(1, { ...K, ...token ? bearer(token) : { metadata: metadata?.[at] } });
      };
      await send(0);
      if (name === "cached" || !counts) return assert.equal((await send(1)).run, counts ? 2 : 1);
      const { status, detail } = await send(1).catch((error) => error);
      assert.equal(status, "invalid_argument");
      assert.match(detail, new RegExp(`in the ${field}\\. .* option by `));
      assert.doesNotMatch(detail, /new key/);
    });
  }

  test(`${name} gives a waiting call neither the output nor the error of another tenant`, async () => {
    for (const fails of [false, true]) {
      const gate = Promise.withResolvers();
      await using w = await twoNodes({ interceptors: [create({ ttl: 60_000 })] }, async (_, ctx) => {
        await gate.promise;
        const tenant = ctx.metadata.get("tenant");
        if (fails) throw new MuonError("not_found", tenant);
        return tenant;
      }, { nodes: 1 });
      const calls = ["a", "b", "a"].map((tenant) =>
        w.shop.run(1, { ...K, metadata: { tenant } }).catch(({ id, detail }) =>
          id === "muon.once" ? "refused" : detail
        )
      );
      await w.clock.advance(1);
      gate.resolve();
      await w.clock.advance(250);
      assert.deepEqual(await Promise.all(calls), ["a", name === "once" ? "refused" : "b", "a"]);
      assert.equal(w.runs.length, name === "once" ? 1 : 2);
    }
  });
}

test("cached lets no call wait for a handler that has already read another tenant", async () => {
  const gate = Promise.withResolvers();
  const handler = (_, ctx) => ctx.metadata.get("tenant") === "a" ? gate.promise : "quick";
  await using w = await twoNodes({ interceptors: [cached({ ttl: 60_000 })] }, handler, { nodes: 1 });
  const slow = w.shop.run(1, { metadata: { tenant: "a" } }).then(String);
  await w.clock.advance(1);
  assert.equal(await w.shop.run(1, { metadata: { tenant: "b" } }), "quick");
  gate.resolve("slow");
  assert.equal(await slow, "slow");
});

test("cached gives no token the response to another token of its account", async () => {
  const account = { id: "7", scopes: [], claims: { exp: 1 } };
  const create = () => ({ verify: () => Promise.resolve({ account, expires: Infinity }) });
  const process = {
    plugins: [definePlugin({ kind: "auth", name: "keys", create })],
    settings: { auth: "keys" },
  };
  const endpoints = [
    ...shopWith({ interceptors: [allow("*"), cached({ ttl: 60_000, in: "store" })] }).endpoints,
    ...shopWith({}, { members: ["other"] }).endpoints,
  ];
  const handler = (_, ctx) =>
    ctx.endpoint === "Shop.Run" ? ctx.call("shop", "Shop.Other") : ctx.metadata.get("authorization");
  await using w = await twoNodes({}, handler, { process, endpoints, forward: ["authorization"] });
  for (const token of ["a", "b", "b", "a"]) {
    assert.equal(await w.shop.run(1, bearer(token)), `Bearer ${token}`);
  }
  assert.equal(w.runs.filter((input) => input === 1).length, 2);
});

test("for cached, a verified token is in the key, whatever a stored response says that it depends on", () => {
  const identityWith = (token) => {
    const call = {
      metadata: Metadata.from(bearer(token).metadata),
      values: new Values(),
      use: () => (value) => value,
    };
    return recordReads(({ context }) => {
      context.values.set(ACCOUNT, { id: "7", claims: { exp: 1 } });
      return new CallerFields(context, CACHE_COMPARISON_RULES).identity({ mounted: false });
    })(Object.assign(call, { context: call }));
  };
  assert.deepEqual(identityWith("a"), identityWith("a"));
  assert.notDeepEqual(identityWith("a"), identityWith("b"));
});

test("cached keeps visitors apart by an unread cookie only where a middleware may have read it", async () => {
  for (const [process, runs] of [[{}, 1], [{ web: defineWeb({}), publicAddress: "127.0.0.1:0" }, 3]]) {
    await using w = await twoNodes({ interceptors: [cached({ ttl: 60_000 })] }, () => 1, {
      nodes: 1,
      process,
    });
    for (const cookie of ["a", "b", "c"]) await w.shop.run(1, { metadata: { cookie } });
    assert.equal(w.runs.length, runs);
  }
});

test("cached runs the handler for a call that differs from eight responses in a row", async () => {
  const keys = [..."abcdefghi"];
  const handler = (_, ctx) => keys.find((key) => ctx.metadata.has(key));
  await using w = await twoNodes({ interceptors: [cached({ ttl: 60_000, in: "store" })] }, handler);
  for (const key of [...keys, ...keys]) assert.equal(await w.shop.run(1, { metadata: { [key]: "1" } }), key);
  assert.equal(w.runs.length, keys.length + 1);
});

test("for cached behind a middleware, the certificate counts beside a verified account", () => {
  const identityWith = (identity) => {
    const call = {
      metadata: Metadata.EMPTY,
      peer: { identity },
      values: new Values(),
      use: () => (value) => value,
    };
    return recordReads(({ context }) => {
      context.values.set(ACCOUNT, { id: "7" });
      return new CallerFields(context, CACHE_COMPARISON_RULES).identity();
    })(Object.assign(call, { context: call }));
  };
  assert.deepEqual(identityWith("CN=a"), identityWith("CN=a"));
  assert.notDeepEqual(identityWith("CN=a"), identityWith("CN=b"));
});

test("the certificate, an address that is read, and baggage that OpenTelemetry has taken count", () => {
  const fieldsOf = ({ address = "192.0.2.1:1", identity = "CN=a", baggage = "team=a" }) => {
    const span = { within: (work) => work() };
    const call = {
      metadata: Metadata.from({ baggage }),
      peer: { address, identity },
      values: new Values(),
      use: () => (value) => value,
      span,
    };
    return recordReads(({ context }) => {
      const fields = new CallerFields(context, { ...CACHE_COMPARISON_RULES, isIdentityInKey: false });
      CallerReads.of(context).beginHandler(context);
      assert.equal(context.peer.address, address);
      return fields;
    })(Object.assign(call, { context: call }));
  };
  const varies = fieldsOf({}).varies();
  const others = [{ address: "192.0.2.1:22" }, { address: "192.0.2.2:1" }, { identity: "CN=b" }, {
    baggage: "team=b",
  }];
  assert.deepEqual(others.map((other) => fieldsOf(other).differenceFrom(varies)), [
    undefined,
    "address",
    "certificate",
    "metadata baggage",
  ]);
});
