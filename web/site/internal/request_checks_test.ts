// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { cors } from "hono/cors";
import { createService, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { publicDoor } from "../../../tests/support/entry_points.ts";
import { openGateway } from "../../gateway/gateway.ts";
import { withPaths } from "../../routing/handler.ts";
import { defineWeb, docsPage, openApiDocument, openRoute, staticFiles, typedCalls } from "../mod.ts";

@Service("shop")
class Shop {
  @Method({ http: "GET /items" })
  items() {}
  @Method({ http: "POST /items/:id" })
  put() {}
  @Method({ http: "POST /paid", crossSite: true })
  paid() {}
  @Method()
  inner() {}
}

const KEY = { authorization: "Bearer key" };
const FOREIGN = { "origin": "https://other.example", "sec-fetch-site": "cross-site" };
const PARTNER = { ...FOREIGN, origin: "https://partner.example" };
const NAVIGATION = { accept: "text/html" };
const PAGES = staticFiles(import.meta.dirname, { fallback: "open_route.ts" });
const PREFLIGHT = { "access-control-request-method": "POST" };

/** Serves an application at a gateway. `define` gets a route and a middleware that respond, and count their runs. */
async function siteWith(define, { hasKeys = false, web = {}, ...options } = {}) {
  const mesh = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Shop);
  await mesh.start();
  const [runs, authorized] = [[], []];
  const route = async (c) => (runs.push(c.req.method), c.text(`done${(await c.req.text()).length}`));
  const app = new Hono();
  define(app, route, (c, _next) => route(c));
  const authorize = ({ header, service }) => {
    authorized.push(service);
    if (header("authorization") !== KEY.authorization) throw new MuonError("unauthenticated", "no key");
    return { name: "partner" };
  };
  const gateway = await openGateway({
    mesh,
    web: defineWeb({ app, trustedProxies: 0, ...web }),
    authorize: hasKeys ? (request) => Promise.resolve().then(() => authorize(request)) : undefined,
    limits: { maxMessage: 1_024 },
    ...options,
  }, {});
  const send = (line, headers = {}, body = undefined) => {
    const [method, path] = line.split(" ");
    const request = new Request(`http://localhost${path}`, { method, headers, body, duplex: "half" });
    return gateway.fetch(request, { peer: { address: "192.0.2.1:1" } });
  };
  return {
    runs,
    authorized,
    send,
    async status(...request) {
      const response = await send(...request);
      await response.body?.cancel();
      return response.status;
    },
    async [Symbol.asyncDispose]() {
      await gateway[Symbol.asyncDispose]();
      await mesh.stop();
    },
  };
}

/** The ways in which an application can serve `/x`, behind the handlers in `before`. */
const FORMS = {
  "a route": (app, route, _, ...before) => app.on(["GET", "POST"], "/x", ...before, route),
  "a middleware that responds": (app, _, responder, ...before) => app.use("/x", ...before, responder),
  "a middleware before a route for all paths": (app, route, responder, ...before) =>
    app.use("/x", ...before, responder).on(["POST", "PUT"], "*", route),
  "a route of a sub-application": (app, route, _, ...before) =>
    app.route("/", new Hono().onError((_, c) => c.text("failed", 500)).all("/x", ...before, route)),
  "the page for unknown paths": (app, route, _, ...before) =>
    app.use("/x", (_, next) => next(), ...before).notFound(route),
};

const bodyOf = (size) => [{ "content-length": String(size) }, "a".repeat(size)];
const chunksOf = (
  size,
) => [{}, new Blob(["a".repeat(size - 1), "a"]).stream().pipeThrough(new TransformStream())];

for (const [form, define] of Object.entries(FORMS)) {
  test(`${form} takes no request of a foreign page, unless cors() allows it`, async () => {
    const allowed = cors({ origin: PARTNER.origin });
    await using site = await siteWith((app, ...handlers) => define(app.use(allowed), ...handlers));
    assert.equal(await site.status("POST /x", FOREIGN), 403);
    assert.equal(await site.status("POST /x", { "sec-fetch-site": "cross-site" }), 403);
    assert.equal(await site.status("GET /x", FOREIGN), 403);
    assert.deepEqual(site.runs, []);
    for (const headers of [{}, PARTNER, { origin: "http://localhost" }]) {
      assert.deepEqual([await site.status("POST /x", headers), await site.status("GET /x", headers)], [
        200,
        200,
      ]);
    }
    if (form === "the page for unknown paths") return;
    assert.equal(
      await site.status("GET /x", { "sec-fetch-site": "cross-site", "sec-fetch-dest": "image" }),
      200,
    );
  });

  test(`${form} needs a caller that authorize admits, and counts once for the rate`, async () => {
    const allowed = cors({ origin: PARTNER.origin });
    await using site = await siteWith((app, ...handlers) => define(app.use(allowed), ...handlers), {
      hasKeys: true,
      rate: "3/h",
    });
    const refusal = await site.send("POST /x", PARTNER);
    assert.deepEqual([refusal.status, refusal.headers.get("access-control-allow-origin") !== null], [
      401,
      true,
    ]);
    const withoutKey = await site.send("GET /x");
    assert.deepEqual([withoutKey.status, (await withoutKey.json()).detail], [401, "no key"]);
    assert.deepEqual(site.runs, []);
    const statuses = [];
    for (const verb of ["POST", "GET", "POST", "POST", "GET"]) {
      statuses.push(await site.status(`${verb} /x`, KEY));
    }
    assert.deepEqual(statuses, [200, 200, 200, 429, 429]);
    assert.deepEqual(site.authorized, Array(7).fill("muon.api"));
  });

  test(`${form} takes no body above maxMessage`, async () => {
    await using site = await siteWith(define);
    assert.equal(await site.status("POST /x", ...bodyOf(1_025)), 413);
    assert.deepEqual(site.runs, []);
    const refusal = await site.send("POST /x", ...chunksOf(1_025));
    assert.deepEqual([refusal.status, (await refusal.json()).status], [413, "resource_exhausted"]);
    for (const body of [bodyOf(1_024), chunksOf(1_024)]) {
      assert.equal(await site.status("POST /x", ...body), 200);
    }
  });

  test(`openRoute opens ${form} only to what it declares`, async () => {
    const declarations = [
      [{}, [403, 401, 413, 413]],
      [{ crossSite: true }, [200, 401, 413, 413]],
      [{ anonymous: true, maxMessage: undefined }, [403, 200, 413, 413]],
      [{ maxMessage: 2_000 }, [403, 401, 200, 413]],
    ];
    for (const [declaration, expected] of declarations) {
      await using site = await siteWith(
        (app, ...handlers) => define(app.post("/y", handlers[0]), ...handlers, openRoute(declaration)),
        { hasKeys: true },
      );
      const withBody = ([headers, body]) => site.status("POST /x", { ...KEY, ...headers }, body);
      const statuses = [await site.status("POST /x", { ...KEY, ...FOREIGN }), await site.status("POST /x")];
      assert.deepEqual(
        [...statuses, await withBody(bodyOf(2_000)), await withBody(chunksOf(2_001))],
        expected,
      );
      assert.equal(await site.status("POST /y"), 401);
    }
  });
}

test("a refusal has the site's format, and no middleware can add a key", async () => {
  const addKey = (c, next) => {
    if (c.req.query("key")) c.req.raw = new Request(c.req.raw, { headers: KEY });
    return next();
  };
  const errors = ({ httpStatus }) => ({ body: { refused: httpStatus } });
  await using site = await siteWith((app, route) => app.use(addKey).all("/x", route), {
    hasKeys: true,
    web: { errors },
  });
  assert.deepEqual(await (await site.send("GET /x")).json(), { refused: 401 });
  assert.deepEqual([await site.status("GET /x?key=1"), await site.status("POST /x?key=1")], [401, 401]);
  assert.deepEqual(site.runs, []);
});

test("a route takes the token's cookie, and a token in the query only where browsers can set no header", async () => {
  await using site = await siteWith((app, route) => app.get("/x", route), { hasKeys: true });
  assert.equal(await site.status("GET /x", { cookie: "__Host-muon-token=key" }), 200);
  assert.equal(await site.status("GET /x?access_token=key"), 401);
  assert.equal(await site.status("GET /x?access_token=key", { accept: "text/event-stream" }), 200);
  assert.equal(await site.status("GET /x?access_token=key", { upgrade: "websocket" }), 200);
});

test("a WebSocket is checked before a middleware can accept it", async () => {
  const handlers = [staticFiles(import.meta.dirname)];
  await using site = await siteWith((app, route, responder) => app.get("/x", responder, route), { handlers });
  assert.equal(await site.status("GET /x", { ...FOREIGN, upgrade: "websocket" }), 403);
  await using alone = await siteWith((app, _, responder) => app.get("/x", responder), { handlers });
  assert.equal(await alone.status("GET /x", { ...FOREIGN, upgrade: "websocket" }), 403);
  assert.deepEqual([site.runs, alone.runs], [[], []]);
});

test("probes, preflights and static files need no key, and do not count", async () => {
  await using site = await siteWith(
    (app, route) => app.use(cors()).on(["GET", "POST"], ["/healthz", "/readyz", "/x"], route),
    { hasKeys: true, rate: "1/h", handlers: [staticFiles(import.meta.dirname)] },
  );
  for (let round = 0; round < 2; round++) {
    for (const path of ["/healthz", "/readyz", "/request_checks.ts"]) {
      assert.equal(await site.status(`GET ${path}`), 200);
    }
    const preflight = await site.send("OPTIONS /x", { ...FOREIGN, ...PREFLIGHT });
    assert.deepEqual([preflight.status, preflight.headers.get("access-control-allow-origin")], [204, "*"]);
  }
  assert.equal(await site.status("POST /healthz"), 401);
});

test("a request that looks like a preflight runs no route for all HTTP methods, and gets no data without a key", async () => {
  const define = (app, route, responder) =>
    app.all("/all", route).use("/mounted", responder).options("/own", route)
      .all("/open", openRoute({ crossSite: true }), route);
  await using site = await siteWith(define, { hasKeys: true });
  assert.deepEqual([await site.status("OPTIONS /all", PREFLIGHT), await site.status("OPTIONS /all")], [
    204,
    401,
  ]);
  assert.equal(await site.status("POST /all", PREFLIGHT), 401);
  assert.deepEqual(site.runs, []);
  const mounted = await site.send("OPTIONS /mounted", PREFLIGHT);
  assert.deepEqual([mounted.status, await mounted.text(), mounted.headers.get("content-type")], [
    200,
    "",
    null,
  ]);
  await using open = await siteWith(define);
  for (const path of ["/own", "/open", "/mounted"]) {
    assert.equal(await (await open.send(`OPTIONS ${path}`, { ...FOREIGN, ...PREFLIGHT })).text(), "done0");
  }
});

test("methods and handlers admit their callers themselves, once, and openRoute does not open a method", async () => {
  const admitting = (line, start) =>
    withPaths([line], async ({ path, admit }) => {
      if (!path.startsWith(start)) return undefined;
      await admit("files");
      return { status: 204, headers: {}, body: null };
    });
  const handlers = [admitting("POST /hook", "/hook"), admitting("ALL /files/*", "/files/")];
  await using site = await siteWith(
    (app, route, responder) =>
      app.use(openRoute({ anonymous: true, crossSite: true })).use("/other/*", responder).put(
        "/files/own",
        route,
      ),
    { hasKeys: true, expose: "shop", handlers },
  );
  assert.equal(await site.status("GET /items"), 401);
  assert.equal(await site.status("POST /shop/inner", { ...KEY, ...FOREIGN }), 403);
  assert.equal(await site.status("POST /hook", KEY), 204);
  assert.equal(await site.status("PUT /files/a", { ...KEY, ...bodyOf(2_000)[0] }, bodyOf(2_000)[1]), 204);
  assert.deepEqual(site.authorized, ["shop", "files", "files"]);
  for (const line of ["PUT /files/own", "PUT /other/a", "PUT /hook", "POST /hook/a"]) {
    assert.equal(await site.status(line, ...bodyOf(2_000)), 413, line);
  }
});

test("a middleware that responds for a method, as a cache does, needs that method's caller", async () => {
  await using site = await siteWith((app, _, responder) => app.use(responder), {
    hasKeys: true,
    expose: "shop",
  });
  assert.deepEqual([await site.status("GET /items"), await site.status("GET /items", KEY)], [401, 200]);
  assert.equal(await site.status("POST /shop/inner", KEY), 200);
  assert.deepEqual(site.authorized, ["shop", "shop", "shop"]);
});

test("the OpenAPI document needs a key, unless it is opened", async () => {
  const options = { hasKeys: true, handlers: [openApiDocument] };
  await using site = await siteWith(() => {}, { ...options, web: { app: undefined } });
  assert.deepEqual([await site.status("GET /openapi.json"), await site.status("GET /openapi.json", KEY)], [
    401,
    200,
  ]);
  await using open = await siteWith(
    (app) => app.use("/openapi.json", openRoute({ anonymous: true })),
    options,
  );
  assert.equal(await open.status("GET /openapi.json"), 200);
});

test("a public port applies the checks, too", async () => {
  const app = new Hono().post("/x", async (c) => c.text(await c.req.text()));
  for (const server of [undefined, "native"]) {
    const web = defineWeb({ app, server, rate: "3/h", trustedProxies: 0 });
    await using door = await publicDoor([Shop], { web, limits: { maxMessage: 1_024 } });
    const statuses = [];
    for (
      const [headers, body] of [[FOREIGN], [{}, "a".repeat(1_025)], chunksOf(1_025), chunksOf(9), [], []]
    ) {
      const response = await fetch(`http://${door.address}/x`, {
        method: "POST",
        headers,
        body,
        duplex: "half",
      });
      await response.text();
      statuses.push(response.status);
    }
    assert.deepEqual(statuses, [403, 413, 413, 200, 200, 429], server);
  }
});

test("openRoute refuses options that would have no effect", () => {
  const wrong = [{ public: true }, { crossSite: "yes" }, { anonymous: 1 }, { maxMessage: "9" }, {
    maxMessage: NaN,
  }];
  for (const options of [...wrong, { maxMessage: -1 }]) assert.throws(() => openRoute(options), /openRoute/);
});

test("a route that takes one path of a method's route has its own checks", async () => {
  await using site = await siteWith((app, route) => app.post("/items/new", route), { hasKeys: true });
  assert.equal(await site.status("POST /items/new", { ...KEY, ...FOREIGN }), 403);
  assert.equal(await site.status("POST /items/new", { ...KEY, ...bodyOf(1_025)[0] }, bodyOf(1_025)[1]), 413);
  assert.equal(await site.status("POST /items/new", KEY), 200);
  assert.deepEqual([site.authorized, site.runs], [["muon.api"], ["POST"]]);
});

test("the preflight of a call by name needs no key, and a GET that nothing serves needs one", async () => {
  await using site = await siteWith((app) => app.use(cors()), { hasKeys: true, expose: "shop" });
  assert.equal(await site.status("OPTIONS /shop/inner", { ...FOREIGN, ...PREFLIGHT }), 204);
  assert.deepEqual(site.authorized, []);
  assert.deepEqual([await site.status("GET /nothing"), await site.status("GET /nothing", KEY)], [401, 404]);
});

test("declarations add up, and an option that is undefined takes nothing back", async () => {
  const declarations = [openRoute({ anonymous: true }), openRoute({ crossSite: true, anonymous: undefined })];
  await using site = await siteWith((app, route) => app.post("/x", ...declarations, route), {
    hasKeys: true,
  });
  assert.equal(await site.status("POST /x", FOREIGN), 200);
});

test("no middleware reads a body that is too large, and only a body without a length is counted", async () => {
  const seen = [];
  const note = async (c, next) => {
    await next();
    seen.push(c.res.status);
  };
  await using site = await siteWith((app, route) => app.use(note).post("/x", route));
  const refusal = await site.send("POST /x", ...bodyOf(1_025));
  assert.match((await refusal.json()).detail, /the input has 1025 bytes/);
  assert.deepEqual(seen, []);
  assert.match((await (await site.send("POST /x", ...chunksOf(1_025))).json()).detail, /more than 1024/);
  assert.deepEqual(seen, [413]);
  const bodies = [];
  await using direct = await siteWith((app) =>
    app.post("/x", (c) => (bodies.push(c.req.raw.body), c.text("")))
  );
  const body = chunksOf(9)[1];
  await direct.status("POST /x", { "content-length": "9" }, body);
  assert.equal(bodies[0], body);
});

test("a response that is withheld is canceled, and one that is sent is whole", async () => {
  const canceled = [];
  const endless = (c, _next) =>
    new Response(new ReadableStream({ cancel: () => void canceled.push(c.req.method) }), {
      headers: { "content-length": "9" },
    });
  const define = (app, _, responder) => app.use("/endless", endless).use("/x", responder);
  await using site = await siteWith(define, { hasKeys: true, handlers: [PAGES] });
  assert.equal(await site.status("GET /endless", NAVIGATION), 401);
  assert.equal((await site.send("OPTIONS /endless", PREFLIGHT)).headers.get("content-length"), null);
  assert.equal(await site.status("POST /endless", { ...KEY, ...FOREIGN }), 403);
  assert.deepEqual(canceled, ["GET", "OPTIONS", "OPTIONS"]);
  assert.equal(await (await site.send("GET /x", KEY)).text(), "done0");
});

test("the site's own page keeps its cookie behind a cors() for all origins", async () => {
  await using site = await siteWith((app, route) => app.use(cors()).post("/x", route), { hasKeys: true });
  const cookie = "__Host-muon-token=key";
  assert.equal(await site.status("POST /x", { origin: "http://localhost", cookie }), 200);
  assert.equal(await site.status("POST /x", { ...FOREIGN, cookie }), 403);
});

test("a page in the option cors keeps its cookie behind a cors() for all origins", async () => {
  const options = { hasKeys: true, web: { cors: [PARTNER.origin] } };
  await using site = await siteWith((app, route) => app.use(cors()).post("/x", route), options);
  assert.equal(await site.status("POST /x", { ...PARTNER, cookie: "__Host-muon-token=key" }), 200);
});

test("openRoute of a later route does not open an earlier route with the same path", async () => {
  await using site = await siteWith((app, route) =>
    app.post("/pay/refund", route)
      .post("/pay/:provider", openRoute({ anonymous: true, crossSite: true, maxMessage: 2_000 }), route), {
    hasKeys: true,
  });
  assert.equal(await site.status("POST /pay/refund"), 401);
  assert.equal(await site.status("POST /pay/refund", { ...KEY, ...FOREIGN }), 403);
  assert.equal(
    await site.status("POST /pay/refund", { ...KEY, "content-length": "1500" }, "x".repeat(1_500)),
    413,
  );
  assert.deepEqual(site.runs, []);
  assert.equal(await site.status("POST /pay/card", FOREIGN, "x".repeat(1_500)), 200);
});

test("the refusal of a foreign form and of a large body names openRoute", async () => {
  await using site = await siteWith((app, route) => app.post("/pay", route));
  assert.match(await (await site.send("POST /pay", FOREIGN)).text(), /openRoute\(\{ crossSite/);
  const large = await site.send("POST /pay", { "content-length": "1500" }, "x".repeat(1_500));
  assert.match(await large.text(), /openRoute\(\{ maxMessage/);
  const hidden = await (await site.send("POST /pay", { origin: "null" })).json();
  assert.match(hidden.detail, /Referrer-Policy "same-origin"$/);
});

test("the exemption of a file covers neither a route, nor a middleware, nor the page for unknown paths", async () => {
  const define = (app, route, responder) =>
    app.get("/conn_info.ts", route).use("/app_request.ts", responder).use("/x", responder).notFound(route);
  await using site = await siteWith(define, { hasKeys: true, handlers: [PAGES, docsPage, typedCalls] });
  for (const path of ["/open_route.ts", "/open_route.ts", "/docs", "/.well-known/muon/timeout"]) {
    assert.equal(await site.status(`GET ${path}`), 200, path);
  }
  assert.equal(await site.status("GET /any/page", NAVIGATION), 200);
  assert.deepEqual(site.authorized, []);
  for (
    const request of [["GET /conn_info.ts"], ["GET /x"], ["GET /a//b", NAVIGATION], ["POST /app_request.ts"]]
  ) {
    assert.equal(await site.status(...request), 401, request[0]);
  }
  assert.equal(await site.status("GET /app_request.ts", { upgrade: "websocket" }), 401);
  assert.deepEqual(site.runs, []);
  assert.deepEqual([await site.status("GET /app_request.ts"), await site.status("GET /x", NAVIGATION)], [
    401,
    401,
  ]);
  assert.equal(await site.status("GET /x", { ...NAVIGATION, ...KEY }), 200);
});

test("a cors() for one HTTP method is asked, without the credentials of the request", async () => {
  const cookies = [];
  const allowed = cors({
    origin: (_, c) => (cookies.push(c.req.header("cookie")), PARTNER.origin),
    credentials: true,
  });
  const define = (app, route) =>
    app.on(["GET", "POST"], "/x", allowed, route).get("/items", allowed).get("/open_route.ts", allowed);
  await using site = await siteWith(define, { handlers: [PAGES] });
  for (const line of ["GET /x", "HEAD /x", "POST /x", "GET /items", "GET /open_route.ts"]) {
    cookies.length = 0;
    assert.equal(await site.status(line, { ...FOREIGN, cookie: "a=1" }), 403, line);
    assert.ok(await site.status(line, { ...PARTNER, cookie: "a=1" }) < 300, line);
    assert.deepEqual(cookies, [undefined, undefined, "a=1"]);
  }
  assert.deepEqual(site.runs, ["GET", "HEAD", "POST"]);
});

test("the list of routes needs the caller of the method that is asked for, also without an application", async () => {
  const list = "GET /.well-known/muon/routes?service=shop";
  for (const web of [{}, { app: undefined }]) {
    await using site = await siteWith(() => {}, { hasKeys: true, handlers: [typedCalls], web });
    assert.equal(await site.status(list), 401);
    assert.deepEqual([await site.status(list, KEY), await site.status(`${list}&method=items`, KEY)], [
      200,
      200,
    ]);
    assert.deepEqual(site.authorized, ["shop", "shop", "shop"]);
  }
  const open = (app) => app.use("/.well-known/*", openRoute({ anonymous: true }));
  await using site = await siteWith(open, { hasKeys: true, handlers: [typedCalls] });
  assert.equal(await site.status(list), 200);
});

test("a request that is led to another method needs that method's permission, and counts once", async () => {
  const define = (app) =>
    app.get("/alias", (c) => app.request("/items", { headers: c.req.raw.headers }, c.env))
      .use(
        "/items/:id",
        (c, next) => (c.req.raw = new Request("http://localhost/shop/inner", c.req.raw), next()),
      );
  const methods = [];
  const authorize = ({ service, method }) => (methods.push(`${service}.${method}`), { name: "partner" });
  await using site = await siteWith(define, { authorize, rate: "3/h", expose: "shop" });
  const statuses = [];
  for (const line of ["GET /alias", "POST /items/1", "GET /items", "GET /items"]) {
    statuses.push(await site.status(line));
  }
  assert.deepEqual(statuses, [204, 204, 204, 429]);
  assert.deepEqual(methods, [
    "muon.api.",
    "shop.items",
    "shop.put",
    "shop.inner",
    "shop.items",
    "shop.items",
  ]);
});

test("neither a file's nor a preflight's exemption covers the request for a method", async () => {
  const options = { hasKeys: true, expose: "shop", handlers: [PAGES] };
  await using site = await siteWith((app, _, responder) => app.use(responder), options);
  assert.equal(await site.status("GET /items", NAVIGATION), 401);
  assert.equal(await site.status("OPTIONS /shop/inner"), 401);
  assert.deepEqual([site.runs, site.authorized], [[], ["shop", "muon.api"]]);
});

test("the page for unknown paths gets a preflight only with crossSite, and never a method's request", async () => {
  const preflight = { ...FOREIGN, ...PREFLIGHT };
  await using site = await siteWith((app, route) => app.notFound(route));
  assert.equal(await site.status("OPTIONS /x", preflight), 403);
  await using open = await siteWith((app, route) => app.use(openRoute({ crossSite: true })).notFound(route));
  assert.deepEqual(
    [await open.status("OPTIONS /paid", preflight), await open.status("POST /paid", FOREIGN)],
    [204, 204],
  );
  assert.deepEqual([site.runs, open.runs], [[], []]);
  assert.equal(await open.status("OPTIONS /x", preflight), 200);
  const refusal = await open.send("POST /items/1", FOREIGN);
  assert.doesNotMatch(`${refusal.status} ${await refusal.text()}`, /^2|openRoute/);
});
