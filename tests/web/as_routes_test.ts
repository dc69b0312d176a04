/** To the middleware and the helpers of Hono, methods and files are routes of the application. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { ipRestriction } from "hono/ip-restriction";
import { matchedRoutes, routePath } from "hono/route";
import { RegExpRouter } from "hono/router/reg-exp-router";
import { TrieRouter } from "hono/router/trie-router";
import { WebSocket } from "ws";
import { z } from "zod";
import { edge } from "../../edge/mod.ts";
import { type Context, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, getConnInfo, openApiDocument, staticFiles, typedCalls } from "../../web/site/mod.ts";
import { publicDoor, siteDoors } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";
import { contract } from "../../decorators/contract.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-routes-"));
after(() => rmSync(folder, { recursive: true }));
writeFileSync(join(folder, "index.html"), "home");

// Hono's helpers for Bun do not load on other runtimes.
const connectionOnBun = "Bun" in globalThis
  ? (await import("hono-4/bun")).getConnInfo
  : (c) => ({ remote: c.env.requestIP(c.req.raw) });

const feeds = [];

@Service("shop")
class Shop {
  @Method({ output: z.string(), http: "GET /" })
  home() {
    return "root";
  }

  @Method({ input: z.object({ id: z.string() }), output: z.any(), http: "GET /orders/:id" })
  get({ id }, ctx: Context) {
    if (id === "lost") throw new MuonError("not_found", "no such order");
    if (id === "broken") throw new Error("a bug");
    if (id === "shared") ctx.setHeader({ "cache-control": "public" });
    if (id === "locked") throw new MuonError("unauthenticated", "log in");
    if (id === "private") ctx.setHeader({ "cache-control": "private" });
    return { id, at: new Date(0) };
  }

  @Method({ input: z.object({ id: z.string() }), output: z.date(), http: "DELETE /orders/:id" })
  remove() {
    return new Date(0);
  }

  @Method({ input: z.object({ text: z.string() }), output: z.string(), http: "POST /notes" })
  note({ text }) {
    return text;
  }

  @Method({ output: z.any(), http: "GET /feed" })
  async *feed(_, { signal }: Context) {
    feeds.push(signal);
    yield 1;
    if (!signal.aborted) await once(signal, "abort");
  }

  @Method({ input: z.string(), output: z.string(), kind: "bidi", http: "GET /chat" })
  async *chat(lines) {
    for await (const line of lines) yield line.toUpperCase();
  }

  @Method({ output: z.object({ data: z.string(), type: z.string() }), http: "GET /upload", download: true })
  upload() {
    return { data: "<script></script>", type: "text/html" };
  }

  @Method({ output: z.string() })
  unrouted() {
    return "ran";
  }
}

const ROUTES = contract("shop", {
  home: { http: "GET /" },
  get: { http: "GET /orders/:id" },
  remove: { http: "DELETE /orders/:id" },
  note: { http: "POST /notes" },
  unrouted: {},
});
const JSON_TYPE = { "content-type": "application/json" };

/** A site without a port. */
function siteOf(app, options = {}) {
  const web = defineWeb({ app, expose: "shop", handlers: [typedCalls, staticFiles(folder)], ...options });
  const { fetch } = edge(Shop, { web, log: SILENT });
  const send = (path, init) => fetch(new Request(`http://localhost${path}`, init));
  return { fetch, send, typed: createClient(ROUTES, { url: "http://localhost", fetch }) };
}

async function echoOver(url) {
  const socket = new WebSocket(url, "json");
  await once(socket, "open");
  socket.send('"hi"');
  const [echo] = await once(socket, "message");
  socket.close();
  await once(socket, "close");
  return String(echo);
}

test("a request that a middleware makes has its own body and response", async () => {
  const inner = [];
  const app = new Hono();
  app.post("/notes", async (c, next) => {
    if ((await c.req.json()).text !== "inner") {
      const init = { method: "POST", headers: JSON_TYPE, body: '{"text":"inner"}' };
      inner.push(await (await app.request("/notes", init, c.env, c.executionCtx)).text());
    }
    await next();
  });
  const { send, typed } = siteOf(app);
  const posted = await send("/notes", { method: "POST", headers: JSON_TYPE, body: '{"text":"outer"}' });
  assert.equal(await posted.text(), '"outer"');
  assert.equal(await typed.note({ text: "typed" }), "typed");
  assert.deepEqual(inner.splice(0), ['"inner"', '"inner"']);
});

test("a middleware asks a method before a typed call, which still counts as not processed", async () => {
  const app = new Hono();
  app.delete("/orders/:id", async (c, next) => {
    const { id, at } = await (await app.request(c.req.path, {}, c.env)).json();
    return id === "mine" ? await next() : c.text(at, 403);
  });
  const { typed } = siteOf(app);
  assert.deepEqual(await typed.remove({ id: "mine" }), new Date(0));
  await assert.rejects(typed.remove({ id: "other" }), {
    detail: "1970-01-01T00:00:00.000Z",
    notProcessed: true,
  });
});

test("a middleware reads the body of a request that the application has moved", async () => {
  const app = new Hono().use(bodyLimit({ maxSize: 100 }));
  app.post("/v1/notes", (c) => app.fetch(new Request("http://localhost/notes", c.req.raw), c.env));
  const body = new Blob(['{"text":"moved"}']).stream();
  const response = await siteOf(app).send("/v1/notes", {
    method: "POST",
    headers: JSON_TYPE,
    body,
    duplex: "half",
  });
  assert.equal(await response.text(), '"moved"');
});

test("a middleware passes on the error of a method that it has asked", async () => {
  const app = new Hono();
  app.post("/notes", (c, _next) => app.request("/orders/lost", {}, c.env));
  await assert.rejects(siteOf(app).typed.note({ text: "" }), {
    status: "not_found",
    detail: "no such order",
  });
});

test("the stream of a middleware's request outlasts the outer response, if it is being read", async () => {
  let kept;
  const app = new Hono().use(async (c, next) => {
    await next();
    if (c.req.query("discard")) c.res = c.text("other");
  });
  app.get("/page", async (c) => {
    kept = (await app.request("/feed", {}, c.env)).body.getReader();
    await app.request("/feed", {}, c.env);
    return c.text(await (await app.request("/feed?discard=1", {}, c.env)).text());
  });
  feeds.length = 0;
  assert.equal(await (await siteOf(app).send("/page")).text(), "other");
  await until(() => feeds[1].aborted && feeds[2].aborted);
  assert.equal(feeds[0].aborted, false);
  await kept.cancel();
  await until(() => feeds[0].aborted);
});

test("a middleware hands a call on: as a copy, or by name or over a WebSocket at another path", async () => {
  const app = new Hono();
  app.all("/old/*", (c) => app.fetch(new Request(c.req.url.replace("/old", ""), c.req.raw), c.env));
  app.use(async (c, next) => {
    if (c.req.header("x-seen") || c.req.header("upgrade")) return await next();
    const headers = new Headers([...c.req.raw.headers, ["x-seen", "1"]]);
    return await app.fetch(new Request(c.req.raw, { headers }), c.env);
  });
  const { typed, fetch } = siteOf(app);
  assert.deepEqual(await typed.get({ id: "7" }), { id: "7", at: new Date(0) });
  assert.deepEqual(await typed.remove({ id: "7" }), new Date(0));
  await assert.rejects(typed.get({ id: "lost" }), { detail: "no such order" });
  const moved = createClient(ROUTES, { url: "http://localhost/old", fetch });
  assert.equal(await moved.unrouted(), "ran");
  assert.equal(await moved.note({ text: "moved" }), "moved");
  await using door = await publicDoor([Shop], { web: defineWeb({ app }) });
  assert.equal(await echoOver(`ws://${door.address}/old/chat`), '"HI"');
});

test("a cache in the middleware learns that a typed call depends on its caller", async () => {
  const seen = [];
  const { send, typed } = siteOf(new Hono().use(async (c, next) => {
    await next();
    seen.push(c.res.headers.get("vary"));
  }));
  await send("/orders/7");
  await typed.get({ id: "7" });
  for (const vary of seen) assert.match(vary, /authorization, cookie/);
  await typed.get({ id: "shared" });
  assert.equal(seen.at(-1), "muon-call, accept");
});

test("a request that muon rebuilds keeps the facts of its platform", async () => {
  const seen = [];
  const { fetch } = siteOf(new Hono().use((c, next) => {
    seen.push([c.req.raw.geo, c.req.raw.redirect]);
    return c.req.header("upgrade") ? c.text("no", 403) : next();
  }));
  const withFacts = (request) =>
    fetch(Object.assign(new Request(request, { redirect: "manual" }), { geo: "NZ" }));
  await createClient(ROUTES, { url: "http://localhost", fetch: withFacts }).get({ id: "7" });
  await withFacts(new Request("http://localhost/shop/get", { method: "OPTIONS" }));
  await withFacts(new Request("http://localhost/orders/7#part"));
  await withFacts(new Request("http://localhost/chat", { headers: { upgrade: "websocket" } }));
  assert.deepEqual(seen, Array(4).fill(["NZ", "manual"]));
});

test("the application's headers replace muon's defaults, but not what a method or the body needs", async () => {
  const wanted = {
    "cache-control": "max-age=600",
    "content-security-policy": "default-src *",
    "referrer-policy": "origin",
    "www-authenticate": "Basic",
  };
  const { send } = siteOf(new Hono().use((c, next) => {
    for (const [name, value] of Object.entries({ ...wanted, "content-type": "text/x" })) {
      c.header(name, value);
    }
    return next();
  }));
  const headersOf = async (path, init) => {
    const response = await send(path, init);
    await response.body?.cancel();
    return Object.fromEntries(response.headers);
  };
  const file = await headersOf("/index.html");
  assert.deepEqual(file, { ...file, ...wanted, "content-type": "text/html; charset=utf-8" });
  assert.equal(file["x-content-type-options"], "nosniff");
  assert.equal(
    (await headersOf("/index.html", { headers: { "if-match": '"0"' } }))["cache-control"],
    "no-store",
  );
  assert.equal((await headersOf("/orders/locked"))["www-authenticate"], "Basic");
  assert.equal((await headersOf("/orders/7"))["cache-control"], "max-age=600");
  assert.equal((await headersOf("/orders/private"))["cache-control"], "private");
  assert.match((await headersOf("/feed"))["cache-control"], /no-store/);
  const upload = await headersOf("/upload");
  assert.match(upload["content-security-policy"], /^default-src \*, default-src 'none'; script-src 'self'/);
  assert.equal(upload["referrer-policy"], "origin");
});

for (const Router of [RegExpRouter, TrieRouter]) {
  test(`with ${Router.name}, a middleware finds the route, the parameters and the error of a method`, async () => {
    let seen;
    const app = new Hono({ router: new Router() }).use(async (c, next) => {
      const before = routePath(c, -1);
      await next();
      seen = [before, routePath(c), c.req.param("id"), c.error?.status, matchedRoutes(c).length];
    }).get("/own/:id", (c) => c.text("own")).onError(() => assert.fail("onError was called"));
    const { send, typed } = siteOf(app);
    const after = async (pending) => (await pending.catch(() => {}), seen);
    // After `next()`, Hono 4 stays at the route that has responded, and Hono 5 returns to the middleware's route.
    const at = (path, id?) => "mount" in app ? [path, path, id] : [path, "/*", undefined];
    assert.deepEqual(await after(send("/orders/a%2Fb%25")), [...at("/orders/:id", "a/b%"), undefined, 2]);
    assert.deepEqual(await after(send("/orders/broken", { method: "HEAD" })), [
      ...at("/orders/:id", "broken"),
      "internal",
      2,
    ]);
    assert.deepEqual(await after(typed.get({ id: "lost" })), [...at("/orders/:id", "lost"), "not_found", 2]);
    assert.deepEqual(await after(typed.unrouted()), [...at("/shop/unrouted"), undefined, 2]);
    assert.deepEqual(await after(send("/own/7")), [...at("/own/:id", "7"), undefined, 3]);
    assert.deepEqual(await after(send("/nothing")), ["/*", "/*", undefined, undefined, 2]);
    assert.equal(app.router.name, Router.name);
  });
}

test("c.error has each error of a method, but none of a request that has missed it", async () => {
  @Service("orders")
  class Orders {
    @Method({ http: "GET /lost" })
    lost() {
      throw new MuonError("not_found", "lost");
    }
  }
  const seen = [];
  const app = new Hono().use(async (c, next) => {
    await next();
    seen.push([c.error?.status, matchedRoutes(c).at(-1).method]);
  });
  const { fetch } = edge(Orders, { web: defineWeb({ app }), log: SILENT });
  for (const method of ["GET", "PUT"]) {
    await (await fetch(new Request("http://localhost/lost", { method }))).text();
  }
  assert.deepEqual(seen, [["not_found", "ALL"], [undefined, "ALL"]]);
});

test("an application whose class has a basePath of its own gets no further route", async () => {
  const app = Object.assign(new Hono(), { basePath: () => assert.fail("basePath was called") });
  assert.equal((await siteOf(app).send("/orders/7")).status, 200);
});

test("getConnInfo knows the client, and believes only trusted proxies", async () => {
  const newApp = () =>
    new Hono().use("/orders/*", ipRestriction(getConnInfo, { allowList: ["192.0.2.7"] })).get("/who", (c) => {
      const { address, port } = connectionOnBun(c).remote;
      return c.json([getConnInfo(c).remote, address, typeof port, c.env.remoteAddr.hostname]);
    });
  const headers = { "x-forwarded-for": "198.51.100.1, 192.0.2.7" };
  for (const [trustedProxies, address, status] of [[0, "127.0.0.1", 403], [1, "192.0.2.7", 200]]) {
    await using door = await publicDoor([Shop], { web: defineWeb({ app: newApp(), trustedProxies }) });
    const who = [{ address, addressType: "IPv4" }, "127.0.0.1", "number", "127.0.0.1"];
    assert.deepEqual(JSON.parse((await door.send("GET /who", { headers })).text), who);
    assert.equal((await door.send("GET /orders/7", { headers })).status, status);
    // The gateway's own option replaces that of the site.
    const web = defineWeb({ app: newApp(), trustedProxies: 2 });
    await using gateway = await testGateway({ mesh: door.service, web, trustedProxies });
    const request = new Request("http://localhost/who", { headers });
    assert.deepEqual(await (await gateway.fetch(request, { peer: { address: "127.0.0.1:1" } })).json(), who);
  }
  assert.equal((await siteOf(newApp(), { trustedProxies: 0 }).send("/orders/7")).status, 403);
  const app = newApp().onError(({ message }, c) => c.text(message, 500));
  await using withoutSetting = await publicDoor([Shop], { web: defineWeb({ app }) });
  assert.match((await withoutSetting.send("GET /who", { headers })).text, /not known.*set trustedProxies/);
  assert.match((await withoutSetting.send("GET /who")).text, /not known.*set trustedProxies/);
  const unknown = siteOf(
    new Hono().get("/who", (c) => c.json([getConnInfo(c), c.env.requestIP(c.req.raw)])),
    { trustedProxies: 0 },
  );
  assert.deepEqual(await (await unknown.send("/who")).json(), [{ remote: {} }, null]);
});

test("the requests of a connection share what c.env says about it, and none can change that", async () => {
  const seen = [];
  const app = new Hono().get("/who", (c) => {
    const { peer, remoteAddr } = c.env;
    seen.push(remoteAddr);
    Reflect.set(peer, "address", "192.0.2.1:1");
    Reflect.set(remoteAddr, "hostname", "192.0.2.1");
    return c.text(`<${peer.address} ${remoteAddr.hostname}:${remoteAddr.port}>`);
  });
  await using door = await publicDoor([Shop], { web: defineWeb({ app, trustedProxies: 0 }) });
  const request = "GET /who HTTP/1.1\r\nhost: localhost\r\n";
  for (let connections = 1; connections <= 2; connections++) {
    const socket = connect(Number(door.address.split(":")[1]), "127.0.0.1");
    await once(socket, "connect");
    const own = `127.0.0.1:${socket.localPort}`;
    socket.write(`${request}\r\n${request}connection: close\r\n\r\n`);
    assert.deepEqual((await socket.toArray()).join("").match(/<.*?>/g), Array(2).fill(`<${own} ${own}>`));
    assert.equal(new Set(seen).size, connections);
  }
});

test("the URL has the scheme that trusted proxies report, unless forwardedProto is off", async () => {
  const schemeOf = async (options, told = "https") => {
    const web = defineWeb({
      app: new Hono().post("/url", async (c) => c.text(c.req.url + await c.req.text())),
      ...options,
    });
    const init = { method: "POST", headers: { "x-forwarded-proto": told }, body: "!" };
    const response = await edge(Shop, { web, log: SILENT }).fetch(
      new Request("http://localhost/url", init),
    );
    return (await response.text()).replace("://localhost/url!", "");
  };
  assert.equal(await schemeOf({ trustedProxies: 1 }), "https");
  assert.equal(await schemeOf({ trustedProxies: 2 }), "https");
  assert.equal(await schemeOf({ trustedProxies: 2 }, "http, https, http"), "https");
  assert.equal(await schemeOf({ trustedProxies: 1 }, "https, http"), "http");
  assert.equal(await schemeOf({}), "http");
  assert.equal(await schemeOf({ trustedProxies: 1, forwardedProto: false }), "http");
});

test("an edge that gets the c.env of a site still has its bindings", async () => {
  const inner = siteOf(new Hono().get("/page", (c) => c.text(c.env.COLOR)));
  const outer = siteOf(new Hono().get("/page", (c) => inner.fetch(c.req.raw, c.env)));
  assert.equal(
    await (await outer.fetch(new Request("http://localhost/page"), { COLOR: "red" })).text(),
    "red",
  );
});

test("prefix moves methods, typed calls and WebSockets, but no file", async () => {
  const routes = [];
  const app = new Hono().basePath("/api").use(async (c, next) => {
    if (!c.req.path.includes("/.well-known/")) routes.push(routePath(c, -1));
    return c.req.header("refuse") ? c.text("no", 403) : await next();
  });
  const handlers = [typedCalls, openApiDocument, staticFiles(folder)];
  await using site = await siteDoors([Shop], defineWeb({ app, prefix: "/api", expose: "shop", handlers }));
  await site.each(async ({ send, address }) => {
    const served = ["GET /api", "GET /api/orders/7", "POST /api/shop/unrouted", "GET /index.html"];
    const unserved = ["GET /api/", "GET /orders/7", "GET /apiorders/7", "POST /shop/unrouted", "PUT /notes"];
    for (const line of [...served, "GET /api/.well-known/muon/timeout"]) {
      assert.equal((await send(line)).status, 200, line);
    }
    for (const line of [...unserved, "GET /api/index.html"]) {
      assert.equal((await send(line)).status, 404, line);
    }
    assert.equal((await send("GET /")).text, "home");
    assert.equal((await send("PUT /api/notes")).status, 405);
    const { servers, paths } = JSON.parse((await send("GET /openapi.json")).text);
    assert.deepEqual([servers, "/orders/{id}" in paths], [[{ url: "./api" }], true]);
    const typed = createClient(ROUTES, { url: `http://${address}/api` });
    routes.length = 0;
    assert.deepEqual([await typed.home(), await typed.note({ text: "a" }), await typed.unrouted()], [
      "root",
      "a",
      "ran",
    ]);
    assert.deepEqual(routes, ["/api", "/api/notes", "/api/shop/unrouted"]);
    await assert.rejects(typed.home(undefined, { metadata: { refuse: "1" } }), {
      status: "permission_denied",
    });
    await assert.rejects(createClient("shop", { url: `http://${address}`, routes: true }).home(), {
      status: "not_found",
    });
  });
  for (const { address } of [site.doors.public, site.doors.api]) {
    assert.equal(await echoOver(`ws://${address}/api/chat`), '"HI"');
    await assert.rejects(echoOver(`ws://${address}/chat`));
  }
  const web = defineWeb({ prefix: "/api", expose: "shop", handlers });
  await using gateway = await testGateway({ mesh: site.doors.public.service, web });
  const unmoved = gateway.paths.filter((line) => !/ \/api(?:\/.|$)/.test(line));
  assert.deepEqual(unmoved, ["GET /openapi.json", `GET /* (files of ${folder})`, "GET /healthz"]);
  for (const prefix of ["api", "/api/", "/", "/:tenant", "/a/..", "/a b"]) {
    assert.throws(() => defineWeb({ prefix }), /"prefix" of defineWeb must be a path/, prefix);
  }
});

test("a basePath that leaves methods uncovered is a problem", async () => {
  const problemsOf = async (app, prefix) => {
    const problems = [];
    const log = {
      ...SILENT,
      child: () => log,
      error: (_, { problem }) => problems.push(problem),
    };
    await using own = await publicDoor([Shop]);
    await using _ = await testGateway({ mesh: own.service, web: defineWeb({ app, prefix }), log });
    return problems.join("\n");
  };
  const guarded = (base) => new Hono().basePath(base).use((_, next) => next());
  assert.match(await problemsOf(guarded("/api")), /basePath \/api .*prefix/);
  assert.match(await problemsOf(guarded("/api"), "/apis"), /basePath/);
  assert.equal(await problemsOf(guarded("/api"), "/api"), "");
  assert.equal(await problemsOf(guarded("/:version"), "/v1/shop"), "");
  assert.equal(await problemsOf(new Hono().basePath("/api").get("/own", (c) => c.text(""))), "");
  assert.equal(await problemsOf(new Hono().route("/api", guarded("/"))), "");
});
