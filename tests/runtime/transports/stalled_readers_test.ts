/** Streams that nobody reads do not keep the memory of a node's connections from the streams that are read. */
// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { createMemoryTransport } from "../../../runtime/transport/memory/memory.ts";
import type { IncomingCall } from "../../../runtime/transport/transport.ts";
import { STALL_TIMEOUT } from "../../../runtime/base/util/backlog.ts";
import { createVirtualSystem, VirtualClock } from "../../../testing.ts";
import { testHead } from "../../support/worlds/muon_v1.ts";

const ITEM = new Uint8Array(10_000);

/** Connects twice to a node. Each side has room for three items. */
async function connected() {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const transport = createMemoryTransport({ system, wire: { held: 3 * ITEM.length } });
  const served: IncomingCall[] = [];
  const listener = await transport.listen!((call) => served.push(call));
  const node = { id: "a", address: listener.address, metadata: {} };
  const first = await transport.dial(node);
  const extra = await transport.dial(node, { extra: { beside: first, streams: true } });
  const open = async (connection = first) => {
    const client = connection.open(testHead());
    await clock.advance(1);
    const server = served.at(-1)!;
    const send = async (from: typeof client | typeof server) => {
      from.send(ITEM);
      await clock.advance(1);
    };
    return { client, server, send, read: () => client.messages[Symbol.asyncIterator]().next() };
  };
  return { clock, extra, open, [Symbol.asyncDispose]: () => listener[Symbol.asyncDispose]() };
}

test("the stream that was not read for longest is ended to make room, on any connection to the node", async () => {
  await using node = await connected();
  const [slow, stalled, later] = [await node.open(), await node.open(), await node.open(node.extra)];
  for (const stream of [slow, slow, stalled]) await stream.send(stream.server);
  await node.clock.advance(STALL_TIMEOUT);
  await slow.read();
  for (const stream of [later, later]) await stream.send(stream.server);
  await assert.rejects(stalled.read(), {
    status: "resource_exhausted",
    detail: /not read.*limit held 30000/,
  });
  assert.equal(stalled.server.over, true);
  for (const stream of [slow, later, later]) assert.equal((await stream.read()).value.length, ITEM.length);
});

test("so is an upload that its handler does not read", async () => {
  await using node = await connected();
  const [stalled, later] = [await node.open(), await node.open()];
  for (let i = 0; i < 3; i++) await stalled.send(stalled.client);
  await node.clock.advance(STALL_TIMEOUT);
  await later.send(later.client);
  await assert.rejects(stalled.read(), { status: "resource_exhausted" });
  assert.equal(later.server.over, false);
});

test("a stalled stream that gets a further item makes room by its own end", async () => {
  await using node = await connected();
  const [stalled, later] = [await node.open(), await node.open()];
  for (let i = 0; i < 3; i++) await stalled.send(stalled.server);
  await node.clock.advance(STALL_TIMEOUT);
  await stalled.send(stalled.server);
  await assert.rejects(stalled.read(), { status: "resource_exhausted" });
  for (let i = 0; i < 3; i++) await later.send(later.server);
  assert.equal(later.server.over, false);
});
