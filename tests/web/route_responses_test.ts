/** Statuses, redirects, conditions, ranges and `Vary`, wherever routes are served. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import { type Context, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { limit } from "../../os/limits/limit.ts";
import { jsonLogger } from "../../runtime/base/log/log.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { createClient } from "../../web/client/mod.ts";
import { startMuon } from "../support/command.ts";
import { rawRequest } from "../support/raw_http.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { openEdge } from "../support/edge.ts";

const PAGE = "https://app.example";
const MODIFIED = "Sat, 31 Jan 2026 12:00:00 GMT";
const EARLIER = "Fri, 30 Jan 2026 12:00:00 GMT";
const VERSION = { etag: '"v,1"', "last-modified": MODIFIED, "cache-control": "max-age=60" };
const FILE = { output: z.string(), download: true };
let openStreams = 0;

@Service("media")
class Media {
  @Method({
    http: "PUT /item",
    httpStatus: [201, 200],
    input: z.object({ status: z.int().optional(), fails: z.boolean().optional() }),
    output: z.string(),
  })
  put({ status, fails }, ctx: Context) {
    ctx.setHeader(VERSION);
    if (status !== undefined) ctx.setHttpStatus(status);
    if (fails) throw new MuonError("unauthenticated", "log in");
    return "item";
  }
  @Method({ http: "GET /item", input: z.record(z.string(), z.string()) })
  get(headers, ctx: Context) {
    ctx.setHeader({ ...VERSION, ...headers });
    return headers.location === undefined ? "item" : undefined;
  }
  @Method({ http: "GET /dated" })
  dated(_, ctx: Context) {
    ctx.setHeader({ "last-modified": MODIFIED });
    return "item";
  }
  @Method({ http: "POST /item" })
  add(_, ctx: Context) {
    ctx.setHeader({ location: "/item" });
  }
  @Method({ http: "POST /login", httpStatus: 303 })
  login(_, ctx: Context) {
    ctx.setHeader([["location", "/welcome"], ["set-cookie", "a=1"], ["set-cookie", "b=2"]]);
  }
  @Method({ http: "GET /file", ...FILE })
  file(_, ctx: Context) {
    ctx.setHeader({ ...VERSION, "content-length": "10" });
    return "0123456789";
  }
  @Method({ http: "GET /pieces", input: z.object({ length: z.string().default("10") }), ...FILE })
  async *pieces({ length }, ctx: Context) {
    ctx.setHeader({ ...VERSION, ...length && { "content-length": length } });
    yield* ["012", "", "3456", "789"];
  }
  @Method({ http: "GET /endless", ...FILE })
  async *endless(_, ctx: Context) {
    ctx.setHeader({ ...VERSION, "content-length": "1000000000000" });
    openStreams++;
    try {
      for (;;) yield "x".repeat(50_000);
    } finally {
      openStreams--;
    }
  }
  @Method({ http: "GET /seek", ...FILE })
  async *seek(_, ctx: Context) {
    if (ctx.metadata.get("range") !== "bytes=8-") {
      ctx.setHeader({ location: "/file" });
      return ctx.setHttpStatus(307);
    }
    ctx.setHttpStatus(206);
    ctx.setHeader({ "content-range": "bytes 8-9/10", "content-length": "2" });
    yield "89";
  }
  @Method({ http: "GET /news", httpStatus: 202 })
  async *news() {
    yield 1;
  }
  @Method({ http: "GET /scarce", interceptors: [limit({ rate: 0.001, burst: 1 })] })
  scarce() {}
}

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const service = createService({ ...memory, web: defineWeb(), publicAddress: "127.0.0.1:0", cors: [PAGE] })
  .handle(Media);
const worker = openEdge(Media, { log: SILENT, cors: [PAGE] });
const gateways: AsyncDisposable[] = [];
const addresses: Record<string, string> = {};
const warnings: string[] = [];
before(async () => {
  await service.start();
  addresses["the public port"] = service.publicAddress!;
  const log = jsonLogger((line) => warnings.push(line), { level: "warn" });
  for (const transport of ["ws", "http"]) {
    const flags = `--api_address 127.0.0.1:0 --api_cors ${PAGE} --enable_rpc --transport ${transport}`;
    const muon = startMuon(`api ${flags}`, { code: { ...memory, log } });
    gateways.push(muon);
    addresses[`muon api over ${transport}`] = await muon.printed(/http:\/\/([\d.:]+)/);
  }
});
after(async () => {
  for (const gateway of gateways) await gateway[Symbol.asyncDispose]();
  await service.stop();
});

for (const server of ["the public port", "muon api over ws", "muon api over http", "the edge"]) {
  const ask = async (line: string, headers = {}) => {
    if (server !== "the edge") {
      const response = await rawRequest(addresses[server], line, { headers });
      return { ...response, text: response.complete ? response.bytes.toString() : undefined };
    }
    const [method, path] = line.split(" ");
    const request = new Request(`https://media.example${path}`, { method, headers });
    const response = await worker.fetch(request, {}, { waitUntil() {} });
    return {
      status: response.status,
      headers: response.headers,
      text: await response.text().catch(() => {}),
    };
  };
  /** Returns the status, the body and the named headers. */
  const got = async (line: string, sent = {}, ...names: string[]) => {
    const { status, text, headers } = await ask(line, sent);
    assert.doesNotMatch([...headers].join(), /muon-(?:http|download)/);
    return [status, text, ...names.map((name) => headers.get(name))];
  };

  describe(server, () => {
    test("a method declares or sets its status, and an error keeps its own", async () => {
      assert.deepEqual(await got("PUT /item"), [201, '"item"']);
      assert.deepEqual(await got("PUT /item?status=200", { origin: PAGE, "if-none-match": "*" }), [
        200,
        '"item"',
      ]);
      assert.deepEqual(await got("PUT /item?status=204", {}, "content-type"), [204, "", null]);
      assert.deepEqual(await got("GET /news"), [202, "1\n"]);
      assert.equal((await got("PUT /item?status=202&fails=1"))[0], 401);
      assert.equal((await got("PUT /item?status=x"))[0], 400);
      assert.equal((await got("PUT /item?status=404"))[0], 500);
    });

    test("redirects", async () => {
      assert.deepEqual(await got("POST /login", {}, "location", "set-cookie"), [
        303,
        "",
        "/welcome",
        "a=1, b=2",
      ]);
      assert.deepEqual(await got("GET /item?location=/new", {}, "location"), [302, "", "/new"]);
      assert.deepEqual(await got("GET /item?location=/caf%C3%A9%2520x%C3%A9", {}, "location"), [
        302,
        "",
        "/caf%C3%A9%20x%C3%A9",
      ]);
      assert.deepEqual(await got("GET /seek", {}, "location"), [307, "", "/file"]);
      assert.deepEqual(await got("POST /item"), [204, ""]);
    });

    test("conditions give 304 and 412", async () => {
      for (const path of ["/item", "/file", "/pieces"]) {
        const sent = { "if-none-match": '"v0", W/"v,1"', range: "bytes=0-1" };
        assert.deepEqual(await got(`GET ${path}`, sent, "etag", "cache-control"), [
          304,
          "",
          '"v,1"',
          "max-age=60",
        ]);
      }
      assert.equal((await ask("GET /item?etag=bare", { "if-none-match": "bare" })).status, 304);
      assert.equal((await ask("GET /dated", { "if-modified-since": MODIFIED })).status, 304);
      const cases = [
        [304, { "if-modified-since": MODIFIED }],
        [304, { "if-none-match": "*" }],
        [200, { "if-modified-since": EARLIER }],
        [200, { "if-modified-since": "2999" }],
        [200, { "if-modified-since": MODIFIED, "if-none-match": '"v0"' }],
        [200, { "if-match": '"v0", "v,1"', "if-unmodified-since": EARLIER }],
        [200, { "if-unmodified-since": MODIFIED }],
        [412, { "if-match": 'W/"v,1"' }],
        [412, { "if-unmodified-since": EARLIER }],
      ] as const;
      for (const [status, sent] of cases) {
        assert.equal((await ask("HEAD /file", sent)).status, status, JSON.stringify(sent));
      }
    });

    test("a download serves ranges if its length is known", async () => {
      const range = "bytes=2-4";
      for (const line of ["GET /file", "GET /pieces"]) {
        const sent = { range, "if-range": VERSION.etag };
        assert.deepEqual(await got(line, sent, "content-range"), [206, "234", "bytes 2-4/10"]);
        assert.deepEqual(await got(line, { range, "if-range": EARLIER }, "accept-ranges"), [
          200,
          "0123456789",
          "bytes",
        ]);
        const beyond = await got(line, { range: "bytes=10-" }, "content-range", "cache-control");
        assert.deepEqual(beyond, [416, "", "bytes */10", "no-store"]);
      }
      assert.deepEqual(await got("GET /pieces?length=", { range }, "accept-ranges"), [
        200,
        "0123456789",
        null,
      ]);
      assert.deepEqual(await got("GET /item", { range }), [200, '"item"']);
      assert.deepEqual(await got("GET /seek", { range: "bytes=8-" }, "content-range"), [
        206,
        "89",
        "bytes 8-9/10",
      ]);
      const { headers } = await ask("GET /file", { range, origin: PAGE });
      assert.match(headers.get("access-control-expose-headers")!, /content-range/);
    });

    test("a stream whose rest is not needed is stopped without a warning", async () => {
      warnings.length = 0;
      assert.deepEqual(await got("GET /endless", { range: "bytes=99999-100001" }), [206, "xxx"]);
      assert.deepEqual(await got("GET /endless", { "if-none-match": VERSION.etag }), [304, ""]);
      await until(() => openStreams === 0);
      assert.deepEqual(warnings, []);
    });

    test("a streamed download has its content-length, and never seems whole with a wrong one", async () => {
      assert.deepEqual(await got("GET /pieces", {}, "content-length", "transfer-encoding"), [
        200,
        "0123456789",
        "10",
        null,
      ]);
      assert.deepEqual(await got("HEAD /pieces", { range: "bytes=0-1" }, "content-length"), [200, "", "10"]);
      for (const length of [0, 3, 7, 8, 11, "ten"]) {
        const { status, text } = await ask(`GET /pieces?length=${length}`);
        assert.ok(status === 500 || text === undefined, `${length}: ${status} ${text}`);
      }
    });

    test("a response says what it varies by", async () => {
      const vary = async (line: string) => (await ask(line)).headers.get("vary");
      assert.equal(await vary("GET /file"), "origin, accept, authorization, cookie, x-api-key");
      assert.equal(
        await vary("GET /item?cache-control=public&vary=X-Tenant,Origin"),
        "origin, x-tenant, accept",
      );
      assert.equal(await vary("DELETE /item"), "origin");
      assert.equal(await vary("PUT /item"), "origin");
    });

    test("the qualities in Accept choose the format of a stream", async () => {
      const typeFor = async (accept: string) =>
        (await ask("GET /news", { accept })).headers.get("content-type");
      assert.equal(await typeFor("text/event-stream;q=0, */*"), "application/x-ndjson");
      assert.equal(await typeFor("text/event-stream; q=0.5, application/jsonl"), "application/jsonl");
      assert.equal(await typeFor("Text/Event-Stream;q=0.1"), "text/event-stream");
    });

    test("401 has WWW-Authenticate, and 429 has Retry-After", async () => {
      assert.equal((await ask("PUT /item?fails=1")).headers.get("www-authenticate"), "Bearer");
      await ask("GET /scarce");
      const { status, headers } = await ask("GET /scarce", { origin: PAGE });
      assert.deepEqual([status, Number(headers.get("retry-after")) > 900], [429, true]);
      assert.match(headers.get("access-control-expose-headers")!, /retry-after/);
    });
  });
}

test("Connect's errors have WWW-Authenticate and Retry-After, too", async () => {
  const post = (method: string) =>
    rawRequest(service.address, `POST /media.Media/${method}`, {
      headers: { "content-type": "application/json" },
      body: '{"fails":true}',
    });
  assert.equal((await post("Put")).headers.get("www-authenticate"), "Bearer");
  await post("Scarce");
  assert.ok(Number((await post("Scarce")).headers.get("retry-after")) > 900);
});

test("typed clients and /rpc get the output whatever the status is", async () => {
  const address = addresses["muon api over ws"];
  assert.equal(await service.call("media", "Media.Put", { status: 304 }), "item");
  assert.equal(
    await createClient<Media>("media", { url: `http://${address}`, routes: true }).put({ status: 304 }),
    "item",
  );
  const body = JSON.stringify({ service: "media", method: "put", request: { status: 304 } });
  assert.equal((await rawRequest(address, "POST /rpc", { body })).status, 200);
});

test("OpenAPI has the declared statuses", async () => {
  const { paths } = JSON.parse(
    (await rawRequest(addresses["muon api over ws"], "GET /openapi.json")).bytes.toString(),
  );
  assert.deepEqual(Object.keys(paths["/item"].put.responses), ["200", "201", "400", "default"]);
  assert.equal(paths["/item"].put.responses[201].content["application/json"].schema.type, "string");
  assert.deepEqual(Object.keys(paths["/login"].post.responses[303].headers), ["Location"]);
  assert.deepEqual(Object.keys(paths["/file"].get.responses), ["200", "206", "default"]);
});

test("a status that is not one of success or a redirect fails the start", () => {
  for (const httpStatus of [199, 400, 200.5, "201", [201, null]]) {
    assert.throws(() => {
      @Service("wrong")
      class Wrong {
        @Method({ http: "GET /", httpStatus })
        get() {}
      }
      createService(memory).handle(Wrong);
    }, /httpStatus takes a status from 200 to 399/);
  }
});
