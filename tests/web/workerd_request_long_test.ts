/** On workerd, the middleware has `request.cf` also if muon has rebuilt the request. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { startWorkers } from "../support/miniflare.ts";

test("a direct and a forwarded request have the country and the address", async () => {
  await using workers = await startWorkers([{ name: "shop", main: "tests/fixtures/edge/located_site.ts" }]);
  const factsOf = async (path, headers) => {
    const response = await fetch(new URL(path, workers.url), { method: "POST", headers, body: "{}" });
    assert.ok(response.ok, await response.text());
    return response.headers.get("x-facts");
  };
  const json = { "content-type": "application/json" };
  const direct = await factsOf("/orders", json);
  assert.match(direct, /^[A-Z]{2} 127\.0\.0\.1 http:$/);
  assert.equal(
    await factsOf("/orders", { ...json, "x-forwarded-proto": "https" }),
    direct.replace("http", "https"),
  );
});
