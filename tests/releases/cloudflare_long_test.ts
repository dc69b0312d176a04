/** A Worker of a release and a current one, on workerd. */
// test: once
import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { build } from "esbuild";
import { until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { releasesSince } from "./stored/fixture.ts";
import { OBJECTS, queues, startWorkers } from "../support/miniflare.ts";
import { recentReleases } from "../support/releases.ts";

const WORKER = "tests/fixtures/releases/worker.ts";
const TOKEN = "a token of the operator";
/** When the events for later are due, in ms. The old Worker must have stopped by then. */
const DELAY = 10_000;

async function bundleOf(old) {
  cpSync(join(ROOT, WORKER), join(old.folder, WORKER));
  const tool = releasesSince("793fbd99").includes(old.commit) ? "tools/build/edge.ts" : "tools/edge_build.ts";
  const { forEdge } = await import(pathToFileURL(join(old.folder, tool)).href);
  const { outputFiles } = await build({
    entryPoints: [join(old.folder, WORKER)],
    bundle: true,
    format: "esm",
    target: "es2022",
    conditions: ["workerd", "worker"],
    external: ["node:crypto"],
    plugins: [forEdge(old.folder)],
    write: false,
    logLevel: "error",
  });
  return outputFiles[0].text;
}

function workerOf(age: "old" | "new", { contents, variables }) {
  return {
    name: "shop",
    main: WORKER,
    ...(age === "old" && { modules: [{ type: "ESModule", path: "worker.js", contents }] }),
    compatibilityFlags: ["nodejs_compat"],
    bindings: { RELEASE: age, MUON_OPERATOR_TOKEN: TOKEN, ...variables },
    ...OBJECTS,
    ...queues("events"),
  };
}

async function call({ url }, method: string, input: unknown = {}) {
  const headers = { "content-type": "application/json", "idempotency-key": "key" };
  const response = await fetch(`${url}/shop.Shop/${method}`, {
    method: "POST",
    headers,
    body: JSON.stringify(input),
  });
  const output = await response.json();
  assert.equal(response.status, 200, JSON.stringify(output));
  return output;
}

async function letters({ url }, method = "GET") {
  const request = { method, headers: { authorization: `Bearer ${TOKEN}` } };
  return await (await fetch(`${url}/.muon/dead-letters?id=all`, request)).json();
}

const bundled = await Array.fromAsync(
  recentReleases(),
  async (old) => ({ old, contents: old.skip ? "" : await bundleOf(old) }),
);

for (const { old, contents } of bundled) {
  const { skip } = old;
  const worker = (age, variables = {}) => workerOf(age, { contents, variables });

  for (const variables of [{}, { MUON_NAMESPACE: "shop-eu" }]) {
    test(
      `opens the Durable Objects of ${old.commit}, with ${JSON.stringify(variables)}`,
      { skip },
      async () => {
        const state = mkdtempSync(join(old.folder, "state-"));
        let written;
        let tokens;
        {
          await using released = await startWorkers([worker("old", variables)], state);
          await call(released, "Write");
          await call(released, "Pay");
          tokens = await call(released, "Tokens");
          await call(released, "Revoke", tokens[1]);
          await until(async () => (written = await letters(released)).latest.length > 0, {
            what: "the dead letter",
          });
          await call(released, "Schedule", DELAY);
        }
        await using current = await startWorkers([worker("new", variables)], state);
        assert.equal(await call(current, "Pay"), "old");
        assert.equal(await call(current, "Verify", tokens[0]), "ada");
        assert.equal(await call(current, "Verify", tokens[1]), "unauthenticated");
        const found = await letters(current);
        // 7c65f33 did not show this field.
        const latest = old.commit !== "7c65f33"
          ? found.latest
          : found.latest.map(({ uniqueId: _, ...letter }) => letter);
        assert.deepEqual({ ...found, latest }, written);
        assert.deepEqual(await letters(current, "POST"), { again: 1 });
        for (const id of ["letter", "outbox", "broker"]) await current.printed(new RegExp(`new got ${id} 7`));
        assert.deepEqual(await call(current, "Read"), {
          notes: [["a/ü", "stays"]],
          orders: ["row3", "row2"],
          prices: { rate: 2 },
          canceled: [true, true],
        });
        assert.doesNotMatch(current.output(), /got far/);
      },
    );
  }

  if (releasesSince("dc387ef8").includes(old.commit)) {
    for (const [from, to] of [["old", "new"], ["new", "old"]] as const) {
      test(
        `${old.commit}: a unique field of the ${from} Worker holds in the ${to} one`,
        { skip },
        async () => {
          const state = mkdtempSync(join(old.folder, "state-"));
          const ada = { email: "ada@shop.example", declared: true };
          {
            await using first = await startWorkers([worker(from)], state);
            assert.equal(await call(first, "Register", { ...ada, key: "ada" }), "ok");
          }
          await using second = await startWorkers([worker(to)], state);
          // Before the declaration is used, so that only what is stored can refuse the row.
          assert.equal(
            await call(second, "Register", { ...ada, key: "twin", declared: false }),
            "already_exists",
          );
          assert.equal(await call(second, "Register", { ...ada, key: "twin" }), "already_exists");
          assert.equal(
            await call(second, "Register", { ...ada, key: "bob", email: "bob@shop.example" }),
            "ok",
          );
        },
      );
    }
  }

  for (const [from, to] of [["old", "new"], ["new", "old"]] as const) {
    test(
      `${old.commit}: the ${from} Worker sends to the queue of the ${to} one, and uses its Durable Objects`,
      { skip },
      async () => {
        const SHARED = { ...OBJECTS.durableObjects.MUON, scriptName: "other" };
        await using workers = await startWorkers([
          {
            ...worker(from, { MUON_KV: "cloudflare:SHARED" }),
            ...queues("events", { MUON_QUEUE_OTHER: "other" }),
            durableObjects: { ...OBJECTS.durableObjects, SHARED },
          },
          { ...worker(to), name: "other", ...queues("other") },
        ]);
        await call(workers, "Publish", "news");
        await workers.printed(new RegExp(`${to} got news 7`));
        await call(workers, "Write");
        assert.deepEqual((await call(workers, "Read")).orders, ["row3", "row2"]);
        // An object that does not know `offset` must not return the first row instead.
        if (from === "new") assert.equal(await call(workers, "SecondRow"), "unimplemented");
        const [valid, revoked] = await call(workers, "Tokens");
        await call(workers, "Revoke", revoked);
        await until(async () => await call(workers, "Verify", revoked) === "unauthenticated", {
          what: "the revocation",
        });
        assert.equal(await call(workers, "Verify", valid), "ada");
        await call(workers, "Schedule", 100);
        await workers.printed(/got outbox 7/);
      },
    );
  }
}
