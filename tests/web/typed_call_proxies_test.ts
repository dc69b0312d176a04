/** What may stand between a typed call and its method: caches, deployments, a prefix, and slow middleware. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { HTTPException } from "hono/http-exception";
import { methodOverride } from "hono/method-override";
import { z } from "zod";
import { contract } from "../../decorators/contract.ts";
import { edge } from "../../edge/mod.ts";
import { type Context, Method, Service, SILENT } from "../../mod.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, openApiDocument, typedCalls } from "../../web/site/mod.ts";

const SITE = "http://localhost";
const ROUTES = "/.well-known/muon/routes";
const WHEN = new Date("2030-01-31T12:00:00Z");
const ran = [];

@Service("shop")
class Shop {
  @Method({ http: "GET /items/:id" })
  item(input, ctx: Context) {
    ctx.setHeader({ etag: '"7"' });
    return { ...input, at: WHEN };
  }

  @Method({ http: "GET /items/mine" })
  mine() {
    ran.push("mine");
  }

  @Method({ http: "PUT /items/:id" })
  put(_, ctx: Context) {
    ran.push("put");
    return ctx.metadata.get("if-match");
  }

  @Method({ http: "GET /times" })
  async *times() {
    yield* [WHEN, WHEN];
  }

  @Method({ http: "GET /" })
  home(input) {
    return input;
  }

  @Method({ http: "GET /api" })
  api() {}

  @Method({ http: "GET /:owner/:repository/:file" })
  file(input) {
    return input;
  }

  @Method({ input: z.object({ file: z.any() }), http: "POST /files", body: "file" })
  upload({ file }) {
    return file;
  }

  @Method({ http: "POST /refusals" })
  refuse() {
    throw new HTTPException(403);
  }
}

const Routes = contract("shop", {
  item: { http: "GET /items/:id" },
  put: { http: "PUT /items/:id" },
  times: { http: "GET /times" },
  home: { http: "GET /" },
});

function siteOf(options = {}, service = Shop) {
  const logged = [];
  const record = (message, fields) => logged.push({ message, ...fields });
  const log = { ...SILENT, warn: record, error: record, child: () => log };
  const door = edge(service, { log, web: defineWeb({ expose: "shop", handlers: [typedCalls], ...options }) });
  const sent = [];
  const fetch = (request) => (sent.push(request.clone()), door.fetch(request));
  const client = (more, named = "shop") => createClient(named, { url: SITE, fetch, routes: true, ...more });
  ran.length = 0;
  return {
    fetch,
    client,
    sent,
    logged,
    get: (path, headers) => door.fetch(new Request(SITE + path, { headers })),
  };
}

test("a request with the header of another request is plain REST, at every door", async () => {
  const site = siteOf();
  await site.client().item({ id: 1, page: 1 });
  const headers = site.sent.at(-1).headers;
  for (const path of ["/items/2?page=1", "/items/1?page=2", "/items/1"]) {
    assert.match(await (await site.get(path, headers)).text(), /^{.*"at":"2030/, path);
  }
  const door = siteOf({ handlers: [] });
  const status = async (path) => (await door.fetch(new Request(SITE + path, { headers }))).status;
  assert.deepEqual([await status("/items/2"), await status("/items/1?page=1")], [200, 501]);
  const below = siteOf({ handlers: [], prefix: "/api" });
  assert.equal((await below.get("/api/items/1?page=1", headers)).status, 501);
});

test("a value that a proxy or a middleware leads to another method reaches none", async () => {
  const site = siteOf();
  const resolving = (request) => site.fetch(new Request(decodeURIComponent(request.url), request));
  await assert.rejects(site.client({ fetch: resolving }).item({ id: "a/../mine" }), {
    status: "invalid_argument",
  });

  const app = new Hono();
  app.all("/v1/*", (c) => app.fetch(new Request(c.req.url.replace("/v1", ""), c.req.raw), c.env));
  const moved = siteOf({ app }).client({ url: `${SITE}/v1` }, Routes);
  assert.deepEqual(await moved.item({ id: 1 }), { id: 1, at: WHEN });
  await assert.rejects(moved.item({ id: "mine" }), { status: "invalid_argument" });
  assert.deepEqual(ran, []);
});

test("a call whose HTTP method is overridden still learns that a middleware wants a login", async () => {
  const app = new Hono();
  app.use(methodOverride({ app, header: "x-method" })).put("/items/:id", (c, _next) => c.redirect("/login"));
  const site = siteOf({ app });
  const asPost = (request) =>
    site.fetch(new Request(request, { method: "POST", headers: [...request.headers, ["x-method", "PUT"]] }));
  await assert.rejects(site.client({ fetch: asPost }, Routes).put({ id: 1 }), {
    status: "unauthenticated",
    notProcessed: true,
  });
});

test("a response needs no header of muon, and a plain response is never taken for a typed one", async () => {
  const site = siteOf();
  const through = (change) =>
    site.client({ fetch: async (request) => change(await site.fetch(request)) }, Routes);
  const dropping = through((response) => (response.headers.delete("muon-call"), response));
  assert.deepEqual(await dropping.item({ id: "~" }), { id: "~", at: WHEN });
  assert.deepEqual(await Array.fromAsync(dropping.times()), [WHEN, WHEN]);

  // SvelteKit's server refuses to read a header, and its page gets the body without any.
  const refusing = (response) => (response.headers.get = () => assert.fail("not serialized"), response);
  const replaying = async (response) => new Response(await response.text(), { status: response.status });
  for (const shop of [through(refusing), through(replaying)]) {
    assert.deepEqual(await shop.item({ id: 1 }), { id: 1, at: WHEN });
    await assert.rejects(shop.item({ id: "mine" }), /is no path of shop.item/);
  }

  const plain = site.client({
    fetch: (request) => (request.headers.delete("muon-call"), site.fetch(request)),
  }, Routes);
  await assert.rejects(plain.item({ id: 1 }), /not from typedCalls/);
  await assert.rejects(Array.fromAsync(plain.times()), /not from typedCalls/);
  const endless = () =>
    new Response(new ReadableStream({ pull: (out) => out.enqueue(Uint8Array.of(58, 10)) }));
  await assert.rejects(through(endless).item({ id: 1 }), /not from typedCalls/);
});

test("the ETag of either form is the method's own in If-Match", async () => {
  const site = siteOf();
  const shop = site.client();
  await shop.item({ id: 1 });
  const etag = (await site.fetch(site.sent.at(-1).clone())).headers.get("etag");
  assert.notEqual(etag, '"7"');
  assert.equal(
    await shop.put({ id: 1 }, { metadata: { "if-match": `${etag}, "a-tagged-b"` } }),
    '"7", "a-tagged-b"',
  );
  for (const tag of [etag, '"7"']) await shop.item({ id: 1 }, { metadata: { "if-match": tag } });
  await assert.rejects(shop.item({ id: 1 }, { metadata: { "if-match": '"8"' } }), /HTTP 412/);
});

test("the header does not repeat a long list of the query", async () => {
  const site = siteOf();
  const kinds = [
    (n) => `~${n}`,
    (n) => n,
    (n) => new Date(n),
    BigInt,
    (n) => n % 2 === 0,
    (n) => Uint8Array.of(n),
    () => undefined,
  ];
  for (const kind of kinds) {
    const input = { id: "1", list: Array.from({ length: 600 }, (_, n) => kind(n)) };
    assert.deepEqual(await site.client().item(input), { ...input, at: WHEN });
    assert.ok(site.sent.at(-1).headers.get("muon-call").length < 200);
  }
  const mixed = { id: "1", list: Array.from({ length: 300 }, (_, n) => n % 2 ? n : `${n}`) };
  assert.deepEqual(await site.client().item(mixed), { ...mixed, at: WHEN });
});

test("a site that does not know the short form of a list gets all its items", async () => {
  const site = siteOf();
  // Such a site takes the short form for a stale route, and its error has no member `repeat`.
  const fetch = (request) =>
    new URLSearchParams(request.headers.get("muon-call") ?? "").get("http")?.includes("list=")
      ? Response.json({ status: "invalid_argument", detail: "no path" }, {
        status: 400,
        headers: { "muon-call": "stale" },
      })
      : site.fetch(request);
  const input = { id: "1", list: Array.from({ length: 600 }, (_, n) => n) };
  assert.deepEqual(await site.client({ fetch }, Routes).item(input), { ...input, at: WHEN });
});

test("a call that changes data is not repeated for a plain response", async () => {
  const site = siteOf();
  const fetch = (request) => (request.headers.delete("muon-call"), site.fetch(request));
  const call = site.client({ fetch }, Routes).put({ id: 1 }, { metadata: { "if-match": '"7"' } });
  await assert.rejects(call, /not from typedCalls/);
  assert.deepEqual(ran, ["put"]);
});

test("a file's type need not be a media type", async () => {
  const site = siteOf();
  const data = Uint8Array.of(1);
  for (
    const file of [{ type: "Größe 🍵" }, { type: 5 }, { type: " a " }, {
      type: "avatar",
      contentType: "image/png",
    }]
  ) {
    assert.deepEqual(await site.client().upload({ file: { ...file, data } }), { ...file, data });
  }
  assert.equal(site.sent.at(-1).headers.get("content-type"), "image/png");
});

test("no route with parameters takes the request for the routes", async () => {
  const input = { owner: "a", repository: "b", file: "c" };
  assert.deepEqual(await siteOf().client().file(input), input);
  assert.deepEqual(await (await siteOf().get("/.well-known/muon/timeout")).json(), { timeout: 30_000 });
  assert.equal((await (await siteOf({ handlers: [] }).get(ROUTES)).json()).file, "routes");
});

test("a call that waits for the routes does not fail for the options of another", async () => {
  const shop = siteOf().client();
  const calls = await Promise.allSettled([
    shop.item({ id: 1 }, { metadata: { "content-type": "a" } }),
    shop.item({ id: 2 }),
  ]);
  assert.deepEqual(calls.map(({ status }) => status), ["rejected", "fulfilled"]);
});

test("if the request for the routes fails, the error names its path", async () => {
  const failures = {
    unavailable: () => Promise.reject(new TypeError("Failed to fetch")),
    permission_denied: () => Promise.resolve(new Response("<h1>No</h1>", { status: 403 })),
  };
  for (const [status, fetch] of Object.entries(failures)) {
    await assert.rejects(siteOf().client({ fetch }).mine(), {
      status,
      detail: new RegExp(`^GET ${SITE}${ROUTES} has failed`),
    });
  }
});

test("while two versions run, a call succeeds in any order of a load balancer", async () => {
  @Service("shop")
  class Before {
    @Method({})
    item(input) {
      return { ...input, at: WHEN };
    }
  }
  const nodes = [siteOf({}, Before), siteOf()];
  for (const order of [[0, 1], [0, 0, 1], [1, 0, 0, 1], [0, 1, 1]]) {
    for (const named of ["shop", Routes]) {
      let turn = 0;
      const shop = nodes[0].client(
        { fetch: (request) => nodes[order[turn++ % order.length]].fetch(request) },
        named,
      );
      for (let id = 0; id < 10; id++) assert.deepEqual(await shop.item({ id }), { id, at: WHEN });
    }
  }

  // A proxy refuses the list, and drops the header of each response.
  const behindProxy = (order) =>
    nodes[0].client({
      async fetch(request) {
        if (request.url.includes(ROUTES)) return new Response("", { status: 403 });
        const response = await nodes[order.shift() ?? 0].fetch(request);
        return (response.headers.delete("muon-call"), response);
      },
    }, Routes);
  assert.deepEqual(await behindProxy([0, 0, 1]).item({ id: 1 }), { id: 1, at: WHEN });
  await assert.rejects(behindProxy([]).item({ id: 1 }), {
    status: "permission_denied",
    detail: /muon\/routes/,
  });
});

test("the client and the OpenAPI document reach the route / at the prefix itself", async () => {
  for (const app of [undefined, new Hono().get("/api/", (c) => c.text("a page"))]) {
    const site = siteOf({ prefix: "/api", app, handlers: [typedCalls, openApiDocument] });
    const shop = site.client({ url: `${SITE}/api` }, Routes);
    assert.deepEqual([await shop.home({ a: 1 }), await shop.home({})], [{ a: 1 }, {}]);
    assert.deepEqual(site.sent.map(({ url }) => url.slice(SITE.length)), [
      "/api/?a=1",
      `/api${ROUTES}?service=shop&method=home`,
      "/api?a=1",
      "/api",
    ]);

    const { servers, paths } = await (await site.get("/openapi.json")).json();
    const pathOf = (id) => {
      const [path, { get }] = Object.entries(paths).find(([, { get }]) => get?.operationId === id);
      const server = new URL((get.servers ?? servers)[0].url, `${SITE}/openapi.json`).href.replace(/\/$/, "");
      return new URL(server + path).pathname;
    };
    assert.deepEqual([servers, pathOf("shop.home"), pathOf("shop.api")], [
      [{ url: "./api" }],
      "/api",
      "/api/api",
    ]);
  }
});

test("notProcessed is true only if the method has not run, and will not", async () => {
  const outcome = async (status, { isLate }) => {
    const [told, done] = [Promise.withResolvers(), Promise.withResolvers()];
    const app = new Hono()
      .use(async (c, next) => {
        done.resolve(next());
        return await Promise.resolve(c.text("too slow", status));
      })
      .use((_, next) => isLate ? told.promise.then(next) : next());
    const { notProcessed } = await siteOf({ app }).client({}, Routes).put({ id: 1 }).catch((error) => error);
    told.resolve();
    await done.promise;
    return [notProcessed, ran.length];
  };
  assert.deepEqual(await outcome(504, { isLate: false }), [false, 1]);
  assert.deepEqual(await outcome(408, { isLate: false }), [false, 1]);
  assert.deepEqual(await outcome(504, { isLate: true }), [undefined, 1]);
  assert.deepEqual(await outcome(408, { isLate: true }), [true, 0]);
  assert.deepEqual(await outcome(503, { isLate: false }), [false, 1]);
  assert.deepEqual(await outcome(503, { isLate: true }), [true, 0]);
});

test("the error of a site to which a route has passed the call on keeps its own facts", async () => {
  const upstream = siteOf();
  const app = new Hono().all("/refusals", (c, _next) => upstream.fetch(c.req.raw));
  const error = await siteOf({ app }).client().refuse().catch((error) => error);
  assert.deepEqual([error.status, error.notProcessed], ["internal", undefined]);
  assert.match(upstream.logged.at(-1).hint, /HTTPException .* throw a MuonError/);
});
