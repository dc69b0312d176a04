import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type Context, Method, Service, SILENT } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import {
  accountOf,
  allow,
  allowAnyone,
  auth,
  type AuthProvider,
  osCredentials,
  type Rule,
  serviceToken,
} from "../mod.ts";
import { decide, sortRules } from "./rules.ts";
import { TokenSource } from "../../runtime/base/system/token_source.ts";
import { createVirtualSystem, VirtualClock } from "../../testing.ts";

@Service("orders")
class Orders {
  @Method({ output: z.string(), interceptors: [allow("read", "write")] })
  place(_: void, ctx: Context) {
    return accountOf(ctx)!.id;
  }

  @Method({ output: z.string(), interceptors: [allow("*")] })
  async *mine(_: void, ctx: Context) {
    yield await Promise.resolve(String(accountOf(ctx)!.claims.email));
  }

  @Method({ interceptors: [allow()] })
  cancel() {}

  @Method({ output: z.string(), interceptors: [allowAnyone] })
  terms(_: void, ctx: Context) {
    return accountOf(ctx)?.id ?? "nobody";
  }

  @Method({ output: z.record(z.string(), z.string()) })
  forgotten(_: void, ctx: Context) {
    return ctx.metadata.toJSON();
  }
}

async function start(world: AuthWorld, options: Parameters<AuthWorld["serve"]>[1] = {}) {
  await world.serve((service) => service.handle(Orders), options);
  const mesh = await world.mesh();
  return { mesh, orders: mesh.client<Orders>("orders", { retries: 0 }), tokens: mesh.use(auth) };
}

const RULE: Rule = { id: "a", scope: "*", service: "orders", endpoint: "*", access: "granted", priority: 0 };

test("allow needs all of its scopes, and names the missing ones", async () => {
  await using world = new AuthWorld();
  const { orders, tokens } = await start(world);
  const as = async (...scopes: string[]) =>
    bearer(await tokens.issue({ id: "ada", scopes, claims: { email: "a@b", sub: "root" } }));
  assert.equal(await orders.place(undefined, await as("write", "read")), "ada");
  await assert.rejects(orders.place(undefined, await as("read", "*", "writer")), {
    status: "permission_denied",
    message: /"ada" may not call Orders.Place: it needs the scope write/,
  });
  assert.equal(
    await statusOf(orders.place(undefined, { metadata: { "muon-account": "ada" } })),
    "unauthenticated",
  );
  assert.deepEqual(await Array.fromAsync(orders.mine(undefined, await as())), ["a@b"]);
  assert.equal(await statusOf(Array.fromAsync(orders.mine())), "unauthenticated");
  assert.deepEqual([await orders.terms(), await orders.terms(undefined, await as())], ["nobody", "ada"]);
  assert.equal(await statusOf(orders.terms(undefined, bearer("wrong"))), "unauthenticated");
  assert.throws(() => allow(undefined as never), /A scope must be/);
  await assert.rejects(as("read write"), /without spaces/);
});

test("rules and revocations apply while the service runs", async () => {
  await using world = new AuthWorld();
  const { orders, tokens } = await start(world);
  const token = await tokens.issue({ id: "ada" });
  const after = async (change: unknown) => {
    await change;
    await world.clock.advance(50);
    return await statusOf(orders.cancel(undefined, bearer(token)));
  };
  assert.equal(await after(undefined), "permission_denied");
  assert.equal(await after(tokens.setRule(RULE)), "ok");
  assert.equal(await after(tokens.setRule({ ...RULE, id: "b", access: "denied" })), "permission_denied");
  assert.equal(await after(tokens.deleteRule("b")), "ok");
  assert.equal(await after(tokens.revoke(token)), "unauthenticated");
  await world.clock.advance(3_610_000);
  assert.equal(await after(undefined), "unauthenticated", "within the tolerance after its expiry");
  await assert.rejects(tokens.setRule({ ...RULE, service: "a*b" }), { status: "invalid_argument" });
});

test("the first fitting rule decides, in whatever order the store lists them", () => {
  const table: [rules: Partial<Rule>[], scopes: string[] | undefined, service: string, winner?: string][] = [
    [[], [], "orders"],
    [[{}], undefined, "orders"],
    [[{ scope: "" }], undefined, "orders", "a"],
    [[{ scope: "admin" }], ["*"], "orders"],
    [[{}], [], "orders2"],
    [[{ service: "ord*", endpoint: "Orders.*" }], [], "orders", "a"],
    [[{ endpoint: "Orders.Cancel" }], [], "orders"],
    [[{}, { id: "b" }], [], "orders", "a"],
    [[{}, { id: "b", access: "denied" }], [], "orders", "b"],
    [[{ access: "denied" }, { id: "b", priority: 1, scope: "admin" }], ["admin"], "orders", "b"],
    [[{ access: "denied" }, { id: "b", priority: 1, scope: "admin" }], [], "orders", "a"],
    [[{ service: "*" }, { id: "b", service: "muon*" }], [], "muon.kv"],
    [[{ service: "muon.*" }], [], "muon.kv", "a"],
    [[{ service: "muon.*" }, { id: "b", service: "*", access: "denied" }], [], "muon.kv", "b"],
  ];
  for (const row of table) {
    const [parts, scopes, service, winner] = row;
    for (const order of [parts, parts.toReversed()]) {
      const rules = sortRules(order.map((part) => ({ ...RULE, ...part })));
      const rule = decide(rules, scopes && { id: "ada", scopes, claims: {} }, {
        service,
        endpoint: "Orders.Place",
      });
      assert.equal(rule?.id, winner, JSON.stringify(row));
    }
  }
});

test("processes that start together agree on one key", async () => {
  await using world = new AuthWorld();
  const all = await Promise.all([1, 2, 3].map(async () => (await world.mesh()).use(auth)));
  const tokens = await Promise.all(all.map((one) => one.issue({ id: "ada" })));
  assert.equal(new Set(tokens.map((token) => token.split(".")[0])).size, 1);
  assert.equal(world.logged(/anyone who can read the store can sign/).length, 1);
});

test("a plugin verifies a token once, and its failures stay in the log", async () => {
  await using world = new AuthWorld();
  let asked = 0;
  const provider: AuthProvider = {
    verify(token) {
      asked++;
      if (token === "boom") throw new Error("cannot reach 10.1.2.3");
      return Promise.resolve({ account: { id: token, scopes: [], claims: {} }, expires: Infinity });
    },
  };
  const plugins = [definePlugin({ kind: "auth", name: "acme", create: () => provider })];
  const { orders } = await start(world, { plugins, env: { MICRO_AUTH: "acme:" } });
  for (const _ of [1, 2]) assert.equal(await orders.terms(undefined, bearer("ada")), "ada");
  assert.equal(asked, 1);
  await assert.rejects(orders.terms(undefined, bearer("boom")), {
    status: "unavailable",
    detail: /^[^\d]+$/,
  });
  assert.equal(world.logged(/10\.1\.2\.3/).length, 1);
});

test("a wrong --auth fails the start of a service with a guard", async () => {
  await using world = new AuthWorld();
  await assert.rejects(
    start(world, { settings: { auth: "http://login.example" } }),
    /--auth must be an https URL/,
  );
  await assert.rejects(start(world, { settings: { auth: "stoer:" } }), /did you mean "store"/);
});

test("a service's token goes with its calls, but not with events or to unlisted services", async () => {
  await using world = new AuthWorld();
  const { tokens } = await start(world);
  const inEvent = Promise.withResolvers();
  await world.serve(
    (service) =>
      service.subscribe("paid", (_, ctx) => inEvent.resolve(ctx.metadata.has("authorization")), {
        everyNode: true,
      }),
    { name: "audit" },
  );
  const mesh = await world.mesh({
    callInterceptors: [serviceToken("billing", { scopes: ["read", "write"], to: ["orders"] })],
  });
  const orders = mesh.client<Orders>("orders");
  assert.equal(await orders.place(), "billing");
  assert.equal(await orders.terms(undefined, bearer(await tokens.issue({ id: "ada" }))), "ada");
  await mesh.publish("paid", {});
  assert.equal(await inEvent.promise, false);
  await tokens.revoke((await orders.forgotten()).authorization!.slice("Bearer ".length));
  await world.clock.advance(2_000);
  assert.equal(await statusOf(orders.place()), "unauthenticated");
  await until(async () => await statusOf(orders.place()) === "ok");
  const careful = await world.mesh({
    callInterceptors: [serviceToken("billing", { to: ["order", "orders-test"] })],
  });
  const sent = await careful.client<Orders>("orders", { credentials: careful.use(osCredentials) })
    .forgotten();
  assert.deepEqual(Object.keys(sent), ["traceparent"]);
});

test("a token is renewed after half of its life, and used to its end while the provider is down", async () => {
  const clock = new VirtualClock();
  let asked = 0;
  const source = new TokenSource(
    { system: createVirtualSystem({ clock }), log: SILENT },
    () =>
      ++asked > 2 ? Promise.reject(new Error("down")) : Promise.resolve({ token: `t${asked}`, ttl: 10_000 }),
  );
  assert.deepEqual(await Promise.all([source.get(), source.get()]), ["t1", "t1"]);
  for (
    const [ms, token, requests] of [[4_000, "t1", 1], [1_000, "t1", 2], [1, "t2", 2], [6_000, "t2", 3], [
      1,
      "t2",
      3,
    ]] as const
  ) {
    await clock.advance(ms);
    assert.deepEqual([source.get(), asked], [token, requests]);
  }
  await clock.advance(4_000);
  await assert.rejects(async () => await source.get(), /down/);
});
