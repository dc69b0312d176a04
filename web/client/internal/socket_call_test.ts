/** The bounds of a socket call's buffers. */
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { WebSocketServer } from "ws";
import { TYPED_OUTPUT_MARK } from "../../../runtime/base/model/call.ts";
import { createSocketClient } from "../sockets.ts";

const MEBIBYTE = "x".repeat(1_048_576);
const outputOf = (value: unknown) => TYPED_OUTPUT_MARK + JSON.stringify(value);

/** Starts a call of an endless method, and returns it with the site's end of its socket. */
async function connect() {
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const call = createSocketClient<{ live(items: AsyncIterable<string>): AsyncIterable<unknown> }>("feed", {
    url,
    reconnect: true,
  }).live();
  const [site] = await once(server, "connection");
  return {
    call,
    site,
    admit: () => site.send(JSON.stringify({ method: { streams: true, endless: true } })),
    [Symbol.dispose]() {
      call.cancel();
      site.terminate();
      server.close();
    },
  };
}

test("a loop that falls 64 MiB behind gets its items and then an error, even with reconnect", async () => {
  using feed = await connect();
  feed.admit();
  for (let n = 0; n < 70; n++) feed.site.send(outputOf([n, MEBIBYTE]));
  feed.site.send('{"end":true}');
  await once(feed.site, "close");
  let count = 0;
  await assert.rejects(async () => {
    for await (const item of feed.call) assert.equal((item as unknown[])[0], count++);
  }, { status: "resource_exhausted" });
  assert.equal(count, 64);
});

test("a call that keeps up has no limit in either direction", async () => {
  using feed = await connect();
  feed.admit();
  feed.site.on("message", (data: Uint8Array) => feed.site.send(TYPED_OUTPUT_MARK + data));
  for (let n = 0; n < 70; n++) {
    feed.call.send(MEBIBYTE);
    assert.equal((await feed.call[Symbol.asyncIterator]().next()).done, false);
  }
});

test("a backlog of many small items is read in linear time", async () => {
  using feed = await connect();
  feed.admit();
  const sentAt = performance.now();
  for (let n = 0; n < 300_000; n++) feed.site.send(outputOf(n));
  feed.site.send('{"end":true}');
  await once(feed.site, "close");
  const receivedAt = performance.now();
  let count = 0;
  for await (const item of feed.call) assert.equal(item, count++);
  assert.equal(count, 300_000);
  // Compare with the time of the transfer, which is linear, so that the speed of the machine does not matter.
  assert.ok(performance.now() - receivedAt < 2 * (receivedAt - sentAt) + 2_000);
});

test("send refuses an item while 64 MiB wait for a socket, and the call goes on", async () => {
  using feed = await connect();
  for (let n = 0; n < 64; n++) feed.call.send(MEBIBYTE);
  assert.throws(() => feed.call.send("refused"), { status: "resource_exhausted" });
  const sizes: number[] = [];
  feed.site.on("message", (data: Uint8Array) => sizes.push(data.length));
  feed.admit();
  while (sizes.length < 64) await once(feed.site, "message");
  feed.call.send("");
  await once(feed.site, "message");
  assert.deepEqual(sizes.slice(63), [MEBIBYTE.length + 2, 2]);
});

test("send refuses an item while 64 MiB wait in an open socket", async () => {
  using feed = await connect();
  feed.admit();
  feed.site.send(outputOf("open"));
  await feed.call[Symbol.asyncIterator]().next();
  assert.throws(() => {
    for (let n = 0; n < 100; n++) feed.call.send(MEBIBYTE);
  }, { status: "resource_exhausted" });
});
