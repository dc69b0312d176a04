/** A node of the last release and a current node share their idempotency keys, and those of 0.1.0 still count. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { ROOT } from "../../tools/runtimes.ts";
import { lastRelease, release } from "../support/releases.ts";
import { shopWith } from "../support/worlds/shortcuts.ts";

/** Starts a node with the code in a folder. Its handler adds the tenant of each call to `runs`. */
async function nodeOf(folder, { data, runs, options }) {
  const load = (path) => import(pathToFileURL(join(folder, path)).href);
  const { createService, SILENT } = await load("mod.ts");
  const { allowAnyone, auth, once } = await load("os/mod.ts");
  const { inMemory } = await load("testing.ts");
  const settings = { kv: `sqlite://${data}` };
  const shop = shopWith({ interceptors: [allowAnyone, once(options)] });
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

const [last, older] = [lastRelease(), release("d7ac3eb1")];
const by = (ctx) => ctx.metadata.get("user");
const compare = (ctx) => ctx.metadata.get("tenant");

const ALL_CALLERS = ["anonymous", "gateway", "account", "by"];

/**
 * The release, the options before and after the upgrade, and the callers whose retries get the first response on a
 * current node.
 */
const UPGRADES = {
  "by and compare": [last, { by, compare }, { by, compare }, ALL_CALLERS],
  "compare": [last, { compare }, { compare }, ALL_CALLERS],
  "by": [older, { by }, { by }, ["by"]],
  "by, which gets compare": [older, { by }, { by, compare }, ["by"]],
  "no option, which gets compare": [older, {}, { compare }, []],
};

for (const [name, [old, before, after, known]] of Object.entries(UPGRADES)) {
  test(
    `with ${name}, no retry runs twice between ${old.commit} and a current node`,
    { skip: old.skip },
    async () => {
      const [runs, data] = [[], join(old.folder, `${crypto.randomUUID()}.db`)];
      await using released = await nodeOf(old.folder, { data, runs, options: before });
      await using current = await nodeOf(ROOT, { data, runs, options: after });
      const callers = {
        anonymous: () => ({ cookie: "a", "x-request-id": crypto.randomUUID() }),
        gateway: () => ({ "muon-account": "ada", "muon-client-address": crypto.randomUUID() }),
        account: async () => ({ authorization: await released.token() }),
        by: () => ({ user: "ada", cookie: crypto.randomUUID() }),
      };
      const directions = [["up", released, current], ...old === last ? [["down", current, released]] : []];
      for (const [direction, first, second] of directions) {
        for (const [caller, metadataOf] of Object.entries(callers)) {
          const send = async (node, tenant, input?) =>
            node.run(`${direction}-${caller}`, { ...await metadataOf(), tenant }, input);
          const run = runs.length + 1;
          const isReplayed = known.includes(caller);
          assert.equal(await send(first, "a"), run, caller);
          assert.equal(await send(second, "a"), isReplayed ? run : "aborted", caller);
          assert.equal(await send(second, "a", "milk"), "invalid_argument", caller);
          if (before.compare) assert.equal(await send(second, "b"), "invalid_argument", caller);
          assert.equal(runs.length, run, caller);
        }
      }
    },
  );
}
