import assert from "node:assert/strict";
import { test } from "node:test";
import { withFinalHeaders } from "./final_headers.ts";

const CSP = "content-security-policy";
const SHARED = { "cache-control": "public" };
const headersAfter = (headers, origin) =>
  Object.fromEntries(withFinalHeaders(new Response(null, { headers }), origin).headers);

test("a response without Cache-Control becomes private", () => {
  assert.deepEqual(headersAfter({}, {}), { "cache-control": "private" });
  assert.deepEqual(headersAfter(SHARED, {}), SHARED);
});

test("no-referrer becomes same-origin only over plain HTTP, and never for a download", () => {
  const policyAfter = (policy, origin) =>
    headersAfter({ "referrer-policy": policy }, origin)["referrer-policy"];
  assert.equal(policyAfter("no-referrer", { isPlainHttp: true }), "same-origin");
  assert.equal(policyAfter("no-referrer", { isPlainHttp: false }), "no-referrer");
  assert.equal(policyAfter("no-referrer", { isPlainHttp: true, downloadPolicy: "sandbox" }), "no-referrer");
  assert.equal(
    policyAfter("no-referrer-when-downgrade", { isPlainHttp: true }),
    "no-referrer-when-downgrade",
  );
});

test("the policy of a download is added once, and its carrier is removed", () => {
  const download = { downloadPolicy: "sandbox" };
  const policyAfter = (headers, origin) => headersAfter(headers, origin)[CSP];
  assert.equal(policyAfter({}, download), "sandbox");
  assert.equal(policyAfter({ [CSP]: "img-src *" }, {}), "img-src *");
  assert.deepEqual(headersAfter({ ...SHARED, "muon-download-policy": "sandbox" }, {}), {
    ...SHARED,
    [CSP]: "sandbox",
  });
  assert.equal(policyAfter({ [CSP]: "img-src *, sandbox" }, download), "img-src *, sandbox");
  for (const weaker of ["sandbox allow-scripts", "script-src sandbox"]) {
    assert.equal(policyAfter({ [CSP]: weaker }, download), `${weaker}, sandbox`);
  }
});

test("a response with immutable headers is copied, and an upgrade is left alone", () => {
  const { status, headers } = withFinalHeaders(Response.redirect("http://shop.example/"), {});
  assert.deepEqual([status, headers.get("cache-control")], [302, "private"]);
  const frozen = new Response("file");
  frozen.headers.set = () => assert.fail("immutable");
  assert.equal(withFinalHeaders(frozen, {}).headers.get("cache-control"), "private");
  const upgrade = { status: 101, headers: new Headers() };
  assert.deepEqual([...withFinalHeaders(upgrade, {}).headers], []);
});
