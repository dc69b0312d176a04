// test: very heavy
/** Where a REST request succeeds, its typed call does: behind Hono's own middleware, and behind nginx. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import assert from "node:assert/strict";
import { Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { cache } from "hono/cache";
import { compress } from "hono/compress";
import { contextStorage } from "hono/context-storage";
import { cors } from "hono/cors";
import { csrf } from "hono/csrf";
import { etag } from "hono/etag";
import { languageDetector } from "hono/language";
import { logger } from "hono/logger";
import { methodOverride } from "hono/method-override";
import { poweredBy } from "hono/powered-by";
import { prettyJSON } from "hono/pretty-json";
import { requestId } from "hono/request-id";
import { secureHeaders } from "hono/secure-headers";
import { timeout } from "hono/timeout";
import { timing } from "hono/timing";
import { trimTrailingSlash } from "hono/trailing-slash";
import { defineWeb, typedCalls } from "../../web/site/mod.ts";
import { without } from "../../tools/programs.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { publicDoor } from "../support/entry_points.ts";
import { startNginx } from "../support/nginx.ts";
import { compareWithRest, Echo } from "../support/suites/typed_like_rest.ts";

const MIDDLEWARE = {
  "etag": (app) => app.use(etag()),
  "cache and etag": (app) =>
    app.use(etag(), cache({ cacheName: "site", wait: true, vary: ["accept", "muon-call", "origin"] })),
  "compress and prettyJSON": (app) =>
    app.use(etag(), compress({ threshold: 0 }), prettyJSON({ force: true })),
  "the guards": (app) =>
    app.use(
      cors(),
      csrf({ origin: () => true, secFetchSite: () => true }),
      bodyLimit({ maxSize: 1e5 }),
      timeout(60_000),
    ),
  "all that only watches": (app) =>
    app.use(requestId(), secureHeaders(), timing(), poweredBy(), logger(() => {}), contextStorage())
      .use(languageDetector({}), trimTrailingSlash(), methodOverride({ app })),
  "a login check that gets all headers": (app) =>
    app.use("/items/*", async (c, next) => {
      const checked = await app.request("/login/check", { headers: c.req.raw.headers }, c.env);
      assert.equal(await checked.text(), '"1970-01-01T00:00:00.000Z"');
      await next();
    }),
};

/** Gives the process the `caches` of a Worker. */
function provideCaches(t) {
  const kept = new Map();
  const store = {
    match: (key) => kept.has(key) ? new Response(...kept.get(key)) : undefined,
    put: async (key, response) => void kept.set(key, [await response.text(), response]),
  };
  const before = Object.getOwnPropertyDescriptor(globalThis, "caches");
  Object.defineProperty(globalThis, "caches", { value: { open: () => store }, configurable: true });
  t.after(() => before ? Object.defineProperty(globalThis, "caches", before) : delete globalThis.caches);
}

for (const [seed, [name, use]] of Object.entries(MIDDLEWARE).entries()) {
  test(`behind ${name}`, async (t) => {
    provideCaches(t);
    await using door = await publicDoor([Echo], {
      web: defineWeb({ app: use(new Hono()), handlers: [typedCalls] }),
    });
    await compareWithRest(`http://${door.address}`, fetch, seed + 1);
  });
}

test("behind nginx with a login check, a cache, and no header of muon in its responses", {
  skip: without("nginx"),
}, async (t) => {
  await using site = await publicDoor([Echo], { web: defineWeb({ handlers: [typedCalls] }) });
  await using withoutWeb = await publicDoor([Echo]);
  const folder = mkdtempSync(join(tmpdir(), "muon-nginx-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const [port] = await freePorts();
  const checks = Object.entries({ site, withoutWeb }).map(([name, { address }]) => `
    location = /check/${name} {
      internal; proxy_pass http://${address}/login/check; proxy_pass_request_body off; proxy_set_header Content-Length "";
      proxy_set_header If-None-Match "";
    }
    location /${name}/ {
      auth_request /check/${name}; proxy_pass http://${site.address}/; proxy_cache all; proxy_hide_header muon-call;
      gzip on; gzip_types application/json; gzip_min_length 1;
    }`);
  const http = `proxy_cache_path cache keys_zone=all:1m; server { listen 127.0.0.1:${port}; ${
    checks.join("")
  } }`;
  await using _nginx = await startNginx(folder, http);
  await compareWithRest(`http://127.0.0.1:${port}/site`, fetch, 11);
  await compareWithRest(`http://127.0.0.1:${port}/withoutWeb`, fetch, 12);
});
