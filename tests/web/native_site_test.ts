/** With `server: "native"`, an application works as on the bare runtime, and methods as on muon's server. */
// test: every runtime
// test: heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { get } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { Hono } from "hono";
import { setCookie } from "hono/cookie";
import { etag } from "hono/etag";
import { secureHeaders } from "hono/secure-headers";
import { streamText } from "hono/streaming";
import { WebSocket } from "ws";
import { z } from "zod";
import { jsonLogger, Method, Service, system } from "../../mod.ts";
import { below, seeded } from "../../runtime/base/system/random.ts";
import { ifApplicable, notApplicable } from "../../testing/conformance/not_applicable.ts";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { proxy } from "../../web/gateway/mod.ts";
import { defineWeb, getConnInfo, staticFiles } from "../../web/site/mod.ts";
import { apiDoor, doorAt, HAS_NATIVE_SERVER, publicDoor } from "../support/entry_points.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../fixtures/tls.ts";
import { testGateway } from "../support/gateway.ts";

const { Bun: bun, Deno: deno } = globalThis;
const helpers = bun ? await import("hono-4/bun") : deno && await import("hono-4/deno");

@Service("shop")
class Shop {
  @Method({ input: z.string(), output: z.string(), kind: "bidi", http: "POST /chat" })
  async *chat(lines) {
    for await (const line of lines) yield line.toUpperCase();
  }
}

const nativeWeb = (options = {}) => defineWeb({ server: "native", ...options });

function nativeTest(name, body) {
  test(name, ifApplicable(() => HAS_NATIVE_SERVER ? body() : notApplicable("Node has only muon's server")));
}

async function socketAt({ address }, path, headers = {}) {
  const socket = new WebSocket(`ws://${address}${path}`, { headers });
  const closed = new Promise((resolve) => socket.on("close", resolve));
  await once(socket, "open");
  const ask = async (text) => (socket.send(text), String((await once(socket, "message"))[0]));
  return { socket, closed, ask };
}

function echoApp() {
  return new Hono().get(
    "/echo",
    helpers.upgradeWebSocket(() => ({ onMessage: ({ data }, socket) => socket.send(data) })),
  );
}

function sampleApp() {
  return new Hono()
    .use("/secure/*", secureHeaders())
    .use("/tagged/*", etag())
    .all("/:group/facts/:id", async (c) => {
      const { method, url, raw } = c.req;
      return c.json([
        method,
        url,
        c.req.param(),
        [...raw.headers],
        await c.req.text(),
        helpers.getConnInfo(c).remote.address,
      ]);
    })
    .all("/:group/text", (c) => c.text("thé"))
    .all("/:group/bytes", () => new Response(Uint8Array.of(0, 255), { status: 418, statusText: "Tea" }))
    .all("/:group/file", () => new Response(bun?.file(import.meta.filename) ?? new Blob(["file"])))
    .all("/:group/empty", (c) => c.body(null, 204))
    .all("/:group/moved", (c) => (setCookie(c, "a", "1"), setCookie(c, "b", "2"), c.redirect("/")))
    .all("/:group/stream", (c) => streamText(c, async (out) => void await (await out.write("a")).write("b")))
    .all("/:group/bug", () => Promise.reject(new Error("a bug")))
    .onError((error, c) => c.text(error.message, 500));
}

function bareDoor({ fetch }) {
  const where = { hostname: "127.0.0.1", port: 0 };
  const server = bun?.serve({ ...where, fetch }) ?? deno.serve({ ...where, onListen() {} }, fetch);
  return doorAt(`127.0.0.1:${server.port ?? server.addr.port}`, {
    [Symbol.asyncDispose]: () => bun ? server.stop(true) : server.shutdown(),
  });
}

nativeTest(
  "seeded requests get the responses of the bare runtime, except where the manual says otherwise",
  async () => {
    const web = nativeWeb({ app: sampleApp(), hosts: ["shop.example"] });
    await using bare = bareDoor(sampleApp());
    await using port = await publicDoor([Shop], { web });
    await using api = await apiDoor(web, "--api_auth none");
    const random = seeded(1);
    const pick = (...choices) => choices[below(random, choices.length)];
    for (let round = 0; round < 300; round++) {
      const method = pick("GET", "GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS");
      const route = pick(
        "facts/7",
        "facts/a%2Fb%C3%A9",
        "text",
        "bytes",
        "file",
        "empty",
        "moved",
        "stream",
        "bug",
      );
      const line = `${method} /${pick("plain", "secure", "tagged")}/${route}${
        pick("", "?", "?a=1&a=%20", "?q='x'")
      }`;
      const request = {
        headers: {
          host: pick("shop.example", "Shop.Example:80", "localhost:1"),
          // On Deno, these requests have a body of unknown length otherwise, which needs a copy of the request.
          ...["DELETE", "OPTIONS"].includes(method) && { "content-length": "0" },
          ...pick({}, { range: "bytes=1-2" }, { referer: "https://other.example/" }, { connection: "close" }),
          ...pick({}, { cookie: "__Host-muon-token=a" }, { "x-forwarded-for": "192.0.2.1" }, {
            "if-none-match": "*",
          }),
        },
        ...method.startsWith("P") && { body: pick("", "thé", "x".repeat(3_000)) },
      };
      const [expected, ...found] = await Promise.all([bare, port, api].map(async (door) => {
        const { status, headers, bytes, complete } = await door.send(line, request);
        headers.delete("date");
        if (door === bare && !headers.has("cache-control")) headers.set("cache-control", "private");
        if (door === bare && headers.has("referrer-policy")) headers.set("referrer-policy", "same-origin");
        return { line, request, status, headers: [...headers], body: bytes.toString("latin1"), complete };
      }));
      assert.deepEqual(found, [expected, expected]);
    }
    const listed = [["/healthz", 200], ["/a/text", 403, "other.example"], [
      "/a/b/../text",
      200,
    ]];
    for (const [path, status, host = "localhost"] of listed) {
      assert.equal((await port.send(`GET ${path}`, { headers: { host } })).status, status, path);
    }
  },
);

nativeTest("WebSockets of the application and of methods share a port, each with its own limit", async () => {
  const web = nativeWeb({ app: echoApp(), websocket: helpers.websocket, trustedProxies: 1 });
  await using port = await publicDoor([Shop], { web, limits: { maxMessage: 2_000 } });
  await using api = await apiDoor(web, "--api_auth none --enable_stats --api_limits maxMessage=2000");
  const large = JSON.stringify("x".repeat(2_000));
  for (const door of [port, api]) {
    const own = await socketAt(door, "/echo", { "x-forwarded-proto": "https" });
    const ofMethod = await socketAt(door, "/chat", { "x-forwarded-proto": "https" });
    assert.deepEqual([await own.ask(large), await ofMethod.ask('"hi"')], [large, '"HI"']);
    assert.equal(await Promise.race([ofMethod.ask(large), ofMethod.closed]), 1009);
    own.socket.close();
    await own.closed;
  }
});

test(
  "on Bun, a socket of the application needs its handler, and keeps a lower limit",
  ifApplicable(async () => {
    if (!bun) notApplicable("only Bun has one handler for all sockets");
    await using without = await publicDoor([Shop], { web: nativeWeb({ app: echoApp() }) });
    assert.equal(await (await socketAt(without, "/echo")).closed, 1011);
    const websocket = { ...helpers.websocket, maxPayloadLength: 4 };
    await using door = await publicDoor([Shop], { web: nativeWeb({ app: echoApp(), websocket }) });
    const { ask, closed } = await socketAt(door, "/echo");
    assert.equal(await ask("four"), "four");
    assert.equal(await Promise.race([ask("café"), closed]), 1009);
  }),
);

nativeTest("a port that is in use gets no advice that only muon's server can follow", async () => {
  await using first = await publicDoor([Shop], { web: nativeWeb({}) });
  const second = publicDoor([Shop], { web: nativeWeb({}), publicAddress: first.address });
  await assert.rejects(second, /in use(?!.*reuse_port)/);
});

nativeTest("behind a proxy, c.env has the runtime's values and muon's", async () => {
  let completed;
  const app = new Hono().get("/who", (c) => {
    completed = c.env.completed?.then(() => "sent");
    return c.json([
      c.req.url,
      getConnInfo(c).remote.address,
      helpers.getConnInfo(c).remote.address,
      c.env.stopping.aborted,
    ]);
  });
  await using door = await publicDoor([Shop], { web: nativeWeb({ app, trustedProxies: 1 }) });
  const headers = { host: "localhost", "x-forwarded-for": "192.0.2.7", "x-forwarded-proto": "https" };
  const { text } = await door.send("GET /who", { headers });
  assert.deepEqual(JSON.parse(text), ["https://localhost/who", "192.0.2.7", "127.0.0.1", false]);
  assert.equal(await completed, deno && "sent");
});

nativeTest(
  "a stop lets requests and the sockets of methods finish, and closes the port and the application's sockets",
  async () => {
    const [arrived, resumed] = [Promise.withResolvers(), Promise.withResolvers()];
    const app = echoApp().get("/slow", async (c) => (arrived.resolve(), c.text(await resumed.promise)));
    const web = nativeWeb({ app, websocket: helpers.websocket });
    await using door = await publicDoor([Shop], { web, stopTimeout: realLimit(60_000) });
    const [own, ofMethod] = [await socketAt(door, "/echo"), await socketAt(door, "/chat")];
    await ofMethod.ask('"first"');
    const slow = door.send("GET /slow");
    await arrived.promise;
    const stopped = door.service.stop();
    await until(async () => (await door.send("GET /healthz")).status !== 200);
    assert.equal(await ofMethod.ask('"last"'), '"LAST"');
    ofMethod.socket.send("");
    assert.deepEqual([await ofMethod.closed, await own.closed], [1000, 1001]);
    await until(async () => (await door.send("GET /healthz")).status === 0);
    resumed.resolve("done");
    assert.deepEqual([(await slow).text, (await slow).headers.get("connection")], ["done", "close"]);
    await stopped;
  },
);

test("a stop ends in time although a route never responds", async () => {
  const [arrived, resumed] = [Promise.withResolvers(), Promise.withResolvers()];
  const app = new Hono().get("/stuck", async (c) => (arrived.resolve(), c.text(await resumed.promise)));
  await using door = await publicDoor([Shop], { web: nativeWeb({ app }) });
  const stuck = door.send("GET /stuck");
  await arrived.promise;
  await door.service.stop();
  assert.equal((await door.send("GET /healthz")).status, 0);
  resumed.resolve("late");
  await stuck;
});

nativeTest("a socket of the application closes with 1001, also if the stop times out", async () => {
  await using door = await publicDoor([Shop], {
    web: nativeWeb({ app: echoApp(), websocket: helpers.websocket }),
  });
  const sockets = [await socketAt(door, "/echo"), await socketAt(door, "/chat")];
  await door.service.stop();
  assert.equal(await sockets[0].closed, 1001);
  await sockets[1].closed;
});

nativeTest("while a server is replaced, it serves requests, and asks for new connections", async () => {
  await using host = await (await system()).platform.serve({ native: {} });
  host.mount({ name: "site", matches: () => true, fetch: () => new Response("served") });
  await host.handOver(AbortSignal.abort());
  const { text, headers } = await doorAt(host.addresses[0]).send("GET /");
  assert.deepEqual([text, headers.get("connection")], ["served", "close"]);
});

test("each way to serve a site waits for the work of waitUntil when it stops", async () => {
  let done = 0;
  const app = new Hono().get("/hook", (c) => {
    const work = once(c.env.stopping, "abort").then(() => new Promise((resolve) => setTimeout(resolve, 200)));
    c.executionCtx.waitUntil(work.then(() => done++));
    return c.body(null, 202);
  });
  for (const web of [defineWeb({ app }), nativeWeb({ app })]) {
    done = 0;
    await using door = await publicDoor([Shop], { web, stopTimeout: realLimit(60_000) });
    await using gateway = await testGateway({ mesh: door.service, web });
    await gateway.fetch(new Request("http://localhost/hook"));
    await gateway.drain(new AbortController().signal);
    assert.equal(done, 1);
    await door.send("GET /hook");
    await door.service.stop();
    assert.equal(done, 2);
  }
});

nativeTest("a setting that needs muon's server fails the start, and the error names both", async () => {
  const tls = { cert: SERVER_CERT, key: SERVER_KEY };
  const settings = {
    maxConnections: { limits: { maxConnections: 10 } },
    headersTimeout: { limits: { headersTimeout: 1_000 } },
    maxConnectionAge: { maxConnectionAge: 60_000 },
    publicReusePort: { publicReusePort: true },
    renewTls: { tls, renewTls: () => tls },
    proxy: { web: nativeWeb({ handlers: [proxy({ exposure: { allows: () => true } })] }) },
  };
  for (const [name, options] of Object.entries(settings)) {
    await assert.rejects(
      publicDoor([Shop], { web: nativeWeb(), ...options }),
      new RegExp(`server: "native".*${name}`),
    );
  }
  await assert.rejects(apiDoor(nativeWeb(), "--api_limits maxConnections=10"), /native.*maxConnections/s);
  await assert.rejects(apiDoor(nativeWeb(), "--api_handler http"), /native.*api_handler/s);
});

nativeTest("a gateway that must check the certificates of clients does not start", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-pem-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true }) };
  let flags = "";
  for (const [name, text] of Object.entries({ cert: SERVER_CERT, key: SERVER_KEY, client_ca: CA_CERT })) {
    await writeFile(join(folder, name), text);
    flags += ` --tls_${name}_file '${join(folder, name)}'`;
  }
  await assert.rejects(apiDoor(nativeWeb(), flags), /native.*tls_client_ca_file/s);
});

nativeTest("a handler's tunnel fails with 500, and leaves no socket open", async () => {
  const handlers = [() => ({ status: 101, headers: {}, body: null, tunnel: (input) => input })];
  await using door = await publicDoor([Shop], { web: nativeWeb({ handlers }) });
  // The client of WebSockets does not tell the status on Bun 1.4.
  const headers = {
    connection: "upgrade",
    upgrade: "websocket",
    "sec-websocket-version": "13",
    "sec-websocket-key": btoa("x".repeat(16)),
  };
  assert.equal((await door.send("GET /tunnel", { headers })).status, 500);
});

test("limits that the server can follow pass, and wrong options do not", async () => {
  const limits = { maxConnections: HAS_NATIVE_SERVER ? Infinity : 10 };
  await using door = await publicDoor([Shop], { web: nativeWeb(), limits });
  assert.equal((await door.send("GET /healthz")).status, 200);
  assert.throws(() => defineWeb({ server: "bun" }), /"server" of defineWeb must be "native"/);
  assert.throws(() => defineWeb({ websocket: { message() {} } }), /needs server: "native"/);
  assert.throws(() => nativeWeb({ websocket: {} }), /with a function message/);
});

function bunTest(name, body) {
  test(name, ifApplicable(() => bun ? body() : notApplicable("this is about Bun.serve")));
}

function logInto(messages, level) {
  return jsonLogger((line) => messages.push(JSON.parse(line).message), { level });
}

async function folderWith(files) {
  const path = await mkdtemp(join(tmpdir(), "muon-native-"));
  for (const [name, content] of Object.entries(files)) await writeFile(join(path, name), content);
  return { path, [Symbol.asyncDispose]: () => rm(path, { recursive: true }) };
}

bunTest("the option bun limits bodies, and serves an HTML import without middleware", async () => {
  await using folder = await folderWith({ "page.html": "<h1>Tea</h1>" });
  const routes = { "/page": (await import(join(folder.path, "page.html"))).default };
  const read = [];
  const app = new Hono().use(async (c, next) => (read.push((await c.req.text()).length), next()));
  const web = nativeWeb({ app, bun: { maxRequestBodySize: 100, routes } });
  await using port = await publicDoor([Shop], { web });
  await using api = await apiDoor(web, "--api_auth none");
  for (const door of [port, api]) {
    assert.equal((await door.send("POST /unknown", { body: "x".repeat(100) })).status, 404);
    assert.equal((await door.send("POST /unknown", { body: "x".repeat(101) })).status, 413);
    assert.match((await door.send("GET /page")).text, /<h1>Tea/);
  }
  assert.deepEqual(read, [100, 100]);
});

bunTest("a setting of the option bun that is undefined keeps muon's value", async () => {
  const app = new Hono().get("/", (c) => c.json(c.env.server.development));
  for (const development of [undefined, true]) {
    await using door = await publicDoor([Shop], { web: nativeWeb({ app, bun: { development } }) });
    assert.equal((await door.send("GET /")).text, String(development ?? false));
  }
});

test("a function in bun.routes is refused, and a response is not", () => {
  const respond = () => new Response("all users");
  for (const name of ["routes", "static"]) {
    for (const route of [respond, { GET: respond(), POST: respond }]) {
      const bun = { [name]: { "/": respond(), "/users": route } };
      assert.throws(() => nativeWeb({ bun }), /The function for \/users in bun.routes .* a route of "app"/);
    }
  }
  nativeWeb({ bun: { routes: { "/": respond(), "/a": { GET: respond() }, "/b": false, "/c": undefined } } });
});

test("on every runtime, the option bun takes no setting that muon makes itself", async () => {
  assert.throws(() => defineWeb({ bun: {} }), /"bun" of defineWeb needs server: "native"/);
  assert.throws(() => nativeWeb({ bun: true }), /"bun" of defineWeb must be an object/);
  for (const maxRequestBodySize of ["1000", NaN, -1]) {
    assert.throws(() => nativeWeb({ bun: { maxRequestBodySize } }), /maxRequestBodySize/);
  }
  for (const name of ["fetch", "websocket", "hostname", "port", "unix", "reusePort", "tls"]) {
    await assert.rejects(
      publicDoor([Shop], { web: nativeWeb({ bun: { [name]: 0 } }) }),
      new RegExp(`cannot set ${name}:`),
    );
  }
  await using door = await publicDoor([Shop], { web: nativeWeb({ bun: { maxRequestBodySize: 100 } }) });
  assert.equal((await door.send("GET /healthz")).status, 200);
});

test("a site starts with certificate files, and warns if its server cannot renew them", async () => {
  await using folder = await folderWith({ cert: SERVER_CERT, key: SERVER_KEY });
  const files = {
    MUON_TLS_CERT_FILE: join(folder.path, "cert"),
    MUON_TLS_KEY_FILE: join(folder.path, "key"),
  };
  Object.assign(process.env, files);
  using _ = { [Symbol.dispose]: () => Object.keys(files).forEach((name) => delete process.env[name]) };
  const warnings = [];
  await using door = await publicDoor([Shop], { web: nativeWeb(), log: logInto(warnings, "warn") });
  const [response] = await once(
    get(`https://${door.address}/healthz`, { ca: CA_CERT, agent: false }),
    "response",
  );
  assert.equal(response.resume().statusCode, 200);
  assert.equal(warnings.filter((text) => /restart/.test(text)).length, HAS_NATIVE_SERVER ? 1 : 0);
});

bunTest("a route may return nothing after an upgrade, but not without one", async () => {
  const websocket = { message: (socket, text) => socket.send(text) };
  for (const app of [new Hono(), new Hono().use(secureHeaders())]) {
    app.get("/env", (c) => void c.env.upgrade(c.req.raw))
      .get("/server", async (c) => void c.env.server.upgrade(await c.req.raw))
      .get("/forgotten", () => {});
    const errors = [];
    await using door = await publicDoor([Shop], {
      web: nativeWeb({ app, websocket }),
      log: logInto(errors, "error"),
    });
    for (const path of ["/env", "/server"]) assert.equal(await (await socketAt(door, path)).ask("hi"), "hi");
    assert.deepEqual(errors, []);
    await assert.rejects(socketAt(door, "/forgotten"));
    assert.equal(errors.length, 1);
  }
});

test("a static file or a range of up to 1 MiB has its length", async () => {
  await using folder = await folderWith({
    small: new Uint8Array(1_048_576),
    large: new Uint8Array(2_000_000),
  });
  const late = new Hono().use(async (c, next) => (await next(), c.header("x-late", "1")));
  for (const app of [undefined, late]) {
    await using door = await publicDoor([Shop], {
      web: nativeWeb({ app, handlers: [staticFiles(folder.path)] }),
    });
    const ask = async (line, headers) => {
      const response = await door.send(line, { headers });
      return [response.status, response.headers.get("content-length"), response.bytes.length];
    };
    assert.deepEqual(await ask("GET /small"), [200, "1048576", 1_048_576]);
    assert.deepEqual(await ask("GET /small", { range: "bytes=0-9", "if-range": '"old"' }), [
      200,
      "1048576",
      1_048_576,
    ]);
    assert.deepEqual(await ask("GET /large", { range: "bytes=1500000-" }), [206, "500000", 500_000]);
    assert.deepEqual(await ask("HEAD /large"), [200, "2000000", 0]);
  }
});

test("muon's response does not come from c.newResponse, which merges headers otherwise before Hono 4.8", async () => {
  const app = new Hono().use((c, next) => {
    const newResponse = () => assert.fail("c.newResponse was called");
    Object.defineProperty(c, "newResponse", { value: newResponse });
    return next();
  });
  await using door = await publicDoor([Shop], { web: nativeWeb({ app }) });
  assert.equal((await door.send("GET /unknown")).status, 404);
});

test("a method gets the headers that the middleware passes on, and responds with those that it has set", async () => {
  @Service("mirror")
  class Mirror {
    @Method({ http: "GET /:change" })
    role(_, ctx) {
      ctx.setHeader({ "set-cookie": "method=1" });
      return ctx.metadata.get("x-role") ?? "none";
    }
  }
  const app = new Hono().use((c, next) => {
    const headers = new Headers({ "x-role": "guest" });
    if (c.req.path === "/request") c.req.raw = new Request(c.req.raw, { headers });
    if (c.req.path === "/property") Object.defineProperty(c.req.raw, "headers", { value: headers });
    setCookie(c, "first", "1");
    setCookie(c, "second", "2");
    c.header("content-type", "text/html");
    return next();
  });
  await using door = await publicDoor([Mirror], { web: nativeWeb({ app }) });
  for (const [change, role] of [["nothing", "admin"], ["request", "guest"], ["property", "guest"]]) {
    const response = await fetch(`http://${door.address}/${change}`, { headers: { "X-Role": "admin" } });
    assert.equal(await response.json(), role);
    assert.equal(response.headers.get("content-type"), "application/json");
    assert.deepEqual(response.headers.getSetCookie(), ["first=1; Path=/", "second=2; Path=/", "method=1"]);
  }
});
