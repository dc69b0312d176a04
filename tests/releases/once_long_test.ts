/** A node of a release and a current node share their idempotency keys. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { ROOT } from "../../tools/runtimes.ts";
import { recentReleases } from "../support/releases.ts";
import { shopWith } from "../support/worlds/shortcuts.ts";

/** Starts a node with the code in a folder. Its handler adds the tenant of each call to `runs`. */
async function nodeOf(folder, { data, runs }) {
  const load = (path) => import(pathToFileURL(join(folder, path)).href);
  const { createService, SILENT } = await load("mod.ts");
  const { allowAnyone, auth, once } = await load("os/mod.ts");
  const { inMemory } = await load("testing.ts");
  const settings = { kv: `sqlite://${join(data, "keys.db")}` };
  const shop = shopWith({ interceptors: [allowAnyone, once({ by: (ctx) => ctx.metadata.get("user") })] });
  const service = createService({ ...inMemory({ isolated: true }), settings, log: SILENT })
    .handle(shop, { run: (_, ctx) => runs.push(ctx.metadata.get("tenant")) });
  await service.start();
  return {
    token: async () => `Bearer ${await service.use(auth).issue({ id: "7" })}`,
    run: (idempotencyKey, metadata, input = "tea") =>
      service.call("shop", "Shop.Run", input, { idempotencyKey, metadata }).catch(({ status }) => status),
    [Symbol.asyncDispose]: () => service.stop(),
  };
}

for (const old of recentReleases()) {
  test(`a retry never runs twice between ${old.commit} and a current node`, { skip: old.skip }, async () => {
    const runs = [];
    await using released = await nodeOf(old.folder, { data: old.folder, runs });
    await using current = await nodeOf(ROOT, { data: old.folder, runs });
    const callers = {
      anonymous: () => ({ cookie: "a", "x-request-id": crypto.randomUUID() }),
      gateway: () => ({ "muon-account": "ada", "muon-client-address": crypto.randomUUID() }),
      account: async () => ({ authorization: await released.token() }),
      by: () => ({ user: "ada", cookie: crypto.randomUUID() }),
    };
    for (const [key, first, second] of [["up", released, current], ["down", current, released]]) {
      for (const [name, metadata] of Object.entries(callers)) {
        const expected = runs.length + 1;
        assert.equal(await first.run(key, await metadata()), expected, name);
        assert.equal(await second.run(key, await metadata()), expected, name);
        assert.equal(await second.run(key, await metadata(), "milk"), "invalid_argument", name);
        await second.run(key, { ...await metadata(), "postman-token": "2" });
        assert.equal(runs.length, expected, name);
      }
      assert.equal(await second.run(key, { cookie: "a", tenant: "b" }), "invalid_argument");
    }
    assert.equal(await current.run("down", { ...await callers.account(), tenant: "b" }), "invalid_argument");
  });
}
