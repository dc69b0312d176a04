/** What passes the gateway besides the table of `tests/web/requests_test.ts`: quiet streams, and Go Micro's handlers. */
// test: heavy
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { gzipSync } from "node:zlib";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  fetchHandler,
  Method,
  Service,
  SILENT,
  Subscribe,
} from "../../mod.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { simulate } from "../../testing.ts";
import { startMuon } from "../../tests/support/command.ts";
import { rawRequest } from "../../tests/support/raw_http.ts";
import { jsonLogger } from "../../runtime/base/log/log.ts";
import { defineWeb } from "../site/mod.ts";
import { events, rpc, seedApi } from "./mod.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;

test("a stream may be quiet for long, unless its method has a timeout", async () => {
  await simulate(async (sim) => {
    const system = await sim.spawn("one", (system) => system).result;
    @Service("news")
    class News {
      @Method({ output: z.string(), http: "GET /news" })
      async *news() {
        await sleep(system.clock, 100_000);
        yield "shipped";
      }

      @Method({ output: z.string(), http: "GET /soon", timeout: 1_000 })
      async *soon() {
        yield* this.news();
      }

      @Method({ input: z.object({ n: z.int() }), output: z.int(), http: "GET /first" })
      async *first({ n }, ctx: Context) {
        ctx.setHeader({ "x-first": "yes" });
        yield n;
      }
    }
    const options = { ...memory, system, registry: "file" };
    await createService(options).handle(News).start();
    const gateway = await testGateway({ mesh: await connect(options), clock: system.clock });
    const get = (path: string, accept = "text/event-stream") =>
      gateway.fetch(new Request(`http://localhost${path}`, { headers: { accept } }));
    const began = system.clock.now();
    const quiet = await get("/news");
    assert.ok(system.clock.now() - began < 2_000, "EventSource learns that it is connected");
    assert.match(await quiet.text(), /^(?::\n\n)+data: "shipped"\n\nevent: end\n/);
    assert.equal((await (await get("/news", "*/*")).text()).trim(), '"shipped"');
    assert.match(await (await get("/soon")).text(), /event: error\n.*deadline_exceeded/s);
    // As at the public port.
    assert.equal((await get("/first?n=1")).headers.get("x-first"), "yes");
    assert.equal((await get("/first?n=x")).status, 400);
  });
});

const heard = Promise.withResolvers();

@Service("web")
class Web {
  @Method({ input: z.any(), output: z.any() })
  echo({ get, post, body }) {
    const header = { "Set-Cookie": { key: "Set-Cookie", values: ["a=1", "b=2"] } };
    return { header, body: JSON.stringify([get.q?.values, post.p?.values, body]) };
  }

  @Method({
    input: z.object({ data: z.instanceof(Uint8Array) }),
    output: z.int(),
    http: "PUT /size",
    body: "data",
  })
  size({ data }) {
    return data.length;
  }

  @Subscribe("hooks", { everyNode: true })
  hook(event) {
    heard.resolve(event);
  }
}

const service = createService(memory).handle(Web);
let mesh, gateway;
before(async () => {
  await service.start();
  mesh = await connect(memory);
  const handlers = [rpc, events({ mesh, clock: { wall: Date.now }, topics: ["hooks"] }), seedApi("")];
  gateway = await testGateway({ mesh, expose: "web", handlers, limits: { maxFields: 3 } });
});
after(async () => {
  for (const part of [gateway, mesh, service]) await part[Symbol.asyncDispose]();
});

const post = (path: string, body, headers = {}, method = "POST") =>
  gateway.fetch(new Request(`http://localhost${path}`, { method, body, headers }));
const outcome = async (asked) => `${(await asked).status} ${await (await asked).text()}`;

test("the handler api passes on the query, the form and each cookie", async () => {
  const response = await post("/web/web/echo?q=1&q=2", new URLSearchParams({ p: "ü" }));
  assert.deepEqual([await response.json(), response.headers.getSetCookie()], [[["1", "2"], ["ü"], ""], [
    "a=1",
    "b=2",
  ]]);
  assert.equal(
    await outcome(post("/web/web/echo", gzipSync("text"), { "content-encoding": "gzip" })),
    '200 [null,null,"text"]',
  );
});

test("the handler event passes on the query", async () => {
  assert.equal((await post("/hooks/paid?shop=7", "text")).status, 202);
  const { get, data } = await heard.promise;
  assert.deepEqual([get, data], [{ shop: { key: "shop", values: ["7"] } }, "text"]);
});

test("/rpc reads its fields from the query, too, and bytes from base64", async () => {
  assert.equal(
    await outcome(
      post("/rpc?service=web", new URLSearchParams({ method: "size", request: '{"data":"AAE="}' })),
    ),
    "200 2",
  );
});

test("each handler refuses what it cannot pass on, and keeps the limits", async () => {
  for (const path of ["/web/web/echo", "/hooks/paid"]) {
    assert.match(await outcome(post(path, Uint8Array.of(0xff))), /^415 .*not valid text/, path);
  }
  for (const path of ["/web/web/echo", "/hooks/paid", "/rpc"]) {
    assert.match(await outcome(post(`${path}?q=%E4`, "")), /^400 .*q is not valid text/, path);
    assert.match(await outcome(post(`${path}?a&b&c&d`, "")), /^413 .*maxFields/, path);
    assert.match(await outcome(post(path, new Uint8Array(4_194_305))), /^413 .*maxMessage/, path);
  }
});

test("a body that fits, while the input made of it does not, is too large", async () => {
  assert.match(await outcome(post("/size", new Uint8Array(4_194_304), {}, "PUT")), /^413 .*maxMessage/);
});

test("behind a proxy, the error names the flag that is missing", async () => {
  await using muon = startMuon("api --api_address 127.0.0.1:0", { code: memory });
  const headers = { "x-forwarded-for": "192.0.2.1" };
  const { status, bytes } = await rawRequest(await muon.printed(/http:\/\/(\S+)/), "PUT /size", { headers });
  assert.match(`${status} ${bytes}`, /^401 .*start it with --api_auth"/);
});

test("an error of a method is logged once, by its node", async () => {
  const lines = [];
  const log = jsonLogger((line) => lines.push(JSON.parse(line).message), { level: "warn" });
  @Service("broken")
  class Broken {
    @Method({ http: "GET /broken" })
    get() {
      throw new TypeError("a bug");
    }
  }
  await using mesh = createService({ ...memory, log }).handle(Broken);
  await mesh.start();
  await using gateway = await testGateway({ mesh, log });
  assert.equal((await gateway.fetch(new Request("http://localhost/broken"))).status, 500);
  assert.deepEqual(lines, ["call failed"]);
});

test("under a debugger, a request outlasts a breakpoint of ten minutes, unless the code sets a timeout", async () => {
  for (
    const [env, policy, status] of [[{ MUON_UNDER_DEBUGGER: "true" }, undefined, 200], [
      { MUON_UNDER_DEBUGGER: "true" },
      { timeout: 60_000 },
      500,
    ], [{}, undefined, 504]]
  ) {
    await simulate(async (sim) => {
      const system = await sim.spawn("one", (system) => system, { env }).result;
      @Service("slow")
      class Slow {
        @Method()
        halt() {
          return sleep(system.clock, 600_000);
        }
        @Method({ http: "GET /halt" })
        async get(_, ctx: Context) {
          await ctx.call("slow", "Slow.Halt");
          return "resumed";
        }
      }
      const service = createService({ ...memory, system, policy, web: defineWeb({ hosts: [] }) }).handle(
        Slow,
      );
      const fetch = fetchHandler(service);
      await service.start();
      assert.equal((await fetch(new Request("http://localhost/halt"))).status, status);
    }, { seeds: 1 });
  }
});
