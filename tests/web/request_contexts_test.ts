/** What a request puts off continues in its own async context, and never in that of another request. */
// test: every runtime
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { get } from "node:http";
import process from "node:process";
import { test as testAnywhere } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { Hono } from "hono";
import { WebSocket } from "ws";
import { createService, fetchHandler, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { ifApplicable, notApplicable } from "../../testing/conformance/not_applicable.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { HAS_NATIVE_SERVER, publicDoor, siteDoors } from "../support/entry_points.ts";

const tenant = new AsyncLocalStorage();
/** On Deno, a test would begin in the context of the previous test's last import. */
const atTop = AsyncLocalStorage.snapshot();
const test = (name, body) => testAnywhere(name, (t) => atTop(body, t));
const seen = [];
const note = () => seen.push(tenant.getStore() ?? "nobody");
let imports = 0;
/** Deno gives its later events the context of this import. */
const importAsAnn = () =>
  tenant.run("ann", () => import(`data:text/javascript,export const i = ${++imports}`));

@Service("news")
class News {
  @Method({ http: "GET /who" })
  who() {
    return tenant.getStore() ?? "nobody";
  }
  @Method({ http: "GET /feed" })
  async *feed(_, { signal }) {
    signal.addEventListener("abort", note);
    const aborted = once(signal, "abort");
    yield tenant.getStore() ?? "nobody";
    await aborted;
  }
}

async function feedAt(address, headers) {
  const socket = new WebSocket(`ws://${address}/feed`, { headers });
  await once(socket, "open");
  socket.send("{}");
  return { socket, first: JSON.parse(await once(socket, "message").then(([data]) => data)) };
}

function denoTest(name, body) {
  test(name, ifApplicable(() => "Deno" in globalThis ? body() : notApplicable("only Deno has this fault")));
}

async function outputOf(fixture, ...args) {
  const file = fileURLToPath(new URL(`../fixtures/${fixture}`, import.meta.url));
  const env = { ...process.env, MUON_KV: "memory:" };
  const flags = ["run", "-A", "--no-check", "--unstable-kv"];
  return JSON.parse((await promisify(execFile)(process.execPath, [...flags, file, ...args], { env })).stdout);
}

test("a method has the context of its middleware over a WebSocket", async () => {
  const app = new Hono().use((c, next) => tenant.run(c.req.header("x-tenant"), next));
  await using site = await siteDoors([News], defineWeb({ app }));
  // Behind a gateway, the method runs in a context of its own.
  for (const { address } of [site.doors.public, site.doors.native ?? []].flat()) {
    seen.length = 0;
    const feeds = await Promise.all(["ann", "bob"].map((name) => feedAt(address, { "x-tenant": name })));
    for (const { socket } of feeds) socket.close();
    await until(() => seen.length === 2);
    assert.deepEqual(feeds.map(({ first }) => first), ["ann", "bob"]);
  }
});

for (const server of HAS_NATIVE_SERVER ? [undefined, "native"] : [undefined]) {
  const name = server ? "the native server" : "muon's server";

  test(`on ${name}, the stream of a route and its end have no values of another request's import`, async () => {
    async function* rows() {
      for (const _ of [1, 2]) yield new TextEncoder().encode(`${tenant.getStore() ?? "nobody"};`);
    }
    const endless = () =>
      new ReadableStream({ start: (out) => out.enqueue(new Uint8Array(1)), cancel: note });
    const routes = (app) =>
      app
        .get("/export", () => new Response(ReadableStream.from?.(rows()) ?? rows()))
        .get("/endless", () => new Response(endless()));
    const web = defineWeb({ server, app: routes(new Hono()) });
    await using service = createService({ name: "shop", log: SILENT, publicAddress: "127.0.0.1:0", web })
      .app(routes);
    await service.start();
    for (const address of [service.publicAddress, service.address]) {
      await importAsAnn();
      assert.equal(await (await fetch(`http://${address}/export`)).text(), "nobody;nobody;");
      seen.length = 0;
      await importAsAnn();
      const request = get(`http://${address}/endless`, { agent: false }).on("error", () => {});
      await once(request, "response");
      await importAsAnn();
      request.destroy();
      await until(() => seen.length === 1);
      assert.deepEqual(seen, ["nobody"]);
    }
  });

  test(`on ${name}, a message that ends a WebSocket brings no values of an import to its listeners`, async () => {
    await using site = await publicDoor([News], { web: defineWeb({ server }), limits: { maxMessage: 100 } });
    const { socket } = await feedAt(site.address);
    seen.length = 0;
    await importAsAnn();
    socket.on("error", () => {}).send("x".repeat(1_000));
    await until(() => seen.length === 1);
    assert.deepEqual(seen, ["nobody"]);
  });
}

test("a request does not get the values of the start", async () => {
  const options = { web: defineWeb(), withScope: (begin) => begin() };
  await using site = await tenant.run("admin", () => publicDoor([News], options));
  assert.equal(await (await fetch(`http://${site.address}/who`)).json(), "nobody");
});

/** Starts a service inside another server, whose middleware enters the tenant of the query. */
async function guestWith(routes) {
  const app = new Hono().use((c, next) => {
    if (c.req.query("tenant")) tenant.enterWith(c.req.query("tenant"));
    return next();
  });
  const service = createService({
    ...inMemory(),
    name: "shop",
    log: SILENT,
    web: defineWeb({ app: routes(app) }),
  });
  const handler = fetchHandler(service);
  await service.start();
  return Object.assign(service, { send: (path) => handler(new Request(`http://localhost${path}`)) });
}

test(
  "behind fetchHandler, a route's stream has the values that its middleware has entered",
  async () => {
    const rows = () => {
      let count = 0;
      return new ReadableStream({
        async pull(out) {
          const row = new TextEncoder().encode(`${tenant.getStore()};`);
          if (++count > 1) await new Promise((resolve) => setTimeout(resolve));
          count > 4 ? out.close() : out.enqueue(row);
        },
        cancel: (reason) => void seen.push(`${tenant.getStore()} ${reason}`),
      }, { highWaterMark: 0 });
    };
    const broken = () => new ReadableStream({ pull: (out) => out.error(new Error("broken")) });
    await using guest = await guestWith((app) =>
      app
        .get("/export", () => new Response(rows(), { status: 201, headers: { "x-rows": "4" } }))
        .get("/broken", () => new Response(broken()))
    );
    const responses = await Promise.all(["ann", "bob"].map((name) => guest.send(`/export?tenant=${name}`)));
    assert.equal(tenant.getStore(), undefined);
    assert.deepEqual([responses[0].status, responses[0].headers.get("x-rows")], [201, "4"]);
    assert.deepEqual(await Promise.all(responses.map((one) => one.text())), [
      "ann;".repeat(4),
      "bob;".repeat(4),
    ]);
    seen.length = 0;
    await (await guest.send("/export?tenant=ann")).body.cancel("left");
    assert.deepEqual(seen, ["ann left"]);
    await assert.rejects((await guest.send("/broken?tenant=ann")).text(), /broken/);
  },
);

test(
  "behind fetchHandler, the response of a request that has entered nothing is not touched",
  ifApplicable(async () => {
    if ("Bun" in globalThis) return notApplicable("Bun hides what was entered");
    const response = new Response(new ReadableStream({ pull: note }, { highWaterMark: 0 }));
    await using guest = await guestWith((app) => app.get("/export", () => tenant.run("ann", () => response)));
    seen.length = 0;
    assert.equal(await guest.send("/export"), response);
    assert.deepEqual(seen, []);
  }),
);

denoTest(
  "behind fetchHandler, a whole body keeps its length after a middleware has entered a value",
  async () => {
    await using guest = await guestWith((app) =>
      app.get("/page", (c) => c.text("page")).get("/empty", (c) => c.text("")).get(
        "/none",
        (c) => c.body(null, 204),
      )
    );
    const listen = { hostname: "127.0.0.1", port: 0, onListen() {} };
    await using server = Deno.serve(listen, ({ url }) => guest.send(`${new URL(url).pathname}?tenant=ann`));
    for (const [path, length, text] of [["page", "4", "page"], ["empty", "0", ""], ["none", null, ""]]) {
      const response = await fetch(`http://127.0.0.1:${server.addr.port}/${path}`);
      assert.deepEqual([response.headers.get("content-length"), await response.text()], [length, text]);
    }
  },
);

denoTest("behind fetchHandler, a route passes a compressed response of fetch on", async () => {
  const listen = { hostname: "127.0.0.1", port: 0, onListen() {} };
  await using upstream = Deno.serve(
    listen,
    () => new Response(gzipSync("price"), { headers: { "content-encoding": "gzip" } }),
  );
  await using guest = await guestWith((app) =>
    app.get("/price", () => fetch(`http://127.0.0.1:${upstream.addr.port}`))
  );
  await using server = Deno.serve(listen, () => guest.send("/price?tenant=ann"));
  assert.equal(await (await fetch(`http://127.0.0.1:${server.addr.port}`)).text(), "price");
});

denoTest("a native site does not give the values of its start to another server's requests", async () => {
  assert.equal(await outputOf("deno_two_servers.ts"), "nobody");
});

for (const entry of ["edge", "fetchHandler"]) {
  denoTest(
    `under Deno.serve, a guest of ${entry} has no values of a tenant`,
    async () => {
      // A service runs its imports in the context in which muon was loaded, and Deno begins later requests there.
      const top = entry === "edge" ? "top" : "-";
      const guest = `- - ${top}`;
      assert.deepEqual(await outputOf("deno_guests.ts", entry), {
        "/me": `ann bob ${top}`,
        "after /me": guest,
        "/pool": "nobody",
        "after /pool": guest,
        "after /cart": guest,
        "after /token": guest,
        "after /docs": guest,
        "after enterWith": guest,
      });
    },
  );
}

denoTest(
  "the start logs an error if Deno lacks its internal functions, and the site still serves",
  async () => {
    const started = [200, "requests may see the AsyncLocalStorage values of other requests"];
    assert.deepEqual(await outputOf("deno_without_internals.ts"), [started, started]);
  },
);
