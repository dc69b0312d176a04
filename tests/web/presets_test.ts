/** Where the HTTP entry points differ: a service's own port, a site at each of its places, and a sidecar. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { z } from "zod";
import { type Context, createService, Method, MuonError, Service } from "../../mod.ts";
import { auth } from "../../os/mod.ts";
import { commandDoor, doorAt, edgeDoor, IN_PROCESS } from "../support/entry_points.ts";
import { defineWeb } from "../../web/site/mod.ts";

const File = z.object({ data: z.instanceof(Uint8Array), type: z.string() });
const file = (text, type) => ({ data: new TextEncoder().encode(text), type });

@Service("shop")
class Shop {
  @Method({ http: "POST /create", httpStatus: 201 })
  create() {}

  @Method()
  hidden() {}

  @Method({ output: File, http: "GET /file", download: true })
  file(_, ctx: Context) {
    ctx.setHeader({ etag: '"1"' });
    return file("<p>page", "text/html");
  }

  @Method({ output: z.any(), http: "POST /seen" })
  seen(_, { metadata, deadline }: Context) {
    return { ...Object.fromEntries(metadata), hasDeadline: deadline !== undefined };
  }

  @Method({
    input: z.object({ at: z.date(), n: z.bigint(), data: z.instanceof(Uint8Array) }),
    output: z.string(),
    http: "POST /types",
  })
  types({ at, n, data }) {
    return `${at.getUTCFullYear()} ${typeof n} ${data.length}`;
  }

  @Method({ input: z.object({ text: z.string() }), output: z.string(), http: "POST /note", body: "text" })
  note({ text }) {
    return text;
  }

  @Method({ input: z.object({ n: z.number() }), http: "POST /form" })
  form() {}

  @Method({ http: "POST /fail" })
  fail() {
    throw new MuonError("internal", "the disk is full");
  }

  @Method({
    http: "POST /gone",
    errors: { Gone: { status: "not_found", data: z.object({ sku: z.string() }) } },
  })
  gone(_, ctx) {
    throw ctx.error("Gone", { sku: "tea" });
  }
}

const service = createService({ ...IN_PROCESS, web: defineWeb(), publicAddress: "127.0.0.1:0" }).handle(Shop)
  .app((app) => app.use("/create", (c) => c.text("middleware", 401)).get("/own", (c) => c.text("own")));
const doors = {};
let revoked;

before(async () => {
  await service.start();
  revoked = await service.use(auth).issue({ id: "ada" });
  await service.use(auth).revoke(revoked);
  doors.own = doorAt(service.address);
  doors.public = doorAt(service.publicAddress);
  doors.api = await commandDoor("api", "--api_host shop.example --api_auth auth:,none");
  doors.edge = await edgeDoor([Shop], {});
  doors.sidecar = await commandDoor("sidecar");
});
after(async () => {
  for (const door of Object.values(doors)) await door[Symbol.asyncDispose]();
  await service.stop();
});

const JSON_TYPE = { "content-type": "application/json" };
const connectPath = (member) => `/shop.Shop/${member[0].toUpperCase()}${member.slice(1)}`;

/** Returns the requests of one door. `call` takes the path that a user of that door would take. */
function clientOf(name) {
  const post = (path, headers = {}, body = "{}") =>
    doors[name].send(`POST ${path}`, { headers: { ...JSON_TYPE, ...headers }, body });
  const get = (path, headers = {}) => doors[name].send(`GET ${path}`, { headers });
  const named = (member) => name === "own" ? connectPath(member) : `/shop/${member}`;
  const hasRoutes = name !== "own" && name !== "sidecar";
  const call = (member, ...rest) => post(hasRoutes ? `/${member}` : named(member), ...rest);
  const seen = async (headers) => JSON.parse((await call("seen", headers)).text);
  const download = (headers) => hasRoutes ? get("/file", headers) : call("file", headers);
  return { send: doors[name].send, get, post, named, call, seen, download };
}

const pageAt = (host) => ({ host, origin: `https://${host}`, "sec-fetch-site": "same-origin" });
const IMAGE = { "sec-fetch-site": "cross-site", "sec-fetch-mode": "no-cors", "sec-fetch-dest": "image" };
const TYPES = '{"at":"2030-01-01T00:00:00Z","n":"1","data":"AAE="}';
const everywhere = (result) => Array(5).fill(result);

/** A probe returns a response, whose status counts, or a value. The results are for: own, public, api, edge, sidecar. */
const ROWS = {
  "a route has its status, and skips the middleware": [(d) => d.post("/create"), [401, 201, 201, 201, 404]],
  "a conditional request": [(d) => d.get("/file", { "if-none-match": '"1"' }), [404, 304, 304, 304, 404]],
  "a range": [(d) => d.get("/file", { range: "bytes=1-" }), [404, 206, 206, 206, 404]],
  "the token's cookie is read": [
    async (d) => "authorization" in await d.seen({ cookie: `__Host-muon-token=${await issue()}` }),
    [false, true, true, true, false],
  ],
  "a method with a route, by name": [(d) => d.post(d.named("create")), [200, 404, 404, 404, 204]],
  "a method without a route, by name": [(d) => d.post(d.named("hidden")), [200, 404, 404, 404, 204]],
  "Connect": [(d) => d.post(connectPath("hidden")), [200, 404, 404, 404, 503]],
  "the typed client": [(d) => d.get("/.well-known/muon/routes?service=shop"), [404, 404, 200, 404, 404]],
  "OpenAPI": [(d) => d.get("/openapi.json"), [404, 404, 200, 404, 404]],
  "a route of service.app": [(d) => d.get("/own"), [200, 404, 404, 404, 404]],
  "a call has a deadline": [async (d) => (await d.seen()).hasDeadline, [false, true, true, true, true]],
  "dates, bigints and bytes": [
    async (d) => (await d.call("types", {}, TYPES)).text,
    everywhere('"2030 bigint 2"'),
  ],
  "a download is raw": [async (d) => (await d.download()).text === "<p>page", [
    false,
    true,
    true,
    true,
    true,
  ]],
  "the option body applies to JSON with the field": [
    async (d) => (await d.call("note", {}, '{"text":"hi"}')).text !== '"hi"',
    [false, true, true, true, false],
  ],
  "the option body applies to other JSON": [(d) => d.call("note", {}, '{"paid":true}'), [
    400,
    200,
    200,
    200,
    200,
  ]],
  "a form, and no output": [
    (d) => d.call("form", { "content-type": "application/x-www-form-urlencoded" }, "n=1"),
    [415, 204, 204, 204, 204],
  ],
  "the code of an error": [async (d) => JSON.parse((await d.call("gone")).text).code, [
    "not_found",
    404,
    404,
    404,
    404,
  ]],
  "a declared error keeps its data": [
    async (d) => /"sku":"tea"/.test((await d.call("gone")).text),
    everywhere(true),
  ],
  "the text of an internal MuonError is sent": [
    async (d) => /disk/.test((await d.call("fail")).text),
    [true, false, false, false, true],
  ],
  "a revoked cookie": [(d) => d.call("seen", { cookie: `__Host-muon-token=${revoked}` }), [
    200,
    200,
    401,
    200,
    200,
  ]],
  "the client's address is metadata": [
    async (d) => "muon-client-address" in await d.seen(),
    [false, false, true, false, false],
  ],
  "headers become metadata": [
    async (d) => (await d.seen({ "x-tea": "green" }))["x-tea"],
    everywhere("green"),
  ],
  "a sent muon-account is kept": [
    async (d) => "muon-account" in await d.seen({ "muon-account": "ada" }),
    [true, false, false, false, false],
  ],
  "the own page under a domain": [(d) => d.call("seen", pageAt("shop.example")), [403, 403, 200, 403, 403]],
  "the own page on another port": [(d) => d.call("seen", pageAt("shop.example:8443")), [
    403,
    403,
    200,
    403,
    403,
  ]],
  "the own form without a referrer": [
    (d) => d.call("seen", { origin: "null", "sec-fetch-site": "same-origin" }),
    everywhere(200),
  ],
  "a link that a service worker passes on": [
    (d) => d.get("/file", { ...IMAGE, "sec-fetch-mode": "navigate", "sec-fetch-dest": "empty" }),
    [404, 200, 200, 200, 404],
  ],
  "a page whose name points at this machine": [
    (d) => d.call("seen", pageAt("evil.example")),
    everywhere(403),
  ],
  "a foreign POST": [(d) => d.call("seen", { origin: "https://evil.example" }), everywhere(403)],
  "a foreign form without a referrer": [
    (d) => d.call("seen", { origin: "null", "sec-fetch-site": "cross-site" }),
    everywhere(403),
  ],
  "a foreign page's image": [(d) => d.get("/file", IMAGE), [404, 403, 403, 403, 403]],
  "a method's HTML has a strict policy": [
    async (d) => (await d.download()).headers.has("content-security-policy"),
    [false, true, true, true, true],
  ],
  "a preflight for another method of a route": [
    (d) => d.send("OPTIONS /file", { headers: { "access-control-request-method": "PUT" } }),
    [404, 204, 204, 204, 204],
  ],
  "a GET that names another method": [
    (d) => d.get("/form", { "access-control-request-method": "POST" }),
    [404, 405, 405, 405, 404],
  ],
  "/healthz": [(d) => d.get("/healthz"), everywhere(200)],
};

function issue() {
  return service.use(auth).issue({ id: "ada" });
}

for (const [title, [probe, results]] of Object.entries(ROWS)) {
  test(title, async () => {
    const [actual, expected] = [{}, {}];
    for (const [at, name] of Object.keys(doors).entries()) {
      const result = await probe(clientOf(name));
      actual[name] = result?.status ?? result;
      expected[name] = results[at];
    }
    assert.deepEqual(actual, expected);
  });
}
