import assert from "node:assert/strict";
import { test } from "node:test";
import { parseHttpRoute } from "../../runtime/base/model/http_route.ts";
import { routeKey, RouteTable } from "./route_table.ts";

const table = (...routes: readonly string[]) =>
  new RouteTable(routes.map((route) => ({ route: parseHttpRoute(route), target: route })));

test("fixed parts of a path take precedence over parameters, whatever comes first", () => {
  const routes = table("GET /:a/:b", "GET /users/:id", "GET /:a/me", "GET /users/me", "POST /users/:id");
  const found = (path: string) => routes.match("GET", path)?.target;
  assert.equal(found("/users/me"), "GET /users/me");
  assert.equal(found("/users/42"), "GET /users/:id");
  assert.equal(found("/pages/me"), "GET /:a/me");
  assert.equal(found("/pages/42"), "GET /:a/:b");
  assert.equal(found("/users"), undefined);
  assert.equal(found("/users/42/"), undefined);
  assert.deepEqual(routes.methodsOf("/users/42"), ["GET", "POST"]);
});

test("parameters are decoded, and a path with an invalid encoding matches nothing", () => {
  const routes = table("GET /users/:id/files/:name");
  assert.deepEqual(routes.match("GET", "/users/a%2Fb/files/%C3%A9")?.parameters, { id: "a/b", name: "é" });
  assert.equal(routes.match("GET", "/users/a/files/\xc3\xa9\xc3\xbc")?.parameters.name, "éü");
  assert.equal(routes.match("GET", "/users/%/files/x"), undefined);
});

test("two routes match the same requests if only the names of parameters differ", () => {
  const same = (a: string, b: string) => routeKey(parseHttpRoute(a)) === routeKey(parseHttpRoute(b));
  assert.ok(same("GET /users/:id", "GET /users/:user"));
  assert.ok(same("GET /users/:id/files/:name", "GET /users/:user/files/:file"));
  assert.ok(!same("GET /users/:id", "PUT /users/:id"));
  assert.ok(!same("GET /users/:id", "GET /users/me"));
});

test("precedence does not depend on the order of the routes, also beside shorter routes", () => {
  const all = ["GET /users/:id", "GET /users", "GET /users/me", "GET /"];
  for (let first = 0; first < all.length; first++) {
    const rotated = [...all.slice(first), ...all.slice(0, first)];
    for (const routes of [table(...rotated), table(...rotated.toReversed())]) {
      const found = ["/users/42", "/users", "/users/me", "/"].map((path) =>
        routes.match("GET", path)?.target
      );
      assert.deepEqual(found, all);
    }
  }
});

test("a parameter gets a path that its fixed neighbour does not serve to the end", () => {
  const routes = table("GET /users/me/settings", "GET /users/:id/posts/:post", "GET /users/:user");
  assert.deepEqual(routes.match("GET", "/users/me/posts/7")?.parameters, { id: "me", post: "7" });
  assert.deepEqual(routes.match("GET", "/users/me")?.parameters, { user: "me" });
  for (const path of ["/users/", "/users//posts/7", "//users/me", "/users/me/settings/", "/"]) {
    assert.equal(routes.match("GET", path), undefined, path);
  }
});

test("of two routes that match the same requests, the first serves them", () => {
  assert.deepEqual(table("GET /users/:id", "GET /users/:user").match("GET", "/users/1"), {
    target: "GET /users/:id",
    parameters: { id: "1" },
  });
});
