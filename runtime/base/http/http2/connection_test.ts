import assert from "node:assert/strict";
import { test } from "node:test";
import {
  frame,
  headers,
  REQUEST,
  ScriptedPeer,
  setting,
  uint32s,
} from "../../../../tests/support/fakes/http2.ts";
import type { HttpStream } from "../host.ts";
import { STALL_TIMEOUT } from "../../util/backlog.ts";
import { concat, text, utf8 } from "../../util/bytes.ts";
import { ClientConnection } from "./client_connection.ts";
import { ErrorCode } from "./errors.ts";
import { Http2Exchange } from "./exchange.ts";
import { Flag, Frame, MAX_STREAM_ID, PREFACE, readUint32, Setting } from "./frames.ts";
import type { Http2Limits } from "./limits.ts";
import { ServerConnection } from "./server_connection.ts";
import type { Http2Stream } from "./stream.ts";

const { ENHANCE_YOUR_CALM, REFUSED_STREAM, CANCEL } = ErrorCode;
const OK = [{ name: ":status", value: "200" }];
const PING = frame(Frame.PING, 0, 0, uint32s(0, 0));
const data = (id: number, size: number) => frame(Frame.DATA, 0, id, new Uint8Array(size));
const update = (id: number, size: number) => frame(Frame.WINDOW_UPDATE, 0, id, uint32s(size));
const reset = (id: number) => frame(Frame.RST_STREAM, 0, id, uint32s(CANCEL));

function server(limits: Partial<Http2Limits> = {}) {
  const peer = new ScriptedPeer();
  const streams: Http2Stream[] = [];
  const connection = new ServerConnection(peer, {
    ...peer.options(limits),
    serve: (one) => streams.push(one),
    closed() {},
  });
  peer.write(PREFACE, frame(Frame.SETTINGS, 0, 0));
  const updates = () =>
    peer.of(Frame.WINDOW_UPDATE).slice(1).map(({ id, payload }) => [id, readUint32(payload, 0)]);
  return { peer, streams, connection, updates };
}

function abortsOf(stream: HttpStream): (number | string)[] {
  const aborts: (number | string)[] = [];
  stream.events = { readable() {}, writable() {}, aborted: (code, reason) => aborts.push(code ?? reason) };
  return aborts;
}

test("frames may arrive byte by byte", () => {
  const { peer, streams } = server();
  const padded = frame(Frame.DATA, Flag.PADDED, 1, utf8("\x02hel\0\0"));
  const all = concat([
    headers(1),
    padded,
    frame(Frame.DATA, 0, 1, utf8("lo")),
    frame(Frame.DATA, Flag.END_STREAM, 1),
  ]);
  for (const byte of all) peer.write(Uint8Array.of(byte));
  assert.deepEqual([text(streams[0]!.read(streams[0]!.available)), streams[0]!.ended], ["hello", true]);
});

const FLOODS: Readonly<Record<string, (id: number) => Uint8Array[]>> = {
  "streams that the client resets": (id) => [headers(id), reset(id)],
  "streams that the server must reset": (id) => [headers(id), update(id, 0x7fff_ffff)],
  "streams above the limit": (id) => [headers(id)],
  "pings": () => [PING],
  "settings": () => [setting(Setting.INITIAL_WINDOW_SIZE, 1)],
  "empty DATA frames": () => [data(1, 0)],
  "priorities": () => [frame(Frame.PRIORITY, 0, 1, new Uint8Array(5))],
  "empty CONTINUATION frames": (id) => [frame(id === 3 ? Frame.HEADERS : Frame.CONTINUATION, 0, 3)],
  "full CONTINUATION frames": (
    id,
  ) => [frame(id === 3 ? Frame.HEADERS : Frame.CONTINUATION, 0, 3, new Uint8Array(16_384))],
};
for (const [name, frames] of Object.entries(FLOODS)) {
  test(`a flood of ${name} ends the connection with ENHANCE_YOUR_CALM`, () => {
    const { peer, streams } = server({ maxStreams: 2 });
    peer.write(headers(1));
    for (let id = 3; id < 2_100 && peer.state === "open"; id += 2) peer.write(...frames(id));
    assert.deepEqual([peer.goAways[0]?.[1], peer.state], [ENHANCE_YOUR_CALM, "closed"]);
    assert.ok(streams.length <= 2 && streams[0]!.closed);
  });
}

test("a client may cancel all of its streams, again and again", async () => {
  const { peer } = server({ maxStreams: 1_500 });
  for (const first of [1, 3_001]) {
    const ids = Array.from({ length: 1_500 }, (_, n) => first + 2 * n);
    peer.write(...ids.map((id) => headers(id)));
    peer.write(...ids.map(reset));
    await peer.clock.advance(1_500);
  }
  assert.deepEqual([peer.goAways, peer.resets], [[], []]);
});

test("a slow reader holds at most its window, and reading opens the window again", () => {
  const { peer, streams, updates } = server({ window: 100 });
  peer.write(headers(1), data(1, 100));
  assert.deepEqual(updates(), []);
  streams[0]!.read(60);
  assert.deepEqual(updates(), [[1, 60]]);
  peer.write(data(1, 60), data(1, 1));
  assert.deepEqual([streams[0]!.available, peer.resets], [100, [[1, ErrorCode.FLOW_CONTROL_ERROR]]]);
});

test("a message that fits the window, but not the rest of it, can arrive", () => {
  const { peer, streams, updates } = server({ window: 100 });
  peer.write(headers(1), data(1, 100));
  streams[0]!.read(10);
  streams[0]!.want(95);
  assert.deepEqual(updates(), [[1, 10]]);
});

test("messages above the window take turns, so that each can finish", () => {
  const { peer, streams, updates } = server({ window: 100, maxPartial: 500 });
  peer.write(headers(1), headers(3), headers(5));
  for (const stream of streams) stream.want(400);
  assert.deepEqual(updates(), [[1, 300]]);
  peer.write(data(1, 400));
  assert.equal(updates().length, 2);
  peer.write(reset(3));
  assert.deepEqual(updates(), [[1, 300], [3, 300], [5, 300]]);
});

test("too many unread bytes, unsent bytes or headers reset only the stream that exceeds the limit", () => {
  const { peer, streams } = server({ maxHeld: 150, maxHeaders: 200 });
  peer.write(
    headers(1),
    headers(3),
    headers(5),
    data(1, 100),
    data(3, 100),
    headers(7, { ...REQUEST, a: "b".repeat(99) }),
  );
  for (const stream of streams) stream.write(new Uint8Array(70_000), false);
  assert.deepEqual([peer.resets, peer.goAways], [[3, 7, 5].map((id) => [id, ENHANCE_YOUR_CALM]), []]);
});

test("a stream whose data is not read is reset and emptied when another needs the room", async () => {
  const { peer, streams } = server({ maxHeld: 250 });
  peer.write(headers(1), headers(3), headers(5), data(1, 100), data(3, 100));
  const aborts = abortsOf(streams[1]!);
  await peer.clock.advance(STALL_TIMEOUT);
  streams[0]!.read(1);
  peer.write(data(5, 100));
  assert.deepEqual([peer.resets, aborts], [[[3, ENHANCE_YOUR_CALM]], [ENHANCE_YOUR_CALM]]);
  assert.deepEqual(streams.map(({ available }) => available), [99, 0, 100]);
});

test("a response that the client does not read is reset when another needs the room", async () => {
  const { peer, streams } = server({ maxHeld: 150 });
  peer.write(headers(1), headers(3), update(0, 1e9));
  streams[0]!.write(new Uint8Array(70_000), false);
  await peer.clock.advance(STALL_TIMEOUT);
  peer.write(PING);
  streams[1]!.write(new Uint8Array(70_000), false);
  peer.write();
  assert.deepEqual(peer.resets, [[1, ENHANCE_YOUR_CALM]]);
});

test("a client that opens its windows but does not read pauses the response, and trailers stay last", () => {
  const { peer, streams } = server();
  peer.write(headers(1, REQUEST, Flag.END_STREAM), update(0, 1e9), update(1, 1e9));
  peer.reads = false;
  assert.equal(streams[0]!.write(new Uint8Array(4e6), false), false);
  streams[0]!.writeHeaders([{ name: "a", value: "b" }], true);
  peer.write(PING);
  assert.ok(peer.buffered > 1e6 && peer.buffered < 2e6, String(peer.buffered));
  [peer.reads, peer.buffered] = [true, 0];
  peer.events.drain();
  assert.equal(peer.of(Frame.DATA).reduce((sum, { payload }) => sum + payload.length, 0), 4e6);
  assert.deepEqual([peer.sent.at(-1)!.type, streams[0]!.closed], [Frame.HEADERS, true]);
});

function refusedEarly() {
  const all = server({ window: 16_384 });
  all.peer.write(headers(1, { ...REQUEST, "content-length": "99999999" }), data(1, 16_384));
  const exchange = new Http2Exchange(all.streams[0]!, { secure: false, clock: all.peer.clock });
  exchange.refuse({ status: 413, body: utf8("{}") });
  all.peer.write();
  return { ...all, exchange };
}

test("after an early HTTP response, the client may end its request, and no reader takes it as complete", async () => {
  const { peer, connection, updates, exchange } = refusedEarly();
  assert.deepEqual(updates(), [[1, 16_384]]);
  peer.write(data(1, 16_384), frame(Frame.DATA, Flag.END_STREAM, 1));
  await peer.clock.advance(60_000);
  assert.deepEqual([peer.resets, connection.streams.size, connection.flow.unread], [[], 0, 0]);
  await assert.rejects(new Response(exchange.body).bytes(), /closed before the request's body was complete/);
});

test("the rest of a request is discarded for 8 MiB or 10 s", async () => {
  const { peer } = refusedEarly();
  for (let n = 0; n < 512; n++) peer.write(data(1, 16_384));
  assert.deepEqual(peer.resets, []);
  peer.write(data(1, 1));
  assert.deepEqual(peer.resets, [[1, ErrorCode.NO_ERROR]]);
  const { peer: silent } = refusedEarly();
  await silent.clock.advance(10_000);
  silent.write();
  assert.deepEqual(silent.resets, [[1, ErrorCode.NO_ERROR]]);
});

test("a stream of gRPC is reset as soon as its response is complete", () => {
  const { peer, streams } = server();
  peer.write(headers(1));
  streams[0]!.writeHeaders(OK, true);
  peer.write();
  assert.deepEqual(peer.resets, [[1, ErrorCode.NO_ERROR]]);
});

test("a graceful shutdown serves streams in transit, refuses later ones, and closes after the last", async () => {
  const { peer, streams, connection } = server();
  const told = connection.goAway();
  peer.write(
    headers(1, REQUEST, Flag.END_STREAM),
    frame(Frame.PING, Flag.ACK, 0, peer.of(Frame.PING)[0]!.payload),
  );
  await told;
  peer.write(headers(3), data(3, 5));
  assert.deepEqual([peer.goAways, peer.resets, peer.state], [[[MAX_STREAM_ID, 0], [1, 0]], [[
    3,
    REFUSED_STREAM,
  ]], "open"]);
  streams[0]!.writeHeaders(OK, true);
  assert.deepEqual([peer.of(Frame.HEADERS).length, peer.state], [1, "closed"]);
});

test("an idle connection is closed, even if the client does not cooperate", async () => {
  const { peer } = server();
  await peer.clock.advance(890_000);
  assert.deepEqual(peer.goAways, []);
  await peer.clock.advance(11_000);
  peer.write();
  await peer.clock.advance(1_000);
  assert.equal(peer.state, "terminated");
});

function client() {
  const peer = new ScriptedPeer();
  const connection = new ClientConnection(peer, { ...peer.options(), changed() {}, closed() {} });
  peer.write(setting(Setting.MAX_CONCURRENT_STREAMS, 2));
  return { peer, connection };
}

test("a client respects the limit of streams, and GOAWAY refuses only those above its last id", () => {
  const { peer, connection } = client();
  const aborts = [connection.open(OK), connection.open(OK)].map(abortsOf);
  assert.equal(connection.hasRoom, false);
  peer.write(frame(Frame.GOAWAY, 0, 0, uint32s(1, 0)));
  assert.deepEqual([aborts, connection.accepting, peer.state], [[[], [REFUSED_STREAM]], false, "open"]);
});

test("a silent peer gets a ping, and the connection ends if it does not respond", async () => {
  const { peer, connection } = client();
  peer.write(setting(Setting.MUON, 1));
  await peer.clock.advance(60_000);
  assert.equal(peer.of(Frame.PING).length, 0, "not without streams");
  const aborts = abortsOf(connection.open(OK));
  await peer.clock.advance(30_000);
  peer.write(frame(Frame.PING, Flag.ACK, 0, peer.of(Frame.PING)[0]!.payload));
  await peer.clock.advance(30_000);
  assert.equal(peer.state, "open");
  await peer.clock.advance(5_000);
  assert.match(String(aborts), /did not respond to a ping/);
});

test("a server that is not muon gets its first ping after five minutes", async () => {
  const { peer, connection } = client();
  connection.open(OK);
  await peer.clock.advance(300_000);
  assert.equal(peer.of(Frame.PING).length, 0);
  await peer.clock.advance(5_000);
  assert.equal(peer.of(Frame.PING).length, 1);
});

test("a renewal waits long for its client, but a shutdown during it does not", async () => {
  const peer = new ScriptedPeer();
  const connection = new ServerConnection(peer, { ...peer.options(), age: 2_000, serve() {}, closed() {} });
  peer.write(PREFACE, frame(Frame.SETTINGS, 0, 0));
  await peer.clock.advance(10_000);
  peer.write(headers(1));
  assert.deepEqual([peer.goAways, peer.resets], [[[MAX_STREAM_ID, 0]], []]);
  const told = connection.goAway();
  await peer.clock.advance(1_000);
  assert.deepEqual([peer.goAways.at(-1), connection.accepting], [[1, 0], false]);
  await told;
  const data = peer.of(Frame.GOAWAY).map(({ payload }) => new TextDecoder().decode(payload.subarray(8)));
  assert.deepEqual(data, ["max_age", "", ""]);
});
