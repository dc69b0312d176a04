// test: once
/** The calls of one method fill a connection, and the other methods of the node go on. */
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { system } from "../../../mod.ts";
import { PROGRESS_CHECK_INTERVAL } from "../../../runtime/client/internal/unanswered_calls.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { createMemoryTransport } from "../../../runtime/transport/memory/memory.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { openStreams, startFeed } from "../../support/feed.ts";

/** More calls than a connection of muon.v1 or gRPC has room for. */
const MANY = LIMITS.maxStreams + 10;

for (const transport of ["ws", "grpc"]) {
  test(`${transport}: more streams than a connection has room for get their items, and calls go on`, async () => {
    await using feed = await startFeed(transport);
    const streams = await openStreams(MANY, () => feed.call("Feed"));
    await feed.call("Publish");
    for (const stream of streams) assert.equal((await stream.next()).value, "news");
    assert.equal(feed.state.peers.size, 2);
  });
}

test("so do the streams of a method that is not known to stream, once most of them have begun", async () => {
  await using feed = await startFeed("memory");
  for (let open = 0; open < MANY + 256; open += 256) await openStreams(256, () => feed.call("Undeclared"));
  assert.equal(await feed.call("Ping"), "pong");
});

test("calls that hang wait at the caller beyond the limit of a connection, and stop no other method", async () => {
  await using feed = await startFeed("memory");
  const calls = Promise.all(Array.from({ length: MANY }, () => feed.call("Hang")));
  await until(() => feed.state.hanging >= LIMITS.maxStreams);
  await sleep(2 * PROGRESS_CHECK_INTERVAL);
  assert.equal(await feed.call("Ping"), "pong");
  assert.equal(feed.state.mostHanging, LIMITS.maxStreams);
  feed.state.released.resolve();
  await calls;
});

test("a call does not overtake more calls than a connection has room for, if these are answered", async () => {
  await using feed = await startFeed("memory");
  await feed.call("Ping");
  feed.state.released.resolve();
  let answered = 0;
  const calls = Promise.all(Array.from({ length: 2 * MANY }, () => feed.call("Hang").then(() => answered++)));
  await feed.call("Ping");
  assert.ok(answered >= 2 * MANY - 100, `${answered} calls were answered before it`);
  await calls;
});

test("a node with a lowered maxStreams runs no more calls of a caller, even of a burst before its HELLO", async () => {
  await using feed = await startFeed("memory", { service: { limits: { maxStreams: 2 } } });
  const calls = Promise.all(Array.from({ length: MANY }, () => feed.call("Hang")));
  await until(() => feed.state.hanging >= 2);
  feed.state.released.resolve();
  await calls;
  assert.equal(feed.state.mostHanging, 2);
});

test("if a node accepts no further connection, calls wait on the one that it has", async () => {
  const transport = createMemoryTransport({ system: await system(), wire: { maxConnections: 1 } });
  await using feed = await startFeed(transport);
  const calls = Promise.all(Array.from({ length: MANY }, () => feed.call("Hang")));
  await until(() => feed.state.hanging === LIMITS.maxStreams);
  await sleep(2 * PROGRESS_CHECK_INTERVAL);
  const ping = feed.call("Ping");
  await sleep(100);
  feed.state.released.resolve();
  assert.equal(await ping, "pong");
  await calls;
});
