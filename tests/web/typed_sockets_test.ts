/** The browser's client for methods that take a stream, at each server that accepts WebSockets. */
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Hono } from "hono";
import { WebSocket as WebSocketWithHeaders } from "ws";
import { z } from "zod";
import { contract } from "../../decorators/contract.ts";
import { type Context, Method, MuonError, recheck, Service } from "../../mod.ts";
import { allow, allowPublic, auth } from "../../os/mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { isDeclared, safe } from "../../web/client/mod.ts";
import { createSocketClient } from "../../web/client/sockets.ts";
import { defineWeb, typedCalls } from "../../web/site/mod.ts";
import { apiDoor, commandDoor, publicDoor, siteDoors } from "../support/entry_points.ts";

const Line = z.object({ room: z.coerce.string(), text: z.string().optional() });
const errors = { Banned: { status: "permission_denied", data: z.object({ days: z.number() }) } } as const;
const present = new Set<string>();
const validTokens = new Set(["(a) b+c/d=%"]);

const checkToken = (metadata) => {
  if (!validTokens.has(metadata.get("authorization")?.slice(7))) {
    throw new MuonError("unauthenticated", "log in");
  }
};
const signedIn = (next) => (call) => {
  checkToken(call.metadata);
  recheck(call, () => checkToken(call.metadata));
  return next(call);
};

@Service("chat", { interceptors: [allowPublic] })
class Chat {
  @Method({ input: Line, output: z.string(), kind: "bidi", endless: true, http: "GET /rooms/:room", errors })
  async *live(lines, ctx: Context) {
    let joined;
    try {
      for await (const { room, text } of lines) {
        present.add(joined = room);
        if (text === "spam") throw ctx.error("Banned", { days: 3 });
        yield `${room}: ${text ?? "joined"}`;
      }
    } finally {
      present.delete(joined);
    }
  }

  @Method({ kind: "bidi", http: "GET /rooms/admin" })
  async *admin() {
    yield "secret";
  }

  @Method({ kind: "bidi", http: "POST /echo" })
  async *echo(items) {
    yield* items;
  }

  @Method({ input: z.number(), output: z.number(), kind: "client", errors })
  async sum(items, ctx: Context) {
    let sum = 0;
    for await (const item of items) sum += item;
    if (sum === 13) throw ctx.error("Banned", { days: 13 });
    return sum;
  }

  @Method({ kind: "bidi", endless: true, http: "GET /mine", interceptors: [signedIn] })
  async *mine(items, ctx: Context) {
    for await (const item of items) yield [item, JSON.stringify([...ctx.metadata]).split("(a)").length - 1];
  }

  @Method({ kind: "bidi", http: "GET /allowed", interceptors: [allow()] })
  async *allowed(items) {
    yield* items;
  }
}

const WEB = { expose: "chat", handlers: [typedCalls] };
const clientAt = ({ address }, options = {}) =>
  createSocketClient("chat", { url: `http://${address}`, routes: true, ...options });
const nextOf = async (socket) => (await socket[Symbol.asyncIterator]().next()).value;

/** Runs a check at each door that accepts WebSockets, also at `muon api` without a site. */
async function atEachDoor(check, settings = {}) {
  await using site = await siteDoors([Chat], defineWeb({ ...WEB, ...settings }));
  await site.each(async (door, name) => ["gateway", "edge"].includes(name) || await check(door));
  if (settings.app !== undefined) return;
  await using plain = await commandDoor("api", "--expose chat");
  await check(plain);
}

/** Returns all messages of a WebSocket, its close code, and the subprotocol that the server has selected. */
async function raw({ address }, path, { protocols = [], headers = {}, messages = [] } = {}) {
  const socket = new WebSocketWithHeaders(`ws://${address}${path}`, protocols, { headers });
  const received = [];
  socket.on("open", () => messages.forEach((message) => socket.send(message)));
  socket.on("message", (data) => received.push(String(data))).on("error", () => {});
  const code = await new Promise((resolve) => socket.on("close", resolve));
  return { received, code, protocol: socket.protocol };
}

test("a page that only listens joins a room, and leaves it with its loop", () =>
  atEachDoor(async (door) => {
    const room = clientAt(door).live({ room: "tea & cake/ü" });
    for await (const line of room) {
      assert.equal(line, "tea & cake/ü: joined");
      assert.ok(present.has("tea & cake/ü"));
      break;
    }
    await until(() => present.size === 0);
    assert.throws(() => room.send({}), { status: "canceled" });
  }));

test("items keep their types and their order in both directions, also those that look like errors", () =>
  atEachDoor(async (door) => {
    const items = [
      { at: new Date(5), id: 2n ** 70n, data: new Uint8Array([0, 255]), text: "~d" },
      { error: { status: "internal", detail: "no" } },
      { end: true },
      "",
      null,
    ];
    const echo = clientAt(door).echo();
    for (const item of items) echo.send(item);
    echo.end();
    assert.throws(() => echo.send(1), { status: "failed_precondition" });
    assert.deepEqual(await Array.fromAsync(echo), items);
  }));

test("end resolves with the one output, and declared errors keep their data", () =>
  atEachDoor(async (door) => {
    const chat = clientAt(door);
    const sum = chat.sum(1);
    sum.send(2);
    assert.equal(await sum.end(), 3);
    assert.deepEqual((await safe(chat.sum(13).end())).error.data, { days: 13 });
    const room = chat.live({ room: "a" });
    room.send({ room: "a", text: "spam" });
    assert.equal(await nextOf(room), "a: joined");
    await assert.rejects(
      nextOf(room),
      (error) => isDeclared(error, chat.live, "Banned") && error.data.days === 3,
    );
    await assert.rejects(chat.sum("one").end(), { status: "invalid_argument" });
  }));

test("a method gets no other values than those that a guard has seen in the URL", () =>
  atEachDoor(async (door) => {
    const chat = clientAt(door);
    const room = chat.live({ room: "a" });
    room.send({ room: "b", text: "hello" });
    await assert.rejects(Array.fromAsync(room), { status: "invalid_argument", message: /room/ });
    await assert.rejects(nextOf(chat.live({ room: "admin" })), /leads to another method/);
    await assert.rejects(nextOf(chat.live({})), /room cannot be a part of GET \/rooms\/:room/);
    const protocols = ["muon.typed", "muon.method.chat%2Flive"];
    for (
      const [path, message, why] of [["/rooms/a?text=x", '{"room":"a"}', /no query/], [
        "/rooms/a",
        "1",
        /object/,
      ]]
    ) assert.match((await raw(door, path, { protocols, messages: [message] })).received.at(-1), why);
  }));

test("the token travels as a subprotocol, and is neither echoed nor left in other metadata", () =>
  atEachDoor(async (door) => {
    const mine = clientAt(door, { token: "(a) b+c/d=%" }).mine("hello");
    assert.deepEqual(await nextOf(mine), ["hello", 1]);
    mine.cancel();
    const protocols = ["muon.token.secret", "muon.typed", "muon.method.chat%2Fmine"];
    const { protocol, received } = await raw(door, "/mine", { protocols });
    assert.equal(protocol, "muon.typed");
    assert.doesNotMatch(received.join(), /secret/);
  }));

test("a refused token is renewed once, and the items that were sent meanwhile arrive", () =>
  atEachDoor(async (door) => {
    const token = ({ renew }) => renew ? "(a) b+c/d=%" : "expired";
    const mine = clientAt(door, { token }).mine(1);
    mine.send(2);
    mine.end();
    assert.deepEqual((await Array.fromAsync(mine)).map(([item]) => item), [1, 2]);
    await assert.rejects(nextOf(clientAt(door, { token: "expired" }).mine(1)), { status: "unauthenticated" });
  }));

test("a middleware sees the token as a header, and its refusal reaches only the site's own pages", async () => {
  const seen = [];
  const app = new Hono().use("/rooms/*", async (c, next) => {
    seen.push(c.req.header("sec-websocket-protocol"));
    if (c.req.header("authorization") !== "Bearer good") return c.text("members only", 403);
    await next();
  });
  await atEachDoor(async (door) => {
    const room = clientAt(door, { token: "good" }).live({ room: "a" });
    assert.equal(await nextOf(room), "a: joined");
    room.cancel();
    await assert.rejects(nextOf(clientAt(door, { token: "bad" }).live({ room: "a" })), {
      status: "permission_denied",
      detail: "members only",
    });
    const protocols = ["muon.typed", "muon.method.chat%2Flive"];
    const foreign = await raw(door, "/rooms/a", { protocols, headers: { origin: "https://other.example" } });
    assert.deepEqual([foreign.received, foreign.code], [[], 1006]);
  }, { app });
  assert.doesNotMatch(seen.join(), /good|bad/);
});

test("a site names a method that it does not serve", async () => {
  await using door = await publicDoor([Chat], { web: defineWeb(WEB) });
  await assert.rejects(nextOf(clientAt(door).missing()), { status: "not_found" });
  await assert.rejects(nextOf(clientAt({ address: "127.0.0.1:1" }, { routes: false }).sum()), {
    status: "unavailable",
  });
});

test("a contract gives the routes, and a signal cancels the call", async () => {
  await using door = await publicDoor([Chat], { web: defineWeb() });
  const Rooms = contract("chat", {
    live: { input: Line, output: z.string(), kind: "bidi", http: "GET /rooms/:room" },
  });
  const leaving = new AbortController();
  const room = createSocketClient(Rooms, { url: `http://${door.address}/` }).live({ room: 7 }, leaving);
  assert.equal(await nextOf(room), "7: joined");
  const waiting = nextOf(room);
  leaving.abort();
  await assert.rejects(waiting, { status: "canceled" });
  await until(() => present.size === 0);
});

test("options that a socket cannot carry are refused", () => {
  assert.throws(
    () => createSocketClient("chat", { url: "/", metadata: {} }),
    /"metadata" is none of the options/,
  );
  assert.throws(() => createSocketClient("chat", { url: "/" }).sum(1, { timeout: 1 }), /"timeout" is none/);
  assert.throws(() => createSocketClient("chat", {}), /needs a service and a URL/);
});

test("with reconnect, a page joins again after a deployment, and no item that waited is lost", async () => {
  const first = await publicDoor([Chat], { web: defineWeb(WEB) });
  await using api = await commandDoor("api", "--expose chat");
  const [direct, behindGateway, plain] = [
    clientAt(first, { reconnect: true }),
    clientAt(api, { reconnect: true }),
    clientAt(first),
  ].map((chat) => chat.live({ room: "a" }));
  for (const room of [direct, behindGateway, plain]) assert.equal(await nextOf(room), "a: joined");
  await first[Symbol.asyncDispose]();
  await assert.rejects(nextOf(plain), { status: "unavailable" });
  // The gateway admits each new socket, and then finds no node.
  const { WebSocket: Original } = globalThis;
  let refusedByGateway = 0;
  using _ = { [Symbol.dispose]: () => globalThis.WebSocket = Original };
  globalThis.WebSocket = class extends Original {
    constructor(url, protocols) {
      super(url, protocols);
      if (url.includes(api.address)) this.addEventListener("close", () => refusedByGateway++);
    }
  };
  for (const room of [direct, behindGateway]) room.send({ room: "a", text: "waited" });
  await until(() => refusedByGateway > 0);
  await using _second = await publicDoor([Chat], { web: defineWeb(WEB), publicAddress: first.address });
  for (const room of [direct, behindGateway]) {
    assert.deepEqual([await nextOf(room), await nextOf(room)], ["a: joined", "a: waited"]);
    room.cancel();
  }
});

test("a logout closes a socket with 1008, and so does the next attempt", { timeout: 60_000 }, async () => {
  await using door = await publicDoor([Chat], { web: defineWeb(WEB) });
  await using api = await commandDoor("api", "--expose chat");
  validTokens.add("leaving");
  const typed = clientAt(door, { token: "leaving", reconnect: true }).mine(1);
  await nextOf(typed);
  const plain = await Promise.all([door, api].map(async ({ address }) => {
    const socket = new WebSocketWithHeaders(`ws://${address}/mine`, {
      headers: { authorization: "Bearer leaving" },
    });
    await once(socket.on("open", () => socket.send("1")), "message");
    return { closed: once(socket, "close") };
  }));
  validTokens.delete("leaving");
  for (const { closed } of plain) assert.equal((await closed)[0], 1008);
  await assert.rejects(nextOf(typed), { status: "unauthenticated" });

  const tokens = door.service.use(auth);
  await tokens.setRule({
    id: "all",
    scope: "*",
    service: "*",
    endpoint: "*",
    access: "granted",
    priority: 0,
  });
  for (const one of [door, api]) {
    assert.equal((await raw(one, "/allowed", { headers: { authorization: "Bearer revoked" } })).code, 1008);
  }
});

test("a socket that does not ask for typed messages gets plain JSON", () =>
  atEachDoor(async (door) => {
    assert.deepEqual(await raw(door, "/echo", { protocols: ["json"], messages: ['"~d"', ""] }), {
      received: ['"~d"'],
      code: 1000,
      protocol: "json",
    });
  }));

test("each server selects a client's own subprotocol, without which a browser fails", () =>
  atEachDoor(async (door) => {
    for (
      const [protocols, protocol] of [[["chat.v1", "chat.v2"], "chat.v1"], [["chat.v1", "json"], "json"]]
    ) {
      const talk = await raw(door, "/echo", { protocols, messages: ["1", ""] });
      assert.deepEqual(talk, { received: ["1"], code: 1000, protocol });
    }
  }));

test("a message that is no JSON, or that the schema refuses, closes the socket with 1007", () =>
  atEachDoor(async (door) => {
    for (const [path, message] of [["/echo", "{"], ["/rooms/tea", '{"text":7}']]) {
      const { received, code } = await raw(door, path, { messages: [message] });
      assert.deepEqual([JSON.parse(received.at(-1)).error.status, code], ["invalid_argument", 1007]);
    }
  }));

test("with reconnect, a page behind a site's gateway waits while the service is away", async () => {
  const first = await publicDoor([Chat], { web: defineWeb(WEB) });
  await using api = await apiDoor(defineWeb(WEB), "--api_auth none");
  const lists = [];
  const fetchRoutes = async (request) => {
    const response = await fetch(request);
    lists.push(await response.clone().text());
    return response;
  };
  const room = clientAt(api, { reconnect: true, fetch: fetchRoutes }).live({ room: "a" });
  assert.equal(await nextOf(room), "a: joined");
  await first[Symbol.asyncDispose]();
  const next = nextOf(room);
  await Promise.race([next, until(() => lists.filter((list) => !list.includes("live")).length > 1)]);
  await using _second = await publicDoor([Chat], { web: defineWeb(WEB) });
  assert.equal(await next, "a: joined");
  room.cancel();
});

test("with reconnect, an item that is too large ends the call", async () => {
  await using door = await publicDoor([Chat], { web: defineWeb(WEB) });
  const room = clientAt(door, { reconnect: true }).live({ room: "a" });
  await nextOf(room);
  room.send({ room: "a", text: "x".repeat(4_200_000) });
  await assert.rejects(nextOf(room), { status: "resource_exhausted" });
});

test("a signal that times out ends a call with deadline_exceeded", async () => {
  await using door = await publicDoor([Chat], { web: defineWeb(WEB) });
  const sum = clientAt(door).sum(1, { signal: AbortSignal.timeout(50) });
  await assert.rejects(nextOf(sum), { status: "deadline_exceeded" });
});
