import assert from "node:assert/strict";
import { test } from "node:test";
import { withFinalHeaders } from "./final_headers.ts";

const CSP = "content-security-policy";
const headersAfter = (headers, origin) =>
  Object.fromEntries(withFinalHeaders(new Response(null, { headers }), origin).headers);

test("only the response of a method without Cache-Control becomes private", () => {
  assert.deepEqual(headersAfter({}, { readsMethod: true }), { "cache-control": "private" });
  assert.deepEqual(headersAfter({}, { readsMethod: false }), {});
  const shared = { "cache-control": "public" };
  assert.deepEqual(headersAfter(shared, { readsMethod: true }), shared);
});

test("the policy of a download is added once, and its carrier is removed", () => {
  const download = { readsMethod: false, downloadPolicy: "sandbox" };
  assert.deepEqual(headersAfter({}, download), { [CSP]: "sandbox" });
  assert.deepEqual(headersAfter({ [CSP]: "img-src *" }, {}), { [CSP]: "img-src *" });
  assert.deepEqual(headersAfter({ "muon-download-policy": "sandbox" }, {}), { [CSP]: "sandbox" });
  assert.deepEqual(headersAfter({ [CSP]: "img-src *, sandbox" }, download), { [CSP]: "img-src *, sandbox" });
  for (const weaker of ["sandbox allow-scripts", "script-src sandbox"]) {
    assert.deepEqual(headersAfter({ [CSP]: weaker }, download), { [CSP]: `${weaker}, sandbox` });
  }
});

test("a response with immutable headers is copied, and an upgrade is left alone", () => {
  const { status, headers } = withFinalHeaders(Response.redirect("http://shop.example/"), {
    readsMethod: true,
  });
  assert.deepEqual([status, headers.get("cache-control")], [302, "private"]);
  const frozen = new Response("file");
  frozen.headers.set = () => assert.fail("immutable");
  assert.equal(withFinalHeaders(frozen, { readsMethod: true }).headers.get("cache-control"), "private");
  const upgrade = { status: 101, headers: new Headers() };
  assert.deepEqual([...withFinalHeaders(upgrade, { readsMethod: true }).headers], []);
});
