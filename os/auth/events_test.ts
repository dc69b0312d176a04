/** Events carry the verified account, and no credential. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { z } from "zod";
import { type Context, type Interceptor, Method, Service, SILENT, Subscribe } from "../../mod.ts";
import { Metadata } from "../../plugin.ts";
import { isCredential } from "../../runtime/events/credentials.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { AuthWorld, bearer } from "../../tests/support/worlds/auth_world.ts";
import { createVirtualSystem, VirtualFiles } from "../../testing.ts";
import { authorizeBy } from "../../web/access/authorize.ts";
import { events } from "../../web/gateway/mod.ts";
import { BrokerHistory } from "../event/broker_history.ts";
import { enqueueStepOf } from "../outbox/outbox_entries.ts";
import { stores } from "../kv/stores.ts";
import { accountOf, allow, allowAnyone, auth, event, kv, kvDefinition, outbox } from "../mod.ts";
import { serveOs } from "../services.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const placed = { name: "placed", schema: z.any() };
const orders = kv("orders", z.number());
const database = {
  name: "database",
  open: () => new DatabaseSync(":memory:"),
  close: (opened) => opened.close(),
};
const waiting = outbox(database);
const ACCOUNT = "Micro-Verified-Account";
const FORGED = JSON.stringify({
  id: "root",
  scopes: ["staff"],
  claims: { sub: "root", aud: "muon", scope: "staff" },
});

@Service("shop", { forward: ["authorization", "cookie", "x-tenant"] })
class Shop {
  @Method({ interceptors: [allowAnyone] })
  async publish(_: void, ctx: Context) {
    await ctx.publish(placed, {});
  }

  @Method({ interceptors: [allowAnyone] })
  async store(_: void, ctx: Context) {
    await ctx.use(orders).set("a", 1, { publish: event(placed, {}) });
  }

  @Method({ interceptors: [allowAnyone] })
  transact(_: void, ctx: Context) {
    const [sql, events] = [ctx.use(database), ctx.use(waiting)];
    sql.exec("BEGIN");
    events.publish(sql, placed, {});
    sql.exec("COMMIT");
  }

  @Method({ interceptors: [allowAnyone] })
  async relay(_: void, ctx: Context) {
    await ctx.publish("first", {});
  }

  @Subscribe("first", { everyNode: true })
  async second(_: unknown, ctx: Context) {
    await ctx.publish(placed, {});
  }

  @Method()
  async unguarded(_: void, ctx: Context) {
    await ctx.publish(placed, {});
  }
}

/** Starts the shop and a guarded subscriber. `next` returns the account that it admitted, or why it refused. */
async function start(world: AuthWorld, { publisher = {}, subscriber = {} } = {}) {
  const results: string[] = [];
  const headers: Record<string, string>[] = [];
  const noted: Interceptor = (next) => async (call) => {
    try {
      await next(call);
    } catch (error) {
      results.push(error.status);
    }
  };
  @Service("billing")
  class Billing {
    @Subscribe("placed", { everyNode: true, interceptors: [noted, allow("staff")] })
    bill(_: unknown, ctx: Context) {
      results.push([accountOf(ctx).id, accountOf(ctx).claims.name].filter(Boolean).join());
    }
  }
  await world.serve((service) => service.handle(Billing), { settings: subscriber });
  await world.serve((service) => service.handle(Shop), { settings: publisher });
  const mesh = await world.mesh();
  world.own(await mesh.broker.subscribe("placed", ({ message }) => void headers.push(message.header)));
  const token = await mesh.use(auth).issue({
    id: "ada",
    scopes: ["staff"],
    claims: { name: "Åda\n", id_token: "s3cret" },
  });
  const next = async (sent: unknown) => {
    await sent;
    await until(async () => (await world.clock.advance(10), results.length > 0 && headers.length > 0));
    return { result: results.shift(), header: headers.shift() };
  };
  const raw = (header: object) =>
    mesh.broker.publish("placed", { id: crypto.randomUUID(), header, body: new TextEncoder().encode("{}") });
  const user = { metadata: { ...bearer(token).metadata, cookie: "session=s3cret", "x-tenant": "acme" } };
  return { mesh, shop: mesh.client<Shop>("shop"), token, user, next, raw };
}

test("however an event is published, a guarded subscriber gets the account, and the broker no credential", async () => {
  await using world = new AuthWorld();
  const { mesh, shop, token, user, next } = await start(world);
  for (
    const send of [
      ...["publish", "store", "transact", "relay", "unguarded"].map((method) => () =>
        shop[method](undefined, user)
      ),
      () => mesh.publish(placed, {}, user),
    ]
  ) {
    const { result, header } = await next(send());
    assert.equal(result, "ada,Åda\n");
    assert.equal(header["x-tenant"], "acme");
    assert.doesNotMatch(JSON.stringify(header), new RegExp(`s3cret|${token.split(".")[2]}`));
  }
  assert.deepEqual(world.logged(/credentials are left out/), []);
});

test("the account outlasts its token; an event with only a token is checked by that", async () => {
  await using world = new AuthWorld();
  const { shop, token, user, next, raw } = await start(world);
  const { header } = await next(shop.publish(undefined, user));
  assert.equal((await next(raw(bearer(token).metadata))).result, "ada,Åda\n");
  world.clock.jump(7_200_000);
  assert.equal((await next(raw(bearer(token).metadata))).result, "unauthenticated");
  assert.equal((await next(raw(header))).result, "ada,Åda\n");
});

test("an account admits nobody whom its token would not", async () => {
  await using world = new AuthWorld();
  const { mesh, shop, next, raw } = await start(world);
  const guest = bearer(await mesh.use(auth).issue({ id: "eve" }));
  assert.equal((await next(shop.publish(undefined, guest))).result, "permission_denied");
  assert.equal((await next(shop.publish())).result, "unauthenticated");
  assert.equal((await next(shop.unguarded(undefined, bearer("wrong")))).result, "unauthenticated");
  assert.equal(world.logged(/credentials are left out/).length, 1);
  assert.equal((await next(raw({ [ACCOUNT]: "{" }))).result, "unauthenticated");

  await using other = new AuthWorld();
  const strict = await start(other, { subscriber: { auth_audience: "billing" } });
  assert.equal((await strict.next(strict.shop.publish(undefined, strict.user))).result, "unauthenticated");
});

test("with --event_credentials keep, events have the token, too", async () => {
  await using world = new AuthWorld();
  const { shop, user, next } = await start(world, { publisher: { event_credentials: "keep" } });
  for (const method of ["publish", "store"]) {
    const { header } = await next(shop[method](undefined, user));
    assert.deepEqual([header.authorization, JSON.parse(header[ACCOUNT]).id], [
      user.metadata.authorization,
      "ada",
    ]);
  }
});

test("an event that waits in an outbox with its token keeps it", async () => {
  await using world = new AuthWorld();
  const { mesh, shop, user, next } = await start(world);
  await next(shop.store());
  const step = enqueueStepOf({
    id: "old",
    topic: "placed",
    header: user.metadata,
    body: new TextEncoder().encode("{}"),
  });
  const { result, header } = await next(mesh.use(stores).of("").use((store) => store.commit([step])));
  assert.deepEqual([result, header.authorization], ["ada,Åda\n", user.metadata.authorization]);
});

test("no caller can supply an account", async () => {
  await using world = new AuthWorld();
  const { mesh, shop, next } = await start(world);
  const metadata = { [ACCOUNT]: FORGED };
  await assert.rejects(mesh.publish(placed, {}, { metadata }), { status: "invalid_argument" });
  assert.equal((await next(shop.publish(undefined, { metadata }))).result, "unauthenticated");
  const stored = mesh.use(orders).set("b", 1, { publish: event(placed, {}, { metadata }) });
  await assert.rejects(stored, { status: "invalid_argument" });
  assert.equal(await mesh.use(orders).get("b"), undefined);

  await mesh.use(auth).setRule({
    id: "kv",
    scope: "*",
    service: "muon.kv",
    endpoint: "*",
    access: "granted",
    priority: 0,
  });
  await world.serve((service) => serveOs(service, ["kv"]));
  const stranger = await world.mesh({ files: new VirtualFiles(world.clock) });
  const write = async (topic: string, ...scopes: string[]) => {
    const step = enqueueStepOf({
      id: crypto.randomUUID(),
      topic,
      header: metadata,
      body: new TextEncoder().encode("{}"),
    });
    const token = await mesh.use(auth).issue({ id: "orders", scopes });
    await stranger.client(kvDefinition).commit({ steps: [step] }, bearer(token));
  };
  assert.equal((await next(write("placed"))).result, "unauthenticated");
  assert.equal((await next(write("placed", "muon:publisher"))).result, "root");
  await assert.rejects(write("muon.auth.changed", "muon:publisher"), { status: "permission_denied" });
});

test("an event of the gateway has the caller's account and a webhook's signature, and no credential", async () => {
  await using world = new AuthWorld();
  const { mesh, user, next } = await start(world);
  const { clock } = world;
  const published = Promise.withResolvers();
  await world.serve((service) => service.subscribe("placed", published.resolve, { everyNode: true }), {
    name: "hooks",
  });
  const how = { mesh, system: createVirtualSystem({ clock }), log: SILENT, setting: () => undefined };
  const handlers = [events({ mesh, clock, topics: ["placed"] })];
  await using gateway = await testGateway({
    mesh,
    clock,
    handlers,
    authorize: await authorizeBy("auth:", how),
  });
  const headers = { ...user.metadata, "stripe-signature": "v1", "muon-account": "root", [ACCOUNT]: FORGED };
  const { result } = await next(gateway.fetch(new Request("http://api/placed", { method: "POST", headers })));
  assert.equal(result, "ada,Åda\n");
  const { header } = await published.promise;
  assert.deepEqual(Object.keys(header).sort(), ["muon-account", "stripe-signature", "x-tenant"]);
  assert.deepEqual(header["muon-account"].values, ["ada"]);
});

test("a caller of publish cannot pass an account", async () => {
  await using world = new AuthWorld();
  const { mesh, next } = await start(world);
  const claim = { account: FORGED, isRelayed: true };
  await assert.rejects(mesh.publish(placed, {}, claim), /Unknown option "account"/);
  const attempts = [
    () => mesh.publish(placed, {}, Object.create(claim)),
    () => mesh.publish(placed, {}, {}, claim),
  ];
  for (const attempt of attempts) {
    const { result, header } = await next(attempt());
    assert.deepEqual([result, header[ACCOUNT]], ["unauthenticated", undefined]);
  }
});

test("the history does not show the credentials of stored events", async () => {
  const metadata = Metadata.from({ authorization: "Bearer a", cookie: "a=b", "x-tenant": "acme" });
  const history = new BrokerHistory({ read: () => [{ id: "1", time: 1, metadata }] });
  assert.deepEqual((await history.read({ topic: "placed", id: "1" })).metadata, { "x-tenant": "acme" });
});

test("which names are credentials", () => {
  const secret =
    "Authorization proxy-authorization cookie x-api-key apikey x-auth-token token muon-owner-token access_token " +
    "cf-access-jwt-assertion x-goog-iap-jwt-assertion x-amzn-oidc-data x-amzn-oidc-accesstoken private-token " +
    "ocp-apim-subscription-key x-functions-key x-vault-token";
  const plain =
    "x-hub-signature-256 x-page-token idempotency-token token_use x-session-id traceparent muon-account " +
    "x-gitlab-token x-telegram-bot-api-secret-token idempotency-key";
  assert.deepEqual(`${secret} ${plain}`.split(" ").filter(isCredential), secret.split(" "));
});
