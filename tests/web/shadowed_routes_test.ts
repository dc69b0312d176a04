/** Routes of the user whose paths look like muon's own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { z } from "zod";
import { connect, createService, jsonLogger, Method, Service, SILENT } from "../../mod.ts";
import type { App } from "../../runtime/service/routes.ts";
import { inMemory } from "../../testing.ts";

@Service("cart")
class Cart {
  @Method({ http: "POST /items", output: z.string() })
  add() {
    return "added";
  }
}

const options = () => ({ ...inMemory({ isolated: true }), transport: "http", log: SILENT });
const PATHS = [
  "/acme.stock.v1.Stock/Check",
  "/odata.Svc/Orders",
  "/cart.Wishes/Add",
  "/grpc.health.v1.Health/Check",
];

function routes(app: App) {
  for (const path of PATHS) app.all(path, async (c) => c.text(`mine${await c.req.text()}`));
  return app.post("/acme.Shelf/:method", (c) => c.text("no such item", 404));
}

for (const [form, app] of Object.entries({ "a function": routes, "an application": routes(new Hono()) })) {
  test(`${form} gets the calls of handlers that this node does not have`, async () => {
    await using service = createService(options()).handle(Cart).app(app);
    await service.start();
    const ask = async (path: string, method = "POST") => {
      const input = method === "POST" ? { body: "{}", headers: { "content-type": "application/json" } } : {};
      const response = await fetch(`http://${service.address}${path}`, { method, ...input });
      return `${response.status} ${await response.text()}`;
    };
    for (const path of PATHS) {
      assert.equal(await ask(path), "200 mine{}");
      for (const method of ["GET", "OPTIONS", "DELETE"]) assert.equal(await ask(path, method), "200 mine");
    }
    assert.equal(await ask("/acme.Shelf/Get"), "404 no such item");
    assert.equal(await ask("/cart.Cart/Add"), '200 "added"');
    assert.match(await ask("/other.Other/Hello"), /^404 .*does not serve/);
    assert.match(await ask("/cart.Other/Hello"), /^404 .*it has Cart\.Add/);
  });
}

test("a route for all paths does not answer muon's clients, whose record of a node may be old", async () => {
  const memory = options();
  await using service = createService(memory).handle(Cart).app((app) =>
    app.all("*", (c) => c.text("down", 503))
  );
  await service.start();
  await using mesh = await connect(memory);
  const [record] = await mesh.registry.getService("cart");
  await mesh.registry.register({ ...record!, name: "gone" }, { ttl: 60_000 });
  await assert.rejects(
    async () => await mesh.call("gone", "Cart.Add", {}, { retries: 0 }),
    /does not serve "gone"/,
  );
});

test("the start warns of each route that muon serves itself", async () => {
  const warned: string[] = [];
  const log = jsonLogger((line) => /not your route/.test(line) && warned.push(JSON.parse(line).path));
  const taken = ["/cart.Cart/Add", "/cart.Debug/*", "/healthz"];
  await using service = createService({ ...options(), log })
    .handle(Cart);
  await service.app((app) => {
    for (const path of [...taken, "/items", "/", "*"]) app.all(path, (c) => c.text("mine"));
    routes(app).post("/metrics", (c) => c.text("mine"));
  }).start();
  assert.deepEqual(warned, taken);
});
