import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { testTransport } from "../../../testing/conformance/transport.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { MuonError } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import { utf8 } from "../../base/util/bytes.ts";
import type { ClientStream, IncomingCall } from "../transport.ts";
import { ownSystem } from "../../../tests/support/own_adapter.ts";
import { parseError, stringifyError } from "./errors.ts";
import type { RequestHandler, RequestTransport } from "./request_transport.ts";
import { type TransportContext, transportOverRequests } from "./requests.ts";

const NODE = { id: "echo-1", address: "echo-1", metadata: { muon: "direct" } };
const HEAD = {
  service: "echo",
  endpoint: "Echo.Echo",
  metadata: Metadata.EMPTY,
  contentType: "application/octet-stream",
  timeout: 0,
  idempotent: false,
};

/** A transport within the process. */
function direct(context: TransportContext) {
  const services = new Map<string, RequestHandler>();
  return transportOverRequests({
    name: "direct",
    async send(request, { address }) {
      const handle = services.get(address);
      if (handle === undefined) throw new MuonError("unavailable", "nobody listens", { notProcessed: true });
      return await handle(request);
    },
    listen(handle) {
      services.set("echo-1", handle);
      return { address: "echo-1", close: () => void services.delete("echo-1") };
    },
  }, context);
}

testTransport({
  name: "over requests",
  atOnce: 1_000,
  create: ({ limits }) => direct({ system: ownSystem(), limits }),
});

/** What a call with one input returns. */
async function call(
  send: RequestTransport["send"],
): Promise<{ body: Uint8Array | undefined; trailer: Metadata; stream: ClientStream | undefined }> {
  const transport = transportOverRequests({ name: "direct", send }, { system: createVirtualSystem() });
  const connection = await transport.dial(NODE);
  return await new Promise((resolve, reject) => {
    connection.unary(HEAD, utf8("hi"), {
      reply: (body, trailer, stream) => resolve({ body, trailer, stream }),
      fail: reject,
    });
  });
}

describe("a transport over requests", () => {
  test("headers and trailers of a streamed response reach the caller", async () => {
    let trailers = {};
    const { stream } = await call(() =>
      Promise.resolve({
        headers: { "x-first": "1" },
        body: (async function* () {
          yield utf8("a");
          trailers = { "x-last": "2" };
        })(),
        get trailers() {
          return trailers;
        },
      })
    );
    assert.equal((await stream!.header).get("x-first"), "1");
    assert.equal((await Array.fromAsync(stream!.messages)).length, 1);
    assert.equal((await stream!.trailer).get("x-last"), "2");
  });

  test("an error of send() is unavailable, and says whether the request was sent", async () => {
    const refused = Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED" });
    for (const [thrown, notProcessed] of [[refused, true], [new Error("reset"), false]] as const) {
      await assert.rejects(
        call(() => {
          throw thrown;
        }),
        (error) => {
          assert.ok(error instanceof MuonError);
          assert.deepEqual([error.status, error.notProcessed, error.cause], [
            "unavailable",
            notProcessed,
            thrown,
          ]);
          assert.match(error.message, /The request to echo-1 failed: .*Echo\.Echo/);
          return true;
        },
      );
    }
  });

  test("a response with broken metadata fails the call", async () => {
    const body = new Uint8Array(0);
    await assert.rejects(
      call(() => Promise.resolve({ body, trailers: { "no token": "" } })),
      /Metadata key must be an HTTP token/,
    );
  });

  test("a request whose caller is gone does not reach the service", async () => {
    const calls: IncomingCall[] = [];
    let handle!: RequestHandler;
    const transport = transportOverRequests({
      name: "direct",
      send: (request) => handle(request),
      listen: (given) => {
        handle = given;
        return { address: "x", close() {} };
      },
    }, { system: createVirtualSystem() });
    await transport.listen!((call) => void calls.push(call));
    const { metadata: _, ...head } = HEAD;
    const request = { ...head, headers: {}, body: new Uint8Array(1), signal: AbortSignal.abort() };
    await assert.rejects(handle(request), /The caller is gone/);
    await assert.rejects(
      handle({ ...request, signal: new AbortController().signal, headers: { "a b": "" } }),
      (error) => error instanceof MuonError && error.status === "invalid_argument" && error.notProcessed,
    );
    assert.equal(calls.length, 0);
  });
});

describe("parseError", () => {
  test("reads what stringifyError wrote", () => {
    const error = new MuonError("not_found", "no user 42", {
      id: "users",
      code: 4042,
      notProcessed: true,
      details: [{ type: "user", value: { id: 9_007_199_254_740_993n } }],
    });
    const read = parseError(stringifyError(error));
    assert.deepEqual(read.toJSON(), error.toJSON());
    assert.deepEqual([read.notProcessed, read.answered], [true, true]);
  });

  test("details that JSON cannot carry are left out, and the text says so", () => {
    for (const value of [new Map(), "x".repeat(300_000)]) {
      const error = new MuonError("internal", "broken", { details: [{ type: "a", value }] });
      const read = parseError(stringifyError(error));
      assert.equal(read.details, undefined);
      assert.match(read.detail, /^broken \(its details were left out: /);
    }
  });

  test("other text is an unknown error", () => {
    for (const text of ["", "no JSON", "null", "[]", '{"status":"odd"}']) {
      const { status, detail } = parseError(text);
      assert.deepEqual([status, detail], ["unknown", text]);
    }
  });
});
