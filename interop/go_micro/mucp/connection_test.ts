// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { describe, test } from "node:test";
import { concat, looseText, utf8 } from "../../../runtime/base/util/bytes.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import type { Node } from "../../../runtime/base/model/record/record.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import type {
  CallHandle,
  Connection,
  ReplySink,
  RequestHeader,
  Transport,
} from "../../../runtime/transport/transport.ts";
import { createMucpTransport } from "./mucp.ts";

const entropy = { fill: <T extends Uint8Array>(bytes: T) => bytes.fill(7) };
const NODE = { id: "g-1", address: "127.0.0.1:9191", metadata: { protocol: "mucp", server: "mucp" } };

/** As a registry has a node of 2016. */
const FIRST: Node = { ...NODE, metadata: { transport: "http", server: "rpc" } };

type Answer = (request: Request) => Response | Promise<Response>;

interface Called {
  readonly transport: Transport;
  readonly connection: Connection;
  readonly clock: VirtualClock;
  readonly requests: {
    readonly url: string;
    readonly headers: Record<string, string>;
    readonly body: string;
    readonly bytes: Uint8Array;
  }[];
}

async function calling(
  answer: Answer,
  { node = NODE, ...limits }: { maxMessage?: number; node?: Node } = {},
): Promise<Called> {
  const clock = new VirtualClock();
  const requests: Called["requests"] = [];
  const transport = createMucpTransport({
    system: { clock, entropy },
    limits,
    fetch: async (input, init) => {
      const request = new Request(input as string, init);
      const headers = Object.fromEntries(request.headers);
      const bytes = new Uint8Array(await request.arrayBuffer());
      requests.push({ url: request.url, headers, body: looseText(bytes), bytes });
      return await new Promise<Response>((resolve, reject) => {
        init!.signal!.addEventListener("abort", () => reject(init!.signal!.reason));
        Promise.resolve(answer(request)).then(resolve, reject);
      });
    },
  });
  return { transport, connection: await transport.dial(node), clock, requests };
}

function head(from: Partial<RequestHeader> = {}): RequestHeader {
  return {
    service: "greeter",
    endpoint: "Greeter.Hello",
    metadata: Metadata.EMPTY,
    contentType: "application/json",
    timeout: 5_000,
    idempotent: false,
    ...from,
  };
}

function unary(
  connection: Connection,
  from: Partial<RequestHeader> = {},
  body: string | Uint8Array = "{}",
): {
  readonly handle: CallHandle;
  readonly answer: Promise<{ readonly body: string; readonly trailer: Metadata }>;
} {
  const { promise, resolve, reject } = Promise.withResolvers<{ body: string; trailer: Metadata }>();
  promise.catch(() => {});
  let returned = false;
  const sink: ReplySink = {
    reply(answer, trailer, stream) {
      assert.equal(returned, true);
      assert.equal(stream, undefined);
      resolve({ body: new TextDecoder().decode(answer), trailer });
    },
    fail(error) {
      assert.equal(returned, true, "a sink is not called before unary() has returned");
      reject(error);
    },
  };
  const bytes = typeof body === "string" ? utf8(body) : body.slice();
  const handle = connection.unary(head(from), bytes, sink);
  bytes.fill(0);
  returned = true;
  return { handle, answer: promise };
}

async function failure(answer: Promise<unknown>): Promise<MuonError> {
  const error = await answer.then(() => undefined, (error) => error);
  assert.ok(error instanceof MuonError, String(error));
  return error;
}

const ok = (body = "{}", headers: Record<string, string> = {}) =>
  new Response(body, { headers: { "content-type": "application/json", ...headers } });
const failing = (said: string) => new Response(null, { headers: { "micro-error": said } });

describe("the mucp client", () => {
  test("the mucp transport reaches Go Micro nodes that accept calls over HTTP", async () => {
    const { transport } = await calling(() => ok());
    const speaks = (metadata: Record<string, string>) => transport.speaks({ ...NODE, metadata });
    assert.ok(speaks({ protocol: "mucp" }));
    assert.ok(speaks({ protocol: "mucp", transport: "http" }));
    assert.ok(!speaks({ protocol: "mucp", transport: "nats" }));
    assert.ok(!speaks({ protocol: "grpc", transport: "grpc" }));
    assert.ok(speaks({}), "the first generation");
    assert.ok(speaks({ transport: "http", server: "rpc", registry: "mdns", broker: "http" }));
    assert.ok(speaks({ protocol: "" }));
    assert.ok(!speaks({ transport: "rabbitmq", server: "rpc" }));
    assert.ok(speaks({ protocol: "mucp", muon: "muon.v1,mucp" }));
    assert.ok(!speaks({ muon: "muon.v1" }));
  });

  test("a mucp call has the headers of Go Micro's client, and its own stream id", async () => {
    const { connection, requests } = await calling(() =>
      ok('{"msg":"x"}\n', { "trailer-x-served": "grÃ¼n", foo: "echo" })
    );
    assert.equal(connection.contentType, "application/json");
    const first = unary(connection, { metadata: Metadata.from({ "x-note": "grüß" }) }, '{"name":"bob"}');
    assert.equal(connection.inflight, 1);
    const { body, trailer } = await first.answer;
    assert.equal(body, '{"msg":"x"}\n');
    assert.deepEqual(Object.fromEntries(trailer), { "x-served": "grün" });
    await unary(connection, { timeout: 0 }).answer;
    assert.equal(connection.inflight, 0);
    const [one, two] = requests;
    assert.equal(one!.url, "http://127.0.0.1:9191/");
    assert.equal(one!.body, '{"name":"bob"}');
    const { "micro-stream": stream, ...rest } = one!.headers;
    assert.deepEqual(rest, {
      accept: "application/json",
      "content-type": "application/json",
      "micro-endpoint": "Greeter.Hello",
      "micro-id": "0",
      "micro-method": "Greeter.Hello",
      "micro-service": "greeter",
      timeout: "5000000000",
      "x-note": "grÃ¼Ã\u009f",
    });
    assert.notEqual(stream, "0");
    assert.notEqual(two!.headers["micro-stream"], stream);
    assert.deepEqual([two!.headers["micro-id"], two!.headers.timeout], ["1", undefined]);
    const secure = await (await calling(() => ok())).transport.dial({
      ...NODE,
      metadata: { secure: "true" },
    });
    await secure[Symbol.asyncDispose]();
  });

  test("the mucp client reads errors in every form", async () => {
    const said: [string, Partial<MuonError>][] = [
      ['{"id":"a","code":404,"detail":"grÃ¼n","status":"Not Found"}', {
        status: "not_found",
        id: "a",
        detail: "grün",
      }],
      ['{"id":"x","detail":"d"}', { status: "internal", code: 500, id: "x", detail: "d" }],
      ['{"code":418,"detail":"d"}', { status: "internal", code: 418, id: "greeter" }],
      ['{"id":"b","code":4001,"detail":"d","status":"failed_precondition"}', {
        status: "failed_precondition",
        code: 4001,
      }],
      ['{"id":"b","code":409,"detail":"","status":"aborted"}', { status: "aborted", id: "b", detail: "" }],
      ['{"id":"b","code":404,"detail":"","status":"Not Found"}', {
        status: "not_found",
        detail: '{"id":"b","code":404,"detail":"","status":"Not Found"}',
      }],
      ['{"errors":[{"code":403,"detail":"a"},{"detail":"b"}]}', {
        status: "permission_denied",
        detail: "a; b",
      }],
      ["boom", { status: "internal", detail: "boom", notProcessed: false }],
      ['"boom"', { detail: '"boom"' }],
      ["{boom", { detail: "{boom" }],
      ["{}", { detail: "{}" }],
      ["rpc: can't find service Nope", { status: "unimplemented", code: 404, notProcessed: true }],
      ["rpc: can't find method Nope", { status: "unimplemented", code: 404, notProcessed: true }],
      ["rpc: service/endpoint request ill-formed: Hello", {
        status: "unimplemented",
        code: 404,
        notProcessed: true,
      }],
      ["EOS", { status: "unimplemented" }],
      [
        '{"id":"muon.server","code":404,"detail":"not served here","status":"unimplemented"}',
        { status: "unimplemented", code: 404, notProcessed: true },
      ],
      [
        '{"id":"muon.server","code":429,"detail":"full","status":"resource_exhausted"}',
        { status: "resource_exhausted", notProcessed: true },
      ],
    ];
    for (const [text, expected] of said) {
      const { connection } = await calling(() => failing(text));
      const error = await failure(unary(connection).answer);
      for (const [key, value] of Object.entries(expected)) {
        assert.equal(error[key as keyof MuonError], value, text);
      }
      assert.equal(error.where.endpoint, "Greeter.Hello");
    }
    const details = await calling(() =>
      failing('{"id":"a","code":400,"detail":"d","details":[{"type":"t","value":1},7]}')
    );
    assert.deepEqual((await failure(unary(details.connection).answer)).details, [{ type: "t", value: 1 }]);
  });

  test("a response that is not mucp fails the call", async () => {
    const answers: [Answer, Partial<MuonError>][] = [
      [() => new Response("unsupported Content-Type: x", { headers: { "content-type": "text/plain" } }), {
        status: "invalid_argument",
        detail: "unsupported Content-Type: x",
        notProcessed: true,
      }],
      [() => new Response("no such page", { status: 404 }), { status: "unimplemented" }],
      [() => new Response("oops", { status: 500 }), { status: "unavailable", notProcessed: false }],
      [() => new Response(null, { status: 302, headers: { location: "/x" } }), { status: "unavailable" }],
      [
        () => new Response('{"id":"muon.host","code":503,"detail":"stops"}', { status: 503 }),
        { status: "unavailable", detail: "stops", notProcessed: true },
      ],
      [() => new Response("busy", { status: 503 }), { status: "unavailable", notProcessed: false }],
      [() => new Response(null, { status: 431 }), {
        status: "resource_exhausted",
        notProcessed: true,
        detail:
          "the server responded with HTTP 431: the request's headers, in which metadata travels, are more than its " +
          "server reads: call with less metadata, or raise that server's limit",
      }],
      [() => ok("{}", { "x-micro-endpoint": "Greeter.Hello" }), { status: "unimplemented" }],
      [() => ok("x".repeat(101)), { status: "resource_exhausted" }],
      [() => ok("x".repeat(101), { "content-length": "101" }), { status: "resource_exhausted" }],
      [() => Promise.reject(new TypeError("fetch failed", { cause: new Error("other side closed") })), {
        status: "unavailable",
        notProcessed: false,
        detail: "the connection broke: other side closed",
      }],
    ];
    for (const [answer, expected] of answers) {
      const { connection } = await calling(answer, { maxMessage: 100 });
      const error = await failure(unary(connection).answer);
      for (const [key, value] of Object.entries(expected)) {
        assert.equal(error[key as keyof MuonError], value, error.message);
      }
      assert.equal(connection.inflight, 0);
      assert.equal(connection.accepting, true);
    }
  });

  test("calls to Go Micro's first generation are JSON-RPC, and only the body names the endpoint", async () => {
    const { connection, requests } = await calling(
      () => ok('{"id":0,"result":{"msg":"ß"},"error":null}\n', { "micro-stream": "echo" }),
      { node: FIRST },
    );
    assert.equal(connection.contentType, "application/json");
    const metadata = Metadata.from({ "x-note": "1" });
    const { body } = await unary(connection, { metadata }, '{"name":"<ß>"}').answer;
    assert.equal(body, '{"msg":"ß"}');
    await unary(connection, { timeout: 0 }, "").answer;
    const [one, two] = requests;
    assert.equal(one!.url, "http://127.0.0.1:9191/");
    assert.equal(one!.body, '{"method":"Greeter.Hello","params":[{"name":"<ß>"}],"id":0}\n');
    const { "micro-stream": stream, ...rest } = one!.headers;
    assert.deepEqual(rest, {
      accept: "application/json-rpc",
      "content-type": "application/json-rpc",
      timeout: "5000000000",
      "x-note": "1",
    });
    assert.equal(two!.body, '{"method":"Greeter.Hello","params":[{}],"id":1}\n');
    assert.notEqual(two!.headers["micro-stream"], stream);
    assert.equal(two!.headers.timeout, undefined);
  });

  test("calls with bytes to Go Micro's first generation are proto-rpc", async () => {
    const hex = (text: string) => Uint8Array.from(text.match(/../g)!, (byte) => parseInt(byte, 16));
    const name = "0a0d477265657465722e48656c6c6f";
    const answer = hex(`0000000f${name}000000020801`);
    for (const contentType of ["application/octet-stream", "application/protobuf"]) {
      const { connection, requests } = await calling(() => new Response(answer), { node: FIRST });
      const { answer: answered } = unary(connection, { contentType }, hex("0a01611005"));
      assert.equal((await answered).body, "\b\x01");
      assert.deepEqual(requests[0]!.bytes, concat([hex(`0000000f${name}`), hex("000000050a01611005")]));
      assert.equal(requests[0]!.headers["content-type"], "application/proto-rpc");
      assert.equal(requests[0]!.headers["micro-endpoint"], undefined);
    }
  });

  test("errors of Go Micro's first generation are read from headers and bodies", async () => {
    const said = (error: string, result = "{}") => () => ok(`{"id":0,"result":${result},"error":${error}}`);
    const missing = '{"id":"a","code":404,"detail":"grün","status":"Not Found"}';
    const answers: [Answer, Partial<MuonError>][] = [
      [said(JSON.stringify(missing)), { status: "not_found", id: "a", detail: "grün" }],
      [said('"boom"', "null"), { status: "internal", detail: "boom", id: "greeter" }],
      [said('""'), { status: "internal", detail: "unspecified error" }],
      [said('"rpc: can\'t find service Greeter.Nope"'), { status: "unimplemented", notProcessed: true }],
      [said('"EOS"'), { status: "unimplemented" }],
      [() => failing("boom"), { detail: "boom" }],
      [() => failing("EOS"), { status: "unimplemented" }],
      [
        () => new Response("Unsupported Content-Type: x", { headers: { "content-type": "text/plain" } }),
        { status: "invalid_argument", notProcessed: true },
      ],
    ];
    for (const [answer, expected] of answers) {
      const { connection } = await calling(answer, { node: FIRST });
      const error = await failure(unary(connection).answer);
      for (const [key, value] of Object.entries(expected)) {
        assert.equal(error[key as keyof MuonError], value, error.message);
      }
      assert.equal(error.where.endpoint, "Greeter.Hello");
      assert.equal(connection.inflight, 0);
    }
    const unreadable: [string, string, RegExp][] = [
      ["application/json", '{"error":7}', /as JSON-RPC 1\.0, .*"error" is no string/],
      ["application/json", "7", /as JSON-RPC 1\.0, .*it is not an object/],
      ["application/json", "{", /as JSON-RPC 1\.0, .*JSON/],
      ["application/octet-stream", "abc", /as proto-rpc: it has 3 bytes/],
    ];
    for (const [contentType, body, expected] of unreadable) {
      const { connection } = await calling(() => ok(body), { node: FIRST });
      const error = await failure(unary(connection, { contentType }).answer);
      assert.deepEqual([error.status, error.notProcessed], ["internal", false]);
      assert.match(error.detail, expected);
    }
    const cbor = await calling(() => ok(), { node: FIRST });
    const refused = await failure(unary(cbor.connection, { contentType: "application/cbor" }).answer);
    assert.deepEqual([refused.status, refused.notProcessed], ["invalid_argument", true]);
    assert.match(refused.detail, /does not read application\/cbor: call it with application\/json/);
    assert.equal(cbor.requests.length, 0);
  });

  test("streams and reserved metadata keys are rejected before anything is sent", async () => {
    const { connection, requests } = await calling(() => ok());
    for (const key of ["host", "timeout", "micro-endpoint", "x-micro-id", "content-type", "origin"]) {
      const error = await failure(unary(connection, { metadata: Metadata.from({ [key]: "x" }) }).answer);
      assert.deepEqual([error.status, error.notProcessed], ["invalid_argument", true]);
      assert.match(error.detail, new RegExp(key));
    }
    const stream = await failure(unary(connection, { kind: "bidi" }).answer);
    assert.deepEqual([stream.status, stream.notProcessed], ["unimplemented", true]);
    const exchange = connection.open(head());
    assert.equal((await failure(exchange.send(utf8("1"))!)).status, "unimplemented");
    assert.equal((await failure(exchange.messages[Symbol.asyncIterator]().next())).status, "unimplemented");
    for (const promise of [exchange.header, exchange.trailer, exchange.streaming]) {
      assert.equal((await failure(promise)).status, "unimplemented");
    }
    exchange.end();
    exchange.cancel();
    assert.equal(requests.length, 0);
  });

  test("a mucp call ends at its deadline, when it is canceled, and when the connection closes", async () => {
    const { connection, clock } = await calling(() => new Promise(() => {}));
    const late = unary(connection, { timeout: 100 });
    await clock.advance(110);
    assert.equal((await failure(late.answer)).status, "deadline_exceeded");
    const canceled = unary(connection);
    canceled.handle.cancel(new MuonError("canceled", "enough"));
    canceled.handle.cancel(new MuonError("canceled", "twice"));
    assert.equal((await failure(canceled.answer)).detail, "enough");
    assert.equal(connection.inflight, 0);
    const closed = unary(connection);
    await connection[Symbol.asyncDispose]();
    await connection[Symbol.asyncDispose]();
    const error = await failure(closed.answer);
    assert.deepEqual([error.status, error.notProcessed], ["unavailable", false]);
    assert.equal(await connection.closed, undefined);
    const after = await failure(unary(connection).answer);
    assert.deepEqual([after.status, after.notProcessed], ["unavailable", true]);
    assert.equal((await failure(connection.open(head()).trailer)).notProcessed, true);
  });

  test("a draining mucp connection takes no new calls, and closes after the last one", async () => {
    const { promise, resolve } = Promise.withResolvers<Response>();
    const { connection } = await calling(() => promise);
    const call = unary(connection);
    await connection.drain(AbortSignal.abort());
    const drained = connection.drain();
    assert.equal(connection.accepting, false);
    assert.equal((await failure(unary(connection).answer)).notProcessed, true);
    resolve(ok("[]"));
    assert.equal((await call.answer).body, "[]");
    await drained;
    assert.equal(await connection.closed, undefined);
  });

  test("after a refused connection, mucp calls fail as not processed", async () => {
    const transport = createMucpTransport({ system: { clock: new VirtualClock(), entropy } });
    // By this runtime's own fetch, to a port that was somebody's just now.
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = server.address() as AddressInfo;
    await new Promise((resolve) => server.close(resolve));
    const connection = await transport.dial({ ...NODE, address: `127.0.0.1:${port}` });
    const error = await failure(unary(connection).answer);
    assert.deepEqual([error.status, error.notProcessed], ["unavailable", true]);
    assert.match(error.detail, /^cannot connect: /);
    assert.equal(connection.accepting, false);
    assert.equal(await connection.closed, error);
    await assert.rejects(transport.dial(NODE, { signal: AbortSignal.abort(new Error("stop")) }), /stop/);
  });
});
