import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutPrefix } from "./prefix.ts";

test("a path is below a prefix only if it begins with the prefix's whole parts", () => {
  assert.equal(withoutPrefix("/api", "/api/users"), "/users");
  for (const path of ["/api2/users", "/apiusers", "/ap", "/v1/api/users"]) {
    assert.equal(withoutPrefix("/api", path), undefined, path);
  }
});
