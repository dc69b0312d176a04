import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../mod.ts";
import { text } from "../../runtime/base/util/bytes.ts";
import { VirtualClock } from "../../testing.ts";
import { elapse } from "../../tests/support/elapse.ts";
import { checkedSocket } from "./checked_socket.ts";

function start() {
  const clock = new VirtualClock();
  const sent = [];
  const received = [];
  let client;
  const socket = checkedSocket(
    {
      listen: (events) => client = events,
      send: (data) => sent.push(JSON.parse(text(data)).error.status),
      close: (code) => sent.push(code),
    },
    clock,
    () => Promise.reject(new MuonError("permission_denied", "no")),
  );
  socket.listen({ message: (data) => received.push(data), close: (code) => received.push(code) });
  return { clock, sent, received, client, socket };
}

test("after a refusal nothing passes, also if the client goes on sending", async () => {
  const { clock, sent, received, client, socket } = start();
  client.message("before");
  await elapse(clock, 10_000);
  client.message("after");
  socket.send(new Uint8Array(1));
  socket.close(1011);
  client.close(1006);
  assert.deepEqual([sent, received], [["unauthenticated", 1008], ["before", 1008]]);
});

test("a socket that its client has closed is not checked again", async () => {
  const { clock, sent, received, client } = start();
  client.close(1000);
  await elapse(clock, 10_000);
  assert.deepEqual([sent, received], [[], [1000]]);
});
