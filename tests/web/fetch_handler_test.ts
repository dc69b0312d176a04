/** A service inside another server. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { Hono } from "hono";
import * as z from "zod";
import { type Context, createService, fetchHandler, Method, Service } from "../../mod.ts";
import { cached, once } from "../../os/mod.ts";
import { clientAddressOf } from "../../runtime/base/http/peer_address.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { IN_PROCESS, publicDoor } from "../support/entry_points.ts";

const CLIENT = { clientAddress: "203.0.113.7" };
const session = new AsyncLocalStorage();

async function guest(options = {}) {
  const seen = { opened: 0, closed: 0, mails: 0, events: 0, ended: 0, runs: 0, warnings: [] };
  const gate = Promise.withResolvers();
  const pool = { name: "pool", open: () => ++seen.opened, close: () => void seen.closed++ };
  @Service("shop")
  class Shop {
    @Method({ input: z.object({ sku: z.string() }), output: z.unknown(), http: "POST /orders" })
    async order({ sku }, ctx: Context) {
      ctx.waitUntil(gate.promise.then(() => ctx.waitUntil(Promise.resolve().then(() => seen.mails++))));
      await ctx.publish("ordered", { sku });
      return { sku, pool: ctx.use(pool), address: clientAddressOf(ctx) };
    }

    @Method({ output: z.number(), http: "GET /feed" })
    async *feed(_, { signal }: Context) {
      yield 1;
      if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
      seen.ended++;
    }

    @Method({
      output: z.unknown(),
      http: "GET /me",
      interceptors: [cached({ ttl: 60_000, by: () => session.getStore() ?? "" })],
    })
    me() {
      return [session.getStore() ?? "nobody", ++seen.runs];
    }

    @Method({
      output: z.unknown(),
      http: "POST /pay",
      interceptors: [once({ compare: () => session.getStore() ?? "" })],
    })
    pay() {
      return [session.getStore() ?? "nobody", ++seen.runs];
    }
  }
  const log = { ...IN_PROCESS.log, warn: (message) => seen.warnings.push(message), with: () => log };
  const service = createService({ ...inMemory(), log, web: defineWeb(), ...options }).handle(Shop)
    .subscribe("ordered", () => void seen.events++, { everyNode: true });
  const handler = fetchHandler(service);
  const send = (path, init, how = CLIENT) =>
    handler(new Request(new URL(path, "http://localhost"), init), how);
  await service.start();
  const dispose = () => (gate.resolve(), service.stop());
  return { service, handler, send, seen, gate, [Symbol.asyncDispose]: dispose };
}

const ORDER = { method: "POST", body: '{"sku":"tea"}', headers: { "content-type": "application/json" } };

for (
  const [name, options] of [["without app", { web: defineWeb({ hosts: ["eve.example"] }) }], ["with app", {
    web: defineWeb({ app: new Hono(), hosts: ["eve.example"] }),
  }]]
) {
  test(`${name}: it needs no port, keeps resources, publishes, and knows the client`, async () => {
    await using shop = await guest(options);
    assert.match(shop.service.address, /^memory:/);
    assert.equal(shop.service.publicAddress, undefined);
    for (const _ of [1, 2]) {
      const response = await shop.send("/orders", ORDER);
      assert.deepEqual(await response.json(), { sku: "tea", pool: 1, address: "203.0.113.7" });
    }
    await until(() => shop.seen.events === 2);
    assert.equal(shop.seen.closed, 0);
    assert.equal((await shop.send("/orders")).status, 405);
    assert.equal((await shop.send("/shop.Shop/Order", ORDER)).status, 404);
    assert.equal((await shop.send("/metrics")).status, 404);
    const foreign = { ...ORDER, headers: { ...ORDER.headers, origin: "https://other.example" } };
    assert.equal((await shop.send("/orders", foreign)).status, 403);
  });

  test(`${name}: idle waits for background work, and for the work that this begins`, async () => {
    await using shop = await guest(options);
    await shop.send("/orders", ORDER);
    const mails = shop.handler.idle().then(() => shop.seen.mails);
    await shop.send("/me");
    shop.gate.resolve();
    assert.equal(await mails, 1);
  });

  test(`${name}: a client that leaves ends its stream`, async () => {
    await using shop = await guest(options);
    await (await shop.send("/feed")).body.cancel();
    await until(() => shop.seen.ended === 1);
    const left = new AbortController();
    await shop.send("/feed", { signal: left.signal });
    left.abort();
    await until(() => shop.seen.ended === 2);
  });

  test(`${name}: cached and once keep users apart whom only the other server knows`, async () => {
    await using shop = await guest(options);
    const as = async (user, path, { method = "GET", cookie = user } = {}) => {
      const headers = { cookie: `session=${cookie}`, ...method === "POST" && { "idempotency-key": "1" } };
      const response = await session.run(user, () => shop.send(path, { method, headers }));
      return response.ok ? await response.json() : "refused";
    };
    assert.deepEqual([await as("ada", "/me"), await as("ada", "/me")], [["ada", 1], ["ada", 1]]);
    assert.deepEqual(await as("bob", "/me"), ["bob", 2]);
    assert.deepEqual(await as("eve", "http://eve.example/me", { cookie: "ada" }), ["eve", 3]);
    assert.deepEqual(await as("ada", "/pay", { method: "POST" }), ["ada", 4]);
    assert.deepEqual(await as("ada", "/pay", { method: "POST" }), ["ada", 4]);
    assert.equal(await as("bob", "/pay", { method: "POST" }), "refused");
  });

  test(`${name}: it can serve beside a public port`, async () => {
    const web = defineWeb({ ...options.web?.options, trustedProxies: 0 });
    await using shop = await guest({ web, publicAddress: "127.0.0.1:0" });
    assert.equal((await fetch(`http://${shop.service.publicAddress}/orders`, ORDER)).status, 200);
    assert.equal((await shop.send("/orders", ORDER)).status, 200);
  });
}

test("idle also waits for the work of a middleware, whose failure is logged", async () => {
  const work = Promise.withResolvers();
  const app = new Hono().get("/own", (c) => (c.executionCtx.waitUntil(work.promise), c.text("own")));
  const errors = [];
  const log = { ...IN_PROCESS.log, error: (message) => errors.push(message), with: () => log };
  await using shop = await guest({ web: defineWeb({ app }), log });
  await shop.send("/own");
  const logged = shop.handler.idle().then(() => [...errors]);
  await shop.send("/me");
  work.reject(new Error("no mail"));
  assert.deepEqual(await logged, ["a route failed after its response"]);
});

test("a stop waits for the routes of the site, and refuses new requests", async () => {
  const [entered, slow] = [Promise.withResolvers(), Promise.withResolvers()];
  const route = async (c) => (entered.resolve(c.env.stopping), c.text(await slow.promise));
  await using shop = await guest({ web: defineWeb({ app: new Hono().get("/slow", route) }) });
  const response = shop.send("/slow");
  const stopping = await entered.promise;
  let hasStopped = false;
  const stopped = shop.service.stop().then(() => hasStopped = true);
  await until(() => stopping.aborted);
  assert.equal((await shop.send("/me")).status, 503);
  const events = await shop.send("/feed", { headers: { accept: "text/event-stream" } });
  assert.match(await events.text(), /^event: error\nretry: 1000\n/);
  await new Promise((resolve) => setTimeout(resolve, 50));
  assert.equal(hasStopped, false);
  slow.resolve("done");
  assert.equal(await (await response).text(), "done");
  await stopped;
  assert.equal((await shop.send("/me")).status, 503);
});

test("each client has its own rate, and a request without an address is refused", async () => {
  await using shop = await guest({ web: defineWeb({ rate: "1/m" }) });
  const statuses = [];
  for (const clientAddress of ["203.0.113.1", "203.0.113.1:80", "2001:db8::1", undefined, undefined]) {
    statuses.push((await shop.send("/me", {}, { clientAddress })).status);
  }
  assert.deepEqual(statuses, [200, 429, 200, 500, 500]);
});

test("misuse says what to do", async () => {
  assert.throws(() => fetchHandler({}), /takes the result of createService/);
  const service = createService({ ...inMemory(), name: "empty" });
  const handler = fetchHandler(service);
  await handler.idle();
  const early = await handler(new Request("http://localhost/"));
  assert.equal(early.status, 503);
  assert.match(await early.text(), /await start\(\) first/);
  await assert.rejects(service.start(), /fetchHandler needs a site/);
  await using shop = await guest();
  assert.throws(() => fetchHandler(shop.service), /Call fetchHandler before the service is started/);
});

test("a public port that is in use names the flag for sharing it", async () => {
  await using first = await publicDoor([], { name: "first", web: defineWeb() });
  const second = publicDoor([], { name: "second", web: defineWeb(), publicAddress: first.address });
  await assert.rejects(second, /in use.*--public_address.*node:cluster.*--public_reuse_port/);
});
