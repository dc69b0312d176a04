import assert from "node:assert/strict";
import { test } from "node:test";
import { SocketInbox } from "./socket_inbox.ts";

const inboxFor = (limit) => new SocketInbox(limit, (bytes) => new Error(`${bytes} bytes wait`));

test("tiny messages count with their overhead, and the reader gets those before the limit", async () => {
  const inbox = inboxFor(1_000_000);
  let count = 0;
  while (inbox.push(Uint8Array.of(count))) count++;
  assert.equal(count, 4_912);
  for (let n = 0; n < count; n++) assert.equal((await inbox.next()).value[0], n % 256);
  await assert.rejects(inbox.next(), /^Error: 1000241 bytes wait/);
});

test("a message that was read makes room again, and none keeps a larger buffer", async () => {
  const inbox = inboxFor(1_000);
  const view = new Uint8Array(65_536).subarray(0, 1);
  for (let round = 0; round < 3; round++) {
    for (let n = 0; n < 1_000; n++) assert.ok(inbox.push(view));
    for (let n = 0; n < 1_000; n++) assert.equal((await inbox.next()).value.buffer.byteLength, 1);
  }
});
