// test: once
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { z } from "zod";
import { Method, Service, Subscribe } from "../mod.ts";
import { OBJECTS, queues, startWorkers } from "../../tests/support/miniflare.ts";
import { assertStaticSite, writeStaticSite } from "../../tests/support/suites/static_site.ts";
import { Every, kv } from "../../os/mod.ts";
import { cloudflare } from "./mod.ts";

const JSON_TYPE = { "content-type": "application/json" };
const TOKEN = "t".repeat(32);
const workers = await startWorkers([
  {
    name: "shop",
    main: "tests/fixtures/cloudflare/shop.ts",
    ...OBJECTS,
    ...queues("shop-events"),
    env: {
      MUON_QUEUE_MAILER: { type: "queue", name: "mailer-events" },
      MUON_SERVICE_MAILER: { type: "worker", worker: "mailer", exportName: "internal" },
      MUON_SERVICE_OUTSIDE: { type: "worker", worker: "mailer" },
    },
    variables: { MUON_OPERATOR_TOKEN: TOKEN, MUON_KV: "cloudflare:,orders=cloudflare:MUON/orders" },
  },
  { name: "mailer", main: "tests/fixtures/cloudflare/mailer.ts", ...OBJECTS, ...queues("mailer-events") },
]);
after(() => workers[Symbol.asyncDispose]());

async function call(method: string, input?: unknown) {
  const body = JSON.stringify(input ?? null);
  const response = await fetch(`${workers.url}/shop.Shop/${method}`, {
    method: "POST",
    headers: JSON_TYPE,
    body,
  });
  return await response.json().catch(() => {});
}

async function handled(id: string) {
  for (const who of ["stock", "audit", "mail", "print"]) await workers.printed(new RegExp(`${who} ${id}\\b`));
}

const linesOf = (pattern: RegExp) => workers.output().match(pattern) ?? [];

describe("a Worker on workerd", () => {
  test("calls another over a binding, also streams, and says what a binding lacks", async () => {
    assert.deepEqual(await call("Call", "mailer"), ["Hello Ada", [2, 4, 6]], workers.output());
    await call("Call", "nobody.here");
    await workers.printed(/Add to wrangler.jsonc: .*MUON_SERVICE_NOBODY_HERE/);
    await call("Call", "outside");
    await workers.printed(/MUON_SERVICE_OUTSIDE lists no services/);
    assert.equal((await fetch(`${workers.url}/.muon/records`)).status, 404);
  });

  test("counts under a lock", async () => {
    const counts = await Promise.all([1, 2, 3, 4, 5].map(() => call("Add")));
    assert.deepEqual(counts.toSorted(), [1, 2, 3, 4, 5], workers.output());
  });

  test("follows its settings", async () => {
    assert.equal(await call("Discount"), 0);
    await call("Discount", 0.2);
    while (await call("Discount") !== 0.2) assert.doesNotMatch(workers.output(), /method=Shop.Discount/);
  });

  test("writes a row with an event, which each subscription of each Worker gets", async () => {
    await call("Place", { id: "first" });
    await handled("first");
    assert.equal(await call("Count", Array.from({ length: 1_000 }, (_, n) => n)), 1);
  });

  test("publishes without traffic what is for later, and what a request has left", async () => {
    await call("Place", { id: "outbox", delay: 700 });
    await call("Publish", { id: "broker", delay: 700 });
    await call("Publish", { id: "far", delay: 30 * 86_400_000 });
    for (const id of ["outbox", "broker"]) await handled(id);
    await call("Die", { id: "orphan" });
    await handled("orphan");
    assert.deepEqual(linesOf(/audit far/g), []);
  });

  test("retries one subscription alone, and shows its dead letter to an operator", async () => {
    const letters = (query = "", method = "GET", token = TOKEN) =>
      fetch(`${workers.url}/.muon/dead-letters${query}`, {
        method,
        headers: { authorization: `Bearer ${token}` },
      });
    await call("Publish", { id: "bad" });
    await workers.printed(/became a dead letter/);
    assert.equal(linesOf(/stock bad/g).length, 2);
    assert.equal((await letters("", "GET", "u".repeat(32))).status, 403);
    const { latest: [{ id, queue, reason, attempts }] } = await (await letters()).json();
    assert.deepEqual([queue, reason, attempts], ["stock", "no stock", 2]);
    assert.deepEqual(await (await letters(`?id=${id}`, "POST")).json(), { again: 1 });
    await workers.printed(/became a dead letter[^]*became a dead letter/);
    assert.deepEqual(await (await letters("?id=all", "DELETE")).json(), { removed: 1 });
    assert.deepEqual([linesOf(/audit bad/g).length, linesOf(/mail bad/g).length], [1, 1]);
  });

  test("shows events for later only to an operator", async () => {
    const later = (query, method, token = TOKEN) =>
      fetch(`${workers.url}/.muon/later${query}`, { method, headers: { authorization: `Bearer ${token}` } });
    assert.equal((await later("", "GET", "u".repeat(32))).status, 403);
    assert.deepEqual(await (await later("?id=none", "GET")).json(), { events: [], problems: [] });
    assert.deepEqual(await (await later("?topic=a&id=none", "POST")).json(), { delivered: false });
    assert.equal((await later("?id=none", "POST")).status, 400);
  });

  test("refuses what is beyond Cloudflare's limits", async () => {
    await call("Publish", { id: "x".repeat(127_000) });
    await workers.printed(/Cloudflare Queues take at most 126000/);
  });

  test("runs a job once for each time, beside one that is slow", async () => {
    await workers.printed(/(tick \d+[^]*){3}/);
    await workers.printed(/a second has passed/);
    const ticks = linesOf(/tick \d+/g);
    assert.equal(new Set(ticks).size, ticks.length);
  });
});

describe("the first request", () => {
  const first = (service: object, environment = {}) =>
    cloudflare(service).fetch(new Request("https://shop.example/healthz"), environment, { waitUntil() {} });
  const subscriber = (topic: string, options = {}) => {
    @Service("shop")
    class Shop {
      @Subscribe(topic, { everyNode: !("queue" in options), ...options })
      placed() {}
    }
    return Shop;
  };

  test("fails with the lines of the bindings that are missing", async () => {
    @Service("shop", { uses: [kv("counts", z.number())] })
    class Stores {
      @Method()
      hello() {}
    }
    @Service("shop")
    class Jobs {
      @Every(1_000)
      tick() {}
    }
    const objects = /needs the binding MUON\. Add to wrangler.jsonc: "durable_objects".*"new_sqlite_classes"/;
    await assert.rejects(first(Stores), objects);
    await assert.rejects(first(Jobs), objects);
    await assert.rejects(first(subscriber("placed")), /"placed" needs the binding MUON_QUEUE.*"consumers"/);
    await assert.rejects(first(subscriber("placed"), { MUON_QUEUE: { send() {} } }), objects);
  });

  test("fails if a subscription needs more than Queues can do", async () => {
    await assert.rejects(first(subscriber("order.*")), /is a pattern/);
    await assert.rejects(
      first(subscriber("placed", { from: "first" })),
      /does not keep events(?!.*--broker)/,
    );
    await assert.rejects(first(subscriber("placed", { timeout: 3_600_000 })), /at most 840000 ms/);
  });
});

test("staticFiles serves the assets of a Worker with their redirects, and says which settings they need", async () => {
  await using stack = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), "muon-assets-"));
  stack.defer(() => rm(directory, { recursive: true }));
  await writeStaticSite(directory);
  const start = async (settings: object) => {
    const assets = { directory, hasUserWorker: true, runWorkerFirst: true, ...settings };
    const env = { ASSETS: { type: "assets" } };
    return stack.use(
      await startWorkers([{ name: "site", main: "tests/fixtures/static_site.ts", assets, env }]),
    );
  };
  const rules = {
    "/old /about": [["/old?a=1", 302, "/about?a=1"]],
    "/moved/ /help/ 301": [["/moved/", 301, "/help/"], ["/moved", 404, null]],
    "/@team https://team.example/ 308": [["/@team", 308, "https://team.example/"]],
    "/docs /docs/ 307": [["/docs", 307, "/docs/"]],
    "/page.html /about 307": [["/page.html", 307, "/about"], ["/page", 404, null]],
    "/gone/index.html /gone/ 301": [["/gone/", 404, null]],
    "/blog/* /:splat 301": [["/blog/", 301, "/"], ["/blog/a/", 301, "/a/"], ["/blog//a.b/", 301, "/a.b/"]],
  };
  await writeFile(join(directory, "_redirects"), Object.keys(rules).join("\n"));
  const { url } = await start({ htmlHandling: "none" });
  await assertStaticSite(url);
  for (const [path, ...expected] of Object.values(rules).flat()) {
    for (const method of ["GET", "HEAD"]) {
      const { status, headers, body } = await fetch(url + path, { method, redirect: "manual" });
      await body?.cancel();
      assert.deepEqual([status, headers.get("location")], expected, `${method} ${path}`);
    }
  }

  const response = await fetch((await start({})).url);
  assert.equal(response.status, 500);
  assert.match(await response.text(), /html_handling/);
});
