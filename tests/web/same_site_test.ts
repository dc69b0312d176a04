/** With `web`, every door serves the same site in the same way. */
// test: heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Hono } from "hono";
import { z } from "zod";
import { edge } from "../../edge/mod.ts";
import { type Context, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { createClient } from "../../web/client/mod.ts";
import { clientAddressOf, defineWeb, openApiDocument, staticFiles, typedCalls } from "../../web/site/mod.ts";
import { runMuon } from "../support/command.ts";
import { commandDoor, edgeDoor, IN_PROCESS, publicDoor, siteDoors } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";

const refuseCaller = () => () => Promise.reject(new MuonError("unauthenticated", "who are you?"));

@Service("shop")
class Shop {
  @Method({
    input: z.object({ user: z.object({ age: z.int().min(18) }) }),
    http: "POST /users",
    errors: { Taken: { status: "already_exists", data: z.object({ field: z.string() }) } },
  })
  register(_, ctx) {
    throw ctx.error("Taken", { field: "email" });
  }

  @Method({ output: z.any(), http: "GET /seen" })
  seen(_, ctx: Context) {
    return { token: ctx.metadata.get("authorization"), cookie: ctx.metadata.get("cookie") };
  }

  @Method({ output: z.any(), http: "POST /callback", crossSite: true })
  callback(_, ctx: Context) {
    return this.seen(_, ctx);
  }

  @Method({ output: z.any(), http: "GET /feed" })
  async *feed(_, ctx: Context) {
    yield this.seen(_, ctx);
  }

  @Method({ output: z.string(), http: "GET /address" })
  address(_, ctx: Context) {
    return clientAddressOf(ctx);
  }

  @Method({ http: "POST /fail" })
  fail() {
    throw new MuonError("internal", "the disk is full");
  }

  @Method({ http: "POST /guarded", interceptors: [refuseCaller] })
  guarded() {}

  @Method({ http: "POST /hang" })
  async hang(_, { signal }: Context) {
    await once(signal, "abort");
  }

  @Method({ output: z.object({ data: z.string(), type: z.string() }), http: "GET /upload", download: true })
  upload() {
    return { data: "<script>steal()</script>", type: "text/html" };
  }

  @Method({ output: z.string(), readOnly: true })
  list() {
    return "list";
  }

  @Method()
  hidden() {}
}

const folder = mkdtempSync(join(tmpdir(), "muon-site-"));
writeFileSync(join(folder, "index.html"), "home");
after(() => rmSync(folder, { recursive: true }));

const serve = (options) => siteDoors([Shop], defineWeb(options));
const clientAt = ({ address }) => createClient("shop", { url: `http://${address}`, routes: true });
const COOKIE = { cookie: "__Host-muon-token=abc" };
const IMAGE = { "sec-fetch-site": "cross-site", "sec-fetch-mode": "no-cors", "sec-fetch-dest": "image" };
const LINK = { ...IMAGE, "sec-fetch-mode": "navigate", "sec-fetch-dest": "document" };
const FORM = { ...LINK, origin: "https://provider.example" };

test("an empty site serves only routes", async () => {
  await using site = await serve({});
  await site.each(async (door) => {
    assert.equal((await door.send("GET /seen")).status, 200);
    assert.equal((await door.send("GET /healthz", { headers: { host: "10.0.0.1" } })).status, 200);
    for (
      const line of [
        "POST /shop/seen",
        "POST /shop/list",
        "POST /shop.Shop/Hidden",
        "GET /openapi.json",
      ]
    ) {
      assert.equal((await door.send(line)).status, 404, line);
    }
    await assert.rejects(clientAt(door).seen(), /needs the handler typedCalls/);
    assert.equal((await door.send("GET /seen", { headers: { "muon-routes-only": "1" } })).status, 403);
  });
});

for (const app of [undefined, new Hono()]) {
  test(`pages, files and errors, ${app ? "with" : "without"} an application`, async () => {
    const handlers = [typedCalls, openApiDocument, staticFiles(folder, { fallback: "index.html" })];
    await using site = await serve({
      app,
      handlers,
      hosts: ["shop.example", "*.shop.example"],
      expose: "shop.list",
    });
    const document = (await site.doors.api.send("GET /openapi.json")).text;
    await site.each(async (door) => {
      const get = (path, headers) => door.send(`GET ${path}`, { headers });
      assert.deepEqual(JSON.parse((await get("/openapi.json")).text), JSON.parse(document));
      for (const host of ["shop.example", "shop.example:8443", "eu.shop.example"]) {
        assert.equal(
          (await get("/seen", { host, origin: `https://${host}`, ...COOKIE })).text,
          '{"token":"Bearer abc"}',
        );
      }
      for (const host of ["evil.example", "evilshop.example"]) {
        assert.equal((await get("/", { host })).status, 403);
      }
      assert.equal((await get("/seen", { ...LINK, ...COOKIE })).text, "{}");
      assert.equal((await get("/seen", IMAGE)).status, 403);
      const logo = await get("/index.html", IMAGE);
      assert.deepEqual([logo.text, logo.headers.get("cross-origin-resource-policy")], ["home", null]);
      assert.match((await get("/upload")).headers.get("content-security-policy"), /script-src 'self'/);
      assert.match((await get("/feed?access_token=t", { accept: "text/event-stream" })).text, /Bearer t/);
      assert.equal((await get("/shop/list")).text, '"list"');
      assert.equal((await get("/shop/list", { accept: "text/html" })).text, "home");
      assert.equal((await get("/fail")).status, 405);
      assert.equal(JSON.parse((await get("/nothing")).text).status, "not_found");
      assert.equal(JSON.parse((await door.send("POST /fail")).text).detail, "internal error");
      assert.deepEqual(
        [...(await door.send("POST /guarded")).headers.keys()].filter((name) => /muon/.test(name)),
        [],
      );
      await assert.rejects(clientAt(door).guarded(), { status: "unauthenticated", notProcessed: true });
      await assert.rejects(clientAt(door).hidden(), { status: "not_found" });
    });
  });
}

test("one route admits a foreign form, without the token", async () => {
  const check = async (door) => {
    const post = (path, headers) =>
      door.send(`POST ${path}`, { headers: { cookie: `${COOKIE.cookie}; state=1`, ...headers } });
    const { text, headers } = await post("/callback", FORM);
    assert.deepEqual([text, headers.get("access-control-allow-credentials")], ['{"cookie":"state=1"}', null]);
    const asked = await door.send("OPTIONS /callback", {
      headers: { ...FORM, "access-control-request-method": "POST" },
    });
    assert.deepEqual([asked.status, asked.headers.get("access-control-allow-origin")], [204, "*"]);
    assert.match((await post("/callback", {})).text, /Bearer abc/);
    for (const path of ["/fail", "/shop/callback"]) {
      assert.ok([403, 404].includes((await post(path, FORM)).status), path);
    }
  };
  await using site = await serve({ app: new Hono() });
  await site.each(check);
  for (const open of [() => publicDoor([Shop]), () => commandDoor("api"), () => edgeDoor([Shop])]) {
    await using door = await open();
    await check(door);
  }
});

test("timeout, trustedProxies and rate apply", async () => {
  await using site = await serve({ timeout: 300, trustedProxies: 1, rate: "1/h" });
  await site.each(async (door) => {
    assert.equal((await door.send("POST /hang")).status, 504);
    assert.equal((await door.send("POST /hang")).status, 429);
  });
  await using proxied = await serve({ trustedProxies: 1 });
  const headers = { "x-forwarded-for": "192.0.2.1, 192.0.2.7", "muon-client-address": "192.0.2.9" };
  await proxied.each(async (door) =>
    assert.equal((await door.send("GET /address", { headers })).text, '"192.0.2.7"')
  );
  await using direct = await publicDoor([Shop], { web: defineWeb({ trustedProxies: 0 }) });
  assert.equal((await direct.send("GET /address", { headers })).text, '"127.0.0.1"');
});

test("errors chooses the status and the body, except for the typed client", async () => {
  const errors = ({ issues, type, data, httpStatus, detail, path }) => {
    if (path === "/guarded") throw new Error("a bug in the hook");
    if (issues.length > 0) return { status: 422, body: { wrong: issues.map((issue) => issue.path) } };
    if (type !== undefined) return { body: { [data.field]: type } };
    return httpStatus === 405 ? undefined : { body: detail, headers: { "Content-Type": "text/plain" } };
  };
  await using site = await serve({ errors, handlers: [typedCalls, openApiDocument] });
  await site.each(async (door) => {
    const answer = (line) => door.send(line).then(({ status, text }) => `${status} ${text}`);
    assert.equal(await answer("POST /users?user.age=1"), '422 {"wrong":["user.age"]}');
    assert.equal(await answer("POST /users?user.age=old"), '422 {"wrong":["user.age"]}');
    assert.equal(await answer("POST /users?user.age=30"), '409 {"email":"Taken"}');
    assert.equal(await answer("POST /fail"), "500 internal error");
    assert.equal(await answer("GET /nothing"), "404 nothing is served at GET /nothing");
    assert.match(await answer("GET /fail"), /^405 \{"id"/);
    assert.match(await answer("POST /guarded"), /^401 \{"id"/);
    assert.doesNotMatch(await answer("GET /openapi.json"), /schemas\/Error/);
    await assert.rejects(clientAt(door).register({ user: { age: 30 } }), {
      type: "Taken",
      data: { field: "email" },
    });
  });
});

test("errors can read the headers of the request", async () => {
  await using site = await serve({
    errors: ({ header }) => ({ body: { language: header("Accept-Language") } }),
  });
  await site.each(async (door) => {
    const headers = { "accept-language": "fr" };
    assert.equal((await door.send("POST /fail", { headers })).text, '{"language":"fr"}');
    assert.equal((await door.send("POST /fail")).text, "{}");
  });
});

test("services of one process share a door, and a gateway lists every path", async () => {
  @Service("a")
  class A {
    @Method({ http: "GET /a" })
    get() {}
  }
  @Service("b")
  class B {
    @Method()
    set() {}
  }
  const app = new Hono().use((_, next) => next()).get("/healthz", (c) => c.text("own")).post(
    "/hooks/8f14e45fceea167a5a36dedd",
    (c) => c.text("ok"),
  );
  const web = defineWeb({ app, expose: "b", handlers: [typedCalls] });
  await using site = await siteDoors([A, B], web);
  await site.each(async (door) => {
    for (const line of ["GET /a", "POST /b/set"]) assert.equal((await door.send(line)).status, 204);
    assert.equal((await door.send("GET /healthz")).text, "own");
  });
  await using gateway = await testGateway({ mesh: site.doors.public.service, web });
  assert.deepEqual(gateway.paths, [
    "GET /healthz",
    "POST /hooks/…",
    "GET /a",
    "GET /.well-known/muon/timeout",
    "POST /b/set",
    "GET /.well-known/muon/routes",
  ]);
  await using plain = await commandDoor("api");
  assert.match(plain.output, /GET +\/openapi.json\n +GET +\/docs\n/);
});

test("a wrong site is refused with its cause", async () => {
  const wrong = [
    [{ host: [] }, /no option "host".*hosts/],
    [{ hosts: ["https://shop.example"] }, /without scheme and port/],
    [{ hosts: ["*shop.example"] }, /list of names/],
    [{ hosts: ["*.*"] }, /list of names/],
    [{ cors: ["shop.example"] }, /must be origins/],
    [{ timeout: "5s" }, /number of ms/],
    [{ app: () => {} }, /a Hono application/],
    [{ handlers: [undefined] }, /list of functions/],
    [{ metadata: {} }, /needs "app"/],
    [{ rate: "fast" }, /rate must be/],
  ];
  for (const [options, message] of wrong) assert.throws(() => defineWeb(options), message);
  assert.throws(() => createService({ web: { ...defineWeb(), hosts: [] } }), /result of defineWeb/);
  const open = edge(Shop, { web: defineWeb({ app: new Hono() }), public: "all", log: SILENT });
  await assert.rejects(open.fetch(new Request("http://localhost/")), /would bypass the middleware/);
  const files = {
    "plain.mjs": "export default {}",
    "empty.mjs": "export {}",
    "broken.mjs": "throw new Error('typo')",
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  const causes = {
    plain: /result of defineWeb/,
    empty: /export default defineWeb/,
    broken: /Cannot load .*typo/,
    none: /there is no/,
  };
  for (const [name, cause] of Object.entries(causes)) {
    assert.match(await runMuon(`api --api_web '${join(folder, name)}.mjs'`, { code: IN_PROCESS }), cause);
  }
});
