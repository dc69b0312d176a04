// test: every runtime
import assert from "node:assert/strict";
import { createServer } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { dialSocket } from "./byte_socket.ts";

test("a listener learns that the connection has closed before it listens", async () => {
  const accepted = Promise.withResolvers();
  const server = createServer(accepted.resolve);
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  try {
    const socket = await dialSocket(`127.0.0.1:${server.address().port}`, { tls: undefined });
    const peer = await accepted.promise;
    socket.terminate();
    await new Promise((resolve) => peer.on("error", () => {}).on("close", resolve).resume());
    await sleep(20);
    const closed = new Promise((close) => socket.listen({ data() {}, drain() {}, close }));
    assert.match(await Promise.race([closed, sleep(5_000, "open", { ref: false })]), /closed the connection/);
  } finally {
    server.close();
  }
});
