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
import { Hono } from "hono";
import { WebSocket } from "ws";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { ifApplicable, notApplicable } from "../../testing/conformance/not_applicable.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { HAS_NATIVE_SERVER, publicDoor, siteDoors } from "../support/doors.ts";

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

test("on Node, a short request to a site without an application does not get the values of the start", async () => {
  const options = { web: defineWeb(), withScope: (begin) => begin() };
  await using site = await tenant.run("admin", () => publicDoor([News], options));
  const isNode = !("Bun" in globalThis || "Deno" in globalThis);
  assert.equal(await (await fetch(`http://${site.address}/who`)).json(), isNode ? "nobody" : "admin");
});

denoTest("a native site does not give the values of its start to another server's requests", async () => {
  assert.equal(await outputOf("deno_two_servers.ts"), "nobody");
});

for (const entry of ["edge", "fetchHandler"]) {
  denoTest(
    `under Deno.serve, a guest of ${entry} has the program's values, and none of a tenant`,
    async () => {
      const guest = "- - top";
      assert.deepEqual(await outputOf("deno_guests.ts", entry), {
        "/me": "ann bob top",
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
