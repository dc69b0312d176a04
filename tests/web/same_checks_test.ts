/** Each entry point of a site checks a request before the application acts on it, and finishes its response alike. */
// test: heavy
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Hono } from "hono";
import { compress } from "hono/compress";
import { cors } from "hono/cors";
import { secureHeaders } from "hono/secure-headers";
import { z } from "zod";
import { createService, fetchHandler, Method, Service } from "../../mod.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, openRoute, staticFiles, typedCalls } from "../../web/site/mod.ts";
import { fetchDoor, IN_PROCESS, siteDoors } from "../support/entry_points.ts";

const TEA = { price: 9, cost: 4 };

@Service("shop")
class Shop {
  @Method({ http: "GET /method" })
  read() {}
  @Method({ http: "POST /method" })
  write() {}
  @Method({ http: "GET /tea/:how" })
  tea() {
    return TEA;
  }
  @Method({ http: "GET /teas" })
  async *teas() {
    yield* [TEA, TEA];
  }
  @Method({
    input: z.object({ data: z.instanceof(ReadableStream) }),
    http: "PUT /file",
    body: "data",
    upload: { maxSize: 99 },
  })
  upload({ data }) {
    return new Response(data).text();
  }
}

/** The requests that the first middleware has seen, without preflights, and the texts that the filter has read. */
const [seen, texts] = [[], []];
const cache = new Map();
const respond = async (c) => c.html(`${c.req.method} ${await c.req.text()}`);
async function filter(c, next) {
  await next();
  texts.push(await c.res.clone().text());
  if (texts.at(-1).startsWith("{")) c.res = Response.json({ ...JSON.parse(texts.at(-1)), cost: undefined });
}
async function cached(c, next) {
  const key = `${c.req.url} ${c.req.header("muon-call")}`;
  if (cache.has(key)) return new Response(...cache.get(key));
  await next();
  cache.set(key, [await c.res.clone().text(), { headers: [...c.res.headers] }]);
}
const app = new Hono()
  .use((c, next) => (c.req.method === "OPTIONS" || seen.push(c.req.path), next()))
  .use(secureHeaders())
  .use("/old/*", openRoute({ crossSite: true }))
  .on("ALL", ["/method", "/route", "/mounted", "/unknown"], cors({ origin: "https://partner.example" }))
  .on(["GET", "POST"], "/route", respond)
  .use("/mounted", (c, _next) => respond(c))
  .get("/shared", (c) => c.text("news", 200, { "cache-control": "public" }))
  .use("/tea/compressed", compress({ threshold: 0 }))
  .use("/tea/cached", cached)
  .on("GET", ["/tea/*", "/teas"], filter)
  .notFound(respond);

/** Serves a site at the entry points of `siteDoors`, and with `fetchHandler`. Returns a function that checks each. */
async function serve(options) {
  const web = defineWeb({ hosts: ["intranet.test"], trustedProxies: 1, ...options });
  const site = await siteDoors([Shop], web);
  const service = createService({ ...IN_PROCESS, namespace: "handler", web }).handle(Shop);
  const handler = fetchHandler(service);
  await service.start();
  const door = await fetchDoor((request) => handler(request, { clientAddress: "127.0.0.1" }));
  return {
    each: async (check) => (await site.each(check), await check(door, "fetchHandler")),
    async [Symbol.asyncDispose]() {
      for (const part of [door, service, site]) await part[Symbol.asyncDispose]();
    },
  };
}

const site = await serve({ app, rate: "2/h", handlers: [typedCalls, staticFiles(import.meta.dirname)] });
after(() => site[Symbol.asyncDispose]());

let clients = 0;
/** Returns the headers of a client whose rate is unused. */
const newClient = (headers = {}) => ({
  "x-forwarded-for": `10.0.${++clients >> 8}.${clients & 255}`,
  ...headers,
});
const LINES = ["/method", "/route", "/mounted", "/unknown"].flatMap((
  path,
) => [`GET ${path}`, `POST ${path}`]);
const FILE = "GET /same_checks_test.ts";

test("a foreign host or page reaches no middleware, unless cors() allows the page", () =>
  site.each(async (door) => {
    const send = (line, headers) => door.send(line, { headers: newClient(headers) });
    for (const line of LINES) {
      seen.length = 0;
      for (
        const headers of [{ host: "other.example" }, { origin: "https://other.example" }, { origin: "null" }]
      ) {
        assert.equal((await send(line, headers)).status, 403, line);
      }
      assert.deepEqual(seen, [], line);
      assert.ok((await send(line, { origin: "https://partner.example" })).status < 300, line);
      assert.equal(seen.length, 1, line);
    }
    seen.length = 0;
    assert.equal(
      (await send("GET /method", { "sec-fetch-site": "cross-site", "sec-fetch-dest": "image" })).status,
      403,
    );
    assert.deepEqual(seen, []);
  }));

test("a request counts once for the rate, and one too many reaches no middleware", () =>
  site.each(async (door) => {
    for (const line of LINES) {
      const headers = newClient();
      const refused = [];
      seen.length = 0;
      for (const next of [line, FILE, line, line, FILE, "GET /healthz"]) {
        refused.push((await door.send(next, { headers })).status >= 300);
      }
      assert.deepEqual([refused, seen.length], [[false, false, false, true, false, false], 4], line);
    }
  }));

test("a request that muon does not serve reaches notFound unread", () =>
  site.each(async (door) => {
    const send = async (line, headers) =>
      (await door.send(line, { headers: newClient(headers), body: "tea" })).text;
    assert.deepEqual([await send("POST /unknown"), await send("PUT /method")], ["POST tea", "PUT tea"]);
    const foreign = { origin: "https://other.example" };
    assert.equal(await send("POST /old/pay", foreign), "POST tea");
    const preflight = (path) =>
      door.send(`OPTIONS ${path}`, { headers: { ...foreign, "access-control-request-method": "PUT" } });
    assert.deepEqual([(await preflight("/old/pay")).status, (await preflight("/other")).status], [200, 403]);
  }));

test("each response is private, unless it has its own Cache-Control", async () => {
  const check = (expected) => async (door) => {
    for (const [line, value] of expected) {
      assert.equal(
        (await door.send(line, { headers: newClient() })).headers.get("cache-control"),
        value,
        line,
      );
    }
    const refusal = await door.send("GET /route", { headers: { origin: "https://other.example" } });
    assert.equal(refusal.headers.get("cache-control"), "private");
  };
  const expected = [...LINES.map((line) => [line, "private"]), [FILE, "no-cache"]];
  await site.each(check([...expected, ["GET /shared", "public"]]));
  await using withoutApp = await serve({ handlers: [staticFiles(import.meta.dirname)] });
  await withoutApp.each(check(expected));
});

test("over plain HTTP, secureHeaders() lets the site's own form send its origin", () =>
  site.each(async (door) => {
    const policyOf = async (headers) =>
      (await door.send("GET /route", { headers: newClient(headers) })).headers.get("referrer-policy");
    assert.deepEqual([await policyOf(), await policyOf({ "x-forwarded-proto": "https" })], [
      "same-origin",
      "no-referrer",
    ]);
    const headers = newClient({ host: "intranet.test", origin: "http://intranet.test" });
    assert.equal((await door.send("POST /route", { headers })).status, 200);
  }));

test("a middleware reads the same output for a typed call as for REST, and the client needs no header", () =>
  site.each(async ({ address }) => {
    const url = `http://${address}`;
    const fetchAsNew = (request) =>
      fetch(request, { headers: newClient(Object.fromEntries(request.headers)) });
    const withoutHeader = async (request) => {
      const response = await fetchAsNew(request);
      return new Response(response.body, {
        headers: { "content-type": response.headers.get("content-type") },
      });
    };
    const shop = createClient("shop", { url, routes: true, fetch: withoutHeader });
    const rest = async (path, accept) =>
      await (await fetchAsNew(new Request(url + path, { headers: { accept } }))).text();
    texts.length = 0;
    for (const how of ["plain", "compressed", "cached", "cached"]) {
      assert.deepEqual(await shop.tea({ how }), { price: 9 });
    }
    assert.equal(await rest("/tea/plain", "application/json"), '{"price":9}');
    assert.deepEqual(texts, Array(4).fill(JSON.stringify(TEA)));
    texts.length = 0;
    assert.deepEqual(await Array.fromAsync(shop.teas()), [TEA, TEA]);
    assert.deepEqual(texts, Array(2).fill(await rest("/teas", "text/event-stream")));
  }));

test("an upload takes no form", () =>
  site.each(async (door) => {
    const send = (type) =>
      door.send("PUT /file", { headers: newClient({ "content-type": type }), body: "a=b" });
    for (const type of ["multipart/form-data; boundary=x", "Application/x-www-form-urlencoded"]) {
      const { status, text } = await send(type);
      assert.match(`${status} ${text}`, /^415 .*an upload is not a form/);
    }
    assert.equal((await send("multipart/related")).text, '"a=b"');
  }));
