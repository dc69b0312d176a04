/** What a site does once for each request: it opens a scope, and finds the route. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { Hono } from "hono";
import { createService, fetchHandler, Method, Service, SILENT } from "../../mod.ts";
import { MethodRouter } from "../../web/calls/router.ts";
import { defineWeb } from "../../web/site/mod.ts";

@Service("shop")
class Shop {
  @Method({ http: "GET /name" })
  name() {
    return "shop";
  }
}

test("at the public port, each request passes the middleware in a scope of its own", async () => {
  const scopes = new AsyncLocalStorage<object>();
  const seen: unknown[] = [];
  const app = new Hono().use((_, next) => (seen.push(scopes.getStore()), next()));
  await using service = createService({
    registry: "memory",
    broker: "memory",
    log: SILENT,
    publicAddress: "127.0.0.1:0",
    web: defineWeb({ app }),
    withScope: (begin) => scopes.run({}, begin),
  }).handle(Shop);
  await service.start();
  for (const _ of [1, 2]) {
    assert.equal(await (await fetch(`http://${service.publicAddress}/name`)).json(), "shop");
  }
  assert.deepEqual(seen, [{}, {}]);
  assert.notEqual(seen[0], seen[1]);
});

test("with withScope, a method has the async context of its request, and a scope of its own", async () => {
  const [scopes, tenant, user] = [1, 2, 3].map(() => new AsyncLocalStorage());
  const seen = [];
  @Service("who")
  class Who {
    @Method({ http: "GET /who" })
    who() {
      seen.push(scopes.getStore());
      return `${tenant.getStore()} ${user.getStore()}`;
    }
  }
  const app = new Hono().use((_, next) => (seen.push(scopes.getStore()), user.run("ada", next)));
  const options = {
    registry: "memory",
    broker: "memory",
    log: SILENT,
    withScope: (begin) => scopes.run({}, begin),
  };
  await using site = createService({
    ...options,
    publicAddress: "127.0.0.1:0",
    web: defineWeb({ hosts: [], app }),
  })
    .handle(Who);
  const handler = fetchHandler(site);
  await site.start();
  const ask = async (handler, path) =>
    await (await tenant.run(
      "acme",
      () => handler(new Request(`http://localhost${path}`), { clientAddress: "::1" }),
    )).json();
  assert.equal(await ask(handler, "/who"), "acme ada");
  assert.equal(await (await fetch(`http://${site.publicAddress}/who`)).json(), "undefined ada");
  assert.equal(new Set(seen.filter(Boolean)).size, 4);
});

test("a route is searched again only if the method, the path or the routes have changed", () => {
  const searches: string[] = [];
  const routesOf = (name: string) => ({
    match: (method: string, path: string) => void searches.push(`${name} ${method} ${path}`),
  });
  const backend = { routes: routesOf("old") };
  const routeAt = new MethodRouter(backend as never, { prefix: "" } as never).routeFinder();
  routeAt("GET", "/a");
  routeAt("GET", "/a");
  routeAt("GET", "/b");
  routeAt("PUT", "/b");
  backend.routes = routesOf("new");
  routeAt("PUT", "/b");
  assert.deepEqual(searches, ["old GET /a", "old GET /b", "old PUT /b", "new PUT /b"]);
});
