/** What the doors respond to `HEAD`, to verbs that a path does not take, and while the node is busy. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { after, test } from "node:test";
import { Hono } from "hono";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { TAGGED_JSON } from "../../web/client/tagged_json.ts";
import { seedPaths } from "../../web/handlers/go_micro_paths.ts";
import { defineWeb, openApiDocument, typedCalls } from "../../web/site/mod.ts";
import { IN_PROCESS, publicDoor, siteDoors } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";

let held = { entered: Promise.withResolvers(), released: Promise.withResolvers() };

@Service("verbs.shop")
class Shop {
  @Method({ http: "GET /stock" })
  stock() {}

  @Method({ readOnly: true })
  count() {}

  @Method({ http: "GET /hold" })
  async hold() {
    held.entered.resolve();
    await held.released.promise;
  }
}

const stack = new AsyncDisposableStack();
after(() => stack.disposeAsync());
const web = defineWeb({ app: new Hono(), expose: "verbs.shop", handlers: [typedCalls, openApiDocument] });
let opened;
const site = () => opened ??= siteDoors([Shop], web).then((doors) => stack.use(doors));

test("HEAD is served wherever a handler serves GET", async () => {
  await (await site()).each(async ({ send }) => {
    for (const path of ["/openapi.json", "/.well-known/muon/timeout"]) {
      const [got, head] = [await send(`GET ${path}`), await send(`HEAD ${path}`)];
      assert.deepEqual([got.status, head.status, head.text], [200, 200, ""], path);
      assert.equal(head.headers.get("content-type"), "application/json");
    }
  });
});

test("a wrapper of a handler gets the body for HEAD, too", async () => {
  const wrapper = async (asked) => {
    const answer = await openApiDocument(asked);
    return { ...answer, body: JSON.parse(new TextDecoder().decode(answer.body)).openapi };
  };
  await using door = await publicDoor([Shop], { web: defineWeb({ handlers: [wrapper] }), namespace: "head" });
  const { status, headers } = await door.send("HEAD /openapi.json");
  assert.deepEqual([status, headers.get("content-length")], [200, "5"]);
});

test("a 405 allows HEAD with GET, and its body has the same code", async () => {
  await (await site()).each(async ({ send }) => {
    for (const [path, allow] of [["/stock", "GET, HEAD"], ["/verbs.shop/count", "GET, HEAD, POST"]]) {
      const { status, headers, text } = await send(`DELETE ${path}`);
      assert.deepEqual([status, headers.get("allow"), JSON.parse(text).code], [405, allow, 405]);
    }
  });
});

test("Go Micro's paths take the same verbs as other calls by name", async () => {
  const mesh = (await site()).doors.public.service;
  await using gateway = await testGateway({ mesh, expose: "verbs.shop", handlers: [seedPaths("verbs")] });
  const send = (method) => gateway.fetch(new Request("http://localhost/shop/count", { method }));
  assert.equal((await send("HEAD")).status, 204);
  const wrong = await send("PUT");
  assert.deepEqual([wrong.headers.get("allow"), (await wrong.json()).code], ["GET, HEAD, POST", 405]);
});

test("the error for a typed call of an unknown method names a handler only if the site lacks it", async () => {
  const request = { headers: { "content-type": TAGGED_JSON }, body: "{}" };
  await (await site()).each(async ({ send }) => {
    assert.match((await send("POST /users/get", request)).text, /its service has not started/);
  });
  await using bare = await publicDoor([Shop], { web: defineWeb(), namespace: "bare" });
  assert.match((await bare.send("POST /verbs.shop/stock", request)).text, /web needs the handler/);
});

test("TRACE gets 405, and is no error of the server", async () => {
  const errors = [];
  const log = { ...SILENT, error: (message) => errors.push(message), child: () => log };
  for (const options of [{}, { web }]) {
    await using door = await publicDoor([Shop], { ...options, log, namespace: "trace" });
    assert.equal((await door.send("TRACE /stock")).status, 405);
  }
  await using service = createService({ ...IN_PROCESS, log, grpc: true, namespace: "trace" }).handle(Shop)
    .app(new Hono().get("/own", (c) => c.text("own")));
  await service.start();
  const session = connect(`http://${service.address}`);
  const [headers] = await once(session.request({ ":method": "TRACE", ":path": "/own" }).end(), "response")
    .finally(() => session.destroy());
  // Bun can make a `Request` of it, which the application then does not serve.
  assert.ok([404, 405].includes(headers[":status"]), String(headers[":status"]));
  assert.deepEqual(errors, []);
});

test("a node at maxConcurrentCalls says when to try again, also through a gateway", async () => {
  for (const options of [{}, { web }]) {
    held = { entered: Promise.withResolvers(), released: Promise.withResolvers() };
    await using door = await publicDoor([Shop], { ...options, maxConcurrentCalls: 1, namespace: "busy" });
    await using gateway = await testGateway({ mesh: door.service });
    const holding = door.send("GET /hold");
    await held.entered.promise;
    const responses = [
      await door.send("GET /stock"),
      await gateway.fetch(new Request("http://localhost/stock")),
    ];
    held.released.resolve();
    await holding;
    for (const { status, headers } of responses) {
      assert.deepEqual([status, headers.get("retry-after")], [429, "1"]);
    }
  }
});
