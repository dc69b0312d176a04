/**
 * Tests of streaming calls.
 *
 * @module
 */

import assert from "node:assert/strict";
import { echoHandler } from "./echo.ts";
import {
  bytes,
  connectedTestDefinerOf,
  makeUnaryCall,
  muonErrorOf,
  nextTick,
  readAllMessages,
  readUint16,
  requestHeaderOf,
  type TransportSuite,
} from "./harness.ts";

/** Defines the tests of streaming calls. */
export function testStreams({ create, serve, buffered }: Required<TransportSuite>): void {
  const testConnected = connectedTestDefinerOf({ create, serve });

  testConnected(
    "a server stream returns each message, then its trailers",
    echoHandler,
    async ({ connection }) => {
      const { body, stream } = await makeUnaryCall(connection, bytes(5), { endpoint: "Echo.Count" });
      assert.equal(body, undefined);
      assert.equal(await stream!.streaming, true);
      assert.deepEqual(await readAllMessages(stream!.messages), [[0], [1], [2], [3], [4]]);
      assert.equal((await stream!.trailer).get("x-count"), "5");
    },
  );

  testConnected("a client stream returns one response", echoHandler, async ({ connection }) => {
    const call = connection.open(requestHeaderOf({ endpoint: "Echo.Sum" }));
    for (let i = 1; i <= 5; i++) await call.send(bytes(i));
    call.end();
    assert.deepEqual(await readAllMessages(call.messages), [[15]]);
    assert.equal(await call.streaming, false);
  });

  testConnected(
    "a bidirectional stream sends and receives at the same time",
    echoHandler,
    async ({ connection }) => {
      const call = connection.open(requestHeaderOf({ endpoint: "Echo.Each" }));
      const reader = call.messages[Symbol.asyncIterator]();
      for (let i = 0; i < 5; i++) {
        await call.send(bytes(i));
        assert.deepEqual([...(await reader.next()).value!], [i]);
      }
      call.end();
      assert.equal((await reader.next()).done, true);
    },
  );

  testConnected(
    "a stream that fails delivers its messages before the error",
    echoHandler,
    async ({ connection }) => {
      const { stream } = await makeUnaryCall(connection, bytes(3), { endpoint: "Echo.CountFail" });
      const items: number[] = [];
      const error = await muonErrorOf((async () => {
        for await (const item of stream!.messages) items.push(item[0]!);
      })());
      assert.deepEqual(items, [0, 1, 2]);
      assert.equal(error.status, "data_loss");
      assert.equal((await muonErrorOf(stream!.trailer)).status, "data_loss");
    },
  );

  testConnected(
    "a handler that fails ends the client's stream with its error",
    echoHandler,
    async ({ connection }) => {
      const call = connection.open(requestHeaderOf({ endpoint: "Echo.Fail" }));
      assert.equal((await muonErrorOf(readAllMessages(call.messages))).status, "failed_precondition");
      assert.equal((await muonErrorOf(call.send(bytes(1))!)).status, "failed_precondition");
    },
  );

  testConnected(
    "an extra connection serves calls, and its end leaves the first one open",
    echoHandler,
    async (fixture) => {
      const { connection, transport, server } = fixture;
      const extraConnection = await transport.dial(server.node, {
        extra: { beside: connection, streams: true },
      });
      await extraConnection.greeting;
      const { stream } = await makeUnaryCall(extraConnection, bytes(2), { endpoint: "Echo.Count" });
      assert.deepEqual(await readAllMessages(stream!.messages), [[0], [1]]);
      await extraConnection[Symbol.asyncDispose]();
      assert.deepEqual((await makeUnaryCall(connection, bytes(1))).body, bytes(1));
      assert.equal(connection.load ?? 0, 0, "calls that are over take no room");
    },
  );

  testConnected(
    "a slow reader pauses the sender of its stream, and no other call",
    echoHandler,
    async ({ connection }) => {
      const messageCount = buffered + 1;
      const { stream } = await makeUnaryCall(connection, bytes(messageCount & 255, messageCount >> 8), {
        endpoint: "Echo.Flood",
      });
      const reader = stream!.messages[Symbol.asyncIterator]();
      await reader.next();
      for (let i = 0; i < 20; i++) {
        assert.deepEqual((await makeUnaryCall(connection, bytes(i))).body, bytes(i));
      }
      const countSent = async () =>
        readUint16((await makeUnaryCall(connection, bytes(), { endpoint: "Echo.Flooded" })).body!);
      let previousCount = -1;
      for (
        let currentCount = await countSent();
        currentCount !== previousCount;
        currentCount = await countSent()
      ) {
        previousCount = currentCount;
        await nextTick();
      }
      assert.ok(previousCount < messageCount, "the sender waits");
      for (let i = 1; i < messageCount; i++) assert.equal((await reader.next()).value!.length, 20_000);
      assert.equal((await reader.next()).done, true);
      assert.equal(await countSent(), messageCount);
    },
  );
}
