/**
 * Local servers that speak the protocols of Slack's Socket Mode and of Discord's gateway.
 *
 * @module
 */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { type WebSocket, WebSocketServer } from "ws";

type Json = Record<string, unknown>;

/** A chat server. */
export interface ChatServer extends Disposable {
  /** URL of its API. */
  readonly url: string;
  /** Paths of the WebSockets that were opened. */
  readonly connections: string[];
  /** What they have sent. */
  readonly frames: Json[];
  /** Messages that the bot has posted. */
  readonly posts: Json[];
  /** How many of the next requests get status 429. */
  limited: number;
  /** Whether it ignores frames. */
  deaf: boolean;
  /** Sends a frame over the latest WebSocket. A string is sent as it is. */
  send(frame: Json | string): void;
  /** Closes the latest WebSocket. */
  close(code: number): void;
}

/** Starts Slack. Its tokens are `xoxb-1` and `xapp-1`, and the bot is `UBOT`. */
export function startSlack(): Promise<ChatServer> {
  return start({
    hello: { type: "hello", num_connections: 1, connection_info: { app_id: "A1" } },
    frame() {},
    request({ url, posts }, { route, authorization, body }) {
      const opens = route === "POST /apps.connections.open";
      if (authorization !== (opens ? "Bearer xapp-1" : "Bearer xoxb-1")) {
        return [200, { ok: false, error: "invalid_auth" }];
      }
      if (opens) return [200, { ok: true, url: `${url.replace("http", "ws")}/link/?ticket=1` }];
      if (route === "POST /auth.test") return [200, { ok: true, user: "muon", user_id: "UBOT" }];
      if (route !== "POST /chat.postMessage") return [200, { ok: false, error: "unknown_method" }];
      posts.push(JSON.parse(body));
      return [200, { ok: true }];
    },
  });
}

/**
 * Starts Discord. Its token is `secret`, the bot is `99`, and it wants a heartbeat every 10 s. It keeps Discord's limits:
 * a session may start every 5 s, and the token is reset if one starts although none is left for the day.
 *
 * @param limits `remaining`: how many sessions may start in the first hour.
 */
export function startDiscord(
  { clock = { now: Date.now }, remaining = 999 }: { clock?: { now(): number }; remaining?: number } = {},
): Promise<ChatServer> {
  const resetAt = clock.now() + 3_600_000;
  let startedAt = -Infinity;
  return start({
    hello: { op: 10, d: { heartbeat_interval: 10_000 }, s: null, t: null },
    frame(server, { op, d }) {
      if (op === 1) return server.send({ op: 11 });
      const { token, seq } = d as Json;
      if (token !== "secret") return server.close(4004);
      if (op === 6) return server.send({ op: 0, t: "RESUMED", s: Number(seq) + 1, d: {} });
      if (clock.now() < resetAt && remaining-- <= 0) return server.close(4004);
      if (clock.now() - startedAt < 5_000) return server.send({ op: 9, d: false });
      startedAt = clock.now();
      const resume_gateway_url = `${server.url.replace("http", "ws")}/resume`;
      server.send({
        op: 0,
        t: "READY",
        s: 1,
        d: { v: 10, user: { id: "99", username: "muon" }, session_id: "s1", resume_gateway_url },
      });
    },
    request({ url, posts }, { route, authorization, body }) {
      if (authorization !== "Bot secret") return [401, { message: "401: Unauthorized", code: 0 }];
      if (/^GET (?:\/v10)?\/gateway\/bot$/.test(route)) {
        const session_start_limit = {
          total: 1_000,
          remaining: clock.now() < resetAt ? remaining : 1_000,
          reset_after: resetAt - clock.now(),
          max_concurrency: 1,
        };
        return [200, { url: url.replace("http", "ws"), shards: 1, session_start_limit }];
      }
      const channel = /^POST (?:\/v10)?\/channels\/(\d+)\/messages$/.exec(route)?.[1];
      if (channel === undefined) return [404, { message: "Unknown Channel", code: 10_003 }];
      posts.push({ channel, ...JSON.parse(body) });
      return [200, { id: "1" }];
    },
  });
}

async function start(protocol: {
  readonly hello: Json;
  frame(server: ChatServer, frame: Json): void;
  request(
    server: ChatServer,
    request: Readonly<Record<"route" | "authorization" | "body", string>>,
  ): [number, Json];
}): Promise<ChatServer> {
  const sockets: WebSocket[] = [];
  const http = createServer(async (request, response) => {
    const { method, url, headers: { authorization = "" } } = request;
    const body = await text(request);
    const isLimited = server.limited-- > 0;
    const [status, result] = isLimited
      ? [429, {}]
      : protocol.request(server, { route: `${method} ${url}`, authorization, body });
    response.writeHead(status, {
      "content-type": "application/json",
      connection: "close",
      ...(isLimited && { "retry-after": "0.01" }),
    });
    response.end(JSON.stringify(result));
  }).listen(0, "127.0.0.1");
  new WebSocketServer({ server: http }).on("connection", (socket, { url = "" }) => {
    sockets.push(socket);
    server.connections.push(url);
    socket.on("error", () => {});
    socket.on("message", (data) => {
      const frame = JSON.parse(String(data));
      server.frames.push(frame);
      if (!server.deaf) protocol.frame(server, frame);
    });
    server.send(protocol.hello);
  });
  await once(http, "listening");
  const server: ChatServer = {
    url: `http://127.0.0.1:${(http.address() as AddressInfo).port}`,
    connections: [],
    frames: [],
    posts: [],
    limited: 0,
    deaf: false,
    send: (frame) => sockets.at(-1)!.send(typeof frame === "string" ? frame : JSON.stringify(frame)),
    close: (code) => sockets.at(-1)!.close(code),
    [Symbol.dispose]() {
      for (const socket of sockets) socket.terminate();
      http.close();
    },
  };
  return server;
}
