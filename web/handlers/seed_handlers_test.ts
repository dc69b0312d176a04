/** Go Micro's handlers `event`, `http`, `web` and `api`. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Hono } from "hono";
import { z } from "zod";
import { connect, createService, type Mesh, Method, MuonError, Service, SILENT, system } from "../../mod.ts";
import { exposureOf } from "../routing/exposure.ts";
import { type GatewayOptions } from "../gateway/gateway.ts";
import { events } from "./events.ts";
import { proxy } from "./proxy.ts";
import { seedApi } from "./go_micro_api.ts";
import { testGateway } from "../../tests/support/gateway.ts";
import { defineWeb } from "../site/mod.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;

@Service("go.micro.api.greeter", { handler: "Say" })
class Say {
  @Method({ input: z.any(), output: z.any() })
  // deno-lint-ignore no-explicit-any
  hello({ method, path, get, post, body, header }: any): any {
    const name = get.name?.values[0] ?? post.name?.values[0] ?? body;
    return {
      statusCode: 201,
      header: { "X-Agent": { key: "X-Agent", values: [header["x-agent"].values[0]] } },
      body: `${method} ${path} ${name}`,
    };
  }
}

describe("Go Micro's handlers", () => {
  const received: { name: string; data: string; header: Record<string, { values: string[] }> }[] = [];
  const app = new Hono().all("*", async (c) => {
    const { method, path } = c.req;
    const account = c.req.header("muon-account") ?? "nobody";
    const base = c.req.header("x-micro-web-base-path") ?? "";
    return c.text([method, path, base, account, await c.req.text()].join("|"), 202, {
      "x-own": "1",
      "set-cookie": ["a=1", "b=2"],
    });
  });
  const service = createService({
    ...memory,
    name: "shop",
    web: defineWeb({ app }),
    publicAddress: "127.0.0.1:0",
  })
    .subscribe("user", (event) => void received.push(event as typeof received[number]), { everyNode: true });
  const greeter = createService(memory).handle(Say);
  let mesh: Mesh;
  before(async () => {
    await service.start();
    await greeter.start();
    mesh = await connect(memory);
  });
  after(async () => {
    await mesh[Symbol.asyncDispose]();
    await greeter.stop();
    await service.stop();
  });

  const ask = async (options: Partial<GatewayOptions>, path: string, init?: RequestInit) => {
    await using gateway = await testGateway({ mesh, ...options });
    const response = await gateway.fetch(new Request(`http://127.0.0.1${path}`, init));
    return { status: response.status, headers: response.headers, text: await response.text() };
  };

  test("event: a request to an allowed topic becomes an event", async () => {
    const { clock } = await system();
    const handlers = [events({ mesh, clock, topics: ["user"] })];
    const init = { method: "POST", body: "raw", headers: { "x-signature": "s", "muon-account": "root" } };
    const accepted = await ask({ handlers }, "/user/login", init);
    assert.equal(accepted.status, 202);
    assert.match(JSON.parse(accepted.text).id, /./);
    while (received.length === 0) await new Promise((resolve) => setImmediate(resolve));
    const [{ name, data, header }] = received as [typeof received[number]];
    assert.deepEqual([name, data, header["x-signature"]?.values], ["login", "raw", ["s"]]);
    assert.equal(header["muon-account"], undefined);
    for (const topic of ["payments", "use", "users", "superuser"]) {
      assert.equal((await ask({ handlers }, `/${topic}/refund`, init)).status, 404, topic);
    }
  });

  test("http: a request goes on to the public port of an exposed service", async () => {
    const handlers = [proxy({ exposure: exposureOf("shop") })];
    const authorize = () => ({ name: "ada" });
    const { status, headers, text } = await ask({ handlers, authorize }, "/shop/cart?a=1", {
      method: "POST",
      body: "data",
    });
    assert.deepEqual([status, headers.get("x-own"), text], [202, "1", "POST|/shop/cart||ada|data"]);
    assert.deepEqual(headers.getSetCookie(), ["a=1", "b=2"]);
    assert.equal((await ask({ handlers: [proxy({ exposure: exposureOf("") })] }, "/shop/cart")).status, 404);
    const refused = () => {
      throw new MuonError("unauthenticated", "who are you?");
    };
    assert.equal((await ask({ handlers, authorize: refused }, "/shop/cart")).status, 401);
  });

  test("web: the service gets the path without its own name", async () => {
    const handlers = [proxy({ exposure: exposureOf("shop"), strip: true })];
    assert.equal((await ask({ handlers }, "/shop/cart")).text, "GET|/cart|/shop|nobody|");
    assert.equal((await ask({ handlers }, "/shop")).text, "GET|/|/shop|nobody|");
  });

  test("web: a method that is excluded cannot be reached at the public port", async () => {
    @Service("bank")
    class Bank {
      @Method({ http: "POST /refund" })
      refund() {}
    }
    await using bank = createService({ ...memory, web: defineWeb(), publicAddress: "127.0.0.1:0" }).handle(
      Bank,
    );
    await bank.start();
    const expose = exposureOf("bank,!bank.refund");
    const handlers = [proxy({ exposure: expose, strip: true })];
    const { status, text } = await ask({ expose, handlers }, "/bank/refund", { method: "POST" });
    assert.equal(status, 403);
    assert.match(text, /served only at its own path/);
  });

  test("api: a method gets the whole request, and makes the whole response", async () => {
    const options = { expose: "go.micro.api.*", handlers: [seedApi("go.micro.api")] };
    const headers = { "x-agent": "a" };
    const got = await ask(options, "/greeter/say/hello?name=John", { headers });
    assert.deepEqual([got.status, got.headers.get("x-agent"), got.text], [
      201,
      "a",
      "GET /greeter/say/hello John",
    ]);
    const form = { method: "POST", headers, body: new URLSearchParams({ name: "Zoë" }) };
    assert.equal((await ask(options, "/greeter/say/hello", form)).text, "POST /greeter/say/hello Zoë");
    const raw = { method: "POST", headers, body: "raw" };
    assert.equal((await ask(options, "/greeter/say/hello", raw)).text, "POST /greeter/say/hello raw");
    assert.equal((await ask({ ...options, expose: "" }, "/greeter/say/hello", raw)).status, 404);
  });
});
