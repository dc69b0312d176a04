/** muon's gRPC client with servers that behave as proxies do: they renew connections, and send headers early. */
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { connect, SILENT } from "../../../mod.ts";
import {
  Flag,
  Frame,
  FRAME_HEADER,
  PREFACE,
  readUint32,
  Setting,
} from "../../../runtime/base/http/http2/frames.ts";
import { concat, EMPTY, utf8 } from "../../../runtime/base/util/bytes.ts";
import { block, frame, setting, uint32s } from "../../support/fakes/http2.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const head = (id: number, more = {}) =>
  frame(
    Frame.HEADERS,
    Flag.END_HEADERS,
    id,
    block({ ":status": "200", "content-type": "application/grpc+json", ...more }),
  );
const rest = (id: number) =>
  concat([
    frame(Frame.DATA, 0, id, concat([Uint8Array.of(0, 0, 0, 0, 4), utf8('"ok"')])),
    frame(Frame.HEADERS, Flag.END_HEADERS | Flag.END_STREAM, id, block({ "grpc-status": "0" })),
  ]);

/** Serves `requests` calls on each connection, `streams` at a time, as nginx does with `keepalive_requests`. */
async function proxy({ requests, streams, respond = (id, send) => send(concat([head(id), rest(id)])) }) {
  const seen = { connections: 0, calls: 0 };
  const sockets = [];
  const server = createServer((socket) => {
    seen.connections++;
    sockets.push(socket.on("error", () => {}));
    const lastId = Math.max(0, 2 * requests - 1);
    const goAway = () => socket.write(frame(Frame.GOAWAY, 0, 0, uint32s(lastId, 0)));
    socket.write(setting(Setting.MAX_CONCURRENT_STREAMS, streams));
    if (requests === 0) goAway();
    let [bytes, at] = [EMPTY, PREFACE.length];
    socket.on("data", (chunk) => {
      bytes = concat([bytes, chunk]);
      while (at + FRAME_HEADER <= bytes.length) {
        const end = at + FRAME_HEADER + (readUint32(bytes, at) >>> 8);
        if (end > bytes.length) break;
        const [type, flags, id] = [bytes[at + 3], bytes[at + 4], readUint32(bytes, at + 5)];
        at = end;
        if (type === Frame.HEADERS && id === lastId) goAway();
        if (type !== Frame.DATA || (flags & Flag.END_STREAM) === 0 || id > lastId) continue;
        seen.calls++;
        respond(id, (frames) => socket.write(frames));
      }
    });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    seen,
    address: `grpc://127.0.0.1:${server.address().port}`,
    [Symbol.dispose]() {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
}

test("calls move to the next connection as often as it is renewed, without retries, and run once", async () => {
  using server = await proxy({ requests: 10, streams: 16 });
  await using mesh = await connect(memory);
  const options = { address: server.address, retries: 0, timeout: 60_000 };
  const outputs = await Promise.all(
    Array.from({ length: 100 }, () => mesh.call("shop", "Shop.Ping", {}, options)),
  );
  assert.deepEqual([new Set(outputs), server.seen], [new Set(["ok"]), { connections: 10, calls: 100 }]);
});

test("so do waiting calls whose input is a stream", async () => {
  using server = await proxy({ requests: 2, streams: 1 });
  await using mesh = await connect(memory);
  let read = 0;
  async function* input() {
    yield ++read;
  }
  const options = { address: server.address, retries: 0, timeout: 60_000 };
  const call = () => Array.fromAsync(mesh.call("shop", "Shop.Sum", input(), options));
  assert.deepEqual([(await Promise.all(Array.from({ length: 8 }, call))).flat(), read], [
    Array(8).fill("ok"),
    8,
  ]);
});

test("a server that serves nothing on its connections uses up the retries", async () => {
  using server = await proxy({ requests: 0, streams: 1 });
  await using mesh = await connect(memory);
  const options = { address: server.address, timeout: 60_000 };
  await assert.rejects(mesh.call("shop", "Shop.Ping", {}, options), { status: "unavailable" });
  assert.equal(server.seen.connections, 3);
});

test("a stream has begun when its headers arrive, so that its timeout does not end it while it is quiet", async () => {
  const news = Promise.withResolvers<void>();
  const respond = (id, send) => {
    send(head(id, { "muon-output": "stream" }));
    void news.promise.then(() => send(rest(id)));
  };
  using server = await proxy({ requests: 9, streams: 1, respond });
  await using mesh = await connect(memory);
  const stream = await mesh.call("shop", "Shop.News", {}, { address: server.address, timeout: 20_000 });
  news.resolve();
  assert.deepEqual(await Array.fromAsync(stream), ["ok"]);
});
