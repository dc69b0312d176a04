// test: every runtime
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { Server } from "node:http";
import { connect, type Socket } from "node:net";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { concat, text, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { BareAnswer, BareRequest, Host, Protocol } from "../../../runtime/base/http/host.ts";
import { answerOf } from "../../../runtime/base/http/web_messages.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { LINGER } from "../../web/bounds.ts";
import { watchForTracers } from "../http_tracers.ts";
import { serveNet } from "../net_host.ts";
import { ShortRequest } from "./short_request.ts";

type Answer = (request: BareRequest) => Promise<BareAnswer> | BareAnswer;

/** A protocol that answers everything; its fetch is not to be asked. */
function protocol(answer: Answer): Protocol {
  return {
    name: "test",
    matches: () => true,
    answer,
    fetch: () => new Response("by fetch"),
  };
}

/** A client of a host of its own, which writes bytes and sees what comes back. */
class Wire implements AsyncDisposable {
  received = "";
  ended = false;
  #wake = () => {};
  readonly #host: Host;
  readonly socket: Socket;

  private constructor(host: Host, socket: Socket) {
    this.#host = host;
    this.socket = socket;
    socket.setNoDelay(true);
    socket.setEncoding("latin1");
    socket.on("data", (piece: string) => {
      this.received += piece;
      this.#wake();
    });
    socket.on("error", () => {});
    for (const event of ["end", "close"]) {
      socket.on(event, () => {
        this.ended = true;
        this.#wake();
      });
    }
  }

  static to(answer: Answer, time?: { readonly clock: Clock }): Promise<Wire> {
    return Wire.serving(protocol(answer), time);
  }

  static async serving(protocol: Protocol, time?: { readonly clock: Clock }): Promise<Wire> {
    const host = await serveNet({}, time);
    host.mount(protocol);
    const socket = connect({ port: Number(host.addresses[0]!.split(":")[1]), allowHalfOpen: true });
    await once(socket, "connect");
    return new Wire(host, socket);
  }

  get host(): Host {
    return this.#host;
  }

  write(sent: string): void {
    this.socket.write(sent, "latin1");
  }

  /** Waits until what came fits. */
  async until(fits: (received: string) => boolean): Promise<string> {
    while (!fits(this.received)) {
      if (this.ended) throw new Error(`the server ended behind ${JSON.stringify(this.received)}`);
      await this.#news();
    }
    const { received } = this;
    this.received = "";
    return received;
  }

  async end(): Promise<void> {
    while (!this.ended) await this.#news();
  }

  #news(): Promise<void> {
    return new Promise((resolve) => this.#wake = resolve);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.socket.destroy();
    await this.#host[Symbol.asyncDispose]();
  }
}

const HEAD =
  "POST /a.B/C?d=1 HTTP/1.1\r\nHost: x\r\nContent-Type:  text/plain \r\nX-Latin: gr\u00fc\u00df\r\n";
const post = (body: string) => `${HEAD}content-length: ${body.length}\r\n\r\n${body}`;
const whole = (received: string) => received.endsWith("!");

async function echo(request: BareRequest): Promise<BareAnswer> {
  return {
    status: 200,
    headers: { "content-type": "text/plain" },
    body: concat([await request.bytes(), utf8("!")]),
  };
}

/** An answer without what differs by the time, or by who wrote it. */
function plain(received: string): string {
  return received.toLowerCase().replace(/\r\n(?:date|connection|keep-alive): [^\r]*/g, "");
}

test("the handler gets the request unchanged, and the response has length, date and keep-alive headers", async () => {
  let seen: unknown;
  await using wire = await Wire.to((request) => {
    const all: [string, string][] = [];
    request.headers.forEach((value, name) => all.push([name, value]));
    seen = {
      method: request.method,
      url: request.url,
      latin: request.headers.get("x-latin"),
      none: request.headers.get("constructor"),
      all,
      whole: text(request.whole!),
    };
    return { status: 201, headers: { "x-a": "b" }, body: "gr\u00fc\u00df!" };
  });
  for (let i = 0; i < 3; i++) {
    wire.write(post("input"));
    const received = await wire.until(whole);
    assert.match(
      received,
      /^HTTP\/1\.1 201 Created\r\nx-a: b\r\ndate: \w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT\r\nconnection: keep-alive\r\nkeep-alive: timeout=120\r\ncontent-length: 7\r\n\r\n/,
    );
    assert.ok(received.endsWith("\r\n\r\ngr\u00c3\u00bc\u00c3\u009f!"));
    assert.deepEqual(seen, {
      method: "POST",
      url: "http://localhost/a.B/C?d=1",
      latin: "gr\u00fc\u00df",
      none: null,
      all: [
        ["host", "x"],
        ["content-type", "text/plain"],
        ["x-latin", "gr\u00fc\u00df"],
        ["content-length", "5"],
      ],
      whole: "input",
    });
    seen = undefined;
  }
});

test("a request split at any byte gets a response, and so does the next one on its connection", async () => {
  await using wire = await Wire.to(echo);
  wire.write(post("input"));
  const expected = plain(await wire.until(whole));
  assert.ok(expected.endsWith("content-length: 6\r\n\r\ninput!"), expected);
  const sent = post("input");
  for (let cut = 1; cut < sent.length; cut++) {
    await using split = await Wire.to(echo);
    split.write(sent.slice(0, cut));
    // The pieces are to be read one by one.
    await new Promise((resolve) => setTimeout(resolve, 1));
    split.write(sent.slice(cut));
    assert.equal(plain(await split.until(whole)), expected, `cut at ${cut}`);
    split.write(sent);
    assert.equal(plain(await split.until(whole)), expected, `behind one cut at ${cut}`);
  }
});

test("pipelined requests get their responses in order", async () => {
  await using wire = await Wire.to(async (request) => ({
    status: 200,
    headers: {},
    body: `${text(await request.bytes())};`,
  }));
  wire.write(post("0"));
  await wire.until((received) => received.endsWith("\r\n\r\n0;"));
  const numbers = Array.from({ length: 1_000 }, (_, n) => `${n}`);
  wire.write(numbers.map(post).join(""));
  const received = await wire.until((received) => received.endsWith("\r\n\r\n999;"));
  assert.deepEqual([...received.matchAll(/\r\n\r\n(\d+);/g)].map(([, n]) => n), numbers);
});

test("a pipelined request waits for the response to the previous one", async () => {
  const go = new Map<string, PromiseWithResolvers<void>>();
  const asked: string[] = [];
  const came = Promise.withResolvers<void>();
  await using wire = await Wire.to(async (request) => {
    const body = text(await request.bytes());
    asked.push(body);
    came.resolve();
    await go.get(body)?.promise;
    return { status: 200, headers: {}, body: `${body};` };
  });
  go.set("first", Promise.withResolvers());
  wire.write(post("first"));
  await came.promise;
  for (const body of ["second", "third"]) {
    wire.write(post(body));
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  assert.deepEqual(asked, ["first"]);
  go.get("first")!.resolve();
  const received = await wire.until((received) => received.endsWith("\r\n\r\nthird;"));
  assert.deepEqual([...received.matchAll(/\r\n\r\n(\w+);/g)].map(([, body]) => body), [
    "first",
    "second",
    "third",
  ]);
  assert.deepEqual(asked, ["first", "second", "third"]);
  wire.write(post("fourth"));
  await wire.until((received) => received.endsWith("\r\n\r\nfourth;"));
});

test("node:http gets a request that the fast path passes on before any bytes that follow it", async () => {
  for (let round = 0; round < 10; round++) {
    let look = () => {};
    await using wire = await Wire.serving({
      name: "test",
      matches() {
        // What is written here is in the kernel while the fast path answers the first request.
        look();
        return true;
      },
      fetch: async (request) => new Response(`${await request.text()}!`),
    });
    const tracer = () => {};
    subscribe("http.server.request.start", tracer);
    using _ = { [Symbol.dispose]: () => void unsubscribe("http.server.request.start", tracer) };
    look = () => {
      look = () => {};
      wire.write(post("second"));
    };
    wire.write(post("first"));
    const received = await wire.until((received) => received.split("!").length === 3);
    assert.deepEqual(received.match(/\w+!/g), ["first!", "second!"]);
  }
});

test("later requests do not overwrite the body of an earlier one", async () => {
  const kept: Uint8Array[] = [];
  await using wire = await Wire.to((request) => {
    kept.push(request.whole!);
    return { status: 200, headers: {}, body: "!" };
  });
  const bodies = Array.from({ length: 100 }, (_, n) => `body ${n} ${"x".repeat(n * 10)}`);
  for (const body of bodies) {
    wire.write(post(body));
    await wire.until(whole);
  }
  assert.deepEqual(kept.map(text), bodies);
});

const LENGTH = "content-length: 5\r\n";
for (
  const [what, sent, answers] of [
    [
      "a body in chunks",
      `${HEAD}transfer-encoding: chunked\r\n\r\n5\r\ninput\r\n0\r\n\r\n`,
      /^HTTP\/1\.1 200 .*\r\n\r\ninput!$/s,
    ],
    [
      "a body in chunks and a length",
      `${HEAD}${LENGTH}transfer-encoding: chunked\r\n\r\n5\r\ninput\r\n0\r\n\r\n`,
      /^HTTP\/1\.1 400 /,
    ],
    [
      "a request that waits to be told to go on",
      `${HEAD}${LENGTH}expect: 100-continue\r\n\r\ninput`,
      /^HTTP\/1\.1 100 Continue\r\n\r\nHTTP\/1\.1 200 .*input!$/s,
    ],
    [
      "a header that is there twice",
      `${HEAD}${LENGTH}x-a: 1\r\nX-A: 2\r\n\r\ninput`,
      /^HTTP\/1\.1 200 .*input!$/s,
    ],
    ["two lengths", `${HEAD}${LENGTH}content-length: 6\r\n\r\ninput!`, /^HTTP\/1\.1 400 /],
    ["a length that is none", `${HEAD}content-length: +5\r\n\r\ninput`, /^HTTP\/1\.1 400 /],
    // Bun takes it.
    ["no host", `POST / HTTP/1.1\r\n${LENGTH}\r\ninput`, /^HTTP\/1\.1 (?:400 |200 .*input!$)/s],
    ["a space before a colon", `${HEAD}${LENGTH}x-a : 1\r\n\r\ninput`, /^HTTP\/1\.1 400 /],
    ["a header without a name", `${HEAD}${LENGTH}: 1\r\n\r\ninput`, /^HTTP\/1\.1 400 /],
    ["no HTTP", "POST / HTTQ/1.1\r\n\r\n", /^HTTP\/1\.1 400 /],
    ["an older HTTP", `POST / HTTP/1.0\r\nhost: x\r\n${LENGTH}\r\ninput`, /^HTTP\/1\.1 200 .*input!$/s],
    ["another method", `REPORT / HTTP/1.1\r\nhost: x\r\n${LENGTH}\r\ninput`, /^HTTP\/1\.1 200 .*input!$/s],
    ["a long body", `${HEAD}content-length: 100000\r\n\r\n${"x".repeat(100_000)}`, /^HTTP\/1\.1 200 .*x!$/s],
    [
      "a long head",
      `${HEAD}${LENGTH}x-long: ${"y".repeat(66_000)}\r\n\r\ninput`,
      /^HTTP\/1\.1 431 /,
    ],
  ] as const
) {
  for (const first of [true, false]) {
    test(`${what} is passed on to node:http, ${first ? "at once" : "after a short request"}`, async () => {
      await using wire = await Wire.to(echo);
      if (!first) {
        wire.write(post("before"));
        assert.ok((await wire.until(whole)).endsWith("before!"));
      }
      wire.write(sent);
      assert.match(await wire.until((received) => answers.test(received)), answers);
    });
  }
}

for (const goes of ["end", "destroy"] as const) {
  test(`a client that disconnects (${goes}) aborts the handler's signal, and the response is discarded`, async () => {
    const asked = Promise.withResolvers<BareRequest>();
    const told = Promise.withResolvers<void>();
    const answered = Promise.withResolvers<void>();
    await using wire = await Wire.to(async (request) => {
      const { signal } = request;
      const never = () => assert.fail("it was taken back");
      signal.addEventListener("abort", never, { once: true });
      signal.addEventListener("abort", () => told.resolve(), { once: true });
      signal.removeEventListener("abort", never);
      asked.resolve(request);
      await told.promise;
      answered.resolve();
      return { status: 200, headers: {}, body: "late" };
    });
    wire.write(post("input"));
    const { signal } = await asked.promise;
    assert.equal(signal.aborted, false);
    wire.socket[goes]();
    await told.promise;
    assert.equal(signal.aborted, true);
    await answered.promise;
    if (goes === "end") await wire.end();
    assert.equal(wire.received, "");
  });
}

test("the unread rest of a request body does not disturb the next request", async () => {
  await using wire = await Wire.to((request) => {
    void request.body?.cancel();
    return { status: 413, headers: {}, body: "no!" };
  });
  wire.write(post("input").slice(0, -3));
  await wire.until(whole);
  wire.write("put" + post("next"));
  assert.match(await wire.until(whole), /^HTTP\/1\.1 413 /);
});

test("the server goes on reading a body that is too large, so that the client receives the error", async () => {
  const size = 6_000_000;
  await using wire = await Wire.to((request) => {
    void request.body?.cancel();
    return { status: 413, headers: {}, body: "no!" };
  });
  wire.write(post("").replace("content-length: 0", `content-length: ${size}`));
  await wire.until(whole);
  wire.write("x".repeat(size) + post("next"));
  assert.match(await wire.until(whole), /^HTTP\/1\.1 413 /);
});

test("a response can be a stream, which ends when the client disconnects", async () => {
  const canceled = Promise.withResolvers<void>();
  let endless = false;
  await using wire = await Wire.to(() => {
    let n = 0;
    const body = new ReadableStream<Uint8Array>({
      pull(controller) {
        controller.enqueue(utf8(`piece${++n}`));
        if (n === 3 && !endless) controller.close();
      },
      cancel: () => canceled.resolve(),
    });
    return { status: 200, headers: { "content-type": "text/plain" }, body };
  });
  for (let i = 0; i < 2; i++) {
    wire.write(post("input"));
    const received = await wire.until((received) => received.endsWith("\r\n0\r\n\r\n"));
    assert.match(
      received,
      /transfer-encoding: chunked\r\n\r\n6\r\npiece1\r\n6\r\npiece2\r\n6\r\npiece3\r\n0\r\n\r\n$/,
    );
  }
  endless = true;
  wire.write(post("input"));
  await wire.until((received) => received.includes("piece9"));
  wire.socket.destroy();
  await canceled.promise;
});

test("if a protocol throws or returns an invalid header, the client gets an error and can reuse the connection", async () => {
  const answers: (() => Promise<BareAnswer> | BareAnswer)[] = [
    () => {
      throw new Error("secret: this test means it, the stack above is expected");
    },
    () => Promise.reject(new Error("secret: this test means it, the stack above is expected")),
    () => ({ status: 200, headers: { "x-a": "1\r\nx-secret: 2" }, body: null }),
    () => ({ status: 200, headers: { "x-secret: 2\r\nx-a": "1" }, body: null }),
  ];
  let next = 0;
  await using wire = await Wire.to(() => answers[next++]?.() ?? { status: 200, headers: {}, body: "well!" });
  for (const _ of answers) {
    wire.write(post("input"));
    const received = await wire.until((received) => received.endsWith("}"));
    assert.match(received, /^HTTP\/1\.1 500 /);
    assert.ok(!received.includes("secret"), received);
  }
  wire.write(post("input"));
  assert.match(await wire.until(whole), /^HTTP\/1\.1 200 /);
});

test("a response without a body has no content, or a length of 0", async () => {
  const statuses = [204, 200];
  await using wire = await Wire.to(() => ({ status: statuses.shift()!, headers: {}, body: null }));
  wire.write(post("input"));
  assert.doesNotMatch(await wire.until((received) => received.endsWith("\r\n\r\n")), /content-length/);
  wire.write(post("input"));
  assert.match(await wire.until((received) => received.endsWith("\r\n\r\n")), /content-length: 0\r\n/);
});

test("a draining host closes idle connections at once, and others after the pending response", async () => {
  const asked = Promise.withResolvers<void>();
  const go = Promise.withResolvers<void>();
  await using wire = await Wire.to(async (request) => {
    if (text(await request.bytes()) === "input") {
      asked.resolve();
      await go.promise;
    }
    return await echo(request);
  });
  const idle = connect({ port: wire.socket.remotePort! });
  idle.on("error", () => {});
  idle.write(post("first"));
  await once(idle, "data");
  wire.write(post("input"));
  await asked.promise;
  const drained = wire.host.drain(new AbortController().signal);
  await once(idle, "close");
  go.resolve();
  const received = await wire.until(whole);
  assert.match(received, /connection: close\r\n/);
  assert.ok(received.endsWith("input!"));
  await wire.end();
  wire.socket.end();
  await drained;
});

test("a response pauses while the client does not read", async () => {
  const large = new Uint8Array(1_000_000).fill(0x78);
  let answered = 0;
  await using wire = await Wire.to(() => {
    answered++;
    return { status: 200, headers: {}, body: large };
  });
  wire.socket.pause();
  for (let sent = 0; sent < 100; sent++) {
    wire.write(post("input"));
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  assert.ok(answered > 0 && answered < 50, `${answered} answers of 1 MB wait for their client`);
  let got = 0;
  wire.socket.removeAllListeners("data");
  wire.socket.on("data", (piece: string) => {
    got += piece.length;
  });
  wire.socket.resume();
  while (got < 100 * large.length) await once(wire.socket, "data");
  assert.equal(answered, 100);
});

test("a draining host finishes sending a response", async () => {
  await using wire = await Wire.to(() => ({ status: 200, headers: {}, body: "!" }));
  for (const _ of [1, 2]) {
    wire.write(post("input"));
    await wire.until(whole);
  }
  await wire.host.drain(new AbortController().signal);
  await wire.end();
});

test("the fast path serves requests over TLS, too", async () => {
  await using host = await serveNet({ tls: { cert: SERVER_CERT, key: SERVER_KEY } });
  host.mount(protocol(echo));
  const port = Number(host.addresses[0]!.split(":")[1]);
  const socket = connectTls({ host: "127.0.0.1", port, ca: CA_CERT });
  await once(socket, "secureConnect");
  socket.setEncoding("latin1");
  for (const body of ["first", "second"]) {
    socket.write(post(body));
    let received = "";
    while (!whole(received)) received += (await once(socket, "data"))[0];
    assert.match(received, /^HTTP\/1\.1 200 OK\r\ncontent-type: text\/plain\r\ndate: .*!$/s);
    assert.ok(received.endsWith(`${body}!`));
  }
  socket.write(`GET / HTTP/1.1\r\nHost: x\r\n\r\n`);
  let received = "";
  while (!whole(received)) received += (await once(socket, "data"))[0];
  assert.match(received, /^HTTP\/1\.1 200 /);
  socket.destroy();
});

test("a request over TLS is secure, also one for a WebSocket", async () => {
  await using host = await serveNet({ tls: { cert: SERVER_CERT, key: SERVER_KEY } });
  const answer = (request) => ({ status: 400, headers: { "x-secure": `${request.secure}` }, body: null });
  host.mount({ ...protocol(answer), upgrade: answer });
  const port = Number(host.addresses[0]!.split(":")[1]);
  for (const more of ["", "x-a: 1\r\nx-a: 2\r\n", "connection: upgrade\r\nupgrade: websocket\r\n"]) {
    const socket = connectTls({ host: "127.0.0.1", port, ca: CA_CERT });
    await once(socket, "secureConnect");
    socket.write(`GET / HTTP/1.1\r\nhost: x\r\n${more}\r\n`);
    const [received] = await once(socket, "data");
    socket.destroy();
    assert.match(`${received}`, /x-secure: true/, more);
  }
});

test("connections on which no request arrives are closed, others are not", async () => {
  const clock = new VirtualClock();
  let go: (() => void) | undefined = undefined as (() => void) | undefined;
  const wires: Wire[] = [];
  for (let n = 0; n < 5; n++) {
    wires.push(
      await Wire.to(async (request) => {
        if (text(await request.bytes()) === "slow") await new Promise<void>((resolve) => go = resolve);
        return { status: 200, headers: {}, body: "!" };
      }, { clock }),
    );
  }
  const [silent, begun, called, other, slow] = wires as [Wire, Wire, Wire, Wire, Wire];
  begun.write(post("input").slice(0, 20));
  for (const wire of [called, other]) {
    wire.write(post("input"));
    await wire.until(whole);
  }
  other.write("POST / HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n");
  await other.until(whole);
  slow.write(post("slow"));
  await until(() => go !== undefined);
  const open = () => wires.map(({ ended }) => !ended);
  await clock.advance(60_000);
  assert.deepEqual(open(), [true, true, true, true, true]);
  await clock.advance(30_000);
  await Promise.all([silent.end(), begun.end()]);
  await clock.advance(30_000);
  // Go's clients keep theirs for 90 s, and must not find them closed.
  assert.deepEqual(open(), [false, false, true, true, true]);
  await clock.advance(30_000);
  await Promise.all([called.end(), other.end()]);
  await clock.advance(300_000);
  go();
  await slow.until(whole);
  for (const wire of wires) await wire[Symbol.asyncDispose]();
  assert.equal(clock.pending, 0);
});

test("a text is sent as UTF-8, and a header beside it with one byte for each character", async () => {
  for (const name of ["plain", "gr\u00fc\u00df"]) {
    await using wire = await Wire.to(() => ({ status: 200, headers: { "x-name": name }, body: "\u00fc!" }));
    wire.write(post("a"));
    const response = await wire.until(whole);
    assert.ok(response.includes(`\r\nx-name: ${name}\r\n`), response);
    assert.ok(response.endsWith("content-length: 3\r\n\r\n\u00c3\u00bc!"), response);
  }
});

/** Returns a stream of which each piece arrives in a later turn of the event loop. */
function slowly(...pieces: (string | Uint8Array)[]): ReadableStream {
  return new ReadableStream({
    async pull(controller) {
      await new Promise((resolve) => setImmediate(resolve));
      if (pieces.length === 0) controller.close();
      else controller.enqueue(pieces.shift());
    },
  });
}

const CHUNKED = { "transfer-encoding": "chunked", connection: "keep-alive" };
const RESPONSES: Record<string, () => Response> = {
  "JSON": () => Response.json({ name: "gr\u00fc\u00df" }, { status: 422 }),
  "a long text": () => new Response("x".repeat(10_000), { headers: { "content-type": "text/plain" } }),
  "no body": () => new Response(null, { status: 302, headers: { location: "/a" } }),
  "an empty stream": () => new Response(new ReadableStream({ start: (controller) => controller.close() })),
  "304 with a length": () => new Response(null, { status: 304, headers: { "content-length": "7" } }),
  "its own phrase": () => new Response(utf8("a"), { status: 200, statusText: "Fine" }),
  "a status without a phrase": () => new Response(utf8("a"), { status: 299 }),
  "cookies": () => new Response(null, { headers: [["set-cookie", "a=1"], ["set-cookie", "b=2"]] }),
  "its own length": () => new Response(utf8("abc"), { headers: { "content-length": "3" } }),
  "its own date and idle time": () =>
    new Response(utf8("a"), { headers: { date: "yesterday", "keep-alive": "timeout=5" } }),
  "a stream": () => new Response(slowly(utf8("a"), utf8(""), utf8("bc"))),
  "a stream of texts": () => new Response(slowly("gr\u00fc", "\u00df")),
  "a stream of one text that ends at once": () =>
    new Response(
      new ReadableStream({
        start(controller) {
          controller.enqueue("gr\u00fc\u00df \u20ac");
          controller.close();
        },
      }),
    ),
  "a stream with a length": () =>
    new Response(slowly(utf8("a"), utf8("bc")), { headers: { "content-length": "3" } }),
  "the headers of Hono's streams": () => new Response(slowly(utf8("a")), { headers: CHUNKED }),
  "those headers and a whole body": () => new Response(utf8("a"), { headers: CHUNKED }),
  "another transfer coding": () => new Response(utf8("a"), { headers: { "transfer-encoding": "gzip" } }),
  "those headers and no body": () => new Response(null, { headers: CHUNKED }),
};

for (const [what, respond] of Object.entries(RESPONSES)) {
  test(`a response with ${what} is written as node:http writes it`, async () => {
    const answer = async (request: BareRequest) =>
      request.url.endsWith("/end") ? new Response("end!", { status: 410 }) : await respond();
    const written: unknown[] = [];
    // A repeated header moves the connection to node:http.
    for (const repeated of ["", "x-a: 1\r\nx-a: 2\r\n"]) {
      await using wire = await Wire.to(answer);
      wire.write(`GET / HTTP/1.1\r\nhost: x\r\n${repeated}\r\n`);
      await until(() => wire.received !== "");
      wire.write("GET /end HTTP/1.1\r\nhost: x\r\n\r\n");
      const [response] = (await wire.until(whole)).split("HTTP/1.1 410");
      const [status, ...lines] = response.slice(0, response.indexOf("\r\n\r\n")).split("\r\n");
      const headers = lines.map((line) => line.toLowerCase().replace(/^date: .* gmt$/, "date")).sort();
      written.push({ status, headers, body: response.slice(response.indexOf("\r\n\r\n")) });
    }
    assert.deepEqual(written[0], written[1]);
  });
}

test("a whole body is sent with its real length, whatever its response says", async () => {
  for (const repeated of ["", "x-a: 1\r\nx-a: 2\r\n"]) {
    for (const body of ["short", null]) {
      await using wire = await Wire.to(() =>
        answerOf(new Response(body, { headers: { "content-length": "1000" } }))
      );
      wire.write(`GET / HTTP/1.1\r\nhost: x\r\n${repeated}\r\n`);
      const received = await wire.until((received) => received.endsWith(`\r\n\r\n${body ?? ""}`));
      assert.deepEqual(plain(received).match(/content-length: \d+/g), [
        `content-length: ${body?.length ?? 0}`,
      ]);
    }
  }
});

test("a stream whose chunks are always ready leaves turns to other work", async () => {
  let chunks = 0;
  const turn = Promise.withResolvers<number>();
  const pull = (controller: ReadableStreamDefaultController) => {
    if (++chunks === 100) setImmediate(() => turn.resolve(chunks));
    if (chunks === 20_000) controller.close();
    else controller.enqueue(utf8("a row of a table\n"));
  };
  await using wire = await Wire.to(() => ({ status: 200, headers: {}, body: new ReadableStream({ pull }) }));
  wire.write(post("input"));
  assert.ok(await turn.promise < 10_000);
  const received = await wire.until((received) => received.endsWith("\r\n0\r\n\r\n"));
  assert.equal(received.split("a row of a table").length, 20_000);
});

test("a stream that begins with something else than bytes gets the client an error", async () => {
  const start = (controller: ReadableStreamDefaultController) => controller.enqueue(new ArrayBuffer(1));
  await using wire = await Wire.to(() => ({ status: 200, headers: {}, body: new ReadableStream({ start }) }));
  wire.write(post("input"));
  assert.match(await wire.until((received) => received.endsWith("}")), /^HTTP\/1\.1 500 /);
});

test("a draining host closes a connection once its large body has left", async () => {
  const body = new Uint8Array(20_000_000).fill(0x78);
  const asked = Promise.withResolvers<void>();
  await using wire = await Wire.to(() => (asked.resolve(), { status: 200, headers: {}, body }));
  wire.socket.pause();
  wire.write(post("input"));
  await asked.promise;
  const drained = wire.host.drain(new AbortController().signal);
  // The host looks once more for idle connections after 250 ms.
  await new Promise((resolve) => setTimeout(resolve, 400));
  wire.socket.resume();
  await wire.end();
  await drained;
  assert.ok(wire.received.length > body.length);
});

test("a response can close its connection, which does not abort the signal of its request", async () => {
  let signal: BareRequest["signal"];
  const fetch = (request: BareRequest) => {
    signal = request.signal;
    return new Response("!", { headers: { connection: "close" } });
  };
  for (const answer of [undefined, (request: BareRequest) => answerOf(fetch(request))]) {
    await using wire = await Wire.serving({ name: "test", matches: () => true, fetch, answer });
    wire.write(post("input"));
    assert.deepEqual((await wire.until(whole)).match(/connection: .*/g), ["connection: close"]);
    await wire.end();
    wire.socket.destroy();
    await wire.host.drain(new AbortController().signal);
    assert.equal(signal.aborted, false);
  }
});

test("the last response of a draining host says so, also if it asks to keep its connection", async () => {
  for (const repeated of ["", "x-a: 1\r\nx-a: 2\r\n"]) {
    await using wire = await Wire.to(() => {
      void wire.host.drain(new AbortController().signal);
      return { status: 200, headers: { connection: "keep-alive" }, body: "!" };
    });
    wire.write(`GET / HTTP/1.1\r\nhost: x\r\n${repeated}\r\n`);
    assert.deepEqual((await wire.until(whole)).match(/connection: .*/gi), ["connection: close"]);
    await wire.end();
  }
});

test("a status or a phrase that HTTP cannot carry gets the client an error", async () => {
  for (const wrong of [{ status: 0 }, { status: 1_000 }, { status: 200, statusText: "OK\r\nx-secret: 1" }]) {
    await using wire = await Wire.to(() => ({ ...wrong, headers: {}, body: "{}" }));
    wire.write(post("input"));
    const received = await wire.until((received) => received.endsWith("}"));
    assert.match(received, /^HTTP\/1\.1 500 /);
    assert.ok(!received.includes("secret"), received);
  }
});

/** Moves a connection to `node:http`, and is no part of what a test compares. */
const TO_NODE_HTTP = "GET / HTTP/1.1\r\nhost: x\r\nx-a: 1\r\nx-a: 2\r\n\r\n";

/** Returns a request that the fast path takes, whose body may look like another request. */
function randomRequest(random) {
  const pick = (...values) => values[Math.floor(random.next() * values.length)];
  const method = pick("GET", "HEAD", "POST", "POST", "PUT", "PATCH", "DELETE", "OPTIONS");
  const body = /GET|HEAD/.test(method)
    ? ""
    : pick("", "a", "\r\n\r\n", "0\r\n\r\n", "\0\u00ff\u00fc", "GET /smuggled HTTP/1.1\r\nhost: x\r\n\r\n");
  const headers = [
    pick("Host: x", "host:x ", "HOST:\tx"),
    pick(undefined, "X-A: gr\u00fc\u00df", "x-a:", "x-a: a,  b"),
    pick(undefined, undefined, "Connection: Keep-Alive", "connection: close"),
    pick(body === "" ? undefined : `content-length:${body.length} `, `Content-Length: ${body.length}`),
  ].filter(Boolean).map((line) => [random.next(), line]).sort(([a], [b]) => a - b).map(([, line]) => line);
  const head = `${method} ${pick("/", "/a?b=%20", "//a/../b")} HTTP/1.1\r\n${headers.join("\r\n")}\r\n\r\n`;
  return { head, sent: head + body };
}

test("both parsers read a request alike wherever it is split, and a split body stays on the fast path", async () => {
  const random = seeded(170);
  let seen = [];
  let parsers = new Set();
  await using server = await Wire.to(async (request) => {
    const { method, path } = request;
    const headers = [];
    request.headers.forEach((value, name) => headers.push([name, value]));
    const body = seen.length % 2 === 0 ? await request.bytes() : await new Response(request.body).bytes();
    seen.push({ method, path, headers, body: [...body] });
    parsers.add(request instanceof ShortRequest);
    return { status: 200, headers: { "x-path": path }, body: "ok" };
  });
  const port = Number(server.host.addresses[0].split(":")[1]);
  async function exchange(...parts) {
    [seen, parsers] = [[], new Set()];
    const socket = connect({ port, noDelay: true });
    let received = "";
    socket.setEncoding("latin1").on("data", (piece) => received += piece).on("error", () => {});
    const closed = new Promise((resolve) => socket.on("close", resolve));
    for (const part of parts) {
      if (typeof part === "string") await new Promise((resolve) => socket.write(part, "latin1", resolve));
      else while (!part(received)) await turn();
      await turn();
    }
    await closed;
    return received.toLowerCase().split(/(?=http\/1\.1 )/).map((response) =>
      response.replace(/date: [^\r]*/, "").split("\r\n").sort()
    );
  }
  const turn = () => new Promise((resolve) => setImmediate(resolve));
  const responses = (count) => (received) => received.split("\r\n\r\n").length > count;
  for (let round = 0; round < 16; round++) {
    const { head, sent } = randomRequest(random);
    const end = sent.includes("close") ? "" : "GET /end HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    const expected = (await exchange(TO_NODE_HTTP, responses(1), sent, responses(2), end)).slice(1);
    const expectedRequests = seen.slice(1);
    assert.deepEqual([...parsers], [false]);
    for (let cut = 1; cut <= sent.length; cut++) {
      const how = JSON.stringify({ sent, cut });
      const before = round % 2 === 0 ? [] : ["GET / HTTP/1.1\r\nhost: x\r\n\r\n", responses(1)];
      const count = before.length / 2;
      const received = await exchange(
        ...before,
        sent.slice(0, cut),
        sent.slice(cut),
        responses(count + 1),
        end,
      );
      assert.deepEqual(received.slice(count), expected, how);
      assert.deepEqual(seen.slice(count), expectedRequests, how);
      if (cut >= head.length) assert.deepEqual([...parsers], [true], how);
    }
  }
});

test("the request after a late body may arrive in one piece with that body's end", async () => {
  let begun = 0;
  await using wire = await Wire.to((request) => (begun++, echo(request)));
  wire.write(post("input").slice(0, -3));
  await until(() => begun === 1);
  wire.write(`put${post("next")}`);
  const received = await wire.until((received) => received.endsWith("next!"));
  assert.deepEqual(received.match(/\w+!/g), ["input!", "next!"]);
});

test("the read of a late body fails if its client leaves", async () => {
  for (const read of [(request) => request.bytes(), (request) => new Response(request.body).bytes()]) {
    let reading;
    await using wire = await Wire.to((request) =>
      reading = read(request).then(() => assert.fail("it is cut"))
    );
    wire.write(post("input").slice(0, -3));
    await until(() => reading !== undefined);
    wire.socket.destroy();
    await assert.rejects(reading, /before the request's body was complete/);
  }
});

test("a refused body may arrive for a while, and no longer", async () => {
  const clock = new VirtualClock();
  await using wire = await Wire.to(() => ({ status: 401, headers: {}, body: "no!" }), { clock });
  wire.write(post("input").slice(0, -3));
  await wire.until(whole);
  wire.write(`put${post("next")}`);
  await wire.until(whole);
  await clock.advance(LINGER);
  wire.write(post("input").slice(0, -3));
  assert.match(await wire.until(whole), /connection: keep-alive/);
  await clock.advance(LINGER);
  await wire.end();
});

test("a 408 for a late body ends the connection, and no later request is served", async () => {
  let count = 0;
  await using wire = await Wire.to(() => (count++, { status: 408, headers: {}, body: "slow!" }));
  wire.write(post("input").slice(0, -3));
  assert.match(await wire.until(whole), /connection: close/);
  await wire.end();
  wire.write(`put${post("next")}`);
  await wire.host.drain(new AbortController().signal);
  assert.equal(count, 1);
});

test("an application's request passes node:http only while a tracer listens, which may start late", async () => {
  const listener = () => {};
  const tracers = [() => {
    subscribe("http.server.request.start", listener);
    return () => unsubscribe("http.server.request.start", listener);
  }, () => {
    const { emit } = Server.prototype;
    Server.prototype.emit = function (...args) {
      return emit.apply(this, args);
    };
    return () => delete Server.prototype.emit;
  }];
  for (const startTracer of tracers) {
    for (const hasApp of [true, false]) {
      const answer = (request) => ({ status: 200, headers: {}, body: `${request instanceof ShortRequest}!` });
      await using wire = await Wire.serving({ ...protocol(answer), hasApp });
      wire.write(post(""));
      assert.match(await wire.until(whole), /true!$/);
      using _ = { [Symbol.dispose]: startTracer() };
      wire.write(post(""));
      assert.ok((await wire.until(whole)).endsWith(`${!hasApp}!`));
    }
  }
});

for (const entry of ["fetch", "answer"]) {
  test(`what ${entry} enters in its async context reaches no later request of the connection`, async () => {
    const user = new AsyncLocalStorage();
    const seen = [];
    const released = Promise.withResolvers();
    await using wire = await Wire.serving({
      name: "test",
      matches: () => true,
      fetch: assert.fail,
      async [entry]() {
        seen.push(user.getStore() ?? "nobody");
        user.enterWith("ann");
        await released.promise;
        return new Response(`${seen.length}!`);
      },
    });
    wire.write(post(""));
    await until(() => seen.length === 1);
    // This request waits, and then begins in the turn of the first response.
    await new Promise((resolve) => wire.socket.write(post(""), "latin1", () => setTimeout(resolve, 20)));
    released.resolve();
    await wire.until((received) => received.endsWith("2!"));
    wire.write(post(""));
    await wire.until(whole);
    assert.deepEqual(seen, ["nobody", "nobody", "nobody"]);
  });
}

test("what a client sends behind its last request is read and not served, for a while", async () => {
  const clock = new VirtualClock();
  const released = Promise.withResolvers();
  const requests = [];
  await using wire = await Wire.to((request) => {
    requests.push(request);
    return released.promise;
  }, { clock });
  const send = (bytes) => new Promise((resolve) => wire.socket.write(new Uint8Array(bytes), resolve));
  wire.write("GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
  await until(() => requests.length === 1);
  wire.write(post("next"));
  // Another connection's round trip comes after those bytes.
  await using other = await Wire.to(echo);
  for (let round = 0; round < 3; round++) {
    other.write(post(""));
    await other.until(whole);
  }
  released.resolve({ status: 200, headers: {}, body: "last!" });
  await wire.until(whole);
  assert.ifError(await send(12_000_000));
  await clock.advance(LINGER);
  await until(async () => Boolean(await send(1)));
  assert.equal(requests.length, 1);
});

test("a second listener for the requests of node:http counts as a tracer", () => {
  const server = new Server(() => {});
  const hasTracer = watchForTracers(server);
  assert.equal(hasTracer(), false);
  server.on("request", () => {});
  assert.equal(hasTracer(), true);
});
