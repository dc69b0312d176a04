/** Who may call what on the edge. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { edge, Method, Service, Subscribe, system } from "../../edge/mod.ts";
import { createMemoryRegistry } from "../../runtime/registry/memory/memory.ts";
import { EDGE_PROOF, EdgeKey } from "../../runtime/base/system/edge_key.ts";
import { SILENT } from "../../runtime/base/log/log.ts";
import { createVirtualSystem, VirtualClock } from "../../testing.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { hosted } from "../support/edge.ts";

const SECRET = "0123456789abcdef";
const clock = new VirtualClock();

@Service("shop")
class Shop {
  @Method({ http: "GET /shop" })
  open() {
    return "open";
  }

  @Method()
  inner() {
    return "inner";
  }
}

@Service("mailer")
class Mailer {
  @Subscribe("placed", { queue: "mail" })
  mail() {}
}

const web = defineWeb({ hosts: ["shop.example"] });
const serve = (options) =>
  edge(Shop, { system: hosted(createVirtualSystem({ clock })), log: SILENT, ...options });
const send = (app, path, init, variables = { MUON_EDGE_SECRET: SECRET }) =>
  app.fetch(new Request(`https://shop.example${path}`, init), variables);
const post = (app, path, headers) =>
  send(app, path, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: "{}",
  });

/** Returns the statuses of a route, a method without a route, `Debug` and the readiness. */
const statuses = async (app, headers) =>
  [
    await send(app, "/shop"),
    await post(app, "/shop.Shop/Inner", headers),
    await post(app, "/shop.Debug/Describe", headers),
    await send(app, "/readyz", { headers }),
  ].map(({ status }) => status).join();

test("strangers can call only the routes", async () => {
  assert.equal(await statuses(serve()), "200,403,403,403");
  assert.match((await (await post(serve(), "/shop.Shop/Inner")).json()).message, /MUON_EDGE_SECRET/);
});

test("a binding and a valid proof reach all methods, and no other proof does", async () => {
  const proofOf = async (secret) => ({
    [EDGE_PROOF]: await new EdgeKey(secret, clock).proofFor("shop.example:443"),
  });
  assert.equal(await statuses(serve().internal), "200,200,200,200");
  assert.equal(await statuses(serve(), await proofOf(SECRET)), "200,200,200,200");
  assert.equal(await statuses(serve(), await proofOf(`${SECRET}!`)), "200,403,403,403");
});

test('with public: "all", strangers can call all methods', async () => {
  assert.equal(await statuses(serve({ public: "all" })), "200,200,200,200");
  assert.equal(await statuses(serve({ public: "all", web })), "200,200,200,200");
});

test('public: "all" cannot be combined with middleware, which its calls would bypass', async () => {
  const app = serve({ public: "all", web: defineWeb({ app: new Hono() }) });
  await assert.rejects(send(app, "/shop"), /would bypass the middleware/);
});

test("a site of the program hides the other methods from strangers", async () => {
  assert.equal(await statuses(serve({ web })), "200,404,404,404");
});

test("a route whose path looks like a call of another service is served", async () => {
  @Service("files")
  class Files {
    @Method({ http: "POST /v1.Docs/:name" })
    save() {}
  }
  for (const options of [{}, { public: "all" }]) {
    const app = edge(Files, { system: hosted(createVirtualSystem({ clock })), log: SILENT, ...options });
    assert.equal((await post(app, "/v1.Docs/Plan")).status, 204);
  }
});

test('strangers cannot push events, even with public: "all"', async () => {
  const app = edge([Mailer, Shop], {
    log: SILENT,
    public: "all",
    web,
    registry: createMemoryRegistry({ system: system() }),
    advertise: "https://shop.example",
  });
  assert.equal((await send(app, "/.muon/push", { method: "PUT", body: "{}" })).status, 403);
});

test("a subscription that gets no events fails the first request", async () => {
  for (const options of [{}, { public: "all" }]) {
    const app = edge([Mailer, Shop], { log: SILENT, web, ...options });
    await assert.rejects(send(app, "/shop", {}, {}), /MUON_EDGE_SECRET/);
  }
});
