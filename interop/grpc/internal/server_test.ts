/** How the server treats clients of other libraries, frame by frame. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { frame, headers, REQUEST, ScriptedPeer, uint32s } from "../../../tests/support/fakes/http2.ts";
import { ErrorCode } from "../../../runtime/base/http/http2/errors.ts";
import { Flag, Frame, PREFACE } from "../../../runtime/base/http/http2/frames.ts";
import { HpackDecoder } from "../../../runtime/base/http/http2/hpack.ts";
import { Http2Server } from "../../../runtime/base/http/http2/server.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { ProtocolRouter } from "../../../runtime/base/http/protocol_router.ts";
import { TimerWheel } from "../../../runtime/base/util/timer_wheel.ts";
import type { IncomingCall } from "../../../runtime/transport/transport.ts";
import { GrpcServer } from "./server.ts";

const MESSAGE = [0, 0, 0, 0, 1, 7];

function serve({ leaving = false } = {}) {
  const peer = new ScriptedPeer();
  const { clock, platform } = peer.options();
  const calls: IncomingCall[] = [];
  const accept = Object.assign((call: IncomingCall) => calls.push(call), { takesStream: () => false });
  const context = {
    ...createVirtualSystem(),
    clock,
    limits: LIMITS,
    wheel: new TimerWheel(clock),
    tls: undefined,
  };
  const server = new GrpcServer(context, accept);
  const mounts = new ProtocolRouter({});
  mounts.mount({
    name: "grpc",
    matches: () => true,
    fetch: () => assert.fail(),
    stream: (one, from) => void server.serve(one, from),
  });
  const http2 = new Http2Server({
    clock,
    platform,
    mounts,
    limits: LIMITS,
    secure: false,
    draining: () => false,
    report: (_, error) => assert.ifError(error),
  });
  if (leaving) void http2.goAway();
  http2.accept(peer, { address: "client" });
  peer.write(PREFACE, frame(Frame.SETTINGS, 0, 0));
  return {
    peer,
    server,
    calls,
    call(fields: Record<string, string> = {}, body = MESSAGE, id = 1) {
      const head = headers(id, { ...REQUEST, "content-type": "application/grpc", ...fields });
      peer.write(head, frame(Frame.DATA, Flag.END_STREAM, id, Uint8Array.from(body)));
    },
    /** All headers and trailers of the response. */
    response() {
      const decoder = new HpackDecoder(1e5);
      const fields = peer.of(Frame.HEADERS).flatMap(({ payload }) =>
        decoder.decode(payload, 0, payload.length)!
      );
      return fields.map(({ name, value }) => `${name}: ${value}`).join("; ");
    },
  };
}

test("an invalid request gets an error that says why, and no handler runs", () => {
  const cases: [Record<string, string>, number[], RegExp][] = [
    [{ ":method": "PUT" }, MESSAGE, /:status: 405/],
    [{ "grpc-timeout": "soon" }, MESSAGE, /grpc-status: 3;.*"soon"/],
    [{ "grpc-encoding": "zstd" }, MESSAGE, /grpc-accept-encoding: gzip; grpc-status: 12;.*"zstd"/],
    [{ much: "ü".repeat(9_000) }, MESSAGE, /grpc-status: 8;.*maxMetadata/],
    [{}, [0, 255, 255, 255, 255], /grpc-status: 8;.*4294967295 bytes/],
    [{}, [], /grpc-status: 12;.*sent none/],
    [{}, [...MESSAGE, ...MESSAGE], /grpc-status: 12;.*sent several/],
    [{}, MESSAGE.slice(0, -1), /grpc-status: 13;.*ends within a message/],
    [{}, MESSAGE.with(0, 1), /grpc-status: 13;.*no grpc-encoding/],
    [{}, MESSAGE.with(0, 128), /grpc-status: 13;.*unknown flag/],
  ];
  for (const [fields, body, expected] of cases) {
    const { call, calls, response } = serve();
    call(fields, body);
    assert.match(response(), expected);
    assert.equal(calls.length, 0);
  }
});

test("grpc-timeout limits a whole stream", async () => {
  const { peer, call, calls, response } = serve();
  call({ "grpc-timeout": "2S" });
  await calls[0]!.send(Uint8Array.of(1));
  await peer.clock.advance(2_000);
  assert.match(response(), /grpc-status: 4;/);
  assert.equal(calls[0]!.signal.reason.status, "deadline_exceeded");
});

/** Makes 3,000 calls at a time, and resets their streams after `ms`. */
function serveCanceledCalls() {
  const served = serve();
  const { peer, call } = served;
  let nextId = 1;
  const start = (fields: Record<string, string>) => (call(fields, MESSAGE, nextId), (nextId += 2) - 2);
  const cancelWave = async (ms: number, fields: Record<string, string> = {}) => {
    const ids = Array.from({ length: 3_000 }, () => start(fields));
    await peer.clock.advance(ms);
    peer.write(...ids.map((id) => frame(Frame.RST_STREAM, 0, id, uint32s(ErrorCode.CANCEL))));
  };
  return { ...served, start, cancelWave };
}

for (const fields of [{}, { "grpc-timeout": "50m" }] as Record<string, string>[]) {
  test(`many timeouts close no connection and refuse no call, with ${JSON.stringify(fields)}`, async () => {
    const { peer, calls, cancelWave } = serveCanceledCalls();
    for (let wave = 0; wave < 4; wave++) {
      await cancelWave(100, fields);
      assert.equal(calls.length, 3_000);
      for (const call of calls.splice(0)) {
        if (wave === 0) call.reply(Uint8Array.of(1));
        else if (wave === 1) call.end();
        else call.fail(new MuonError("canceled", "too late"));
      }
    }
    assert.deepEqual([peer.goAways, peer.state], [[], "open"]);
  });
}

test("handlers that outlive their calls pile up only slowly, and only their method is refused", async () => {
  const { peer, calls, start, cancelWave, response } = serveCanceledCalls();
  for (let wave = 0; wave < 4; wave++) await cancelWave(100);
  assert.equal(calls.splice(0).length, 6_000);
  assert.match(response(), /grpc-status: 8;.*still run/);
  start({ ":path": "/shop.Shop/Other" });
  assert.equal(calls.length, 1);
  await peer.clock.advance(1_000);
  start({});
  assert.deepEqual([calls.length, peer.goAways], [2, []]);
});

test("a flood of calls that are reset at once ends the connection", async () => {
  const { peer, cancelWave } = serveCanceledCalls();
  for (let wave = 0; wave < 2; wave++) await cancelWave(0);
  assert.equal(peer.goAways[0]?.[1], ErrorCode.ENHANCE_YOUR_CALM);
});

test("a flood of resets that leaves the handlers of many methods running ends the connection", async () => {
  const { peer, cancelWave } = serveCanceledCalls();
  for (let wave = 0; wave < 6; wave++) await cancelWave(10, { ":path": `/shop.Shop/Method${wave}` });
  assert.equal(peer.goAways[0]?.[1], ErrorCode.ENHANCE_YOUR_CALM);
});

test("a drain refuses new calls, and at its signal ends open streams with unavailable", async () => {
  const { peer, server, call, calls, response } = serve();
  call();
  calls[0]!.begin!();
  await server.drain(AbortSignal.abort());
  call({}, MESSAGE, 3);
  assert.match(response(), /grpc-status: 14;/);
  assert.deepEqual(peer.resets, [[3, ErrorCode.REFUSED_STREAM]]);
});

test("after GOAWAY, a new connection gets no settings unless it sends a request", async () => {
  const [waits, sends] = [serve({ leaving: true }), serve({ leaving: true })];
  sends.call();
  for (const { peer } of [waits, sends]) await peer.clock.advance(500);
  assert.deepEqual([waits.peer.sent, waits.peer.state], [[], "terminated"]);
  assert.deepEqual([sends.calls.length, sends.peer.goAways.length, sends.peer.state], [1, 1, "open"]);
});
