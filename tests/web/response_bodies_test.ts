/** The fast path, `node:http` and HTTP/2 send the same type, length and bytes for a response. */
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import process from "node:process";
import { test } from "node:test";
import { Hono } from "hono";
import { serveNet } from "../../adapters/net/net_host.ts";
import { Method, Service } from "../../mod.ts";
import type { BareAnswer } from "../../runtime/base/http/host.ts";
import { responseOf } from "../../runtime/base/http/response.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { siteDoors } from "../support/entry_points.ts";
import { rawRequest, type RawResponse, socketTo } from "../support/raw_http.ts";

const IS_BUN = process.versions.bun !== undefined;

function overHttp2(address: string, method: string): Promise<RawResponse> {
  const session = connect(`http://${address}`).on("error", () => {});
  const stream = session.request({ ":method": method, ":path": "/" });
  const headers = new Headers();
  const chunks: Buffer[] = [];
  let status = 0;
  stream.on("error", () => {}).on("data", (chunk) => chunks.push(chunk)).on("response", (fields) => {
    status = fields[":status"];
    for (const name of Object.keys(fields)) if (name[0] !== ":") headers.set(name, fields[name]);
  });
  return new Promise((resolve) =>
    stream.on("close", () => {
      resolve({ status, headers, bytes: Buffer.concat(chunks), complete: !stream.rstCode });
      session.destroy();
    })
  );
}

const WRITERS = {
  "the fast path": (address: string, method: string) => rawRequest(address, `${method} /`),
  "node:http": (address: string, method: string) =>
    rawRequest(address, `${method} /`, { headers: { connection: "close" } }),
  "HTTP/2": overHttp2,
};

/** Starts a host with one answer. `errors` has the messages that the host has reported. */
async function serving(answer: () => Partial<BareAnswer>, { asResponse = false } = {}) {
  const errors: string[] = [];
  const host = await serveNet({ report: (_, error) => errors.push(error.message) });
  const whole = () => ({ status: 200, headers: {}, body: null, ...answer() });
  const fetch = () => responseOf(whole());
  host.mount({ name: "test", matches: () => true, fetch, ...!asResponse && { answer: whole } });
  return { address: host.addresses[0], errors, [Symbol.asyncDispose]: () => host[Symbol.asyncDispose]() };
}

/** Returns a stream of which each piece arrives in a later turn of the event loop. An error fails it. */
function slowly(pieces: unknown[], cancel?: () => void): ReadableStream {
  return new ReadableStream({
    async pull(controller) {
      await new Promise((resolve) => setImmediate(resolve));
      const piece = pieces.shift();
      if (piece === undefined) controller.close();
      else if (piece instanceof Error) controller.error(piece);
      else controller.enqueue(piece);
    },
    cancel,
  }, { highWaterMark: 0 });
}

function atOnce(...pieces: unknown[]): ReadableStream {
  return new ReadableStream({
    start(controller) {
      for (const piece of pieces) controller.enqueue(piece);
      controller.close();
    },
  });
}

const sized = (length: number | string) => ({ "content-length": String(length) });

/** Each answer, with the body and the length that the client gets. */
const WHOLE: Record<string, [() => Partial<BareAnswer>, string, number | null]> = {
  "a text with a stale length": [() => ({ headers: sized(2), body: "grüß" }), "grüß", 6],
  "bytes with a stale length": [() => ({ headers: { "Content-Length": "9" }, body: utf8("abc") }), "abc", 3],
  "a redirect with a stale length": [() => ({ status: 302, headers: sized(9) }), "", 0],
  "a whole stream with a stale length": [() => ({ headers: sized(2), body: atOnce("grüß") }), "grüß", 6],
  "an empty stream with a stale length": [() => ({ headers: sized(2), body: atOnce() }), "", 0],
  "a stream of texts": [() => ({ body: slowly(["grü", "", "ß €"]) }), "grüß €", null],
  "a stream of ready chunks": [() => ({ body: atOnce("a", "b", "c") }), "abc", null],
  "a stream of other views": [
    () => ({ body: slowly([new DataView(utf8("abc").buffer, 1, 1), new Uint16Array(utf8("de").buffer)]) }),
    "bde",
    null,
  ],
  "a range with its length": [
    () => ({ status: 206, headers: sized(6), body: slowly(["grü", utf8("ß"), ""]) }),
    "grüß",
    6,
  ],
  "a stream with the length 0": [() => ({ headers: sized(0), body: slowly(["a", "b"]) }), "ab", null],
  "a stream whose length is not just digits": [
    () => ({ headers: sized("1e1"), body: slowly(["a"]) }),
    "a",
    null,
  ],
  "a stream with a length and chunks": [
    () => ({ headers: { ...sized(1), "transfer-encoding": "chunked" }, body: slowly(["a", "b"]) }),
    "ab",
    null,
  ],
  "204 with a body": [() => ({ status: 204, body: "abc" }), "", null],
  "204 with a stale length": [() => ({ status: 204, headers: sized(3) }), "", null],
  "a text in chunks": [
    () => ({ headers: { "transfer-encoding": "chunked" }, body: "abc" }),
    "abc",
    null,
  ],
  "304 with a stream": [() => ({ status: 304, body: slowly(["abc"]) }), "", null],
};

/** Each answer, with the error that the host reports. */
const CUT: Record<string, [(cancel: () => void) => Partial<BareAnswer>, RegExp]> = {
  "is too long": [(cancel) => ({ headers: sized(3), body: slowly(["ab", "cd", "e"], cancel) }), /longer/],
  "goes on after its length": [
    (cancel) => ({ headers: sized(3), body: slowly(["ab", "c", "", "d", "e"], cancel) }),
    /longer/,
  ],
  "yields no bytes": [(cancel) => ({ body: slowly(["a", 7, "b"], cancel) }), /must yield/],
  "is too short": [() => ({ headers: sized(3), body: slowly(["a", "b"]) }), /shorter/],
  "fails after its length": [() => ({ headers: sized(1), body: slowly(["a", new Error("lost")]) }), /lost/],
};

for (const [writer, send] of Object.entries(WRITERS)) {
  for (const [what, [answer, body, length]] of Object.entries(WHOLE)) {
    test(`${writer} sends ${what}`, async () => {
      await using host = await serving(answer);
      const { complete, bytes, headers } = await send(host.address, "GET");
      assert.deepEqual(
        [complete, bytes.toString(), headers.get("content-length"), host.errors],
        [true, body, length?.toString() ?? null, []],
      );
    });
  }

  for (const [what, [answer, reason]] of Object.entries(CUT)) {
    test(`on ${writer}, the client notices a stream that ${what}`, async () => {
      let canceled = 0;
      await using host = await serving(() => answer(() => void canceled++));
      for (const round of [1, 2]) {
        assert.equal((await send(host.address, "GET")).complete, false);
        assert.match(host.errors[round - 1], reason);
        if (answer.length > 0) assert.equal(canceled, round);
      }
    });
  }

  test(`on ${writer}, a stream that fails at once gets the client an error without its headers`, async () => {
    let canceled = false;
    const start = (controller) => controller.enqueue(7);
    const body = new ReadableStream({ start, cancel: () => void (canceled = true) });
    await using host = await serving(() => ({ headers: { etag: '"a"' }, body }));
    const { status, headers } = await send(host.address, "GET");
    assert.deepEqual([status, headers.get("etag"), canceled], [500, null, true]);
  });

  test(`on ${writer}, HEAD gets the length of the body, and cancels a stream`, async () => {
    let canceled = false;
    const bodies = ["grüß", null, slowly(["a"], () => void (canceled = true))];
    await using host = await serving(() => ({ headers: sized(9), body: bodies.shift() }));
    for (const length of ["6", "9", "9"]) {
      const { bytes, headers } = await send(host.address, "HEAD");
      assert.deepEqual([bytes.length, headers.get("content-length")], [0, length]);
    }
    assert.ok(canceled);
  });

  test(`on ${writer}, a header keeps its accents beside any body`, async () => {
    const disposition = 'attachment; filename="résumé.pdf"';
    for (const asResponse of [false, true]) {
      for (const body of [() => "ab", () => utf8("ab"), () => null, () => slowly(["a", "b"])]) {
        for (const length of [{}, sized(2)]) {
          const headers = { ...length, "content-disposition": disposition, "x-name": "café" };
          await using host = await serving(() => ({ headers, body: body() }), { asResponse });
          const got = (await send(host.address, "GET")).headers;
          assert.deepEqual([got.get("content-disposition"), got.get("x-name")], [disposition, "café"]);
        }
      }
    }
  });

  test(`on ${writer}, the text of a Response has a type`, async () => {
    await using host = await serving(() => ({ body: "<script>" }), { asResponse: true });
    const { headers } = await send(host.address, "GET");
    assert.equal(headers.get("content-type")?.toLowerCase(), "text/plain;charset=utf-8");
  });

  test(`on ${writer}, a stream whose chunks are always ready leaves turns to other work`, async () => {
    let [chunks, atTurn] = [0, Infinity];
    const pull = (controller: ReadableStreamDefaultController) => {
      if (++chunks === 100) setImmediate(() => atTurn = chunks);
      if (chunks === 4_000) controller.close();
      else controller.enqueue("a".repeat(100));
    };
    await using host = await serving(() => ({ body: new ReadableStream({ pull }) }));
    assert.equal((await send(host.address, "GET")).bytes.length, 399_900);
    assert.ok(atTurn < 3_000, `${atTurn}`);
  });
}

test("a 304 keeps the length of what it stands for", async () => {
  await using host = await serving(() => ({ status: 304, headers: sized(9) }));
  assert.equal((await rawRequest(host.address, "HEAD /")).headers.get("content-length"), "9");
});

test("the head of a stream is sent before its first chunk is there", async () => {
  await using host = await serving(() => ({ body: new ReadableStream() }));
  for (const more of ["", "connection: close\r\n"]) {
    const socket = socketTo(host.address);
    socket.write(`GET / HTTP/1.1\r\nhost: x\r\n${more}\r\n`);
    assert.match(String(await once(socket, "data")), /^HTTP\/1\.1 200 /);
    socket.destroy();
  }
});

test("a client gets all declared bytes of a stream that stays open", async () => {
  await using host = await serving(() => ({
    headers: sized(3),
    body: new ReadableStream({ start: (stream) => stream.enqueue("abc") }),
  }));
  const session = connect(`http://${host.address}`).on("error", () => {});
  const sockets = ["", "connection: close\r\n"].map((more) => {
    const socket = socketTo(host.address);
    socket.write(`GET / HTTP/1.1\r\nhost: x\r\n${more}\r\n`);
    return socket;
  });
  try {
    await Promise.all([...sockets, session.request({ ":path": "/" })].map((response) => {
      let received = "";
      response.on("error", () => {}).on("data", (chunk) => received += chunk);
      return until(() => received.endsWith("abc"), { what: "the body" });
    }));
    assert.deepEqual(host.errors, []);
  } finally {
    for (const client of [...sockets, session]) client.destroy();
  }
});

test("in HTTP/1.0, where a close ends the body, a stream that fails resets the connection", async () => {
  let stream: ReadableStreamDefaultController;
  await using host = await serving(() => ({
    body: new ReadableStream({ start: (given) => stream = given }),
  }));
  let code: string | undefined;
  const socket = socketTo(host.address).on("error", (error) => code = error.code);
  socket.write("GET / HTTP/1.0\r\n\r\n");
  await once(socket, "data");
  stream.error(new Error("lost"));
  await until(() => socket.destroyed);
  assert.equal(code, "ECONNRESET");
});

@Service("shop")
class Shop {
  @Method({ http: "GET /ping" })
  ping() {}
}

test("no text of a site lacks a type, and no other type changes", async () => {
  const app = new Hono()
    .get("/text", (c) => c.text("<script>"))
    .get("/response", () => new Response("<script>"))
    .get("/bytes", () => new Response(utf8("<script>")))
    .get("/page", (c) => c.html("<p>"))
    .get("/moved", (c) => c.redirect("/page"))
    .get("/nothing", (c) => c.body(null, 204));
  const plain = "text/plain;charset=utf-8";
  const types = {
    text: plain,
    response: plain,
    // Bun does not tell whether a body was a text.
    bytes: IS_BUN ? plain : undefined,
    page: "text/html;charset=utf-8",
    moved: undefined,
    nothing: undefined,
  };
  await using site = await siteDoors([Shop], defineWeb({ app }), { native: false });
  await site.each(async (door) => {
    for (const [path, type] of Object.entries(types)) {
      const { headers } = await door.send(`GET /${path}`);
      assert.equal(headers.get("content-type")?.toLowerCase().replace(" ", ""), type, path);
    }
  });
});
