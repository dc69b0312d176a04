/** The middleware of a site and a method share one request, and one read of its body. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { validator } from "hono/validator";
import { z } from "zod";
import { edge } from "../../edge/mod.ts";
import { Method, Service, SILENT } from "../../mod.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, typedCalls } from "../../web/site/mod.ts";
import { publicDoor, siteDoors } from "../support/entry_points.ts";

const Payload = z.object({ data: z.instanceof(Uint8Array) });

@Service("shop")
class Shop {
  @Method({ input: z.object({ role: z.string() }), output: z.string(), http: "POST /users" })
  add({ role }) {
    return role;
  }

  @Method({ input: Payload, output: z.array(z.int()), http: "POST /hook", body: "data" })
  hook({ data }) {
    return [...data];
  }

  @Method({ input: Payload, output: z.int(), http: "POST /files" })
  upload({ data }) {
    return data.length;
  }

  @Method({ input: z.object({ role: z.string() }), output: z.string() })
  unrouted({ role }) {
    return role;
  }
}

const JSON_TYPE = { "content-type": "application/json" };
const ADMIN = '{"role":"admin"}';
const LIMITS = { maxMessage: 2_000 };
const LARGE = JSON.stringify({ role: "x".repeat(2_000) });
const replace = (c, body) => c.req.raw = new Request(c.req.url, { method: "POST", headers: JSON_TYPE, body });

const STEPS = {
  text: (c) => c.req.text(),
  blob: (c) => c.req.blob(),
  erase: async (c) => new Uint8Array(await c.req.arrayBuffer()).fill(0),
  raw: (c) => c.req.raw.text(),
  rawStream: (c) => new Response(c.req.raw.body).text(),
  rawCopy: (c) => new Request(c.req.raw).text(),
  look: (c) => c.req.raw.headers,
  copy: (c) => c.req.raw = new Request(c.req.raw),
  wrap: (c) => c.req.raw = new Proxy(c.req.raw, { get: (request, name) => request[name] }),
  replace: (c) => replace(c, '{"role":"member"}'),
  lock: (c) => c.req.raw.body.getReader(),
  patch: async (c) => {
    c.req.raw.text = () => Promise.resolve("patched");
    assert.equal(await c.req.text(), "patched");
  },
  redefine: (c) =>
    Object.defineProperty(c.req, "raw", {
      value: new Request(c.req.url, { method: "POST", headers: JSON_TYPE, body: '{"role":"member"}' }),
    }),
  replaceAndRead: (c) => replace(c, '{"role":"member"}').text(),
};

async function takeSteps(c, next) {
  for (const step of c.req.header("steps").split(" ")) await STEPS[step](c);
  await next();
}

test("a method gets the exact bytes of the last request, however they were read", async () => {
  await using site = await siteDoors([Shop], defineWeb({ app: new Hono().use(takeSteps), expose: "shop" }));
  await site.each(async ({ send }) => {
    const post = async (path, steps, body) =>
      (await send(`POST ${path}`, { headers: { ...JSON_TYPE, steps, cookie: "__Host-muon-token=" }, body }))
        .text;
    for (
      const steps of [
        "text",
        "text blob",
        "erase",
        "raw",
        "rawStream",
        "rawCopy",
        "look text",
        "copy raw",
        "text wrap",
        "lock",
        "patch",
      ]
    ) {
      assert.equal(await post("/hook", steps, Uint8Array.of(239, 187, 191, 255)), "[239,187,191,255]", steps);
    }
    for (
      const steps of [
        "replace",
        "raw replace text",
        "text replace",
        "replace raw",
        "replaceAndRead",
        "redefine",
      ]
    ) {
      for (const path of ["/users", "/shop/unrouted"]) {
        assert.equal(await post(path, steps, ADMIN), '"member"', steps);
      }
    }
  });
});

test("a middleware reads the body after the method has run, or was refused", async () => {
  const app = new Hono().use(async (c, next) => {
    await next();
    c.header("x-audit", (await c.req.json()).role);
  });
  await using site = await siteDoors([Shop], defineWeb({ app }));
  await site.each(async ({ send }) => {
    for (const [more, status] of [[{}, 200], [{ "muon-routes-only": "1" }, 403]]) {
      const response = await send("POST /users", { headers: { ...JSON_TYPE, ...more }, body: ADMIN });
      assert.deepEqual([response.status, response.headers.get("x-audit")], [status, "admin"]);
    }
  });
});

for (const server of [undefined, "native"]) {
  test(`the limits hold for a validator, on the ${server ?? "default"} server`, async () => {
    const seen = [];
    const app = new Hono()
      .use((c, next) => (c.header("x-own", "kept"), next()), validator("json", (user) => seen.push(user)))
      .onError((_, c) => c.text("a bug", 500));
    const web = defineWeb({ server, app, errors: ({ status }) => ({ body: status }) });
    await using door = await publicDoor([Shop], { web, limits: LIMITS });
    const chunked = { ...JSON_TYPE, "transfer-encoding": "chunked" };
    const requests = [
      { headers: { ...JSON_TYPE, "content-length": "1000000" }, body: "{" },
      { headers: chunked, body: `${LARGE.length.toString(16)}\r\n${LARGE}\r\n0\r\n\r\n` },
    ];
    for (const request of requests) {
      const { status, text, headers } = await door.send("POST /users", request);
      assert.deepEqual([status, text, headers.get("x-own")], [413, '"resource_exhausted"', "kept"]);
    }
    await using hasty = await publicDoor([Shop], { web, limits: { bodyTimeout: 200 } });
    const slow = await hasty.send("POST /users", {
      headers: { ...JSON_TYPE, "content-length": "9" },
      body: "{",
    });
    assert.equal(slow.status, 408);
    assert.deepEqual(seen, []);
  });
}

function siteOf(app, options = {}) {
  const { fetch } = edge(Shop, {
    web: defineWeb({ app, handlers: [typedCalls], ...options }),
    limits: LIMITS,
    log: SILENT,
  });
  const post = (path, body) =>
    fetch(new Request(`http://localhost${path}`, { method: "POST", headers: JSON_TYPE, body }));
  return { fetch, post };
}

test("c.req.raw has no limit at a method's route, and the method keeps its limit", async () => {
  const app = new Hono().use(async (c, _) => c.text(await c.req.raw.text()));
  assert.equal(await (await siteOf(app).post("/users", LARGE)).text(), LARGE);
  // This middleware has no parameter for `next`.
  const { post } = siteOf(new Hono().use((...given) => given[0].req.text().then(given[1])));
  assert.deepEqual([(await post("/users", LARGE)).status, (await post("/users", ADMIN)).status], [413, 200]);
});

test("a typed call has room for base64, also behind a validator", async () => {
  const { fetch } = siteOf(new Hono().post("/files", validator("json", (value) => value)));
  const shop = createClient("shop", { url: "http://localhost", routes: true, fetch });
  assert.equal(await shop.upload({ data: new Uint8Array(1_800) }), 1_800);
  await assert.rejects(shop.upload({ data: new Uint8Array(3_000) }), { status: "resource_exhausted" });
});

test("a middleware gets the runtime's own error for a body that was cut off", async () => {
  const app = new Hono().use((c, next) => c.req.text().then(next, (error) => c.text(error.message)));
  const body = new ReadableStream({ pull: (controller) => controller.error(new Error("reset")) });
  const request = new Request("http://localhost/users", {
    method: "POST",
    headers: JSON_TYPE,
    body,
    duplex: "half",
  });
  assert.equal(await (await siteOf(app).fetch(request)).text(), "reset");
});

test("after a guard's response, the body can still be read, also through a clone", async () => {
  let request;
  const { post } = siteOf(new Hono().use((c, _) => (request = c.req, c.text("no", 403))));
  await post("/users", ADMIN);
  assert.deepEqual([await request.raw.clone().text(), await request.text()], [ADMIN, ADMIN]);
});

test("a request is cloned only if a middleware takes it", async () => {
  const { fetch } = siteOf(new Hono().use(takeSteps));
  for (const [steps, expected] of [["text", 0], ["text look", 0], ["look raw", 1]]) {
    let clones = 0;
    const request = new Request("http://localhost/users", {
      method: "POST",
      headers: { ...JSON_TYPE, steps },
      body: ADMIN,
    });
    request.clone = () => (clones++, Request.prototype.clone.call(request));
    assert.deepEqual([await (await fetch(request)).text(), clones], ['"admin"', expected]);
  }
});

test("the URL has a checked host, and an offer to upgrade is ignored", async () => {
  const app = new Hono().get("/url", (c) => c.text(c.req.url));
  await using site = await siteDoors([Shop], defineWeb({ app, hosts: ["shop.example"] }));
  await site.each(async ({ send }) => {
    const headers = { host: "shop.example" };
    for (const origin of ["", "http://shop.example.org", "http://other.example", "http://other.example"]) {
      assert.equal((await send(`GET ${origin}/url?a`, { headers })).text, "http://shop.example/url?a");
    }
    assert.equal(
      (await send("GET /url", { headers: { connection: "upgrade", upgrade: "TLS/1.2" } })).status,
      200,
    );
  });
});

test("after the response, a body that muon has refused is canceled, and no request is cloned", async () => {
  let context;
  const { fetch } = siteOf(
    new Hono().use(async (c, next) => (context = c).req.header("own") ? c.text("own") : await next()),
  );
  for (const [headers, isCanceled] of [[{ "muon-routes-only": "1" }, true], [{ own: "1" }, false]]) {
    const request = new Request("http://localhost/users", { method: "POST", headers, body: ADMIN });
    request.clone = () => assert.fail("the request was cloned");
    await (await fetch(request)).text();
    assert.equal(context.req.raw.bodyUsed, isCanceled);
  }
});
