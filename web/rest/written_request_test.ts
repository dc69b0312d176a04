import assert from "node:assert/strict";
import { test } from "node:test";
import { tag } from "../client/tagged_json.ts";
import { routeRequest } from "../client/internal/route_request.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { matchesTypedCallHeader } from "./written_request.ts";

function written(id, http = "GET /users/:id/notes") {
  const named = { service: "users", method: "get" };
  return routeRequest({ named, path: "/users/get", input: tag({ id }) }, { http });
}

const isFor = ({ note }, line, prefix) => {
  const [method, url] = line.split(" ");
  return matchesTypedCallHeader(note, { method, url }, prefix);
};

test("a header is written for one HTTP method and one path, in any spelling", () => {
  const call = written("ü");
  for (
    const line of ["GET /users/%C3%BC/notes?a=1", "HEAD /users/%c3%bc/n%6Ftes", "GET /users/\xc3\xbc/notes"]
  ) {
    assert.ok(isFor(call, line, ""), line);
  }
  for (
    const line of [
      "POST /users/%C3%BC/notes",
      "GET /users/u/notes",
      "GET /users/notes",
      "GET /a/users/%C3%BC/notes",
    ]
  ) {
    assert.ok(!isFor(call, line, ""), line);
  }
  assert.ok(isFor(written(7, ""), "POST /users/get", ""));
  assert.ok(!isFor(written(7, ""), "POST /users/put", ""));
  for (const id of [7, 7n, true, new Date(0), "~a", 2 ** 70]) {
    assert.ok(isFor(written(id), `GET ${written(id).path}`, ""), String(id));
  }
});

test("the path must be below the prefix, or below any path if no prefix is given", () => {
  const asked = ["/api", "/v2", undefined].map((prefix) =>
    isFor(written(7), "GET /api/users/7/notes", prefix)
  );
  assert.deepEqual(asked, [true, false, true]);
  assert.ok(!isFor(written(7), "GET /api/users/8/notes"));
  assert.ok(!isFor(written(7), "GET /notes"));
  assert.ok(isFor(written("a/b"), "GET /api/users/a/b/notes"));
});

test("only a value with a separator, or one of dots alone, lets a shorter path count", () => {
  const shortens = (id) => {
    const note = `${new URLSearchParams({
      http: "GET /users/:group/:id",
      fields: JSON.stringify({ group: "a", id }),
    })}`;
    return isFor({ note }, "GET /users/a", "");
  };
  assert.deepEqual(["b/..", ".", "%2e%2e", "b..", "..b", "b"].map(shortens), [
    true,
    true,
    true,
    false,
    false,
    false,
  ]);
  assert.ok(isFor(written(7), "GET //users/7/notes/", ""), "a proxy may merge or add slashes");
});

test("a call that changes data counts below any path, and anywhere if its body has tags", () => {
  const call = written(7, "DELETE /users/:id");
  const paths = ["/api/v2/users/7", "/users/7", "/api/users/8", "/7"];
  assert.deepEqual(paths.map((path) => isFor(call, `DELETE ${path}`, "/api")), [true, true, false, false]);
  assert.ok(!isFor(written(7, "POST /"), "POST /api/audit", "/api"));
  const note = `${new URLSearchParams({ http: "PUT /dates", tags: "*" })}`;
  assert.deepEqual(["PUT /other", "GET /check"].map((line) => isFor({ note }, line, "")), [true, false]);
});

test("a header that lacks the values of the path counts, so that its call is refused", () => {
  for (const fields of ["{", "{}", "null"]) {
    const note = `${new URLSearchParams({ http: "GET /users/:id", fields })}`;
    assert.ok(isFor({ note }, "GET /other", ""), fields);
  }
});

test("however a proxy decodes and resolves a value, the header counts, and never for a login check", () => {
  const random = seeded(6);
  const pick = (...all) => all[Math.floor(random.next() * all.length)];
  const resolved = (path) => new URL(`http://localhost${path}`).pathname;
  const decoded = (path) =>
    path.replace(/%([2-7][\dA-F])/gi, (_, byte) => String.fromCharCode(parseInt(byte, 16)));
  const steps = [
    decoded,
    decoded,
    resolved,
    (path) => path.replace(/\/+/g, "/"),
    (path) => path.replace(/;[^/]*/g, ""),
  ];
  for (let round = 0; round < 3_000; round++) {
    const parts = Array.from(
      { length: pick(1, 3, 6) },
      () => pick("admin", "/", "/", "..", "\\", "?", "#", ";", "%2F", "%2e%2e"),
    );
    if (parts.join("") === "..") continue;
    const call = written(parts.join(""));
    let path = `/api${call.path}`;
    for (let count = pick(1, 2, 4); count > 0; count--) path = pick(...steps)(path);
    assert.ok(isFor(call, `GET ${path}`, "/api"), `${call.path} as ${path}`);
    assert.ok(!isFor(call, "GET /api/login/check", "/api"), call.path);
  }
});
