/** Each server of a public port stops in the same sequence, and refuses no request. */
// test: every runtime
// test: heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Hono } from "hono";
import { WebSocket } from "ws";
import { z } from "zod";
import { createService, Method, Service, SILENT, Subscribe, system } from "../../mod.ts";
import { VirtualClock } from "../../testing.ts";
import { ifApplicable, notApplicable } from "../../testing/conformance/not_applicable.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { apiDoor, doorAt, HAS_NATIVE_SERVER, publicDoor } from "../support/entry_points.ts";
import { responseOn, socketTo } from "../support/raw_http.ts";

const noted = [];

@Service("shop")
class Shop {
  @Method({ input: z.string(), output: z.number(), http: "POST /notes" })
  async add(text, ctx) {
    await ctx.publish("noted", text.length);
    return text.length;
  }
  @Method({ http: "GET /wait" })
  async wait(_, ctx) {
    noted.push("waits");
    await once(ctx.stopping, "abort");
  }
  @Subscribe("noted", { everyNode: true })
  note(length) {
    noted.push(length);
  }
  @Method({ input: z.string(), output: z.string(), kind: "bidi", http: "GET /chat" })
  async *chat(lines) {
    yield* lines;
  }
  @Method({ input: z.string(), output: z.string(), kind: "bidi", http: "GET /live", endless: true })
  async *live(lines) {
    yield* lines;
  }
}

const NEVER = new AbortController().signal;
const stopTimeout = realLimit(600_000);
const HANDSHAKE = "GET /live HTTP/1.1\r\nhost: localhost\r\nupgrade: websocket\r\nconnection: upgrade\r\n" +
  "sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
const postHead = (length) => `POST /echo HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${length}\r\n\r\n`;
const addNote = (door, size) =>
  door.send("POST /notes", {
    headers: { "content-type": "application/json" },
    body: `"${"x".repeat(size)}"`,
  });
const untilClosed = (door) => until(async () => (await door.send("GET /healthz")).status === 0);
const untilDraining = (door) => until(async () => (await door.send("GET /healthz")).status !== 200);

/** An application whose middleware holds the requests for a path, as the lookup of a session does. */
function holding(path) {
  const { promise, resolve } = Promise.withResolvers();
  const held = [];
  return {
    app: new Hono().use(path, (c, next) => (held.push(c), promise.then(next))),
    held,
    release: resolve,
  };
}

async function hostWith(options, fetch = async (request) => new Response(await request.text())) {
  const host = await (await system()).platform.serve({ exposed: true, ...options });
  host.mount({ name: "site", matches: () => true, fetch });
  return host;
}

const HOSTS = {
  "muon's server": {},
  ...HAS_NATIVE_SERVER && { "the native server": { native: {} } },
  ..."Bun" in globalThis &&
    { "Bun's server without limits": { limits: { maxConnections: Infinity, headersTimeout: Infinity } } },
};

for (const [name, options] of Object.entries(HOSTS)) {
  test(`${name} serves the requests that wait at its port`, async () => {
    await using host = await hostWith(options);
    const sockets = Array.from({ length: 50 }, () => socketTo(host.addresses[0]));
    await Promise.all(sockets.map((socket) => once(socket, "connect")));
    const responses = sockets.map((socket) => {
      socket.write(`${postHead(2)}ok`);
      return responseOn(socket).finally(() => socket.destroy());
    });
    await host.drain(NEVER);
    for (const { status, bytes, headers } of await Promise.all(responses)) {
      assert.deepEqual([status, `${bytes}`, headers.get("connection")], [200, "ok", "close"]);
    }
  });

  test(`${name} finishes an upload that its response still reads`, async () => {
    await using host = await hostWith(
      options,
      (request) => new Response(request.body?.pipeThrough(new TransformStream())),
    );
    const socket = socketTo(host.addresses[0]);
    const response = responseOn(socket).finally(() => socket.destroy());
    socket.write(postHead(8_000) + "x".repeat(4_000));
    await once(socket, "data");
    const drained = host.drain(NEVER);
    for (let probe = 0; probe < 10; probe++) await untilDraining(doorAt(host.addresses[0]));
    socket.write("x".repeat(4_000));
    assert.equal((await response).bytes.length, 8_000);
    await drained;
  });

  test(`${name} closes its port once the bodies have arrived, although their handlers still run`, async () => {
    const { promise: released, resolve: release } = Promise.withResolvers();
    let begun = 0;
    await using host = await hostWith(options, async (request) => {
      if (request.method === "GET") return new Response(null, { status: 503 });
      begun++;
      // An empty body need not be read.
      const body = request.headers.get("content-length") === "0" ? "" : await request.text();
      await released;
      return new Response(body);
    });
    using _ = { [Symbol.dispose]: release };
    const sockets = [`${postHead(0)}`, `${postHead(2)}ok`, `${postHead(4)}la`].map((sent) => {
      const socket = socketTo(host.addresses[0]);
      return socket.write(sent), socket;
    });
    const responses = sockets.map((socket) => responseOn(socket).finally(() => socket.destroy()));
    await until(() => begun === 3);
    const drained = host.drain(NEVER);
    for (let probe = 0; probe < 10; probe++) await untilDraining(doorAt(host.addresses[0]));
    sockets[2].write("te");
    await untilClosed(doorAt(host.addresses[0]));
    release();
    assert.deepEqual((await Promise.all(responses)).map(({ bytes }) => `${bytes}`), ["", "ok", "late"]);
    await drained;
  });

  test(`${name} sets no timer for a handover without clients`, async (t) => {
    await using host = await hostWith(options);
    const { clock } = await system();
    const { after } = clock;
    t.after(() => clock.after = after);
    let timers = 0;
    clock.after = (...given) => (timers++, after(...given));
    await host.handOver(NEVER);
    assert.equal(timers, 0);
  });
}

for (const server of HAS_NATIVE_SERVER ? [undefined, "native"] : [undefined]) {
  const name = `a site on ${server ? "the native server" : "muon's server"}`;

  test(`${name} finishes the POSTs that wait in a middleware, and handles their events`, async () => {
    const { app, held, release } = holding("/notes");
    await using door = await publicDoor([Shop], { web: defineWeb({ server, app }), stopTimeout });
    noted.length = 0;
    const sizes = [100, 2_000, 200_000];
    const responses = sizes.map((size) => addNote(door, size));
    await until(() => held.length === sizes.length);
    const stopped = door.service.stop();
    await once(held[0].env.stopping, "abort");
    for (let probe = 0; probe < 10; probe++) await untilDraining(door);
    release();
    assert.deepEqual((await Promise.all(responses)).map(({ text }) => text), sizes.map(String));
    await stopped;
    assert.deepEqual(new Set(noted), new Set(sizes));
  });

  test(`${name} closes its port before it ends the long polls, whose clients come again at once`, async () => {
    await using door = await publicDoor([Shop], { web: defineWeb({ server }), stopTimeout });
    noted.length = 0;
    const first = door.send("GET /wait");
    await until(() => noted.length === 1);
    void door.service.stop();
    assert.equal((await first).status, 204);
    assert.equal((await door.send("GET /healthz")).status, 0);
  });

  test(`${name} gives a connection its last response although the process stands still at first`, async () => {
    const app = new Hono().post("/echo", (c) => c.text("ok"));
    await using door = await publicDoor([Shop], { web: defineWeb({ server, app }), stopTimeout });
    const socket = socketTo(door.address).setMaxListeners(0);
    using _ = { [Symbol.dispose]: () => socket.destroy() };
    const post = async () => (socket.write(postHead(0)), await responseOn(socket));
    await post();
    void door.service.stop();
    await sleep(3);
    for (const end = performance.now() + 150; performance.now() < end;);
    for (let step = 0; step < 4; step++) await sleep(10);
    assert.ok(socket.writable, "the connection is still open");
    assert.equal((await post()).status, 200);
  });

  test(`${name} ends a connection in use with a response, also at a gateway`, async () => {
    const web = defineWeb({ server, app: new Hono().post("/echo", (c) => c.text("ok")) });
    for (
      const open of [() => publicDoor([Shop], { web, stopTimeout }), () => apiDoor(web, "--api_auth none")]
    ) {
      const door = await open();
      const socket = socketTo(door.address).setMaxListeners(0);
      let response, stopped;
      do {
        socket.write(postHead(0));
        response = await responseOn(socket);
        stopped ??= door[Symbol.asyncDispose]();
        assert.equal(response.status, 200);
      } while (response.headers.get("connection") !== "close");
      socket.destroy();
      await stopped;
    }
  });

  test(`${name} closes its port although the client of an endless socket is asleep`, async () => {
    await using door = await publicDoor([Shop], { web: defineWeb({ server }), stopTimeout });
    const socket = socketTo(door.address);
    using _ = { [Symbol.dispose]: () => socket.destroy() };
    socket.write(HANDSHAKE);
    assert.match(`${await once(socket, "data")}`, / 101 /);
    void door.service.stop();
    await untilClosed(door);
  });

  test(`${name} closes its port although a client has left during its handshake`, async () => {
    const { app, held, release } = holding("/live");
    const clock = new VirtualClock();
    await using door = await publicDoor([Shop], {
      web: defineWeb({ server, app }),
      system: { ...await system(), clock },
    });
    // The shutdown of Deno's server never ends after such a client.
    await using _ = { [Symbol.asyncDispose]: () => clock.advance(1_000) };
    const socket = socketTo(door.address);
    socket.write(HANDSHAKE);
    await until(() => held.length === 1);
    socket.resetAndDestroy();
    await door.send("GET /healthz");
    release();
    await door.send("GET /healthz");
    void door.service.stop();
    await untilClosed(door);
  });

  test(`${name} stops on a virtual clock that nobody advances`, async () => {
    const virtual = { ...await system(), clock: new VirtualClock() };
    await using door = await publicDoor([Shop], { web: defineWeb({ server }), system: virtual });
    const socket = socketTo(door.address);
    socket.write("GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n");
    assert.equal((await responseOn(socket)).status, 200);
    await Promise.all([door.service.stop(), once(socket, "close")]);
  });
}

const ASKS = {
  published: (site) => site.publish("encode", 1),
  called: (site) => site.call("encoder", "Debug.Health", {}),
  "only waited": () => {},
};
for (const [how, ask] of Object.entries(ASKS)) {
  test(`a stop keeps the subscriptions for every node of a process that has ${how}: a route may wait for a reply`, async () => {
    const [asked, encoded] = [Promise.withResolvers(), Promise.withResolvers()];
    const app = new Hono().get("/encode", async (c) => {
      await ask(site);
      asked.resolve();
      return c.text(await encoded.promise);
    });
    const [seen, lines] = [[], []];
    const web = defineWeb({ app });
    await using site = createService({
      name: "site",
      log: lineLogger((line) => lines.push(line), { level: "debug" }),
      stopTimeout,
      publicAddress: "127.0.0.1:0",
      web,
    })
      .subscribe("encoded", (n) => void seen.push(n), { everyNode: true });
    await site.start();
    await using other = createService({ name: "encoder", log: SILENT });
    await other.start();
    using _ = { [Symbol.dispose]: () => encoded.resolve("lost") };
    const response = doorAt(site.publicAddress).send("GET /encode");
    await asked.promise;

    const stopped = site.stop();
    await until(() => lines.some((line) => line.includes("calls finished")));
    for (let n = 0; n < 10; n++) {
      await other.publish("encoded", n);
      await until(() => seen.includes(n));
    }
    encoded.resolve("done");
    assert.equal((await response).text, "done");
    await stopped;
  });
}

function denoTest(name, body) {
  test(
    name,
    ifApplicable(() => "Deno" in globalThis ? body() : notApplicable("only Deno must keep its port open")),
  );
}

denoTest("while a socket keeps the port open, it serves POSTs, and those do not keep it open", async () => {
  const { app, held, release } = holding("/notes");
  await using door = await publicDoor([Shop], { web: defineWeb({ server: "native", app }), stopTimeout });
  const chat = new WebSocket(`ws://${door.address}/chat`);
  await once(chat, "open");
  using _ = { [Symbol.dispose]: () => (chat.close(), release()) };
  void door.service.stop();
  await untilDraining(door);
  await assert.rejects(once(new WebSocket(`ws://${door.address}/chat`), "open"), /503/);
  const response = addNote(door, 20_000);
  await until(() => held.length === 1);
  chat.close();
  await untilClosed(door);
  release();
  assert.equal((await response).text, "20000");
});

denoTest("a long poll that begins while the port stays open still gets the event of stopping", async () => {
  const { app, held, release } = holding("/notes");
  app.get("/poll", async (c) => {
    await once(c.env.stopping, "abort", { signal: AbortSignal.timeout(realLimit(30_000)) });
    return c.text(c.env.stopping.reason.status);
  });
  await using door = await publicDoor([Shop], { web: defineWeb({ server: "native", app }), stopTimeout });
  using _ = { [Symbol.dispose]: release };
  void addNote(door, 1);
  await until(() => held.length === 1);
  void door.service.stop();
  await untilDraining(door);
  assert.equal((await door.send("GET /poll")).text, "unavailable");
});

denoTest("a late body that is too large to read ahead keeps the port open", async () => {
  const { app, held, release } = holding("/echo");
  app.post("/echo", async (c) => c.json((await c.req.text()).length));
  await using host = await hostWith({ native: {}, maxMessage: 1_000 }, (request) => app.fetch(request));
  const door = doorAt(host.addresses[0]);
  await host.handOver(NEVER);
  const response = door.send("POST /echo", { body: "x".repeat(200_000) });
  await until(() => held.length === 1);
  const drained = host.drain(NEVER);
  for (let probe = 0; probe < 30; probe++) assert.equal((await door.send("GET /healthz")).status, 503);
  release();
  assert.equal((await response).text, "200000");
  await drained;
});

denoTest("a request that arrives just before the time is up may finish", async () => {
  const timeUp = new AbortController();
  const order = [];
  await using host = await hostWith({ native: {} }, async () => {
    timeUp.abort();
    void host.drain(timeUp.signal).then(() => order.push("drained"));
    await new Promise((resolve) => setTimeout(resolve, 20));
    order.push("served");
    return new Response();
  });
  await host.handOver(NEVER);
  assert.equal((await doorAt(host.addresses[0]).send("GET /")).status, 200);
  await until(() => order.length === 2);
  assert.deepEqual(order, ["served", "drained"]);
});
