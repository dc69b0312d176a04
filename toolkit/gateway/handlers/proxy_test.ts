/** `muon api --api_handler web` in front of a plain web server with WebSockets. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect as connectTcp } from "node:net";
import { after, before, test } from "node:test";
import { WebSocketServer } from "ws";
import { connect, SILENT } from "../../../mod.ts";
import { startMuon } from "../../../tests/support/command.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const stack = new AsyncDisposableStack();
const seen = new EventEmitter();
const paths: string[] = [];
let api: URL;

before(async () => {
  const server = createServer(({ url, headers }, response) => {
    paths.push(url!);
    if (url === "/slow") seen.emit("slow", response);
    else response.end(`${url} for ${headers["x-forwarded-for"]}`);
  });
  const sockets = new WebSocketServer({ noServer: true });
  server.on("upgrade", (request, socket, head) => {
    paths.push(request.url!);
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
  const { registry } = stack.use(await connect(memory));
  const services = {
    chat: [{ id: "a", address, metadata: {} }, { id: "dead", address: "127.0.0.1:2", metadata: {} }],
    hidden: [{ id: "b", address, metadata: {} }],
    calls: [{ id: "c", address, metadata: { protocol: "mucp" } }],
  };
  for (const [name, nodes] of Object.entries(services)) {
    await registry.register({ name, version: "1", metadata: {}, endpoints: [], nodes }, { ttl: 600_000 });
  }
  const muon = stack.use(
    startMuon("api --api_address :0 --api_handler web --expose chat,calls", { code: memory }),
  );
  api = new URL(await muon.printed(/http:\S+/));
});
after(() => stack.disposeAsync());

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
