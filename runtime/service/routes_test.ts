import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { cors } from "hono/cors";
import { HTTPException } from "hono/http-exception";
import { jsonLogger } from "../base/log/log.ts";
import { type App, createRoutes, type RouteEnv, type Routes } from "./routes.ts";
import { createOps } from "../server/ops.ts";

function logged() {
  const lines: { message: string; method: string; path: string; error: { message: string } }[] = [];
  return { lines, log: jsonLogger((line) => lines.push(JSON.parse(line)), { time: false }) };
}

async function get(routes: Routes, path: string, log = logged()) {
  const protocol = await createRoutes([routes], { log: log.log, stopping: new AbortController().signal });
  const response = await protocol.fetch!(new Request(`http://h${path}`), { address: "memory" });
  return { status: response.status, body: await response.text(), lines: log.lines };
}

function broken(): Hono<RouteEnv> {
  const app = new Hono<RouteEnv>();
  app.get("/boom", () => {
    throw new Error("it broke");
  });
  app.get("/teapot", () => {
    throw new HTTPException(418, { message: "short and stout" });
  });
  return app;
}

for (
  const [kind, routes] of [
    ["routes", () => (app: Hono<RouteEnv>) => app.route("/", broken())],
    ["an application", broken],
  ] as const
) {
  test(`errors that ${kind} throw are logged by the service that got the request`, async () => {
    const one = routes();
    for (const log of [logged(), logged()]) {
      const { status, body, lines } = await get(one, "/boom?token=abc", log);
      assert.deepEqual([status, body, lines.length], [500, "Internal Server Error", 1]);
      const [{ message, method, path, error }] = lines as [typeof lines[0]];
      assert.deepEqual([message, method, path, error.message], [
        "a route failed",
        "GET",
        "/boom",
        "it broke",
      ]);
    }
    const teapot = await get(routes(), "/teapot");
    assert.deepEqual([teapot.status, teapot.body, teapot.lines], [418, "short and stout", []]);
  });
}

test("a custom onError replaces the default error response", async () => {
  const own = broken();
  own.onError((error, context) => context.text(`mine: ${error.message}`, 503));
  const added = (app: Hono<RouteEnv>) =>
    app.route("/", broken()).onError((error, context) => context.text(`mine: ${error.message}`, 503));
  for (const routes of [own, added]) {
    assert.deepEqual(await get(routes, "/boom"), { status: 503, body: "mine: it broke", lines: [] });
  }
});

test("a custom route at a path that muon serves itself is logged", async () => {
  const lines: string[] = [];
  const log = jsonLogger((line) => lines.push(JSON.parse(line).path));
  const { signal: stopping } = new AbortController();
  const routes = [(app: App) => app.get("/healthz", (c) => c.text("mine")).get("/other", (c) => c.text("x"))];
  await createRoutes(routes, { log, stopping, before: [createOps({} as never)] });
  assert.deepEqual(lines, ["/healthz"]);
});

test("a foreign page cannot write, unless the port or a middleware allows it", async () => {
  const ran: string[] = [];
  const routes = (app: App) =>
    app.use("/open", cors({ origin: "https://partner.example" }))
      .on(["GET", "POST"], ["/open", "/own"], (c) => (ran.push(c.req.path), c.text("done")));
  const pages = { origins: ["https://listed.example"] };
  const protocol = await createRoutes([routes], {
    log: logged().log,
    stopping: new AbortController().signal,
    pages,
  });
  const cases = [
    ["POST /own", { origin: "https://partner.example" }, 403],
    ["POST /own", { origin: "null" }, 403],
    ["POST /own", { "sec-fetch-site": "cross-site" }, 403],
    ["POST /open", { origin: "https://other.example" }, 403],
    ["POST /open", { origin: "https://partner.example", cookie: "a=1" }, 403],
    ["POST /open", { origin: "https://partner.example" }, 200],
    ["POST /own", { origin: "https://listed.example" }, 200],
    ["POST /own", { origin: "http://localhost" }, 200],
    ["POST /own", {}, 200],
    ["GET /own", { origin: "https://other.example" }, 200],
  ] as const;
  for (const [line, headers, status] of cases) {
    const [method, path] = line.split(" ");
    ran.length = 0;
    const response = await protocol.fetch!(new Request(`http://localhost${path}`, { method, headers }), {
      address: "memory",
    });
    assert.deepEqual(
      [response.status, ran.length],
      [status, Number(status === 200)],
      JSON.stringify(headers),
    );
  }
});
