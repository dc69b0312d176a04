/** The OS on the edge, where its resources are opened for each request: what later requests need not read again. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { describe, test } from "node:test";
import { exportJWK, generateKeyPair, SignJWT } from "jose";
import { z } from "zod";
import { Method, Service, system as edgeSystem } from "../../edge/mod.ts";
import { connect, SILENT } from "../../mod.ts";
import { accountOf, allow, auth, config, configStore, kv, serviceToken } from "../../os/mod.ts";
import memory from "../../os/store/drivers/memory.ts";
import { ISOLATE_CACHE_TTL } from "../../os/shared/recent.ts";
import { definePlugin } from "../../plugin.ts";
import { createVirtualSystem, VirtualClock } from "../../testing.ts";
import { realLimit } from "../../testing/conformance/real_time.ts";
import { openEdge } from "../support/edge.ts";

const prices = config("prices", z.object({ discount: z.number().default(0) }));

@Service("shop")
class Shop {
  @Method({ interceptors: [allow("buy")] })
  who(_, ctx) {
    return accountOf(ctx).id;
  }

  @Method()
  async discount(_, ctx) {
    return (await ctx.use(prices).get()).discount;
  }

  @Method()
  async ownToken(_, ctx) {
    return await ctx.call("shop", "Shop.Token");
  }

  @Method()
  token(_, ctx) {
    return ctx.metadata.get("authorization");
  }
}

function world(settings = {}, options = {}) {
  const clock = new VirtualClock();
  const system = { ...edgeSystem(), clock };
  const store = { opened: 0 };
  const counted = definePlugin({
    kind: "kv",
    name: "counted",
    create: (context) => (store.opened++, memory.create(context)),
  });
  const app = openEdge(Shop, {
    system,
    log: SILENT,
    plugins: [counted],
    settings: { kv: "counted", ...settings },
    ...options,
  });
  const call = async (method, token) => {
    const waited = [];
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
    const request = new Request(`https://shop.example/shop.Shop/${method}`, { method: "POST", headers });
    const response = await app.fetch(request, {}, { waitUntil: (work) => waited.push(work) });
    await Promise.all(waited);
    return response.ok ? await response.json() : response.status;
  };
  const operator = () =>
    connect({
      system: createVirtualSystem({ clock }),
      registry: "memory",
      log: SILENT,
      settings: { kv: "memory:" },
    });
  return { clock, store, call, operator };
}

const likes = kv("likes", z.number());

@Service("posts", { uses: [likes] })
class Posts {
  tries = 0;

  @Method({ http: "POST /like" })
  async like(_, ctx) {
    await ctx.use(likes).update("post", (count = 0) => (this.tries++, count + 1));
  }

  @Method({ http: "POST /hang", timeout: 20 })
  async hang(_, ctx) {
    await new Promise((resolve) => ctx.signal.addEventListener("abort", resolve));
  }
}

function posts(env) {
  const service = new Posts();
  // As on workerd. Deno's own KV would be the default store.
  const system = edgeSystem();
  const platform = { ...system.platform, openDenoKv: undefined };
  const app = openEdge(service, { public: "routes", log: SILENT, system: { ...system, platform } });
  const post = (path) =>
    app.fetch(new Request(`https://posts.example${path}`, { method: "POST" }), env, { waitUntil() {} });
  return { service, post };
}

describe("the OS on the edge", () => {
  test("the requests of an isolate take turns to update a key", async () => {
    const { service, post } = posts({ MICRO_KV: "memory" });
    const responses = await Promise.all(Array.from({ length: 30 }, () => post("/like")));
    assert.ok(responses.every(({ ok }) => ok));
    assert.ok(service.tries < 40, `${service.tries} tries`);
  });

  test("a route ends at the timeout of its method", { timeout: realLimit(10_000) }, async () => {
    assert.equal((await posts({ MICRO_KV: "memory" }).post("/hang")).status, 504);
  });

  test("says which stores it has", async () => {
    await assert.rejects(posts({}).post("/like"), /Set MUON_KV and MUON_DB to muon/);
    await assert.rejects(
      posts({ MICRO_KV: "moun" }).post("/like"),
      /to memory or etcd or consul or deno or muon, or add/,
    );
    const { default: absent } = await import("../../os/store/drivers/not_on_edge.ts");
    assert.throws(() => absent.create(), /Set MUON_KV/);
  });

  test("checks tokens without asking the store each time, and soon knows of a revocation", async () => {
    const { clock, store, call, operator } = world();
    await using mesh = await operator();
    const token = await mesh.use(auth).issue({ id: "ada", scopes: ["buy"] });
    assert.deepEqual([await call("Who", token), await call("Who", token), await call("Who", "x")], [
      "ada",
      "ada",
      401,
    ]);
    assert.equal(store.opened, 1);
    await mesh.use(auth).revoke(token);
    await clock.advance(ISOLATE_CACHE_TTL);
    assert.equal(await call("Who", token), 401);
  });

  test("reads settings as rarely", async () => {
    const { clock, store, call, operator } = world();
    await using mesh = await operator();
    // The start opens the store once, and so does the first read.
    assert.deepEqual([await call("Discount"), await call("Discount"), store.opened], [0, 0, 2]);
    await mesh.use(configStore).update("prices", { discount: 5 }, { author: "ada" });
    await clock.advance(ISOLATE_CACHE_TTL);
    assert.equal(await call("Discount"), 5);
  });

  test("keeps its own token", async () => {
    const { call } = world({}, { callInterceptors: [serviceToken("shop", { to: ["shop"] })] });
    const first = await call("OwnToken");
    assert.match(first, /^Bearer ey/);
    assert.equal(await call("OwnToken"), first);
  });

  test("keeps the keys of an OpenID provider, and unknown keys do not make it ask each time", async () => {
    const { publicKey, privateKey } = await generateKeyPair("ES256");
    const keys = [{ ...await exportJWK(publicKey), kid: "a", alg: "ES256" }];
    let fetches = 0;
    const server = createServer(({ url }, response) => {
      if (url === "/keys") fetches++;
      response.setHeader("connection", "close").end(
        JSON.stringify({ issuer, jwks_uri: `${issuer}/keys`, keys }),
      );
    });
    await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
    const issuer = `http://127.0.0.1:${server.address().port}`;
    try {
      const { clock, call } = world({ auth: issuer, auth_audience: "shop" });
      const sign = (kid) =>
        new SignJWT({ sub: "ada", scope: "buy", iss: issuer, aud: "shop", exp: clock.wall() / 1_000 + 9_000 })
          .setProtectedHeader({ alg: "ES256", kid }).sign(privateKey);
      for (const _ of [1, 2]) {
        assert.deepEqual([await call("Who", await sign("a")), await call("Who", await sign("b"))], [
          "ada",
          401,
        ]);
      }
      assert.equal(fetches, 1);
      keys[0].kid = "b";
      await clock.advance(300_000);
      await call("Who", await sign("a"));
      assert.deepEqual([await call("Who", await sign("a")), await call("Who", await sign("b")), fetches], [
        401,
        "ada",
        2,
      ]);
    } finally {
      server.close();
    }
  });
});
