/** A download runs no scripts, and no shared cache keeps a method's response, unless the program says so. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { cache } from "hono/cache";
import { etag } from "hono/etag";
import { secureHeaders } from "hono/secure-headers";
import { z } from "zod";
import { Method, MuonError, Service } from "../../mod.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { edgeDoor, fetchDoor, publicDoor } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";

let calls = 0;
const text = z.string().optional();
const download = {
  input: z.object({ type: text, name: text, policy: text }),
  output: z.object({ data: z.instanceof(Uint8Array), type: z.string(), name: text }),
  download: true,
};

@Service("files")
class Files {
  @Method({ ...download, http: "GET /whole" })
  whole({ type = "text/html", name, policy }, ctx) {
    if (policy !== undefined) ctx.setHeader({ "content-security-policy": policy });
    return { data: new Uint8Array(1), type, name };
  }

  @Method({ ...download, http: "GET /streamed" })
  async *streamed(input, ctx) {
    yield this.whole(input, ctx);
  }

  @Method({ input: z.object({ control: text }), output: z.int(), http: "GET /count" })
  count({ control }, ctx) {
    if (control === "fail") throw new MuonError("not_found", "no such order");
    if (control !== undefined) ctx.setHeader({ "cache-control": control });
    return ++calls;
  }
}

const behind = (middleware) => defineWeb({ app: new Hono().use(middleware) });
const DOORS = {
  "a public port": (options) => publicDoor([Files], options),
  "the edge": (options) => edgeDoor([Files], options),
  async "a gateway"(options) {
    const parts = new AsyncDisposableStack();
    const { service } = parts.use(await publicDoor([Files]));
    const gateway = parts.use(await testGateway({ mesh: service, ...options }));
    return Object.assign(parts, { send: parts.use(await fetchDoor(gateway.fetch)).send });
  },
};
const SITES = { "a site": defineWeb({}), "an application": behind(secureHeaders()) };

const headerOf = async (door, path, name, options) =>
  (await door.send(`GET ${path}`, options)).headers.get(name);
const policyOf = (door, path, options) => headerOf(door, path, "content-security-policy", options);
const ownPages = secureHeaders({ contentSecurityPolicy: { defaultSrc: ["'self'"] } });

for (const [place, open] of Object.entries(DOORS)) {
  for (const [site, web] of Object.entries(SITES)) {
    test(`${place} with ${site} sandboxes each download, unless the method has a policy`, async () => {
      await using door = await open({ web });
      for (const path of ["/whole", "/whole?name=a.html", "/streamed?type=image/svg%2Bxml"]) {
        assert.match(await policyOf(door, path), /^default-src 'none';[^,]*, sandbox$/);
      }
      assert.equal(await policyOf(door, "/whole?type=image/png"), "sandbox");
      assert.equal(await policyOf(door, "/whole?policy=script-src+*"), "script-src *");
      assert.equal(await policyOf(door, "/count"), null);
      assert.equal(await policyOf(door, "/whole?type=a&type=b"), null);
      assert.equal(await headerOf(door, "/whole", "muon-download-policy"), null);
    });

    test(`${place} with ${site} keeps responses from shared caches, unless the method allows them`, async () => {
      await using door = await open({ web });
      for (const path of ["/count", "/whole", "/count?control=fail"]) {
        assert.equal(await headerOf(door, path, "cache-control"), "private", path);
      }
      assert.equal((await door.send("HEAD /count")).headers.get("cache-control"), "private");
      assert.equal(await headerOf(door, "/count?control=max-age%3D9", "cache-control"), "max-age=9");
    });
  }
}

test("a middleware adds to the policy of a download, and cannot remove it", async () => {
  const app = new Hono().use(ownPages, etag());
  app.get("/alias", (c) => app.request("/whole", {}, c.env));
  app.get("/page", async (c) => c.html(await (await app.request("/whole", {}, c.env)).text()));
  await using door = await publicDoor([Files], { web: defineWeb({ app }) });
  assert.equal(await policyOf(door, "/whole"), "default-src 'self', sandbox");
  assert.equal(await policyOf(door, "/alias"), "default-src 'self', sandbox");
  assert.equal(await policyOf(door, "/page"), "default-src 'self'");
  assert.equal(await policyOf(door, "/whole?policy=img-src+*"), "default-src 'self', img-src *");
  const headers = { "if-none-match": await headerOf(door, "/whole", "etag") };
  const revalidated = await door.send("GET /whole", { headers });
  assert.equal(revalidated.status, 304);
  assert.equal(revalidated.headers.get("content-security-policy"), "default-src 'self', sandbox");
});

test("a middleware decides about caches, also for the application's own routes", async () => {
  const app = new Hono().use(async (c, next) => {
    if (c.req.query("when") === "before") c.header("cache-control", "public");
    await next();
    if (c.req.query("when") === "after") c.header("cache-control", "max-age=5", { append: true });
  });
  app.get("/own", (c) => c.text("own"));
  app.get("/alias", (c) => app.request("/count", {}, c.env));
  await using door = await publicDoor([Files], { web: defineWeb({ app }) });
  assert.equal(await headerOf(door, "/count?when=before", "cache-control"), "public");
  assert.equal(await headerOf(door, "/count?when=after", "cache-control"), "max-age=5");
  assert.equal(await headerOf(door, "/alias", "cache-control"), "private");
  for (const path of ["/own", "/nothing"]) {
    assert.equal(await headerOf(door, path, "cache-control"), "private");
  }
  assert.equal(await headerOf(door, "/own?when=before", "cache-control"), "public");
});

test("Hono's cache keeps a response, and what it returns is still private and sandboxed", async (t) => {
  const kept = new Map();
  const store = {
    match: (key) => kept.has(key) ? new Response(...kept.get(key)) : undefined,
    put: async (key, response) => void kept.set(key, [await response.text(), response]),
  };
  const before = Object.getOwnPropertyDescriptor(globalThis, "caches");
  Object.defineProperty(globalThis, "caches", { value: { open: () => store }, configurable: true });
  t.after(() => before ? Object.defineProperty(globalThis, "caches", before) : delete globalThis.caches);
  const vary = ["accept", "authorization", "cookie", "x-api-key", "origin"];
  const app = new Hono().use(ownPages, cache({ cacheName: "site", wait: true, vary }));
  await using door = await publicDoor([Files], { web: defineWeb({ app }) });
  calls = 0;
  for (let round = 0; round < 2; round++) {
    assert.equal(await headerOf(door, "/count", "cache-control"), "private");
    assert.equal(await policyOf(door, "/whole"), "default-src 'self', sandbox");
  }
  assert.deepEqual([calls, kept.size], [1, 2]);
});
