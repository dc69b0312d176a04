/** With `typedCalls`, a call of the typed client is the request of its route. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { etag } from "hono/etag";
import { validator } from "hono/validator";
import { z } from "zod";
import { contract } from "../../decorators/contract.ts";
import { edge } from "../../edge/mod.ts";
import { connect, type Context, createService, Method, Service, SILENT, type Throws } from "../../mod.ts";
import { message } from "../../interop/protobuf/mod.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, typedCalls } from "../../web/site/mod.ts";
import { FieldsSchema } from "../fixtures/proto/fields_pb.ts";
import { IN_PROCESS } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";

const URL_OF_SITE = "http://localhost";
const ROUTES = "GET /.well-known/muon/routes";
const WHEN = new Date("2030-01-31T12:00:00Z");
const errors = { Taken: { status: "already_exists", data: z.object({ until: z.date() }) } } as const;
const bytes = z.instanceof(Uint8Array);
const ran = [];

@Service("shop")
class Shop {
  @Method({ http: "GET /items/:id" })
  item(input, ctx: Context) {
    ran.push("item");
    ctx.setHeader({ "cache-control": "public, max-age=60", etag: '"v1"' });
    return { ...input, at: WHEN };
  }

  @Method({ http: "GET /items/mine" })
  mine() {
    ran.push("mine");
    return { at: WHEN };
  }

  @Method({ http: "PUT /items/:id", httpStatus: 303 })
  put(input) {
    ran.push("put");
    return input;
  }

  @Method({ http: "DELETE /admin/items", errors })
  purge(_, ctx: Context & Throws<typeof errors>) {
    throw ctx.error("Taken", { until: WHEN });
  }

  @Method({ http: "GET /times" })
  async *times({ count }) {
    for (let n = 0; n < count; n++) yield WHEN;
  }

  @Method({
    input: z.object({ file: z.object({ data: bytes, type: z.string(), name: z.string() }) }),
    http: "POST /files",
    body: "file",
  })
  upload(input) {
    ran.push("upload");
    return input;
  }

  @Method({ http: "POST /shop/:name" })
  anyName() {
    return "by its route";
  }

  @Method({})
  unrouted(input) {
    return input;
  }
}

/** Returns a site, and what a proxy in front of it has seen. */
function siteOf(options = {}, classes = [Shop]) {
  const web = defineWeb({ expose: "shop", handlers: [typedCalls], ...options });
  const site = { seen: [], sent: [], door: edge(classes, { log: SILENT, web }) };
  site.fetch = async (request) => {
    site.seen.push(`${request.method} ${new URL(request.url).pathname}`);
    site.sent.push(request.clone());
    return await site.door.fetch(request);
  };
  site.get = (path, headers) => site.door.fetch(new Request(URL_OF_SITE + path, { headers }));
  site.client = (more, named = "shop") =>
    createClient(named, { url: URL_OF_SITE, fetch: site.fetch, routes: true, ...more });
  ran.length = 0;
  return site;
}

/** Sends the last request of a client again, with changes that the client would not make. */
async function altered(site, { path, note = {}, body, headers = {} }) {
  const last = site.sent.at(-1).clone();
  const own = Object.fromEntries(new URLSearchParams(last.headers.get("muon-call")));
  ran.length = 0;
  const response = await site.door.fetch(
    new Request(path ? URL_OF_SITE + path : last.url, {
      method: last.method,
      headers: {
        ...Object.fromEntries(last.headers),
        "muon-call": `${new URLSearchParams({ ...own, ...note })}`,
        ...headers,
      },
      body: body ?? (last.body && await last.arrayBuffer()),
    }),
  );
  return `${response.status} ${(await response.json()).detail} [${ran}]`;
}

test("the client asks for the routes once, and then sends their own requests", async () => {
  const site = siteOf({ errors: () => ({ status: 418, body: "the site's own form" }) });
  const shop = site.client();
  const [item, times] = await Promise.all([shop.item({ id: 7 }), Array.fromAsync(shop.times({ count: 2 }))]);
  assert.deepEqual([item, times], [{ id: 7, at: WHEN }, [WHEN, WHEN]]);
  assert.deepEqual(await shop.put({ id: "a/b", n: 1n }), { id: "a/b", n: 1n });
  await assert.rejects(shop.purge(), { type: "Taken", data: { until: WHEN } });
  assert.deepEqual(await shop.unrouted([WHEN]), [WHEN]);
  assert.equal(await shop.unrouted(), undefined);
  assert.deepEqual(site.seen, [
    ROUTES,
    "GET /items/7",
    "GET /times",
    "PUT /items/a%2Fb",
    "DELETE /admin/items",
    "POST /shop/unrouted",
    "POST /shop/unrouted",
  ]);
});

test("a method with a route has no second path", async () => {
  const site = siteOf();
  const byName = site.client({ routes: undefined });
  await assert.rejects(byName.mine(), { status: "not_found", message: /contract or the option routes/ });
  assert.deepEqual(await byName.unrouted(WHEN), WHEN);
  await site.client().unrouted();
  assert.match(await altered(site, { path: "/shop/mine", note: { method: "mine" } }), /^400 .* \[\]$/);
});

test("a contract needs no list, also at a gateway", async () => {
  const Items = contract("shop", { mine: { http: "GET /items/mine" }, unrouted: {} });
  await using service = createService(IN_PROCESS).handle(Shop);
  await service.start();
  await using gateway = await testGateway({ mesh: service, expose: "shop" });
  const site = Object.assign(siteOf(), { door: gateway });
  const shop = site.client({ routes: undefined }, Items);
  assert.deepEqual([await shop.mine(), await shop.unrouted(1n)], [{ at: WHEN }, 1n]);
  assert.deepEqual(site.seen, ["GET /items/mine", "POST /shop/unrouted"]);
});

test("a door without typedCalls refuses the call before the method runs", async () => {
  const Items = contract("shop", { mine: { http: "GET /items/mine" } });
  const site = siteOf({ handlers: [] });
  await assert.rejects(site.client().mine(), /needs the handler typedCalls/);
  await assert.rejects(site.client({}, Items).mine(), { status: "unimplemented", message: /typedCalls/ });
  assert.deepEqual(ran, []);
});

test("a client whose routes are stale asks again, and never calls another method", async () => {
  @Service("shop")
  class Later {
    @Method({ http: "GET /items/mine" })
    others() {
      ran.push("others");
    }

    @Method({ http: "GET /my/items" })
    mine() {
      return "moved";
    }
  }
  const Items = contract("shop", { mine: { http: "GET /items/mine" } });
  for (const named of ["shop", Items]) {
    const site = siteOf();
    const shop = site.client({}, named);
    await shop.mine();
    site.door = siteOf({}, [Later]).door;
    site.seen.length = 0;
    assert.deepEqual([await shop.mine(), await shop.mine()], ["moved", "moved"]);
    assert.deepEqual([site.seen, ran], [["GET /items/mine", ROUTES, "GET /my/items", "GET /my/items"], []]);
  }
});

test("a stale route is noticed before the application, which may serve the old path by now", async () => {
  const app = new Hono().get("/old", (c) => (ran.push("own route"), c.redirect("/items/mine", 301)));
  const site = siteOf({ app });
  const shop = site.client({}, contract("shop", { mine: { http: "GET /old" } }));
  assert.deepEqual([await shop.mine(), ran], [{ at: WHEN }, ["mine"]]);
  const origin = "https://page.example";
  const { headers } = await site.get("/old", { ...Object.fromEntries(site.sent[0].headers), origin });
  assert.equal(headers.get("access-control-allow-origin"), origin);
  assert.match(headers.get("access-control-expose-headers"), /muon-call/);
});

test("a gateway serves the routes of each version that runs", async () => {
  const input = z.object({ text: z.string() });
  const versions = [{ http: "POST /a" }, { http: "POST /a", body: "text" }, { http: "POST /b" }]
    .map((route) => contract("notes", { put: { input, output: z.string(), ...route } }));
  await using stack = new AsyncDisposableStack();
  for (const [n, one] of versions.entries()) {
    const service = createService({ ...IN_PROCESS, version: `${n}.0.0` }).handle(one, {
      put: ({ text }) => text,
    });
    await stack.use(service).start();
  }
  const site = Object.assign(siteOf(), {
    door: stack.use(await testGateway({ mesh: stack.use(await connect(IN_PROCESS)) })),
  });
  for (const one of versions) {
    for (let round = 0; round < 6; round++) assert.equal(await site.client({}, one).put({ text: "a" }), "a");
  }
  assert.ok(!site.seen.includes(ROUTES));
});

test("the client asks again after a proxy has refused a path, or the list", async () => {
  const site = siteOf();
  let refused = 1;
  const fetch = (request) =>
    refused-- === 1 ? Promise.resolve(new Response("", { status: 404 })) : site.fetch(request);
  const shop = site.client({ fetch });
  await assert.rejects(shop.mine(), { status: "not_found" });
  await shop.mine();
  refused = 1;
  await assert.rejects(shop.mine(), { status: "not_found" });
  await shop.mine();
  assert.deepEqual(site.seen, [ROUTES, "GET /items/mine", ROUTES, "GET /items/mine"]);
});

test("a list that stays stale fails the call after some repeats", async () => {
  const site = siteOf();
  const fetch = (request) =>
    request.url.includes("/routes")
      ? Promise.resolve(Response.json({ mine: { http: "GET /old" } }))
      : site.fetch(request);
  await assert.rejects(site.client({ fetch }).mine(), /GET \/old is no path of shop.mine/);
  assert.deepEqual(site.seen, Array(24).fill("GET /old"));
});

test("an input that its route cannot carry fails, and nothing runs", async () => {
  const shop = siteOf().client();
  const inputs = [undefined, 7, {}, { id: "" }, { id: ".." }, { id: null }, { id: [1] }, { id: "mine" }];
  for (const input of [...inputs, { id: "\ud800" }, { id: 1, q: "\ud800" }]) {
    await assert.rejects(shop.item(input), { status: "invalid_argument" }, JSON.stringify(input));
  }
  await assert.rejects(shop.mine("a text"), /GET \/items\/mine needs an object/);
  await assert.rejects(shop.nothing(), { status: "not_found" });
  assert.deepEqual(ran, []);
});

test("validators see the query and the JSON of plain REST", async () => {
  const strict = (place, fields) =>
    validator(place, (value, c) => z.strictObject(fields).safeParse(value).data ?? c.json(value, 400));
  const app = new Hono()
    .get("/items/:id", strict("query", { since: z.iso.datetime(), q: z.literal("~") }))
    .put("/items/:id", strict("json", { at: z.array(z.iso.datetime()), q: z.literal("~") }));
  const shop = siteOf({ app }).client();
  assert.deepEqual((await shop.item({ id: "1", since: WHEN, q: "~" })).since, WHEN);
  const input = { id: "1", at: Array(900).fill(WHEN), q: "~" };
  assert.deepEqual(await shop.put(input), input);
  await assert.rejects(shop.put({ id: "1" }), { status: "invalid_argument", notProcessed: true });
});

test("the tags of a body fit its values, however far apart they are", async () => {
  const site = siteOf();
  const input = { id: "1", list: [...Array(120).fill("1"), 1n, null, undefined, 2 ** 60] };
  assert.deepEqual(await site.client().put(input), input);
  await site.client().put({ id: "1", list: [undefined] });
  for (const [body, tags] of [['{"list":["admin"]}', "2u0"], ['{"list":[null]}', "2d0"]]) {
    assert.match(await altered(site, { body, note: { tags } }), /^400 cannot read the input/, body);
  }
  const large = new Request(site.sent.at(-1).url, {
    method: "PUT",
    headers: site.sent.at(-1).headers,
    body: `{"n":${2 ** 60}}`,
  });
  large.headers.set(
    "muon-call",
    large.headers.get("muon-call").replace(/tags=.*/, "tags=").replace("fields=%7B%7D", "fields=%22~%22"),
  );
  assert.deepEqual(await (await site.door.fetch(large)).json(), { id: "1", n: `~n${2 ** 60}` });
});

test("a body with more typed values than a header can name keeps them all", async () => {
  const input = { id: "1", at: Array(5_000).fill(WHEN), q: "~" };
  const site = siteOf();
  assert.deepEqual(await site.client().put(input), input);
  assert.ok(site.sent.at(-1).headers.get("muon-call").length < 200);
});

test("a file is the body, with its own type", async () => {
  const site = siteOf();
  const file = { data: Uint8Array.of(0, 255), type: "image/png", name: "ä.png" };
  assert.deepEqual(await site.client().upload({ file }), { file });
  const sent = site.sent.at(-1).clone();
  assert.deepEqual([sent.url, sent.headers.get("content-type")], [`${URL_OF_SITE}/files`, "image/png"]);
  assert.deepEqual(new Uint8Array(await sent.arrayBuffer()), file.data);
  assert.match(
    await altered(site, { headers: { "content-type": "text/html" } }),
    /^400 .*Content-Type \[\]$/,
  );
  const untyped = { file: { ...file, type: "" } };
  assert.deepEqual(await site.client().upload(untyped), untyped);
});

test("the method gets no value that a guard has not seen", async () => {
  const site = siteOf();
  await site.client().item({ id: 1, n: 2n });
  for (
    const change of [
      { path: "/items/1?n=02", note: { fields: '{"id":1,"n":"~i02"}' } },
      { path: "/items/1?n=2&q=a&q=b" },
      { path: "/items/1?n=2&id=2" },
      { note: { fields: '{"id":[1],"n":"~i2"}' } },
      { note: { fields: "{" } },
    ]
  ) assert.match(await altered(site, change), /^400 .* \[\]$/, JSON.stringify(change));
  // The header is not that of these requests, so their values are read as for plain REST.
  const { headers } = site.sent.at(-1);
  for (
    const [path, input] of Object.entries({ "/items/01?n=2": { id: "01", n: "2" }, "/items/1": { id: "1" } })
  ) {
    assert.deepEqual(await (await site.get(path, headers)).json(), { ...input, at: WHEN.toJSON() });
  }
  assert.equal(await altered(site, { path: "/items/1?n=2&added=by+a+proxy" }), "200 undefined [item]");

  await site.client().item({ id: "a/../b" });
  assert.match(await altered(site, { path: "/items/b" }), /^400 id is not what the typed client has sent/);

  await site.client().put({ id: "1", at: WHEN });
  for (
    const body of [
      `{"at":"${WHEN.toJSON()}","id":"2"}`,
      `{"at":"${WHEN.toJSON()}","x":1}`,
      '{"at":"soon"}',
      "{",
    ]
  ) {
    assert.match(await altered(site, { body }), /^400 .* \[\]$/, body);
  }
  for (const body of ['{"id":"2"}', "[]"]) {
    assert.match(await altered(site, { body, note: { tags: "" } }), /^400 .* \[\]$/, body);
  }
  assert.match(await altered(site, { headers: { "content-type": "text/plain" } }), /^415 .* \[\]$/);
  assert.match(await altered(site, { note: { body: "at" } }), /^400 .* \[\]$/);
});

test("a route may name a field of protobuf as its file does, but a field comes only once", async () => {
  @Service("shop")
  class Messages {
    @Method({ input: message(FieldsSchema), http: "GET /:one_string" })
    get({ oneString, oneBool }) {
      return [oneString, oneBool];
    }
  }
  const site = siteOf({}, [Messages]);
  assert.deepEqual(await site.client().get({ oneString: "a", oneBool: true }), ["a", true]);
  assert.match(await altered(site, { path: "/a?oneBool=true&oneString=b" }), /^400 oneString is sent twice/);
});

test("a cache can tell the two forms of a response apart", async () => {
  const site = siteOf({ app: new Hono().use("/items/mine", etag()) });
  await site.client().item({ id: "1" });
  const headers = Object.fromEntries(site.sent.at(-1).headers);
  const [typed, plain] = [await site.get("/items/1", headers), await site.get("/items/1")];
  assert.deepEqual([typed.headers.get("vary"), plain.headers.get("vary")], ["muon-call, accept", "accept"]);
  assert.notEqual(headers.accept, "application/json, text/event-stream");
  const status = async (path, response) =>
    (await site.get(path, {
      ...Object.fromEntries(site.sent.at(-1).headers),
      "if-none-match": response.headers.get("etag"),
    })).status;
  assert.deepEqual([await status("/items/1", typed), await status("/items/1", plain)], [304, 200]);
  await site.client().mine();
  assert.equal(await status("/items/mine", await site.door.fetch(site.sent.at(-1).clone())), 304);

  const ignoresVary = site.client({ fetch: (request) => site.door.fetch(new Request(request.url)) });
  await assert.rejects(ignoresVary.mine(), { status: "internal", message: /typedCalls/ });
});

test("without typedCalls, a response for everyone has no Vary", async () => {
  @Service("shop")
  class Items {
    @Method({ http: "GET /items/:id" })
    item({ id }, ctx: Context) {
      if (id !== "mine") ctx.setHeader({ "cache-control": "public" });
      return id;
    }
  }
  assert.equal((await siteOf({}, [Items]).get("/items/1")).headers.get("vary"), "accept");
  const site = siteOf({ handlers: [] }, [Items]);
  assert.equal((await site.get("/items/1")).headers.get("vary"), null);
  assert.match((await site.get("/items/mine")).headers.get("vary"), /cookie/);
  assert.equal((await site.get("/items/1", { accept: "text/event-stream" })).headers.get("vary"), "accept");
});

test("a middleware's refusal renews the token, also that of the list", async () => {
  let valid = "first";
  const app = new Hono().use((c, next) =>
    c.req.header("authorization") === `Bearer ${valid}` ? next() : Promise.resolve(c.redirect("/login"))
  );
  let token = "expired";
  const shop = siteOf({ app }).client({ token: ({ renew }) => renew ? token = valid : token });
  await shop.mine();
  valid = "second";
  await shop.mine();
  assert.deepEqual(ran, ["mine", "mine"]);
  await assert.rejects(siteOf({ app }).client().mine(), /has refused GET \/.well-known\/muon\/routes/);
});

test("a request that a middleware makes with the headers of a typed call is plain REST", async () => {
  let inner;
  const app = new Hono().use("/items/:id{\\d+}", async (c, next) => {
    inner = await (await app.request("/items/mine", { headers: c.req.raw.headers }, c.env)).json();
    await next();
  });
  assert.deepEqual(await siteOf({ app }).client().item({ id: 1 }), { id: 1, at: WHEN });
  assert.deepEqual(inner, { at: WHEN.toJSON() });
});

test("a prefix moves the list and the calls", async () => {
  const site = siteOf({ prefix: "/api" });
  assert.deepEqual(await site.client({ url: `${URL_OF_SITE}/api` }).mine(), { at: WHEN });
  assert.deepEqual(site.seen, ["GET /api/.well-known/muon/routes", "GET /api/items/mine"]);
  await assert.rejects(site.client().mine(), /url must end with \/api/);
});

test("a call of a service that has not started is unavailable, and no stream", async () => {
  await using mesh = await connect(IN_PROCESS);
  const web = defineWeb({ handlers: [typedCalls] });
  await using gateway = await testGateway({ mesh, web, expect: ["shop"] });
  const site = Object.assign(siteOf(), { door: gateway });
  const shop = site.client({}, contract("shop", { mine: { http: "GET /items/mine" } }));
  await assert.rejects(shop.mine(), { status: "unavailable" });
  assert.equal((await gateway.fetch(site.sent.at(-1))).status, 503);
});
