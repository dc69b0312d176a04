/** The Hono application of `web` covers methods, however they are called. */
// test: heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Hono } from "hono";
import { basicAuth } from "hono/basic-auth";
import { bodyLimit } from "hono/body-limit";
import { compress } from "hono/compress";
import { contextStorage, getContext } from "hono/context-storage";
import { setCookie } from "hono/cookie";
import { cors } from "hono/cors";
import { etag } from "hono/etag";
import { secureHeaders } from "hono/secure-headers";
import { WebSocket } from "ws";
import { z } from "zod";
import { edge } from "../../edge/mod.ts";
import { type Context, createService, Method, Service, SILENT } from "../../mod.ts";
import { cached, once as onlyOnce } from "../../os/mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { createClient } from "../../web/client/mod.ts";
import { rpc } from "../../web/gateway/mod.ts";
import { defineWeb, typedCalls } from "../../web/site/mod.ts";
import { IN_PROCESS, publicDoor, siteDoors } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";

const ran = [];
const openFeeds = new Map();

@Service("shop")
class Shop {
  @Method({ input: z.any(), output: z.string(), http: "POST /admin/wipe" })
  wipe() {
    ran.push("wipe");
    return "wiped";
  }

  @Method({
    input: z.object({
      org: z.string(),
      to: z.object({ org: z.string(), name: z.string() }).partial().optional(),
    }),
    output: z.string(),
    http: "DELETE /members",
  })
  remove({ org }) {
    return org;
  }

  @Method({ output: z.int(), http: "GET /count" })
  async *count() {
    yield* [1, 2];
  }

  @Method({ output: z.string() })
  unrouted() {
    ran.push("unrouted");
    return "ran";
  }

  @Method({ input: z.looseObject({ id: z.string() }), output: z.any(), http: "GET /users/:id" })
  user(input) {
    return input;
  }

  @Method({ output: z.any(), http: "GET /users/me" })
  me(_, ctx: Context) {
    ctx.setHeader({ "set-cookie": "method=1" });
    return { user: ctx.metadata.get("user") };
  }

  @Method({
    input: z.object({ data: z.instanceof(Uint8Array), n: z.int().optional() }),
    output: z.array(z.int()),
    http: "POST /hook",
    body: "data",
  })
  hook({ data }) {
    return [...data];
  }

  @Method({ output: z.string(), http: "GET /admin/feed" })
  async *feed(_, { signal, metadata }: Context) {
    openFeeds.set(signal, metadata.get("how"));
    yield "first";
    if (!signal.aborted) await once(signal, "abort");
    ran.push("feed ended");
  }

  @Method({ input: z.string(), output: z.string(), kind: "bidi", http: "POST /admin/chat" })
  async *chat(lines) {
    try {
      for await (const line of lines) {
        if (line === "crash") throw new Error("secret");
        yield line.toUpperCase();
      }
    } catch (error) {
      ran.push("chat broke");
      throw error;
    }
  }
}

const PASSWORD = { authorization: `Basic ${btoa("admin:tea")}` };
const guard = () => basicAuth({ username: "admin", password: "tea" });
const TAGGED = { "content-type": "application/vnd.muon.tagged" };
const JSON_TYPE = { "content-type": "application/json" };
const serve = (app, more = {}) => siteDoors([Shop], defineWeb({ app, handlers: [typedCalls], ...more }));
const withSockets = ({ doors }) =>
  [doors.public, doors.api, doors.native ?? [], doors.nativeApi ?? []].flat();
const clientAt = ({ address }, metadata = {}) =>
  createClient("shop", { url: `http://${address}`, metadata, routes: true });

test("no other path, name or handler leads around a guard", async () => {
  const app = new Hono().use("/admin/*", guard()).use("/shop/unrouted", guard());
  const files = ({ path }) =>
    path.endsWith("/file") ? { status: 200, headers: {}, body: "secret" } : undefined;
  await using site = await serve(app, {
    expose: "shop",
    handlers: [typedCalls, rpc, files],
  });
  await site.each(async (door) => {
    ran.length = 0;
    const paths = [
      ...["/admin/wipe", "/%61dmin/wipe", "/x/../admin/wipe", "/x/%2e%2e/admin/wipe", "//admin/file", "/rpc"],
      ...["/shop/wipe", "/shop/Shop.Wipe", "/shop.Shop/Wipe", "/shop/unrouted", "/shop/Shop.Unrouted"],
    ];
    for (const path of paths) {
      for (const headers of [JSON_TYPE, TAGGED, { ...JSON_TYPE, "muon-edge-proof": "x" }]) {
        const { status } = await door.send(`POST ${path}`, {
          headers,
          body: '{"service":"shop","method":"wipe"}',
        });
        assert.ok([401, 403, 404].includes(status), `${path} ${status}`);
      }
    }
    await assert.rejects(clientAt(door).wipe(), {
      status: "unauthenticated",
      detail: "Unauthorized",
      notProcessed: true,
    });
    assert.deepEqual(ran, []);
    assert.equal((await door.send("POST /admin/wipe", { headers: PASSWORD })).text, '"wiped"');
    assert.equal((await door.send("POST /shop/unrouted", { headers: PASSWORD })).text, '"ran"');
    assert.equal(await clientAt(door, PASSWORD).wipe(), "wiped");
    assert.equal(await clientAt(door, PASSWORD).unrouted(), "ran");
  });
});

test("a guard holds where the server leaves dots in the URL", async () => {
  const app = edge(Shop, { web: defineWeb({ app: new Hono().use("/admin/*", guard()) }), log: SILENT });
  const request = new Request("http://localhost/", { method: "POST" });
  Object.defineProperty(request, "url", { value: "http://localhost/x/../admin/wipe" });
  assert.equal((await app.fetch(request)).status, 401);
});

test("middleware sees a typed call once, as a request to its route", async () => {
  const seen = [];
  const app = new Hono().use(async (c, next) => {
    if (!c.req.path.startsWith("/.well-known/")) {
      seen.push(`${c.req.method} ${c.req.url.replace(/^http:..[^/]+/, "")} ${await c.req.text()}`);
    }
    await next();
  }).get("/users/:id", (c, next) => c.req.param("id") === "boss" ? c.text("not yours", 403) : next());
  await using site = await serve(app);
  await site.each(async (door) => {
    const shop = clientAt(door);
    const input = { id: "a/b", at: new Date(0), tags: ["x", { y: 1 }] };
    seen.length = 0;
    assert.deepEqual(await shop.user(input), input);
    await shop.wipe({ all: true });
    await shop.hook({ data: Uint8Array.of(65), n: 1 });
    assert.deepEqual(seen, [
      "GET /users/a%2Fb?at=1970-01-01T00%3A00%3A00.000Z&tags=x&tags=%7B%22y%22%3A1%7D ",
      'POST /admin/wipe {"all":true}',
      "POST /hook?n=1 A",
    ]);
    await assert.rejects(shop.user({ id: "boss" }), { status: "permission_denied", detail: "not yours" });
    for (const id of ["me", "..", ".", "", undefined, null, ["boss"]]) {
      await assert.rejects(shop.user({ id }), { status: "invalid_argument" }, String(id));
    }
  });
});

test("headers, cookies and values of a middleware are added, and a client cannot forge the values", async () => {
  const app = new Hono().use(secureHeaders(), cors({ origin: "https://app.example" }), (c, next) => {
    setCookie(c, "middleware", "1");
    c.header("vary", "accept-language");
    c.header("x-env", `${typeof c.env.peer.address} ${c.env.stopping.aborted}`);
    c.set("user", c.req.query("login"));
    return next();
  });
  await using site = await serve(app, { metadata: { User: (c) => c.get("user") } });
  await site.each(async (door) => {
    const { headers, text } = await door.send("GET /users/me?login=Zo%C3%AB", { headers: { user: "boss" } });
    assert.equal(text, '{"user":"Zoë"}');
    assert.deepEqual(headers.getSetCookie(), ["middleware=1; Path=/", "method=1"]);
    assert.equal(headers.get("x-frame-options"), "SAMEORIGIN");
    assert.match(headers.get("vary"), /accept-language.*authorization/);
    assert.equal(headers.get("x-env"), "string false");
    assert.equal((await door.send("GET /users/me", { headers: { user: "boss" } })).text, "{}");
  });
});

test("Hono's cors allows a page, and cookies only with credentials", async () => {
  const origin = "https://app.example";
  const app = new Hono().use("/admin/*", cors({ origin, credentials: true })).use("/hook", cors({ origin }));
  await using site = await serve(app);
  await site.each(async (door) => {
    const post = async (path, headers) => (await door.send(`POST ${path}`, { headers })).status;
    assert.equal(await post("/admin/wipe", { origin, cookie: "a=1" }), 200);
    assert.equal(await post("/admin/wipe", { origin: "https://evil.example" }), 403);
    assert.equal(await post("/hook", { origin }), 200);
    assert.equal(await post("/hook", { origin, cookie: "a=1" }), 403);
    const asked = await door.send("OPTIONS /admin/wipe", {
      headers: { origin, "access-control-request-method": "POST" },
    });
    assert.equal(asked.headers.get("access-control-allow-origin"), origin);
  });
});

test("a method gets the exact bytes that a middleware has read", async () => {
  const app = new Hono().use(bodyLimit({ maxSize: 5 }), async (c, next) => {
    await c.req.text();
    await next();
  });
  await using site = await serve(app);
  await site.each(async (door) => {
    assert.equal((await door.send("POST /hook", { body: Uint8Array.of(255, 0) })).text, "[255,0]");
    assert.equal((await door.send("POST /hook", { body: "too long" })).status, 413);
    await assert.rejects(clientAt(door).hook({ data: new Uint8Array(6) }), { status: "resource_exhausted" });
  });
});

test("a body that other code has read is not the client's fault", async () => {
  const request = new Request("http://localhost/hook", { method: "POST", body: "a" });
  await request.text();
  const response = await edge(Shop, { web: defineWeb(), log: SILENT }).fetch(request);
  assert.match(`${response.status} ${await response.text()}`, /^500 .*a middleware has read the body/);
});

test("a stream passes the middleware at once, and ends when its client leaves", async () => {
  await using site = await serve(new Hono().use(compress(), guard()));
  await site.each(async (door) => {
    ran.length = 0;
    assert.equal(
      (await door.send("GET /admin/feed", { headers: { accept: "text/event-stream" } })).status,
      401,
    );
    for await (const item of clientAt(door, PASSWORD).feed()) {
      assert.equal(item, "first");
      break;
    }
    await until(() => ran.includes("feed ended"));
  });
});

test("a WebSocket passes the middleware of its route", async () => {
  await using site = await serve(new Hono().post("/admin/chat", guard()), { expose: "shop" });
  const upgrade = { connection: "upgrade", upgrade: "websocket" };
  for (const door of withSockets(site)) {
    const status = async (path, more) =>
      (await door.send(`GET ${path}`, { headers: { ...upgrade, ...more } })).status;
    assert.equal(await status("/admin/chat"), 401);
    assert.equal(await status("/shop/chat"), 404);
    assert.equal(await status("/admin/chat", { ...PASSWORD, origin: "https://evil.example" }), 403);
    const talk = async (last) => {
      const socket = new WebSocket(`ws://${door.address}/admin/chat`, "json", { headers: PASSWORD });
      const messages = [];
      socket.on("open", () => socket.send('"hi"')).on("message", (data) => {
        if (messages.push(String(data)) > 1) return;
        if (last === undefined) socket.close();
        else socket.send(last);
      });
      const [code] = await once(socket, "close");
      return `${messages} ${code}`;
    };
    ran.length = 0;
    assert.equal(await talk(""), '"HI" 1000');
    await talk(undefined);
    await until(() => ran.includes("chat broke"));
    assert.match(await talk('"crash"'), /^"HI",\{"error".*"internal error".* 1011$/);
  }
});

test("the application keeps its routes, its base path and its notFound", async () => {
  const app = new Hono().basePath("/api").post("/auth/*", (c) => c.text("own")).notFound((c) =>
    c.text("lost", 404)
  );
  await using site = await serve(app, { cors: ["https://app.example"] });
  await site.each(async (door) => {
    const from = (origin) => door.send("POST /api/auth/in", { headers: { origin } });
    assert.equal(
      (await from("https://app.example")).headers.get("access-control-allow-origin"),
      "https://app.example",
    );
    const foreign = await from("https://provider.example");
    assert.deepEqual([foreign.status, foreign.headers.get("access-control-allow-origin")], [403, null]);
    assert.equal((await door.send("POST /api/auth/in", { headers: { host: "evil.example" } })).status, 403);
    assert.equal((await door.send("GET /users/me")).status, 200);
    assert.equal((await door.send("GET /nothing")).text, "lost");
  });
});

test("the page of notFound gets the headers of the middleware, and keeps its own", async () => {
  const headers = { "content-type": "text/html", "cache-control": "no-store", "set-cookie": "page=1" };
  const pages = {
    "/rendered": () => new Response("<p>", { headers }),
    "/helper": (c) => c.body("<p>", { headers }),
    "/immutable": () => Response.redirect("https://shop.example/", 302),
    "/failed": () => Promise.reject(new Error("no template")),
  };
  const app = new Hono()
    .use((c, next) => {
      c.header("x-frame-options", "DENY");
      c.header("cache-control", "max-age=60");
      setCookie(c, "csrf", "1");
      return next();
    })
    .notFound((c) => pages[c.req.path](c))
    .onError(() => new Response("sorry", { status: 500 }));
  await using site = await serve(app);
  await site.each(async (door) => {
    const seen = async (path) => {
      const { status, text, headers } = await door.send(`GET ${path}`);
      assert.equal(headers.get("x-frame-options"), "DENY", path);
      return [status, text, headers.get("cache-control"), headers.getSetCookie()];
    };
    for (const path of ["/rendered", "/helper"]) {
      assert.deepEqual(await seen(path), [200, "<p>", "no-store", ["csrf=1; Path=/", "page=1"]]);
    }
    assert.deepEqual(await seen("/immutable"), [302, "", "max-age=60", ["csrf=1; Path=/"]]);
    assert.deepEqual(await seen("/failed"), [500, "sorry", "max-age=60", ["csrf=1; Path=/"]]);
  });
});

test("a middleware that would never run fails the start", async () => {
  const app = new Hono();
  const web = defineWeb({ app });
  app.use("/admin/*", guard());
  await assert.rejects(publicDoor([Shop], { web }), /ALL \/admin\/\* would never run/);
});

test("the error of a middleware reaches onError", async () => {
  const errors = [];
  const web = defineWeb({ app: new Hono().use(() => Promise.reject(new Error("broken"))) });
  await using door = await publicDoor([Shop], { web, onError: ({ message }) => errors.push(message) });
  assert.equal((await door.send("GET /users/me")).status, 500);
  assert.deepEqual(errors, ["broken"]);
});

test("stored responses keep callers apart whom only the middleware knows", async () => {
  @Service("pages")
  class Pages {
    @Method({
      output: z.string(),
      http: "GET /home",
      interceptors: [cached({ ttl: 60_000, by: () => getContext().req.header("host") })],
    })
    home() {
      return getContext().req.header("host");
    }

    @Method({
      output: z.string(),
      http: "POST /order",
      interceptors: [onlyOnce({ compare: () => getContext().req.header("x-tenant") })],
    })
    order() {
      return getContext().req.header("x-tenant");
    }
  }
  const web = defineWeb({ hosts: ["*.shop.example"], app: new Hono().use(contextStorage()) });
  await using door = await publicDoor([Pages], { web });
  for (const host of ["a.shop.example", "b.shop.example"]) {
    assert.equal((await door.send("GET /home", { headers: { host } })).text, `"${host}"`);
  }
  const order = (tenant) =>
    door.send("POST /order", { headers: { "x-tenant": tenant, "idempotency-key": "1" } });
  assert.equal((await order("a")).text, '"a"');
  assert.notEqual((await order("b")).text, '"a"');
});

test("a middleware of service.app that looks like the guard of a method's route fails the start", async () => {
  const start = async (app) => {
    await using service = createService(IN_PROCESS).handle(Shop).app(app);
    await service.start();
  };
  await assert.rejects(
    start((app) => app.use("/admin/*", guard())),
    /middleware on \/admin\/\* of service.app does not run for the route POST \/admin\/wipe .* app of web/,
  );
  await assert.rejects(start(new Hono().post("/hook", guard())), /route POST \/hook/);
  await start((app) => app.use("/metrics/*", guard()).get("*", (c) => c.text("page")));
});

test("a stream whose response a middleware discards is canceled", async () => {
  let late;
  const app = new Hono().use(async (c, next) => {
    const how = c.req.header("how");
    if (how === "late") return late = next, c.text("too slow", 504);
    await next();
    if (how === "throw") throw new Error("broken");
    const piped = how === "replace" ? undefined : c.res.body.pipeThrough(new TransformStream());
    c.res = new Response(how === "keep" ? piped : how === "empty" ? null : "other");
  });
  await using site = await serve(app);
  await site.each(async (door) => {
    for (const how of ["throw", "replace", "locked", "empty", "late", "keep"]) {
      openFeeds.clear();
      const leave = new AbortController();
      const response = await fetch(`http://${door.address}/admin/feed`, {
        headers: { how },
        signal: leave.signal,
      });
      if (how === "keep") {
        assert.match(Buffer.from((await response.body.getReader().read()).value).toString(), /first/);
        // A gateway's late call may reach the service only now.
        const kept = [...openFeeds].filter(([, of]) => of === how);
        assert.deepEqual(kept.map(([{ aborted }]) => aborted), [false]);
        leave.abort();
      } else await response.text();
      if (how === "late") await late();
      await until(() => [...openFeeds.keys()].every(({ aborted }) => aborted));
    }
  });
});

test("the URL cannot replace a field of the body that a middleware has checked", async () => {
  await using site = await serve(new Hono());
  await site.each(async (door) => {
    const send = (query) =>
      fetch(`http://${door.address}/members?${query}`, {
        method: "DELETE",
        headers: JSON_TYPE,
        body: '{"org":"mine","to":{"org":"mine"}}',
      });
    for (const query of ["org=other", "to[org]=other"]) {
      assert.match(await (await send(query)).text(), /"code":400.*org has two values/);
    }
    for (const query of ["org=mine", "page=2", "to[name]=ada"]) assert.equal((await send(query)).status, 200);
  });
});

test("a guard on the query of a DELETE sees the fields of a typed call", async () => {
  await using site = await serve(
    new Hono().use("/members", (c, next) => c.req.query("org") === "mine" ? next() : c.text("no", 403)),
  );
  await site.each(async (door) => {
    await assert.rejects(clientAt(door).remove({ org: "other" }), { status: "permission_denied" });
    assert.equal(await clientAt(door).remove({ org: "mine" }), "mine");
  });
});

test("the preflight of a page in cors needs no password, and its request does", async () => {
  const origin = "https://app.example";
  await using site = await serve(new Hono().use(guard()), { cors: [origin] });
  await site.each(async (door) => {
    const headers = {
      origin,
      "access-control-request-method": "POST",
      "access-control-request-headers": "authorization",
    };
    for (const path of ["/admin/wipe", "/shop/wipe"]) {
      const preflight = await door.send(`OPTIONS ${path}`, { headers });
      assert.equal(preflight.status, 204);
      assert.equal((await door.send(`POST ${path}`, { headers })).status, 401);
      assert.equal((await door.send(`OPTIONS ${path}`, { headers: { origin } })).status, 401);
    }
  });
});

test("app.request reaches a method with c.env, and says so without it", async () => {
  const app = new Hono();
  app.get("/page", (c) => app.request("/users/7", {}, c.env));
  await using site = await serve(app);
  await site.each(async (door) => assert.equal((await door.send("GET /page")).text, '{"id":"7"}'));
  assert.match(await (await app.request("/users/7")).text(), /c\.env/);
});

test("the error of a handler is logged, and stays inside", async () => {
  const errors = [];
  const log = { ...SILENT, error: (_, { error }) => errors.push(error.message) };
  const web = defineWeb({ handlers: [() => Promise.reject(new Error("secret"))] });
  await using own = await publicDoor([Shop]);
  await using gateway = await testGateway({ mesh: own.service, web, log });
  assert.match(await (await gateway.fetch(new Request("http://localhost/"))).text(), /internal error/);
  assert.deepEqual(errors, ["secret"]);
});

test("a stream that ends arrives whole, also through a middleware that reads it", async () => {
  await using site = await serve(new Hono().use(etag()));
  await site.each(async (door) =>
    assert.deepEqual(await Array.fromAsync(await clientAt(door).count()), [1, 2])
  );
});

test("a refusal after the method says that the method has run, and opens no WebSocket", async () => {
  await using site = await serve(new Hono().use(async (c, next) => {
    await next();
    c.res = c.text("no", 403);
  }));
  await site.each(async (door) => {
    await assert.rejects(clientAt(door).wipe(), { status: "permission_denied", notProcessed: false });
  });
  for (const { address } of withSockets(site)) {
    await assert.rejects(once(new WebSocket(`ws://${address}/admin/chat`), "open"));
  }
});

test("a replaced response has no header of the method, also with a Response that shares its headers", async () => {
  @Service("reports")
  class Reports {
    @Method({ http: "GET /report" })
    report(_, ctx: Context) {
      ctx.setHeader({ "x-paid": "yes" });
    }
  }
  const app = new Hono().use(async (c, next) => {
    await next();
    c.res = undefined;
    c.res = c.text("used up", 402);
  });
  const site = edge(Reports, { web: defineWeb({ app }), log: SILENT });
  const original = Response;
  // As that of @hono/node-server.
  globalThis.Response = class extends original {
    constructor(body, init) {
      super(body, init);
      if (init?.headers instanceof Headers) Object.defineProperty(this, "headers", { value: init.headers });
    }
  };
  try {
    const response = await site.fetch(new Request("http://localhost/report"));
    assert.deepEqual([response.status, response.headers.get("x-paid")], [402, null]);
  } finally {
    globalThis.Response = original;
  }
});

test("a method's headers are complete when its Response is created, as @hono/node-server 1 needs them", async () => {
  const site = edge(Shop, { web: defineWeb({ app: new Hono() }), log: SILENT });
  const original = Response;
  globalThis.Response = class extends original {
    constructor(body, init) {
      super(body, init);
      this.sent = new Headers(init?.headers);
    }
  };
  try {
    const { sent } = await site.fetch(new Request("http://localhost/users/me"));
    assert.deepEqual([sent.get("content-type"), sent.get("set-cookie")], ["application/json", "method=1"]);
  } finally {
    globalThis.Response = original;
  }
});

test("a middleware among the handlers is refused", () => {
  assert.throws(() => defineWeb({ handlers: [cors()] }), /middleware belongs in "app"/);
});

test("a server that writes into the headers that it was given, as @hono/node-server 1 does, changes no later response", async () => {
  @Service("reader")
  class Reader {
    @Method({ http: "POST /read" })
    read() {
      return "text";
    }
  }
  const site = edge(Reader, { web: defineWeb(), log: SILENT });
  const post = () => site.fetch(new Request("http://localhost/read", { method: "POST" }));
  const original = Response;
  globalThis.Response = class extends original {
    constructor(body, init) {
      super(body, init);
      init.headers["Content-Length"] = "1";
    }
  };
  try {
    assert.equal((await post()).status, 200);
  } finally {
    globalThis.Response = original;
  }
  assert.equal((await post()).headers.get("content-length"), null);
});
