/** `once` and `cached` keep callers apart while a node of an earlier release uses the same store. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { system } from "../../edge.ts";
import { valueKey } from "../../mod.ts";
import { KvMemory } from "../../os/store/drivers/memory.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { mounted } from "../support/mounted.ts";
import { recentReleases } from "../support/releases.ts";

const TENANT = valueKey("tenant", undefined);

/** Returns a released and a current site on one store. */
function sitesOf(folder, interceptorsOf, options) {
  const memory = new KvMemory(system());
  return Promise.all([folder, ROOT].map(async (root) => {
    const load = (path) => import(pathToFileURL(join(root, path)).href);
    const interceptors = interceptorsOf(await load("os/mod.ts"), root === ROOT);
    return mounted(() => interceptors, { muon: await load("edge.ts"), memory, ...options });
  }));
}

for (const { commit, folder, skip } of recentReleases()) {
  test(`once gives what ${commit} has stored only to the same user`, { skip }, async () => {
    const [released, current] = await sitesOf(folder, ({ once }) => [once()]);
    const stored = await released.send(1, { cookie: "ada" });
    assert.match((await current.send(1, { cookie: "bob" })).refusal, /differs from it/);
    assert.deepEqual(await current.send(1, { cookie: "ada" }), stored);
  });

  test(`cached and ${commit} give each other's responses to no other user`, { skip }, async () => {
    const sites = await sitesOf(folder, ({ cached }) => [cached({ ttl: 60_000, in: "store" })]);
    for (const [id, [first, second]] of [sites, sites.toReversed()].entries()) {
      const stored = await first.send(id, { cookie: "ada" });
      assert.equal((await second.send(id, { cookie: "bob" })).user, "bob");
      assert.deepEqual(await first.send(id, { cookie: "ada" }), stored);
    }
  });

  test(`adding compare keeps the keys that a node shares with ${commit}`, { skip }, async () => {
    let tenant = "a";
    const runs = [];
    const load = (next) => (call) => (call.values.set(TENANT, tenant), next(call));
    const compare = (ctx) => ctx.values.get(TENANT);
    const [released, current] = await sitesOf(
      folder,
      ({ once }, isCurrent) => [load, once(isCurrent ? { compare } : {})],
      {
        onRun: (ctx) => runs.push(ctx.values.get(TENANT)),
      },
    );
    assert.deepEqual(await released.send("up", {}), await current.send("up", {}));
    assert.deepEqual(await current.send("down", {}), await released.send("down", {}));
    tenant = "b";
    assert.match((await current.send("down", {})).refusal, /option compare/);
    // 7c65f33 neither stores nor compares values.
    if (commit !== "7c65f33") {
      assert.match((await current.send("up", {})).refusal, /value tenant/);
      assert.match((await released.send("down", {})).refusal, /value tenant/);
    }
    assert.deepEqual(runs, ["a", "a"]);
  });
}
