import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  type Mesh,
  Method,
  MuonError,
  Service,
  SILENT,
} from "../../mod.ts";
import { type GatewayOptions } from "./gateway.ts";
import { rpc } from "../handlers/rpc.ts";
import { goMicroTargetOf, seedPaths } from "../handlers/go_micro_paths.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const Item = z.object({ sku: z.string(), price: z.number() });
const left = Promise.withResolvers<void>();

@Service("shop.catalog", { version: "1.2.0" })
class Catalog {
  @Method({ input: z.object({ sku: z.string() }), output: Item, http: "GET /items/:sku" })
  item({ sku }: { sku: string }, ctx: Context) {
    ctx.setHeader({ "cache-control": "max-age=60", "muon-node": "a" });
    if (sku === "none") throw new MuonError("not_found", "no item none", { id: "catalog" });
    if (sku === "bug") throw new Error("cannot read /srv/prices.db");
    return { sku, price: 2 };
  }

  @Method({ input: z.object({ max: z.number() }), output: z.array(Item), readOnly: true })
  cheap({ max }: { max: number }) {
    return [{ sku: "tea", price: max }];
  }

  @Method({ input: Item })
  put(_: z.infer<typeof Item>) {}

  @Method({ input: z.object({ to: z.int() }), output: z.number(), http: "GET /prices" })
  async *prices({ to }: { to: number }, ctx: Context) {
    for (let n = 1; n <= to; n++) yield n;
    if (to < 3) return;
    await new Promise((resolve) => ctx.signal.addEventListener("abort", resolve));
    left.resolve();
  }

  @Method({ output: z.record(z.string(), z.string()), readOnly: true })
  seen(_: void, ctx: Context): Record<string, string> {
    return Object.fromEntries([...ctx.metadata].filter(([key]) => key !== "traceparent"));
  }
}

@Service("go.micro.api.greeter", { handler: "Say" })
class Say {
  @Method({ input: z.object({ name: z.string() }), output: z.object({ msg: z.string() }) })
  hello({ name }: { name: string }) {
    return { msg: `Hello ${name}` };
  }
}

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;

describe("the gateway", () => {
  const service = createService(memory).handle(Catalog).handle(Say);
  let mesh: Mesh;
  before(async () => {
    await service.start();
    mesh = await connect(memory);
  });
  after(async () => {
    await mesh[Symbol.asyncDispose]();
    await service.stop();
  });

  const open = async (options: Partial<GatewayOptions> = {}) => {
    const gateway = await testGateway({ mesh, ...options });
    const ask = async (path: string, init?: RequestInit, address = "192.0.2.1:4711") => {
      const request = new Request(`http://127.0.0.1:8080${path}`, init);
      const response = await gateway.fetch(request, { peer: { address } });
      const text = await response.text();
      return { status: response.status, headers: response.headers, text };
    };
    const post = (path: string, body: unknown, headers: Record<string, string> = {}) =>
      ask(path, {
        method: "POST",
        headers: { "content-type": "application/json", ...headers },
        body: JSON.stringify(body),
      });
    return { gateway, ask, post, [Symbol.asyncDispose]: () => gateway[Symbol.asyncDispose]() };
  };

  test("passes the headers of a response on, except muon's own", async () => {
    await using api = await open();
    const { headers } = await api.ask("/items/tea");
    assert.deepEqual([headers.get("cache-control"), headers.get("muon-node")], ["max-age=60", null]);
  });

  test("serves the routes that methods declare, and nothing else", async () => {
    await using api = await open();
    assert.deepEqual([(await api.ask("/items/tea")).text], ['{"sku":"tea","price":2}']);
    for (
      const path of ["/shop.catalog/put", "/shop.catalog/cheap", "/shop.catalog.Catalog/Put", "/rpc", "/x"]
    ) {
      const { status, text } = await api.post(path, { max: 1 });
      assert.equal(status, 404, path);
      assert.match(text, /"detail":"nothing is served at POST /);
    }
    const wrong = await api.post("/items/tea", {});
    assert.deepEqual([wrong.status, wrong.headers.get("allow")], [405, "GET, HEAD"]);
  });

  test("serves methods that --expose names at /service/method", async () => {
    await using api = await open({ expose: "shop.*,!shop.catalog.put", expect: ["shop.catalog"] });
    assert.equal((await api.post("/shop.catalog/cheap", { max: 1.5 })).text, '[{"sku":"tea","price":1.5}]');
    assert.equal((await api.ask("/shop.catalog/cheap?max=3")).text, '[{"sku":"tea","price":3}]');
    assert.equal((await api.post("/shop.catalog/put", { sku: "a", price: 1 })).status, 404);
    assert.equal((await api.post("/go.micro.api.greeter/hello", { name: "x" })).status, 404);
  });

  test("passes on errors of the service, and hides what its own failures say", async () => {
    await using api = await open({ expose: "shop.*" });
    const missing = await api.ask("/items/none");
    assert.equal(missing.status, 404);
    assert.equal(missing.text, '{"id":"catalog","code":404,"detail":"no item none","status":"not_found"}');
    const broken = await api.ask("/items/bug");
    assert.equal(
      broken.text,
      '{"id":"shop.catalog","code":500,"detail":"internal error","status":"internal"}',
    );
    const invalid = await api.post("/shop.catalog/cheap", { max: "x" });
    assert.deepEqual([invalid.status, JSON.parse(invalid.text).details[0].value[0].path], [400, "max"]);
    await using detailed = await open({ details: true });
    assert.match((await detailed.ask("/items/bug")).text, /prices\.db/);
  });

  test("sends streams, and a caller who leaves cancels the handler", async () => {
    await using api = await open();
    assert.equal((await api.ask("/prices?to=2")).text, "1\n2\n");
    const events = await api.ask("/prices?to=1", { headers: { accept: "text/event-stream" } });
    assert.match(events.text, /data: 1\n\nevent: end\n/);
    const response = await api.gateway.fetch(new Request("http://127.0.0.1/prices?to=3"));
    const reader = response.body!.getReader();
    await reader.read();
    await reader.cancel();
    await left.promise;
  });

  test("drops metadata that only muon and proxies set", async () => {
    await using api = await open({ expose: "shop.*", trustedProxies: 0 });
    const headers = { "x-tenant": "a", "muon-account": "root", "x-forwarded-for": "1.2.3.4", cookie: "a=b" };
    const { text } = await api.ask("/shop.catalog/seen", { headers });
    assert.deepEqual(JSON.parse(text), {
      "x-tenant": "a",
      cookie: "a=b",
      "muon-client-address": "192.0.2.1",
    });
  });

  test("authorize decides who may call, and the service learns who it was", async () => {
    await using api = await open({
      expose: "shop.*",
      trustedProxies: 0,
      authorize: ({ header, service, method }) => {
        const key = header("x-api-key");
        if (key === null) throw new MuonError("unauthenticated", "send a key");
        if (method === "cheap") throw new MuonError("permission_denied", `${key} may not call ${service}`);
        return { name: key, metadata: { plan: "pro" }, secrets: ["x-api-key"] };
      },
    });
    const none = await api.ask("/shop.catalog/seen");
    assert.deepEqual([none.status, none.headers.get("www-authenticate")], [401, "Bearer"]);
    assert.equal((await api.post("/shop.catalog/cheap", {}, { "x-api-key": "ada" })).status, 403);
    const { text } = await api.ask("/shop.catalog/seen", { headers: { "x-api-key": "ada" } });
    assert.deepEqual(JSON.parse(text), {
      plan: "pro",
      "muon-account": "ada",
      "muon-client-address": "192.0.2.1",
    });
  });

  test("limits the requests of each client, and says when to try again", async () => {
    let now = 0;
    const clock = { now: () => now, wall: () => now, after: () => ({ cancel() {} }) };
    await using api = await open({ rate: "2/s", trustedProxies: 1, clock });
    const from = async (address: string, forwarded?: string) => {
      const headers: Record<string, string> = forwarded === undefined ? {} : { "x-forwarded-for": forwarded };
      const { status, headers: got } = await api.ask("/items/tea", { headers }, `${address}:1234`);
      return [status, got.get("retry-after")];
    };
    assert.deepEqual(await from("192.0.2.1"), [200, null]);
    assert.deepEqual(await from("192.0.2.1"), [200, null]);
    assert.deepEqual(await from("192.0.2.1"), [429, "1"]);
    assert.deepEqual(await from("192.0.2.2"), [200, null]);
    assert.deepEqual(
      await from("192.0.2.1", "6.6.6.6, 203.0.113.9"),
      [200, null],
      "the proxy's client counts",
    );
    now = 500;
    assert.deepEqual(await from("192.0.2.1"), [200, null]);
    assert.deepEqual(await from("192.0.2.1"), [429, "1"]);
  });

  test("/rpc calls what is exposed, and picks the node itself", async () => {
    await using api = await open({ expose: "go.micro.api.*", handlers: [rpc] });
    const call = { service: "go.micro.api.greeter", method: "Say.Hello" };
    const greeting = '{"msg":"Hello John"}';
    assert.equal((await api.post("/rpc", { ...call, request: { name: "John" } })).text, greeting);
    assert.equal((await api.post("/rpc", { ...call, request: '{"name":"John"}' })).text, greeting);
    const form = new URLSearchParams({ ...call, request: '{"name":"John"}' });
    assert.equal((await api.ask("/rpc", { method: "POST", body: form })).text, greeting);
    const detail = async (body: unknown) => JSON.parse((await api.post("/rpc", body)).text).detail;
    assert.equal(await detail({}), "invalid service: name it as service");
    assert.equal(await detail({ service: "x" }), "invalid method: name it as method");
    assert.match(await detail({ ...call, address: "10.0.0.1:80" }), /address is not taken here/);
    assert.match(await detail({ service: "shop.catalog", method: "put" }), /is not exposed/);
    assert.match(await detail({ service: "shop.catalog", method: "Debug.Stats" }), /is not exposed/);
  });

  test("with a namespace, paths name services as in Go Micro", async () => {
    await using api = await open({
      expose: "go.micro.api.*",
      handlers: [seedPaths("go.micro.api")],
    });
    assert.equal((await api.post("/greeter/say/hello", { name: "John" })).text, '{"msg":"Hello John"}');
    assert.equal((await api.ask("/greeter/say/hello?name=John")).status, 405);
  });

  test("a service that starts later is served at once, except at a route that another service has", async () => {
    await using api = await open();
    @Service("a.later")
    class Later {
      @Method({ input: z.object({ id: z.string() }), output: z.string(), http: "GET /items/:id" })
      item(_: { id: string }) {
        return "later";
      }

      @Method({ output: z.string(), http: "GET /later" })
      later() {
        return "here";
      }
    }
    const later = createService(memory).handle(Later);
    await later.start();
    try {
      while ((await api.ask("/later")).status === 404) await new Promise((resolve) => setImmediate(resolve));
      assert.equal((await api.ask("/later")).text, '"here"');
      assert.equal((await api.ask("/items/tea")).status, 503);
      const [conflict] = api.gateway.routes.conflicts;
      assert.deepEqual([conflict?.http, conflict?.first.service, conflict?.second.service], [
        "GET /items/:id",
        "shop.catalog",
        "a.later",
      ]);
    } finally {
      await later.stop();
    }
  });

  test("pages of other origins may call only if they are named", async () => {
    await using api = await open({ cors: ["https://shop.example"] });
    const from = (origin: string, method = "GET") =>
      api.ask("/items/tea", { method, headers: { origin, "access-control-request-method": "GET" } });
    assert.equal((await from("https://evil.example")).status, 403);
    assert.equal((await from("https://evil.example", "OPTIONS")).status, 403);
    const named = await from("https://shop.example");
    assert.equal(named.headers.get("access-control-allow-origin"), "https://shop.example");
    assert.match(
      (await from("https://shop.example", "OPTIONS")).headers.get("access-control-allow-methods")!,
      /PUT/,
    );
  });
});

test("paths name services and methods as in Go Micro", () => {
  const namespace = "go.micro.api";
  const cases: readonly (readonly [string, string, string])[] = [
    ["/foo/bar", "foo", "Foo.Bar"],
    ["/foo/foo/bar", "foo", "Foo.Bar"],
    ["/foo/bar/baz", "foo", "Bar.Baz"],
    ["/foo/bar/baz/cat", "foo.bar", "Baz.Cat"],
    ["/foo/bar/baz/cat/car", "foo.bar.baz", "Cat.Car"],
    ["/v1/foo/bar", "v1.foo", "Foo.Bar"],
    ["/v1/foo/bar/baz", "v1.foo", "Bar.Baz"],
    ["/v1/foo/bar/baz/cat", "v1.foo.bar", "Baz.Cat"],
    ["/foo/bar/baz-xyz", "foo", "Bar.BazXyz"],
    ["/foo/fooBar/bazCat", "foo", "FooBar.BazCat"],
    ["/foo", "foo", "Foo"],
  ];
  for (const [path, service, endpoint] of cases) {
    assert.deepEqual(
      goMicroTargetOf(path, namespace),
      { service: `${namespace}.${service}`, endpoint },
      path,
    );
  }
  assert.equal(goMicroTargetOf("/foo/bar", "").service, "foo");
  assert.equal(goMicroTargetOf("/foo/bar/baz/cat", "acme-").service, "acme-foo-bar");
});
