/** The fetch that http, mucp and the http broker make their requests with, as this runtime's adapter has it. */
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener, type Server } from "node:http";
import { createServer as createNetServer, type Socket } from "node:net";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import type { TLSSocket } from "node:tls";
import { connect, createService, type ServiceDefinition, SILENT } from "../../../mod.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { fetchOf } from "../../../runtime/base/http/fetch.ts";
import { ownSystem, runtime } from "../../support/own_adapter.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../../fixtures/tls.ts";

const { platform } = ownSystem();
const fetch = fetchOf(platform, undefined);

async function listen(server: Server | ReturnType<typeof createNetServer>) {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const sockets = new Set<Socket>();
  server.on("connection", (socket: Socket) => {
    sockets.add(socket);
    socket.on("close", () => sockets.delete(socket));
  });
  return {
    host: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      const closed = new Promise((resolve) => server.close(resolve));
      for (const socket of sockets) socket.destroy();
      await closed;
    },
  };
}

const serve = (answer: RequestListener) => listen(createServer(answer));

/** Makes garbage until the runtime has made a full collection. */
async function collectGarbage(): Promise<void> {
  let collected = false;
  const registry = new FinalizationRegistry(() => collected = true);
  while (!collected) {
    registry.register(new ArrayBuffer(1 << 24), undefined);
    await delay(1);
  }
}

describe(`fetch on ${runtime}`, () => {
  test("carries methods, headers in latin1, bodies of every kind, and their answers", async () => {
    await using server = await serve((request, response) => {
      const parts: Uint8Array[] = [];
      request.on("data", (part) => parts.push(part));
      request.on("end", () => {
        response.writeHead(request.method === "PUT" ? 201 : 200, {
          "x-method": request.method,
          "x-type": request.headers["content-type"] ?? "none",
          "x-length": request.headers["content-length"] ?? "none",
          "x-own": request.headers["x-own"] ?? "none",
          "set-cookie": ["a=1", "b=2"],
        });
        response.end(
          request.method === "HEAD" ? undefined : new Uint8Array(parts.flatMap((part) => [...part])),
        );
      });
    });
    const url = `http://${server.host}/a/b?c=d`;
    const bytes = utf8("grüße") as Uint8Array<ArrayBuffer>;
    const post = await fetch(url, { method: "POST", body: bytes, headers: { "X-Own": "gr\u00fc\u00dfe" } });
    assert.equal(post.status, 200);
    assert.equal(post.ok, true);
    assert.equal(await post.text(), "grüße");
    assert.deepEqual(["x-method", "x-type", "x-length", "x-own"].map((name) => post.headers.get(name)), [
      "POST",
      "none",
      "7",
      "grüße",
    ]);
    assert.deepEqual(post.headers.getSetCookie(), ["a=1", "b=2"]);
    const put = await fetch(new URL(url), { method: "PUT", body: "words", headers: [["x-own", "1"]] });
    assert.deepEqual([put.status, put.headers.get("x-own"), await put.text()], [201, "1", "words"]);
    const form = await fetch(new Request(url, { method: "POST", body: new URLSearchParams({ a: "ü" }) }));
    assert.equal(await form.text(), "a=%C3%BC");
    assert.match(form.headers.get("x-type")!, /urlencoded/);
    const empty = await fetch(url, { method: "POST", headers: new Headers({ "x-own": "2" }) });
    assert.deepEqual([empty.headers.get("x-length"), await empty.text()], ["0", ""]);
    const head = await fetch(url, { method: "HEAD" });
    assert.deepEqual([head.headers.get("x-method"), await head.text()], ["HEAD", ""]);
    assert.equal(await (await fetch(url)).text(), "");
  });

  test("streams both ways at once", async () => {
    await using server = await serve((request, response) => {
      response.flushHeaders();
      request.pipe(response);
    });
    let feed!: ReadableStreamDefaultController<Uint8Array>;
    const body = new ReadableStream<Uint8Array>({ start: (controller) => void (feed = controller) });
    const init: RequestInit & { duplex: "half" } = { method: "POST", body: body as BodyInit, duplex: "half" };
    const sent = fetch(`http://${server.host}/`, init);
    feed.enqueue(utf8("one"));
    const answer = (await sent).body!.getReader();
    assert.equal(text((await answer.read()).value!), "one");
    feed.enqueue(utf8("two"));
    assert.equal(text((await answer.read()).value!), "two");
    feed.close();
    assert.equal((await answer.read()).done, true);
  });

  test("fails with an upload that fails, and when an answer is cut off", async () => {
    let came = 0;
    let gone = 0;
    await using server = await serve((request, response) => {
      if (request.url === "/cut") return void response.write("half", () => response.destroy());
      request.once("data", () => came++);
      request.on("close", () => gone++);
    });
    let feed!: ReadableStreamDefaultController<Uint8Array>;
    const body = new ReadableStream<Uint8Array>({ start: (controller) => void (feed = controller) });
    const init: RequestInit & { duplex: "half" } = { method: "POST", body: body as BodyInit, duplex: "half" };
    const failing = assert.rejects(fetch(`http://${server.host}/`, init));
    feed.enqueue(utf8("one"));
    await until(() => came === 1);
    feed.error(new Error("no more to be had"));
    await failing;
    await until(() => gone === 1);
    await assert.rejects(fetch(`http://${server.host}/cut`).then((response) => response.text()));
  });

  test("an abort closes connections after a garbage collection, if only the bodies' readers are kept", async () => {
    const closed: Promise<unknown>[] = [];
    await using server = await serve((_request, response) => {
      closed.push(once(response, "close"));
      response.write("first");
    });
    const abort = new AbortController();
    const open = async () =>
      (await fetch(`http://${server.host}/`, { signal: abort.signal })).body!.getReader();
    const readers = [await open(), await open(), await open()];
    for (const reader of readers) await reader.read();
    await collectGarbage();
    abort.abort();
    const state = await Promise.race([
      Promise.all(closed).then(() => "closed"),
      delay(realLimit(10_000), "open", { ref: false }),
    ]);
    assert.equal(state, "closed");
    for (const reader of readers) await assert.rejects(reader.read());
  });

  test("fetch is aborted by its signal before the request, before the response and during it", async () => {
    let open = 0;
    await using server = await serve((request, response) => {
      open++;
      response.on("close", () => open--);
      if (request.url === "/amid") response.write("one");
    });
    const url = `http://${server.host}`;
    const reason = new Error("enough");
    await assert.rejects(fetch(`${url}/`, { signal: AbortSignal.abort(reason) }), reason);
    assert.equal(open, 0);
    const ahead = new AbortController();
    const waiting = fetch(`${url}/ahead`, { signal: ahead.signal });
    await until(() => open === 1);
    ahead.abort(reason);
    await assert.rejects(waiting, reason);
    await until(() => open === 0);
    const amid = new AbortController();
    const reader = (await fetch(`${url}/amid`, { signal: amid.signal })).body!.getReader();
    await reader.read();
    amid.abort(reason);
    await assert.rejects(reader.read());
    await until(() => open === 0);
    const left = (await fetch(`${url}/amid`)).body!;
    await left.cancel();
    await until(() => open === 0);
  });

  test("fetch returns a redirect and does not follow it", async () => {
    let elsewhere = 0;
    await using server = await serve((request, response) => {
      if (request.url === "/elsewhere") elsewhere++;
      response.writeHead(302, { location: "/elsewhere" }).end();
    });
    const manual = await fetch(`http://${server.host}/`, { redirect: "manual" });
    assert.deepEqual([manual.status, manual.headers.get("location")], [302, "/elsewhere"]);
    await manual.body?.cancel();
    await assert.rejects(fetch(`http://${server.host}/`, { redirect: "error" }), TypeError);
    assert.equal(elsewhere, 0);
  });

  test("fetch trusts the given CA, and sends its certificate to a server that asks for it", async () => {
    const seen: string[] = [];
    await using server = await listen(createTlsServer(
      { cert: SERVER_CERT, key: SERVER_KEY, ca: CA_CERT, requestCert: true, rejectUnauthorized: false },
      (request, response) => {
        const { authorized } = request.socket as TLSSocket;
        seen.push(authorized ? "known" : "unknown");
        response.end("over TLS");
      },
    ));
    const url = `https://${server.host}/`;
    const get = async (tls: Parameters<typeof fetchOf>[1]) => (await fetchOf(platform, tls)(url)).text();
    assert.equal(await get({ ca: CA_CERT }), "over TLS");
    assert.equal(await get({ ca: CA_CERT, cert: CLIENT_CERT, key: CLIENT_KEY }), "over TLS");
    assert.deepEqual(seen, ["unknown", "known"], "connections of other certificates are not shared");
    await assert.rejects(get({}), TypeError);
    await assert.rejects(get({ cert: CLIENT_CERT, key: CLIENT_KEY }), "an authority is missing");
  });

  test("a response that makes no sense fails its own request, and nothing else", async () => {
    const responses: readonly string[] = [
      "HTTP/1.1 999 Odd\r\ncontent-length: 2\r\n\r\nok",
      "HTTP/1.1 600 Odd\r\ncontent-length: 0\r\n\r\n",
      "HTTP/1.1 000 Odd\r\ncontent-length: 0\r\n\r\n",
      "HTTP/1.1 101 Switching Protocols\r\nupgrade: odd\r\nconnection: upgrade\r\n\r\nodd",
      "HTTP/1.1 101 Switching Protocols\r\n\r\n",
      "HTTP/1.1 204 No Content\r\ncontent-length: 5\r\n\r\nhello",
      "HTTP/1.1 205 Reset Content\r\ncontent-length: 5\r\n\r\nhello",
      "HTTP/1.1 304 Not Modified\r\ncontent-length: 5\r\n\r\n",
      "HTTP/1.1 302 Found\r\nlocation: http://[\r\ncontent-length: 0\r\n\r\n",
      "HTTP/1.1 200 OK\r\nx-odd: a\u0000b\r\ncontent-length: 0\r\n\r\n",
      "HTTP/1.1 200 OK\r\nx-odd: a\u0001\u007fb\r\ncontent-length: 0\r\n\r\n",
      "HTTP/1.1 200 OK\r\nx odd: a\r\ncontent-length: 0\r\n\r\n",
      "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nxyz\r\n",
      "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\ntrailer: x\r\n\r\n0\r\nx odd: a\r\n\r\n",
      "HTTP/1.1 200 OK\r\ncontent-length: 50\r\n\r\nshort",
      "HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n",
      "HTTP/1.1 200 OK\r\n",
      "nonsense\r\n\r\n",
      "",
    ];
    let next = "";
    await using server = await listen(createNetServer((socket) => {
      socket.on("error", () => {});
      socket.once("data", () => socket.end(next, "latin1"));
    }));
    for (const redirect of ["manual", "error"] as const) {
      for (next of responses) {
        // Whether it is a failure is the runtime's choice; that it is over, and uncaught by nobody, is not.
        const outcome = await fetch(`http://${server.host}/`, { method: "POST", body: "x", redirect })
          .then((response) => response.text())
          .catch((error) => error);
        assert.ok(typeof outcome === "string" || outcome instanceof Error, JSON.stringify(next));
      }
    }
    next = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
    assert.equal(await (await fetch(`http://${server.host}/`)).text(), "ok");
  });

  test("2,000 requests at once are answered, on a bounded number of connections where there is a bound", async () => {
    let open = 0;
    let most = 0;
    const http = createServer((request, response) => {
      request.resume();
      request.on("end", () => setTimeout(() => response.end(request.url), 1));
    });
    http.on("connection", (socket) => {
      most = Math.max(most, ++open);
      socket.on("close", () => open--);
    });
    await using server = await listen(http);
    const abort = new AbortController();
    const canceled: Promise<unknown>[] = [];
    const answers = await Promise.all(Array.from({ length: 2_000 }, async (_, i) => {
      const init = { method: "POST", body: utf8("{}") as Uint8Array<ArrayBuffer> };
      if (i % 10 === 9) {
        canceled.push(assert.rejects(fetch(`http://${server.host}/x`, { ...init, signal: abort.signal })));
        if (i === 1_999) abort.abort(new Error("enough"));
        return `/${i}`;
      }
      return await (await fetch(`http://${server.host}/${i}`, init)).text();
    }));
    assert.deepEqual(answers, Array.from({ length: 2_000 }, (_, i) => `/${i}`));
    await Promise.all(canceled);
    // Deno opens as many as it takes: one for each request that finds none idle.
    if (runtime !== "deno") assert.ok(most <= (runtime === "node" ? 256 : 1_024), `${most} connections`);
    assert.equal(await (await fetch(`http://${server.host}/last`)).text(), "/last");
  });

  test("after a server closed its idle connections one request fails, and none that may run twice", async () => {
    const lines: string[] = [];
    /** Connections that are closed when a request comes, as if it had crossed with their end. */
    const stale = new Set<Socket>();
    const sockets: Socket[] = [];
    let waiting = 0;
    await using server = await listen(createNetServer((socket) => {
      sockets.push(socket);
      socket.on("error", () => {});
      socket.on("data", (data) => {
        const line = data.toString().split(" HTTP/", 1)[0]!;
        if (!/^[A-Z]+ \//.test(line)) return;
        lines.push(line);
        if (stale.has(socket)) return socket.destroy();
        const answer = () => socket.write("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok");
        if (line !== "POST /first") return answer();
        waiting++;
        void until(() => waiting === 4).then(answer);
      });
    }));
    const send = async (method: string, path: string) =>
      await (await fetch(`http://${server.host}${path}`, {
        method,
        ...(method === "POST" ? { body: utf8("{}") as Uint8Array<ArrayBuffer> } : {}),
      })).text();
    await Promise.all(Array.from({ length: 4 }, () => send("POST", "/first")));
    // Of the fetches that keep their connections in a task of its own, Deno's.
    await new Promise((resolve) => setTimeout(resolve, 20));
    for (const socket of sockets) stale.add(socket);
    assert.equal(await send("OPTIONS", "/idempotent"), "ok");
    assert.ok(lines.filter((line) => line === "OPTIONS /idempotent").length > 1);

    await Promise.all(Array.from({ length: 2 }, () => send("POST", "/second")));
    for (const socket of sockets) stale.add(socket);
    lines.length = 0;
    await assert.rejects(send("POST", "/lost"), TypeError);
    // Bun has no way to close the others.
    if (runtime !== "bun") {
      for (let i = 0; i < 4; i++) assert.equal(await send("POST", "/found"), "ok");
    }
    // Deno sends a request again on the next connection, whatever its method is.
    if (runtime !== "deno") assert.equal(lines.filter((line) => line === "POST /lost").length, 1);
  });
});

test("2,000 calls in flight over http, to a service of this runtime: none fails", async () => {
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  const definition: ServiceDefinition = {
    name: "test.busy",
    version: "1",
    handler: "Busy",
    metadata: {},
    forward: [],
    endpoints: [{ name: "Busy.Echo", member: "echo", idempotent: false }],
    subscriptions: [],
  };
  const service = createService(memory).handle(definition, { echo: (input: unknown) => input });
  await service.start();
  await using mesh = await connect({ ...memory, transport: "http" });
  const answers = await Promise.all(
    Array.from(
      { length: 2_000 },
      (_, n) => mesh.call<{ n: number }>("test.busy", "Busy.Echo", { n }, { timeout: 30_000, retries: 0 }),
    ),
  );
  assert.deepEqual(answers.map(({ n }) => n), Array.from({ length: 2_000 }, (_, n) => n));
  await service.stop();
});
