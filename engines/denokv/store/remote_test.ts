/** The store with the real client of a remote Deno KV, which repeats a commit after a 502. */
// test: once
// test: own process
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import process from "node:process";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { z } from "zod";
import { connect } from "../../../mod.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { kv, lock } from "../../../os/mod.ts";

process.env.DENO_KV_ACCESS_TOKEN = "none";

/** Serves the engine of `@deno/kv` over HTTP. The next write that has a text of `toLose` is committed, but gets a 502. */
async function remoteKv() {
  const engine = createRequire(import.meta.url)("../../../node_modules/@deno/kv/esm/_napi_index.cjs");
  const database = engine.open(":memory:", false, false);
  const toLose = new Set<string>();
  const server = createServer(async (request, response) => {
    const body = await buffer(request);
    if (request.url === "/") {
      return response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify({
        version: 2,
        databaseId: crypto.randomUUID(),
        token: "none",
        expiresAt: new Date(Date.now() + 86_400_000),
        endpoints: [{ url: "/v2", consistency: "strong" }],
      }));
    }
    const isWrite = request.url!.endsWith("atomic_write");
    const result = await engine[isWrite ? "atomicWrite" : "snapshotRead"](database, body, false);
    const isLost = isWrite && toLose.values().some((text) => body.includes(text) && toLose.delete(text));
    response.writeHead(isLost ? 502 : 200, { "content-type": "application/x-protobuf" }).end(result);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `deno:http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    toLose,
    [Symbol.dispose](): void {
      server.close();
      server.closeAllConnections();
      engine.close(database, false);
    },
  };
}

test("after a lost response, an update is applied once, and a process has the lock that it has taken", async () => {
  using remote = await remoteKv();
  await using mesh = await connect(withStore({ kv: remote.url }));
  const accounts = mesh.use(kv("accounts", z.number()));
  await accounts.set("a", 100);
  remote.toLose.add("accounts/a");
  assert.equal(await accounts.update("a", (cents = 0) => cents - 30), 70);
  assert.equal(await accounts.get("a"), 70);
  remote.toLose.add("ledger");
  await using lease = await mesh.use(lock("ledger", { ttl: 60_000 })).try();
  assert.ok(lease);
  assert.equal(remote.toLose.size, 0);
});
