/** Streams of inputs over WebSockets, from the client that browsers have. */
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { after, before, test } from "node:test";
import { WebSocket as WebSocketWithHeaders } from "ws";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  type Mesh,
  Method,
  Service,
  SILENT,
  system,
} from "../../mod.ts";
import { type GuardedServer, serveGuarded } from "../../toolkit/serving/guarded_server.ts";
import { type Gateway } from "../gateway/gateway.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const Line = z.object({ room: z.string(), text: z.string() });
const left = Promise.withResolvers<void>();

@Service("chat")
class Chat {
  @Method({ input: Line, output: z.string(), kind: "bidi", http: "POST /rooms/:room" })
  async *talk(lines: AsyncIterable<z.infer<typeof Line>>, ctx: Context) {
    ctx.signal.addEventListener("abort", () => left.resolve());
    for await (const { room, text } of lines) yield `${room}: ${text}`;
  }

  @Method({
    input: z.object({ id: z.int(), tags: z.array(z.string()), data: z.instanceof(Uint8Array) }),
    output: z.any(),
    kind: "bidi",
    http: "POST /boards/:id",
  })
  async *draw(items, ctx: Context) {
    for await (const { data, ...fields } of items) yield [fields, [...data], ctx.metadata.get("x-tenant")];
  }

  @Method({ output: z.string().optional() })
  async *token(_: void, ctx: Context) {
    yield ctx.metadata.get("authorization");
  }

  @Method({ input: z.number(), output: z.number(), kind: "client" })
  async sum(items: AsyncIterable<number>) {
    let sum = 0;
    for await (const item of items) sum += item;
    return sum;
  }
}

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const service = createService(memory).handle(Chat);
let mesh: Mesh;
let gateway: Gateway;
let server: GuardedServer;
before(async () => {
  await service.start();
  mesh = await connect(memory);
  gateway = await testGateway({ mesh, expose: "chat" });
  server = await serveGuarded({ system: await system(), options: {} }, {
    name: "api",
    address: "127.0.0.1:0",
    fetch: (request, peer) => gateway.fetch(request, { peer }),
    upgrade: gateway.upgrade,
  });
});
after(async () => {
  await server[Symbol.asyncDispose]();
  await gateway[Symbol.asyncDispose]();
  await mesh[Symbol.asyncDispose]();
  await service.stop();
});

/** Opens a WebSocket, sends messages, and returns what comes until it is closed, with the code. */
async function talk(path: string, messages: readonly string[]): Promise<readonly unknown[]> {
  const socket = new WebSocket(`${server.url.replace("http", "ws")}${path}`);
  const received: unknown[] = [];
  const closed = Promise.withResolvers<void>();
  socket.onopen = () => messages.forEach((message) => socket.send(message));
  socket.onmessage = ({ data }) => void received.push(typeof data === "string" ? JSON.parse(data) : data);
  socket.onerror = () => {};
  socket.onclose = ({ code }) => {
    received.push(code);
    closed.resolve();
  };
  await closed.promise;
  return received;
}

test("each message is a value, with the fields of the path, and an empty one ends the input", async () => {
  const lines = ['{"text":"hi"}', '{"text":"Zoë","room":"other"}', ""];
  assert.deepEqual(await talk("/rooms/tea", lines), ["tea: hi", "tea: Zoë", 1000]);
  assert.deepEqual(await talk("/chat/sum", ["1", "2", ""]), [3, 1000]);
});

test("the service gets the client's token", async () => {
  const headers = { authorization: "Bearer a" };
  const socket = new WebSocketWithHeaders(`${server.url.replace("http", "ws")}/chat/token`, { headers });
  socket.on("open", () => socket.send(""));
  const [[message]] = await Promise.all([once(socket, "message"), once(socket, "close")]);
  assert.equal(String(message), '"Bearer a"');
});

test("an error is the last message", async () => {
  const [{ error }, code] = await talk("/rooms/tea", ['{"txt":"hi"}']) as [
    { error: { status: string } },
    number,
  ];
  assert.deepEqual([error.status, code], ["invalid_argument", 1007]);
});

test("a path that takes no stream opens no WebSocket", async () => {
  const [code] = await talk("/chat/missing", []);
  assert.notEqual(code, 1000);
});

test("a page of another origin opens no WebSocket", async () => {
  const statusFor = (origin: string) =>
    new Promise<number | undefined>((resolve, reject) => {
      const headers = {
        ...{ origin, connection: "upgrade", upgrade: "websocket" },
        ...{ "sec-websocket-version": "13", "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==" },
      };
      const asked = request(`${server.url}/rooms/tea`, { headers }, (response) => {
        response.resume();
        resolve(response.statusCode);
      });
      asked.on("upgrade", ({ statusCode }, socket) => {
        socket.destroy();
        resolve(statusCode);
      });
      asked.on("error", reject).end();
    });
  assert.equal(await statusFor("https://evil.example"), 403);
  assert.equal(await statusFor(server.url), 101);
});

test("a client that leaves cancels the handler", async () => {
  const socket = new WebSocket(`${server.url.replace("http", "ws")}/rooms/tea`);
  socket.onopen = () => socket.send('{"text":"hi"}');
  await new Promise((resolve) => socket.onmessage = resolve);
  socket.close();
  await left.promise;
});

test("a value gets the path and the query with their types, its bytes, and the headers", async () => {
  const url = `${server.url.replace("http", "ws")}/boards/7?tags[]=a`;
  const socket = new WebSocketWithHeaders(url, { headers: { "x-tenant": "acme" } });
  await once(socket, "open");
  socket.send('{"data":"AP8="}');
  const [message] = await once(socket, "message");
  socket.close();
  assert.deepEqual(JSON.parse(String(message)), [{ id: 7, tags: ["a"] }, [0, 255], "acme"]);
});

test("a name of the query that is no field is left out, and a message that cannot be read is named", async () => {
  assert.deepEqual(await talk("/chat/sum?token=x", ["1", "2", ""]), [3, 1000]);
  const [{ error }, code] = await talk("/boards/7?tags=a", ['{"data":"?"}']);
  assert.deepEqual([error.detail, code], ["data takes bytes, and its text is not base64", 1007]);
});

test("a client whose waiting messages exceed 16 of the largest is cut off", async () => {
  await using small = await testGateway({ mesh, expose: "chat", limits: { maxMessage: 100 } });
  const closed = Promise.withResolvers();
  const sent = [];
  const socket = {
    buffered: 0,
    listen: ({ message }) =>
      Array.from({ length: 17 }, () => message(new TextEncoder().encode("1".padEnd(100)))),
    send: (bytes) => sent.push(JSON.parse(new TextDecoder().decode(bytes))),
    close: closed.resolve,
  };
  const headers = { connection: "upgrade", upgrade: "websocket" };
  const { opened } = await small.upgrade(new Request("http://localhost/chat/sum", { headers }), {
    address: "",
  });
  opened(socket);
  assert.equal(await closed.promise, 1011);
  assert.match(sent[0].error.detail, /^1700 bytes wait for the service/);
});
