import assert from "node:assert/strict";
import { test } from "node:test";
import { parseHttpRoute } from "../../runtime/model/http_route.ts";
import { toRouteRequest } from "./as_route.ts";

test("the middleware sees the value of each parameter in the path of a call by name", () => {
  const target = {
    service: "files",
    endpoint: "Files.Share",
    input: {},
    route: parseHttpRoute("POST /users/:user/files/:name"),
  };
  const { path } = toRouteRequest(target, { user: "ada", name: "a/b/c" }, { match: () => ({ target }) });
  assert.equal(path, "/users/ada/files/a%2Fb%2Fc");
});
