import assert from "node:assert/strict";
import { test } from "node:test";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { block, frame, headers, ScriptedPeer, setting, uint32s } from "../../../tests/support/fakes/http2.ts";
import { testHead } from "../../../tests/support/worlds/muon_v1.ts";
import { ErrorCode } from "../../../runtime/base/http/http2/errors.ts";
import { Flag, Frame, MAX_STREAM_ID, Setting } from "../../../runtime/base/http/http2/frames.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { isRenewal } from "../../../runtime/base/model/renewal.ts";
import { concat, utf8 } from "../../../runtime/base/util/bytes.ts";
import { TimerWheel } from "../../../runtime/base/util/timer_wheel.ts";
import { GrpcConnection } from "./connection.ts";

const goAway = (code: number, data: string) =>
  frame(Frame.GOAWAY, 0, 0, concat([uint32s(MAX_STREAM_ID, code), utf8(data)]));

/** Opens a connection to a server that takes one call at a time. */
function open(settings = {}) {
  const peer = new ScriptedPeer();
  const { clock, platform } = peer.options();
  const { entropy } = createVirtualSystem();
  const context = { clock, platform, entropy, limits: LIMITS, wheel: new TimerWheel(clock), ...settings };
  const connection = new GrpcConnection(peer, { node: { id: "a", address: "a:1", metadata: {} }, context });
  peer.write(setting(Setting.MAX_CONCURRENT_STREAMS, 1));
  const call = (timeout = 0) => {
    const made = { error: undefined };
    made.handle = connection.unary(testHead({ timeout }), new Uint8Array(), {
      fail: (error) => made.error = error,
    });
    return made;
  };
  return { peer, connection, call };
}

for (const [data, moves] of [["max_age", true], ["", false]] as const) {
  test(`after muon's GOAWAY with "${data}", a waiting call ${moves ? "moves" : "fails"}`, () => {
    const { peer, call } = open();
    peer.write(setting(Setting.MUON, 2));
    const [sent, waiting] = [call(), call()];
    peer.write(goAway(ErrorCode.NO_ERROR, data));
    assert.deepEqual([sent.error, isRenewal(waiting.error)], [undefined, moves]);
  });
}

test("only sent calls that time out make a connection silent, and its waiting calls then move", async () => {
  const { peer, connection, call } = open();
  const blocking = call();
  for (let made = 0; made < 3; made++) call(1_000);
  await peer.clock.advance(1_000);
  blocking.handle.cancel(new MuonError("canceled", "no longer needed"));
  const calls = [call(1_000), call(2_000), call(3_000), call()];
  for (let second = 0; second < 3; second++) {
    assert.equal(connection.accepting, true);
    await peer.clock.advance(1_000);
    peer.write();
  }
  assert.deepEqual([connection.accepting, isRenewal(calls[3].error)], [false, true]);
});

test("a server that refuses the pings gets them half as often on the next connection", async () => {
  const settings = { connectionTimes: { keepaliveTime: 20_000 }, slowerPings: new Map() };
  for (const time of [20_000, 40_000, 80_000]) {
    const { peer, call } = open(settings);
    call();
    await peer.clock.advance(time);
    assert.equal(peer.of(Frame.PING).length, 0);
    await peer.clock.advance(5_000);
    assert.equal(peer.of(Frame.PING).length, 1);
    peer.write(goAway(ErrorCode.ENHANCE_YOUR_CALM, "too_many_pings"));
  }
});

test("a trailer of 300 kB fails only its call, but one without an end closes the connection", () => {
  const { peer, connection, call } = open();
  const send = (id, bytes, flags) => {
    for (let at = 0; at < bytes.length; at += 16_384) {
      const last = at + 16_384 >= bytes.length ? flags : 0;
      const part = bytes.subarray(at, at + 16_384);
      peer.write(
        at === 0
          ? frame(Frame.HEADERS, Flag.END_STREAM | last, id, part)
          : frame(Frame.CONTINUATION, last, id, part),
      );
    }
  };
  const first = call();
  peer.write(headers(1, { ":status": "200", "content-type": "application/grpc" }));
  send(1, block({ "grpc-status": "10", "grpc-message": "x".repeat(300_000) }), Flag.END_HEADERS);
  assert.deepEqual([first.error.status, connection.accepting, peer.goAways], [
    "resource_exhausted",
    true,
    [],
  ]);
  call();
  send(3, new Uint8Array(5_000_000), 0);
  assert.deepEqual(peer.goAways, [[0, ErrorCode.ENHANCE_YOUR_CALM]]);
});
