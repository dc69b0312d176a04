/** On Deno, the headers come from its internal list. The other runtimes have no such list, and test the other way. */
// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { DenoRequest, mayHaveHttp2Body } from "./request.ts";

function headersOf(request) {
  const all = {};
  request.headers.forEach((value, name) => all[name] = value);
  return all;
}

test("names are in lower case, and the values of one name are joined", () => {
  const headers = [["X-Tag", "a"], ["Empty", ""], ["x-TAG", "b"]];
  const request = new DenoRequest(new Request("http://localhost/a", { headers }));
  assert.deepEqual(headersOf(request), { "x-tag": "a, b", empty: "" });
  assert.deepEqual(["x-tag", "X-Tag", "empty", "other"].map((name) => request.headers.get(name)), [
    "a, b",
    "a, b",
    "",
    null,
  ]);
});

test("the headers are also read if Deno's internal list is missing, or has another shape", () => {
  const real = new Request("http://localhost/a", { headers: { "X-Tag": "a" } });
  for (const state of [undefined, {}, { headerList: ["X-Tag", "a"] }]) {
    const internals = Object.fromEntries(Object.getOwnPropertySymbols(real).map((key) => [key, state]));
    const request = new DenoRequest({ ...internals, method: "GET", url: real.url, headers: real.headers });
    assert.deepEqual(headersOf(request), { "x-tag": "a" });
  }
});

test("requests of HTTP/1.1 and those without a body are spared the slow check of the body", () => {
  const isChecked = (method, headers) =>
    mayHaveHttp2Body({ method, header: (name) => headers[name] ?? null });
  assert.equal(isChecked("GET", {}), false);
  assert.equal(isChecked("HEAD", {}), false);
  assert.equal(isChecked("POST", { host: "a", "content-length": "1" }), false);
  assert.equal(isChecked("POST", { host: "a", "transfer-encoding": "chunked" }), false);
  assert.equal(isChecked("POST", { "content-length": "1" }), true);
});
