import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { createService, jsonLogger, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { testGateway } from "../../tests/support/gateway.ts";
import { rpc } from "../handlers/rpc.ts";
import { defineWeb, openRoute } from "./mod.ts";

@Service("staff")
class Staff {
  @Method({ http: "GET /admin/users/:id" })
  user() {}
  @Method({ http: "GET /terms" })
  terms() {}
  @Method()
  report() {}
}

const guard = (_, next) => next();
const page = (c) => c.text("page");

async function start(options, classes = [Staff]) {
  const web = defineWeb(options);
  await using service = createService({
    ...inMemory({ isolated: true }),
    log: SILENT,
    web,
    publicAddress: "127.0.0.1:0",
  });
  for (const served of classes) service.handle(served);
  return await service.start().then(() => "started", ({ message }) => message);
}

const WRONG_SITES = [
  [
    /past the middleware on \/admin\/:kind\{/,
    { prefix: "/api" },
    (app) => app.use("/admin/:kind{[a-z]+}/:id{[0-9]+}", guard),
  ],
  [/prefix has moved/, { prefix: "/api" }, (app) => app.use("/admin/:rest{.+}", guard)],
  [
    /prefix has moved GET \/api\/admin\/users\/:id of staff.user past/,
    { prefix: "/api" },
    (app) => app.use("/admin/*", guard),
  ],
  [/prefix has moved/, { prefix: "/api" }, (app) => app.use("/admin/users/root", guard)],
  [/prefix has moved/, { prefix: "/api" }, (app) => app.get("/admin/users/:id{[0-9]+}", guard)],
  [/prefix has moved/, { prefix: "/api" }, (app) => app.use("/admin/*", page)],
  [/prefix has moved/, { prefix: "/api" }, (app) => app.use("/admin/*", guard).use((_, next) => next())],
  [
    /staff.user is not below the basePath \/api/,
    {},
    (app) => app.basePath("/api").use("/admin/*", guard).get("/a", page),
  ],
  [
    /middleware on \/staff\/\* matches only the name of GET \/admin/,
    { expose: "staff" },
    (app) => app.use("/staff/*", guard),
  ],
  [/route \/\* of the app hides GET \/terms/, {}, (app) => app.get("*", page)],
  [/route \/:page of the app hides GET \/terms/, {}, (app) => app.get("/:page", page)],
  [/hides GET \/terms/, {}, (app) => app.get("/:page{[a-z]+}", page)],
  [/hides GET \/admin/, {}, (app) => app.get("/admin/users/:name", page)],
  [/hides GET \/terms/, {}, (app) => app.route("/", new Hono().onError(page).get("/terms", page))],
  [/hides POST \/staff\/report/, { expose: "staff" }, (app) => app.post("*", page)],
  [/openRoute has no effect on GET \/terms/, {}, (app) => app.use("/terms", openRoute({ anonymous: true }))],
  [/prefix has moved/, { prefix: "/api" }, (app) => app.get("/terms", guard).post("/terms", page)],
  [/prefix has moved/, { prefix: "/api" }, (app) => app.use("/terms", guard).get("/terms", page)],
  [/exclusion !staff.repor in expose/, { expose: "staff,!staff.repor" }, (app) => app],
];

const RIGHT_SITES = [
  [{ prefix: "/api" }, (app) => app.get("/admin/users/:id", guard, page)],
  [{}, (app) => app.use(openRoute({ maxMessage: 1 })).post("/terms", openRoute({ crossSite: true }), page)],
  [{}, (app) => app.use("/terms", openRoute({ crossSite: true })).post("/terms", page)],
  [{ prefix: "/api" }, (app) => app.use("/api/admin/*", guard).get("/terms", page)],
  [{ prefix: "/api" }, (app) => app.use("/admin/*", guard).use("/api/admin/*", (_, next) => next())],
  [{ prefix: "/api" }, (app) => app.use("/admin/*", guard).use("/api/admin/users/*", guard)],
  [{ prefix: "/api" }, (app) => app.basePath("/api").use("/admin/*", guard)],
  [{}, (app) => app.basePath("/api").get("/page", page)],
  [{ expose: "staff" }, (app) => app.use(guard).use("/staff/report", guard).notFound(page)],
  [{}, (app) => app.get("/admin/users/me", page).get("/admin/users/:name{[^0-9]+}", page)],
  [{ expose: "staff,other,!staff.terms" }, (app) => app.get("/terms", page)],
];

test("the start fails if a pattern misses or hides a method", async () => {
  for (const [problem, options, define] of WRONG_SITES) {
    assert.match(await start({ ...options, app: define(new Hono()) }), problem);
  }
  for (const [options, define] of RIGHT_SITES) {
    assert.equal(await start({ ...options, app: define(new Hono()) }), "started", String(define));
  }
});

function withTerms(name, version, member = "conditions") {
  const endpoints = [{ name: `Legal.${member}`, member, http: "GET /terms" }];
  return [{ name, version, handler: "Legal", metadata: {}, forward: [], endpoints, subscriptions: [] }, {
    [member]() {},
  }];
}

test("the start fails if two methods have one route", async () => {
  @Service("orders")
  class Orders {
    @Method({ http: "POST /orders/:id" })
    cancel() {}
    @Method({ http: "POST /orders/:key" })
    archive() {}
  }
  assert.match(await start({}, [Orders]), /orders.cancel and orders.archive have the same route/);
});

async function gatewayFor(memory, web) {
  const mesh = createService({ ...memory, log: SILENT }).handle(Staff);
  await mesh.start();
  const problems = [];
  const log = jsonLogger((line) => problems.push(JSON.parse(line).problem), { level: "error" });
  const gateway = await testGateway({ mesh, log, web: defineWeb({ handlers: [rpc], ...web }) });
  return {
    problems,
    gateway,
    status: async (path, init) => (await gateway.fetch(new Request(`http://localhost${path}`, init))).status,
    [Symbol.asyncDispose]: () => gateway[Symbol.asyncDispose]().then(() => mesh.stop()),
  };
}

test("a gateway refuses the methods concerned, at each of their paths", async () => {
  const sites = [[{ prefix: "/api", app: new Hono().use("/admin/*", guard) }, "/api"], [{
    app: new Hono().get("/admin/*", page),
  }, ""]];
  for (const [web, prefix] of sites) {
    await using api = await gatewayFor(inMemory({ isolated: true }), web);
    assert.deepEqual([await api.status(`${prefix}/admin/users/7`), await api.status(`${prefix}/terms`)], [
      503,
      204,
    ]);
    const body = JSON.stringify({ service: "staff", method: "Staff.User" });
    assert.equal(
      await api.status("/rpc", { method: "POST", headers: { "content-type": "application/json" }, body }),
      503,
    );
    assert.equal(api.problems.length, 1);
  }
});

test("a gateway refuses a route while two services have it, but not while a service renames its method", async () => {
  const memory = inMemory({ isolated: true });
  await using api = await gatewayFor(memory, {});
  for (const [name, expected] of [["legal", 503], ["staff", 204], ["legal", 503]]) {
    await using other = createService({ ...memory, log: SILENT }).handle(...withTerms(name, "2.0.0"));
    await other.start();
    await until(() => api.gateway.routes.conflicts.length > 0);
    assert.deepEqual([await api.status("/terms"), await api.status("/admin/users/7")], [expected, 204]);
    await other.stop();
    await until(() => api.gateway.routes.conflicts.length === 0);
    assert.equal(await api.status("/terms"), 204);
  }
  assert.equal(api.problems.filter((problem) => /have the same route/.test(problem)).length, 2);
});
