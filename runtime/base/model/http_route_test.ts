import assert from "node:assert/strict";
import { test } from "node:test";
import { parseHttpRoute } from "./http_route.ts";

test("a route has a method, a path and parameters", () => {
  assert.deepEqual(parseHttpRoute("GET /users/:id/orders/:order_id"), {
    method: "GET",
    path: "/users/:id/orders/:order_id",
    parameters: ["id", "order_id"],
  });
  assert.deepEqual(parseHttpRoute("POST /").parameters, []);
});

test("the error of a wrong route names the wrong part", () => {
  const wrong: readonly (readonly [unknown, RegExp])[] = [
    ["/users", /"GET \/users\/:id", with one of GET, POST.* current value is "\/users"/],
    ["get /users", /with one of GET/],
    ["GET users", /with one of GET/],
    [undefined, /current value is undefined/],
    ["GET /users/", /"" in "\/users\/"/],
    ["GET /users/*", /"\*" in/],
    ["GET /users/:", /":" in/],
    ["GET /users/:id.json", /":id.json" in/],
    ["GET /a?b=1", /"a\?b=1" in/],
    ["GET /:id/:id", /":id" twice/],
  ];
  for (const [text, message] of wrong) {
    assert.throws(() => parseHttpRoute(text), { name: "TypeError", message }, String(text));
  }
});
