/** `muon api --api_handler web` in front of a plain web server with WebSockets. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import { createServer as createHttps } from "node:https";
import { type AddressInfo, connect as connectTcp, type Socket } from "node:net";
import { after, before, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { WebSocketServer } from "ws";
import { connect, SILENT } from "../../mod.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../tests/fixtures/tls.ts";
import { runMuon, startMuon } from "../../tests/support/command.ts";
import { rawRequest } from "../../tests/support/raw_http.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const stack = new AsyncDisposableStack();
const seen = new EventEmitter();
const paths: string[] = [];
let api: URL;

before(async () => {
  const server = createServer(async (request, response) => {
    const { url, headers } = request;
    paths.push(url!);
    if (url === "/slow") seen.emit("slow", response);
    else if (url === "/echo") {
      response.end(JSON.stringify({ ...headers, body: (await request.toArray()).join("") }));
    } else if (request.method === "POST") response.writeHead(404).end();
    else response.end(`${url} for ${headers["x-forwarded-for"]}`);
  });
  const sockets = new WebSocketServer({ noServer: true });
  server.on("upgrade", (request, socket, head) => {
    paths.push(request.url!);
    if (request.url!.startsWith("/raw")) return seen.emit("raw", socket.on("data", () => {}), request);
    if (request.url === "/private") {
      return socket.end("HTTP/1.1 401 Unauthorized\r\ncontent-length: 6\r\n\r\nlog in");
    }
    sockets.handleUpgrade(request, socket, head, (accepted) => {
      accepted.send(`${request.url} ${request.headers["x-micro-web-base-path"]}`);
      accepted.on(
        "message",
        (data, binary) => binary ? accepted.send(data) : accepted.close(4001, String(data)),
      );
      accepted.on("close", () => seen.emit(`close ${request.url}`));
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  stack.defer(() => server.close().closeAllConnections());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const secure = createHttps({ cert: SERVER_CERT, key: SERVER_KEY }, (_, response) => response.end("secure"));
  await once(secure.listen(0, "127.0.0.1"), "listening");
  stack.defer(() => secure.close().closeAllConnections());
  const { port } = secure.address() as AddressInfo;
  const { registry } = stack.use(await connect(memory));
  const services = {
    chat: [{ id: "a", address, metadata: {} }, { id: "dead", address: "127.0.0.1:2", metadata: {} }],
    one: [{ id: "d", address, metadata: {} }],
    tls: [{ id: "e", address: `127.0.0.1:${port}`, metadata: { secure: "true" } }],
    hidden: [{ id: "b", address, metadata: {} }],
    calls: [{ id: "c", address, metadata: { protocol: "mucp" } }],
  };
  for (const [name, nodes] of Object.entries(services)) {
    await registry.register({ name, version: "1", metadata: {}, endpoints: [], nodes }, { ttl: 600_000 });
  }
  const muon = stack.use(
    startMuon("api --api_address :0 --api_handler web --expose chat,calls,one,tls,moving", {
      code: { ...memory, tls: { ca: CA_CERT } },
    }),
  );
  api = new URL(await muon.printed(/http:\S+/));
});
after(() => stack.disposeAsync());

test("a response without a type gets none from the proxy", async () => {
  const { status, headers } = await rawRequest(api.host, "GET /one/page");
  assert.deepEqual([status, headers.get("content-type")], [200, null]);
});

function upgrade(path: string, { headers = "", rest = "" } = {}) {
  const socket = connectTcp(Number(api.port), api.hostname).setEncoding("latin1");
  socket.write(
    `GET ${path} HTTP/1.1\r\nhost: ${api.host}\r\nconnection: keep-alive, Upgrade\r\nupgrade: websocket\r\n` +
      `sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n${headers}\r\n${rest}`,
  );
  return socket;
}

const refusalOf = async (...args: Parameters<typeof upgrade>) => (await upgrade(...args).toArray()).join("");

test("a GET skips a dead node, and the server learns the client's real address", async () => {
  for (let round = 0; round < 2; round++) {
    const response = await fetch(`${api}chat/a?b=1`);
    assert.equal(await response.text(), "/a?b=1 for 127.0.0.1");
  }
});

test("a WebSocket keeps its subprotocol, text, bytes and close code", async () => {
  const socket = new WebSocket(`ws://${api.host}/chat/room?id=1`, ["chat.v2"]);
  socket.binaryType = "arraybuffer";
  assert.equal((await once(socket, "message"))[0].data, "/room?id=1 /chat");
  assert.equal(socket.protocol, "chat.v2");
  const bytes = randomBytes(5_000_000);
  socket.send(bytes);
  assert.ok(bytes.equals(new Uint8Array((await once(socket, "message"))[0].data)));
  socket.send("bye");
  const [{ code, reason }] = await once(socket, "close");
  assert.deepEqual([code, reason], [4001, "bye"]);
});

test("a client that disconnects ends its WebSocket and its request at the server", async () => {
  const socket = upgrade("/chat/left");
  assert.match((await once(socket, "data"))[0], /^HTTP\/1.1 101 /);
  socket.destroy();
  await once(seen, "close /left");

  const leave = new AbortController();
  const aborted = assert.rejects(fetch(`${api}chat/slow`, { signal: leave.signal }));
  const [response] = await once(seen, "slow");
  leave.abort();
  await Promise.all([once(response, "close"), aborted]);
});

test("a server's refusal reaches the client, and a request behind it does not reach the server", async () => {
  const rest = "GET /smuggled HTTP/1.1\r\nhost: a\r\n\r\n";
  assert.match(await refusalOf("/chat/private", { rest }), /^HTTP\/1.1 401 .*\r\n\r\nlog in$/s);
  assert.ok(!paths.includes("/smuggled"));
});

test("foreign pages, services that are not exposed, and ports for calls get no WebSocket", async () => {
  assert.match(
    await refusalOf("/chat/no", { headers: "origin: https://evil.example\r\n" }),
    /^HTTP\/1.1 403 /,
  );
  assert.match(await refusalOf("/hidden/no"), /^HTTP\/1.1 404 /);
  assert.match(await refusalOf("/calls/no"), /^HTTP\/1.1 404 /);
  assert.ok(!paths.includes("/no"));
});

/** Sends a request as it is written, and returns the response. */
async function send(line: string, rest: string): Promise<string> {
  const socket = connectTcp(Number(api.port), api.hostname);
  socket.write(`${line} HTTP/1.1\r\nhost: ${api.host}\r\nconnection: close, upgrade\r\n${rest}`);
  return (await socket.toArray()).join("");
}

test("a request keeps its host and length, and loses forged headers", async () => {
  const headers = { "x-forwarded-proto": "forged", muon_account: "forged" };
  const got = await (await fetch(`${api}one/echo`, { method: "POST", headers, body: "abc" })).json();
  assert.deepEqual([got.host, got["content-length"], got.body], [api.host, "3", "abc"]);
  assert.ok(!Object.values(got).includes("forged"));
});

test("a body arrives with a DELETE, and with an offer of h2c", async () => {
  const chunks = "transfer-encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n";
  assert.match(await send("DELETE /one/echo", chunks), /"body":"abc"/);
  assert.match(await send("POST /one/echo", "upgrade: h2c\r\ncontent-length: 3\r\n\r\nabc"), /"body":"abc"/);
  assert.match(await send("POST /any", "upgrade: websocket\r\n\r\n"), /only a GET can upgrade/);
});

test("the body of a GET is refused, not dropped", async () => {
  const { status, bytes } = await rawRequest(api.host, "GET /one/echo", { body: '{"a":1}' });
  assert.match(`${status} ${bytes}`, /^400 .*body of a GET/);
});

test("a server's certificate may come from the mesh's authority", async () => {
  assert.equal(await (await fetch(`${api}tls`)).text(), "secure");
});

test("an upgrade keeps its host and path, and ends if the client leaves before the response", async () => {
  const client = upgrade("//one/raw\\..\\raw2");
  const [socket, { url, headers }] = await once(seen, "raw");
  client.destroy();
  assert.deepEqual([url, headers.host], ["/raw%5C..%5Craw2", api.host]);
  await once(socket, "end");
  socket.destroy();
});

test("a client that is still sending gets the server's last bytes", async () => {
  const client = upgrade("/one/raw");
  const [socket] = await once(seen, "raw");
  socket.write("HTTP/1.1 101 OK\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n");
  socket.end(`${"x".repeat(6_000_000)}!`);
  let last = "";
  for await (last of client) {
    if (client.writable) client.write("ping");
    await delay(2);
  }
  socket.destroy();
  assert.equal(last.at(-1), "!");
});

/** Starts a gateway with TLS, and sends it the head of a request. */
async function sendWithTls(line: string, headers: string) {
  const code = { ...memory, tls: { cert: SERVER_CERT, key: SERVER_KEY } };
  const muon = stack.use(
    startMuon("api --api_address :0 --api_handler web --expose one --enable_tls", { code }),
  );
  const { host, hostname, port } = new URL(await muon.printed(/https:\S+/));
  const client = connectTls({ host: hostname, port: Number(port), ca: CA_CERT }).on("error", () => {});
  stack.defer(() => void client.destroy());
  client.write(`${line} HTTP/1.1\r\nhost: ${host}\r\n${headers}\r\n\r\n`);
  return client;
}

async function assertBackpressure(client: Socket): Promise<void> {
  const write = () => new Promise((resolve) => client.write(new Uint8Array(1_000_000), () => resolve(true)));
  for (let megabytes = 0; await Promise.race([write(), delay(300, false)]); megabytes++) {
    assert.ok(megabytes < 150, "the gateway reads without a limit");
  }
  client.destroy();
}

test("a WebSocket cannot send faster than the server reads", async () => {
  const headers = "connection: upgrade\r\nupgrade: websocket";
  const client = await sendWithTls("GET /one/raw", headers);
  const [socket] = await once(seen, "raw");
  socket.pause().write(`HTTP/1.1 101 OK\r\n${headers}\r\n\r\n`);
  await once(client, "data");
  await assertBackpressure(client).finally(() => socket.destroy());
});

test("an upload cannot send faster than the server reads", async () => {
  const client = await sendWithTls("POST /one/slow", "content-length: 900000000");
  client.write("x");
  const [{ socket }] = await once(seen, "slow");
  await assertBackpressure(client).finally(() => socket.destroy());
});

test("a streamed response of known length ends", async () => {
  const client = await sendWithTls("GET /one/slow", "connection: close");
  const [response] = await once(seen, "slow");
  response.writeHead(200, { "content-length": 2 }).write("a");
  await once(client, "data");
  response.end("b");
  await once(client, "end");
});

test("a 404 is healthy for a web server, but not for a port for calls", async () => {
  assert.match(await runMuon("health one --timeout 30s", { code: memory }), / ok /);
  assert.match(await runMuon("health calls --timeout 30s", { code: memory }), /exit 1/);
});

test("ready nodes get the requests, and a service that is away gets 503", async () => {
  await using mesh = await connect(memory);
  const { registry } = mesh;
  const [plain] = await registry.getService("one");
  const [secure] = await registry.getService("tls");
  const unready = { ...plain!.nodes[0]!, metadata: { muon_unready: "database" } };
  const moving = { ...plain!, name: "moving", nodes: [unready, ...secure!.nodes] };
  const ask = async (): Promise<string> => {
    const response = await fetch(new URL("/moving/page", api));
    return `${response.status} ${response.headers.get("retry-after")} ${await response.text()}`;
  };
  await registry.register(moving, { ttl: 600_000 });
  for (let n = 0; n < 4; n++) assert.equal(await ask(), "200 null secure");
  await registry.deregister({ ...moving, nodes: secure!.nodes });
  assert.match(await ask(), /^200 null \/page/);
  await registry.deregister(moving);
  assert.match(await ask(), /^503 1 /);
});
