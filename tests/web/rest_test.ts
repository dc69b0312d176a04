/** Methods at routes of their own, over plain HTTP. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import { type Context, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { defineWeb } from "../../web/site/mod.ts";

const Order = z.object({ user: z.string(), id: z.int(), tags: z.array(z.string()).default([]) });

@Service("shop.orders")
class Orders {
  @Method({ input: Order, output: Order, http: "GET /users/:user/orders/:id" })
  get(order: z.infer<typeof Order>) {
    return order;
  }

  @Method({ input: Order, output: Order, http: "POST /users/:user/orders" })
  place(order: z.infer<typeof Order>) {
    return order;
  }

  @Method({ input: z.object({ id: z.string() }), http: "DELETE /orders/:id" })
  remove({ id }: { id: string }) {
    if (id === "0") throw new MuonError("not_found", "no order 0", { id: "orders" });
    if (id === "1") throw new Error("no such file /srv/secret.json");
  }

  @Method({ output: z.string(), http: "GET /users/me" })
  me() {
    return "me";
  }

  @Method({ input: z.object({ id: z.string() }), output: z.string(), http: "GET /users/:id" })
  user({ id }: { id: string }) {
    return id;
  }

  @Method({ input: z.object({ to: z.int() }), output: z.object({ n: z.int() }), http: "GET /count" })
  async *count({ to }: { to: number }, ctx: Context) {
    for (let n = 1; n <= to; n++) yield { n };
    if (to > 3) await new Promise((resolve) => ctx.signal.addEventListener("abort", resolve));
    left.resolve();
  }

  @Method({ output: z.record(z.string(), z.string()), http: "GET /headers" })
  headers(_: void, ctx: Context): Record<string, string> {
    return Object.fromEntries([...ctx.metadata].filter(([key]) => key !== "traceparent"));
  }

  @Method({ output: z.string() })
  inner() {
    return "for the mesh alone";
  }
}

const left = Promise.withResolvers<void>();

describe("routes of methods", () => {
  const service = createService({
    registry: "memory",
    broker: "memory",
    log: SILENT,
    web: defineWeb({
      handlers: [({ path }) => path === "/page" ? { status: 200, headers: {}, body: "a page" } : undefined],
    }),
    publicAddress: "127.0.0.1:0",
    cors: ["https://shop.example"],
  }).handle(Orders);
  before(() => service.start());
  after(() => service.stop());

  const ask = async (path: string, init?: RequestInit) => {
    const response = await fetch(`http://${service.publicAddress}${path}`, init);
    const text = await response.text();
    return { status: response.status, headers: response.headers, text };
  };
  const postJson = (path: string, body: unknown) =>
    ask(path, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
    });

  test("texts of the path and the query get the types of the schema", async () => {
    const { status, text } = await ask("/users/Zo%C3%AB/orders/7?tags=a&tags=b");
    assert.deepEqual([status, JSON.parse(text)], [200, { user: "Zoë", id: 7, tags: ["a", "b"] }]);
    assert.deepEqual(JSON.parse((await ask("/users/u/orders/7?tags=a")).text).tags, ["a"]);
  });

  test("a field with two values in the path, the query and the body is refused", async () => {
    for (const [query, user] of [["", "b"], ["?user=b"], ["?id=2"], ["?tags=u"], ["?tags=t&tags=u"]]) {
      const { status, text } = await postJson(`/users/a/orders${query}`, { user, id: 1, tags: ["t"] });
      assert.equal(status, 400, text);
      assert.match(text, /(user|id|tags) has two values/);
    }
  });

  test("a field may repeat its value in the path, the query and the body", async () => {
    const { text } = await postJson("/users/1/orders?id=2&user=1&tags=t", { user: 1, id: 2, tags: ["t"] });
    assert.deepEqual(JSON.parse(text), { user: "1", id: 2, tags: ["t"] });
  });

  test("a form has the same fields as JSON, and curl -d with JSON works without a content type", async () => {
    const send = (body: string) =>
      ask("/users/u/orders", {
        method: "POST",
        headers: { "content-type": "application/x-www-form-urlencoded" },
        body,
      });
    for (const body of ["id=3&tags=a", '{"id":3,"tags":["a"]}']) {
      assert.deepEqual(JSON.parse((await send(body)).text), { user: "u", id: 3, tags: ["a"] }, body);
    }
  });

  test("an error has Go Micro's format, and names the field that is wrong", async () => {
    const wrong = await ask("/users/u/orders/seven");
    assert.equal(wrong.status, 400);
    const { id, code, status, detail, details } = JSON.parse(wrong.text);
    assert.deepEqual([id, code, status], ["shop.orders", 400, "invalid_argument"]);
    assert.match(detail, /input of Orders\.Get.*id: /);
    assert.equal(details[0].value[0].path, "id");
    const missing = await ask("/orders/0", { method: "DELETE" });
    assert.deepEqual([missing.status, missing.text], [
      404,
      '{"id":"orders","code":404,"detail":"no order 0","status":"not_found"}',
    ]);
    const broken = await ask("/orders/1", { method: "DELETE" });
    assert.equal(broken.status, 500);
    assert.doesNotMatch(broken.text, /secret/);
  });

  test("a method without an output responds with 204", async () => {
    const { status, text } = await ask("/orders/2", { method: "DELETE" });
    assert.deepEqual([status, text], [204, ""]);
  });

  test("a fixed path takes precedence over a parameter", async () => {
    assert.equal((await ask("/users/me")).text, '"me"');
    assert.equal((await ask("/users/you")).text, '"you"');
    assert.deepEqual([(await ask("/users/me", { method: "HEAD" })).status], [200]);
  });

  test("a stream is JSON lines, or server-sent events", async () => {
    assert.equal((await ask("/count?to=2")).text, '{"n":1}\n{"n":2}\n');
    const { headers, text } = await ask("/count?to=1", { headers: { accept: "text/event-stream" } });
    assert.equal(headers.get("content-type"), "text/event-stream");
    assert.match(text, /data: {"n":1}\n\nevent: end\n/);
  });

  test("a caller who leaves a stream cancels its handler", async () => {
    const response = await fetch(`http://${service.publicAddress}/count?to=4`);
    const reader = response.body!.getReader();
    await reader.read();
    await reader.cancel();
    await left.promise;
  });

  test("headers are metadata, without those that only muon sets", async () => {
    const headers = { "x-tenant": "acme", "muon-account": "root", "micro-id": "1", "x-micro-topic": "t" };
    assert.deepEqual(JSON.parse((await ask("/headers", { headers })).text), {
      "x-tenant": "acme",
      "muon-client-unknown": "forwarded",
    });
  });

  test("a body that is not read is refused with its reason", async () => {
    const send = (type: string, body: BodyInit) =>
      ask("/users/u/orders", { method: "POST", headers: { "content-type": type }, body });
    assert.match((await send("application/json", "{")).text, /"detail":"the body is not JSON: /);
    assert.match(
      (await send("application/json", "[1]")).text,
      /the body must be a JSON object, because user/,
    );
    assert.match((await send("text/plain", "x")).text, /\\"text\/plain\\" is not read here/);
    const large = await send("application/json", JSON.stringify({ x: "x".repeat(4_194_304) }));
    assert.equal(large.status, 413);
  });

  test("pages of other origins are refused, and configured ones are allowed", async () => {
    const from = (origin: string, init: RequestInit = {}) =>
      ask("/users/me", { ...init, headers: { origin, ...init.headers } });
    assert.equal((await from("https://evil.example")).status, 403);
    const allowed = await from("https://shop.example");
    assert.deepEqual([allowed.status, allowed.headers.get("access-control-allow-origin")], [
      200,
      "https://shop.example",
    ]);
    const preflight = await ask("/orders/2", {
      method: "OPTIONS",
      headers: { origin: "https://shop.example", "access-control-request-method": "DELETE" },
    });
    assert.equal(preflight.status, 204);
    assert.match(preflight.headers.get("access-control-allow-methods")!, /DELETE/);
  });

  test("the public port serves declared routes and the site's own, and nothing else", async () => {
    assert.equal((await ask("/page")).text, "a page");
    for (const path of ["/users/a/b", "/shop.orders.Orders/Inner", "/shop.orders/inner", "/metrics"]) {
      assert.equal((await ask(path)).status, 404, path);
      assert.equal((await postJson(path, {})).status, 404, path);
    }
  });
});

test("a public port on loopback refuses requests for a foreign host name", async () => {
  await using service = createService({
    registry: "memory",
    broker: "memory",
    log: SILENT,
    web: defineWeb({ hosts: ["shop.example"] }),
    publicAddress: "127.0.0.1:0",
  }).handle(Orders);
  await service.start();
  const { request } = await import("node:http");
  const statusFor = (host: string) =>
    new Promise<number | undefined>((resolve, reject) => {
      const [hostname, port] = service.publicAddress!.split(":");
      request({ hostname, port, path: "/users/me", headers: { host } }, (response) => {
        response.resume();
        resolve(response.statusCode);
      }).on("error", reject).end();
    });
  assert.deepEqual(await Promise.all(["localhost:80", "shop.example", "evil.example"].map(statusFor)), [
    200,
    200,
    403,
  ]);
});
