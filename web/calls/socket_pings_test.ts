import assert from "node:assert/strict";
import { test } from "node:test";
import { PING_INTERVAL } from "../../runtime/base/http/pings.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { SocketPings } from "./socket_pings.ts";

/** Returns the number of the interval after which a socket is closed; `undefined` if it is open after ten intervals. */
async function closedAfter(duringInterval, { isVirtual = false, ...state } = {}) {
  const time = new VirtualClock();
  const clock = { virtual: isVirtual, after: (...timer) => time.after(...timer) };
  const socket = { received: 0, buffered: 0, isClosed: false, ping() {}, ...state };
  socket.terminate = () => socket.isClosed = true;
  const pings = new SocketPings(socket, clock);
  for (let interval = 1; interval <= 10; interval++) {
    duringInterval(socket, pings, interval);
    await time.advance(PING_INTERVAL);
    if (socket.isClosed) return interval;
  }
  pings.stop();
  assert.equal(time.pending, 0);
}

test("a client that has left two pings unanswered is gone", async () => {
  assert.equal(await closedAfter(() => {}), 3);
  assert.equal(await closedAfter((socket, _, interval) => interval <= 5 && socket.received++), 7);
});

test("a client that answers every second ping stays", async () => {
  assert.equal(await closedAfter((socket, _, interval) => socket.received += interval % 2), undefined);
});

test("a client that takes waiting data stays, also if as much data follows", async () => {
  assert.equal(await closedAfter((socket) => socket.buffered--, { buffered: 100 }), undefined);
  assert.equal(await closedAfter((_, pings) => pings.sent(50), { buffered: 100 }), undefined);
});

test("data that the kernel takes at once, or that only piles up, keeps no client", async () => {
  assert.equal(await closedAfter((_, pings) => pings.sent(50)), 3);
  assert.equal(
    await closedAfter((socket, pings) => (pings.sent(50), socket.buffered += 52), { buffered: 1 }),
    3,
  );
});

test("a socket is not judged if its runtime does that, or on a virtual clock", async () => {
  assert.equal(await closedAfter(() => {}, { received: undefined }), undefined);
  assert.equal(await closedAfter(() => {}, { isVirtual: true }), undefined);
});
