/** Logins of web applications: `allowPublic`, and tokens in cookies at the gateway and on a public port. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type Context, createService, Method, Service, SILENT } from "../../mod.ts";
import { createVirtualSystem, inMemory } from "../../testing.ts";
import { AuthWorld, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { authorizeBy } from "../../web/access/authorize.ts";
import {
  accountOf,
  allowAnyone,
  allowPublic,
  auth,
  clearTokenCookie,
  setTokenCookie,
  tokenOf,
} from "../mod.ts";
import { metadataOf } from "../../web/gateway/unlisted_methods.ts";
import { testGateway } from "../../tests/support/gateway.ts";
import { rawRequest } from "../../tests/support/raw_http.ts";
import { defineWeb } from "../../web/site/mod.ts";

@Service("shop", { forward: ["authorization"] })
class Shop {
  @Method({ output: z.string(), http: "GET /login", interceptors: [allowPublic] })
  async login(_: void, ctx: Context) {
    await ctx.publish("logins", {});
    setTokenCookie(ctx, await ctx.use(auth).issue({ id: "ada" }));
    return `${accountOf(ctx)?.id} ${tokenOf(ctx)}`;
  }

  @Method({ output: z.string(), http: "GET /me", interceptors: [allowAnyone] })
  me(_: void, ctx: Context) {
    return `${accountOf(ctx)?.id ?? "nobody"} ${ctx.metadata.get("cookie")}`;
  }
}

type Get = (path: string, headers?: Record<string, string>) => Promise<Response>;
const APP = "https://app.shop.example";
const BLOG = "https://blog.shop.example";

async function gatewayOf(world: AuthWorld, apiAuth: string): Promise<Get> {
  const { clock } = world;
  const mesh = await world.mesh();
  const system = createVirtualSystem({ clock });
  const authorize = await authorizeBy(apiAuth, { mesh, system, log: SILENT, setting: () => undefined });
  const gateway = world.own(await testGateway({ mesh, clock, authorize, cors: [APP, "*"] }));
  return (path, headers = {}) => gateway.fetch(new Request(`http://localhost${path}`, { headers }));
}

async function resultOf(pending: Promise<Response>): Promise<unknown> {
  const response = await pending;
  const body = await response.json();
  return response.ok ? body : response.status;
}

async function assertCookieCounts(get: Get): Promise<void> {
  const login = await get("/login", { cookie: "__Host-muon-token=stale" });
  assert.equal(await login.json(), "undefined stale");
  const cookie = `a=1; ${login.headers.get("set-cookie")!.split(";")[0]}; b=2`;
  const LINK = { "sec-fetch-mode": "navigate", "sec-fetch-dest": "document" };
  const table: [Record<string, string>, string | number][] = [
    [{}, "ada"],
    [{ "sec-fetch-site": "same-origin" }, "ada"],
    [{ "sec-fetch-site": "none" }, "ada"],
    [{ "sec-fetch-site": "same-site", origin: APP }, "ada"],
    [{ "sec-fetch-site": "same-site", referer: `${APP}/cart` }, "ada"],
    [{ "sec-fetch-site": "same-site", referer: `${BLOG}/` }, 403],
    [{ "sec-fetch-site": "same-site" }, 403],
    [{ "sec-fetch-site": "same-site", ...LINK }, "nobody"],
    [{ "sec-fetch-site": "cross-site", referer: `${APP}/` }, "nobody"],
    [{ origin: BLOG }, 403],
    [{ origin: "null" }, 403],
    [{ authorization: "Basic dTpw" }, "ada"],
    [{ authorization: "Bearer wrong" }, 401],
    [{ cookie: "__Host-muon-token=stale" }, 401],
    [{ cookie: "a=1; __Host-muon-token=; b=2" }, "nobody"],
  ];
  for (const [headers, expected] of table) {
    const result = await resultOf(get("/me", { cookie, ...headers }));
    assert.equal(
      result,
      typeof expected === "number" ? expected : `${expected} a=1; b=2`,
      JSON.stringify(headers),
    );
  }
  assert.equal(await resultOf(get("/me", { cookie: "x__Host-muon-token=1" })), "nobody x__Host-muon-token=1");
}

test("allowPublic takes any authorization, and Basic is no token for allowAnyone", async () => {
  await using world = new AuthWorld();
  const shop = (await world.serve((service) => service.handle(Shop))).client<Shop>("shop");
  for (
    const [authorization, ofAnyone] of [["Bearer old", "unauthenticated"], ["old", "unauthenticated"], [
      "Basic dTpw",
      "ok",
    ]]
  ) {
    assert.equal(await statusOf(shop.login(undefined, { metadata: { authorization } })), "ok");
    assert.equal(await statusOf(shop.me(undefined, { metadata: { authorization } })), ofAnyone);
  }
});

test("at the gateway, the cookie counts only for allowed pages", async () => {
  await using world = new AuthWorld();
  await world.serve((service) => service.handle(Shop));
  for (const apiAuth of ["none", "auth:,none"]) await assertCookieCounts(await gatewayOf(world, apiAuth));
});

test("a gateway also learns of allowPublic if the registry lists no methods", async () => {
  await using world = new AuthWorld();
  const { endpoints } = await (await world.serve((service) => service.handle(Shop))).call(
    "shop",
    "Debug.Describe",
  );
  assert.deepEqual(endpoints.map((endpoint) => metadataOf(endpoint).ignoresToken), ["true", undefined]);
});

test("allowPublic does not open a gateway that needs a token", async () => {
  await using world = new AuthWorld();
  await world.serve((service) => service.handle(Shop));
  const get = await gatewayOf(world, "auth:");
  assert.equal(await resultOf(get("/login")), 401);
  assert.equal(await resultOf(get("/login", { authorization: "Bearer old" })), 401);
});

test("on a public port, the cookie counts only for allowed pages", async () => {
  await using service = createService({
    ...inMemory({ isolated: true }),
    transport: "ws",
    log: SILENT,
    web: defineWeb(),
    publicAddress: "127.0.0.1:0",
    cors: [APP, "*"],
  }).handle(Shop);
  await service.start();
  // Node's fetch would replace Sec-Fetch-Mode.
  await assertCookieCounts(async (path, headers = {}) => {
    const { bytes, ...head } = await rawRequest(service.publicAddress!, `GET ${path}`, { headers });
    return new Response(new Uint8Array(bytes), head);
  });
});

test("the cookie expires with its token, and a token that browsers would drop is an error", () => {
  const cookies: string[] = [];
  const context = { setHeader: (header) => void cookies.push(header["set-cookie"]) };
  const token = `a.${btoa('{"exp":86400}')}.c`;
  setTokenCookie(context, token);
  setTokenCookie(context, "opaque");
  clearTokenCookie(context);
  const attributes = "Path=/; Secure; HttpOnly; SameSite=Strict";
  assert.deepEqual(cookies, [
    `__Host-muon-token=${token}; ${attributes}; Expires=Fri, 02 Jan 1970 00:00:00 GMT`,
    `__Host-muon-token=opaque; ${attributes}`,
    `__Host-muon-token=; ${attributes}; Max-Age=0`,
  ]);
  for (const wrong of ["", "a;Domain=example", undefined, Promise.resolve("a")]) {
    assert.throws(() => setTokenCookie(context, wrong as string), TypeError);
  }
  setTokenCookie(context, "a".repeat(4_079));
  assert.throws(() => setTokenCookie(context, "a".repeat(4_080)), RangeError);
});
