import assert from "node:assert/strict";
import { test } from "node:test";
import { PagePermissions } from "./app_cors.ts";

test("a permission is cached for five seconds, for its page, URL and HTTP method, and a refusal is not", async () => {
  let now = 0;
  const pages = new PagePermissions({ now: () => now });
  async function isAsked({ method = "POST", path = "/a", origin = "https://partner.example" } = {}) {
    let hasAsked = false;
    const policy = await pages.ask(
      new Request(`http://localhost${path}`, { method, headers: { origin } }),
      () => {
        hasAsked = true;
        return new Response(null, { headers: { "access-control-allow-origin": "https://partner.example" } });
      },
    );
    assert.equal(policy !== undefined, origin === "https://partner.example");
    return hasAsked;
  }
  const other = { origin: "https://other.example" };
  for (let round = 0; round < 2; round++) {
    for (const request of [{}, { method: "PUT" }, { path: "/b" }, other, other]) {
      assert.ok(await isAsked(request));
    }
    now += 4_999;
    assert.equal(await isAsked(), false);
    now += 1;
  }
  await isAsked();
  await isAsked({ path: `/${"a".repeat(1_000_000)}` });
  assert.deepEqual([await isAsked(), await isAsked()], [true, false]);
});
