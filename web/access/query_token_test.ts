import assert from "node:assert/strict";
import { test } from "node:test";
import { headWithQueryToken } from "./query_token.ts";

test("a token in the query keeps each plus, and brings no line break into the header", () => {
  const authorizationOf = (token: string) =>
    headWithQueryToken({ method: "GET", path: `/feed?access_token=${token}`, header: () => null }, undefined)
      .header("authorization");
  assert.equal(authorizationOf("a+b+c"), "Bearer a+b+c");
  assert.equal(authorizationOf("a%0D%0Ab%0Ac"), "Bearer a??b?c");
});
