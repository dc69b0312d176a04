import assert from "node:assert/strict";
import { test } from "node:test";
import { serviceRoutes } from "./service_routes.ts";

test("each method whose route is taken gets a warning that names the first method with that route", () => {
  const service = (name, ...routes) => ({
    name,
    endpoints: routes.map((http, at) => ({ name: `M${at}`, http })),
  });
  const warnings = [];
  serviceRoutes([
    service("a", "GET /users/:id", "PUT /users/:id", "GET /users/me"),
    service("b", "GET /users/:name"),
    service("c", undefined, "GET /users/:id"),
  ], { log: { warn: (_, fields) => warnings.push(fields) }, limits: {}, origins: [], local: true });
  assert.deepEqual(warnings, [
    { http: "GET /users/:name", first: "a M0", second: "b M0" },
    { http: "GET /users/:id", first: "a M0", second: "c M1" },
  ]);
});
