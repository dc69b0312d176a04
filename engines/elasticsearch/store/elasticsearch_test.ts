/** What the store `elasticsearch` says about a server that is not the right one. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { createService } from "../../../mod.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { meshOn, sales } from "../../../tests/support/suites/row_stores.ts";

async function responding(status, body) {
  const server = createServer((_, response) => response.writeHead(status).end(body));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    db: `elasticsearch://ann:s3cret@127.0.0.1:${server.address().port}/shop`,
    [Symbol.dispose]: () => void (server.close(), server.closeAllConnections()),
  };
}

for (
  const [what, status, body, cause] of [
    ["a wrong password", 401, '{"error":{"type":"security_exception","reason":"no"}}', /401 security/],
    ["a web server", 200, "<html>", /Is it Elasticsearch/],
    ["a server without the path", 404, "no such page", /404 no such page/],
    ["another JSON API", 200, '{"status":"ok"}', /Is it Elasticsearch/],
    ["a server that agrees to all", 200, "{}", /Is it Elasticsearch/],
  ]
) {
  test(`${what} ends the start of a service that uses a table`, async () => {
    using server = await responding(status, body);
    await using service = createService({
      ...withStore({ kv: "memory:", db: server.db }),
      name: "shop",
      uses: [sales],
    });
    await assert.rejects(service.start(), ({ message }) => {
      assert.match(message, cause);
      return !message.includes("s3cret");
    });
  });
}

test("a write after a failed TLS handshake has not happened, and the error asks about the port", async () => {
  using server = await responding(200, "{}");
  await using mesh = await meshOn(`${server.db}?tls=true`);
  await assert.rejects(mesh.use(sales).set("1", { cents: 1 }), ({ message }) => {
    assert.doesNotMatch(message, /unknown whether/);
    return /TLS on this port/.test(message);
  });
});
