/**
 * Tests of servers and connections that drain or close.
 *
 * @module
 */

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { IncomingCall } from "../../../runtime/transport/transport.ts";
import { echoHandler } from "./echo.ts";
import {
  bytes,
  connectedTestDefinerOf,
  createTestTransport,
  makeUnaryCall,
  muonErrorOf,
  nextTick,
  readUint16,
  ResponseSink,
  startUnaryCall,
  type TransportSuite,
} from "./harness.ts";

/** Defines the tests of draining and closing servers and connections. */
export function testClosing({ create, serve, atOnce: concurrentCalls }: Required<TransportSuite>): void {
  const testConnected = connectedTestDefinerOf({ create, serve });

  test("a server that drains loses no call: each gets a response or was not processed", async () => {
    const handledCalls = new Set<number>();
    const whenDrained = Promise.withResolvers<void>();
    const transport = await createTestTransport(create);
    const server = await serve(transport, (call) => {
      handledCalls.add(readUint16(call.body!));
      void nextTick().then(() => call.reply(call.body!));
    });
    const connection = await transport.dial(server.node);
    const outcomes: Promise<void>[] = [];
    let responseCount = 0;
    let refusedCount = 0;
    const halfCallCount = Math.min(1_000, concurrentCalls);
    for (let i = 0; i < 2 * halfCallCount; i++) {
      outcomes.push(
        makeUnaryCall(connection, bytes(i & 255, i >> 8)).then(({ body }) => {
          assert.deepEqual(body, bytes(i & 255, i >> 8));
          responseCount++;
        }, (error: MuonError) => {
          assert.equal(error.status, "unavailable");
          assert.equal(error.notProcessed, true);
          assert.equal(handledCalls.has(i), false, "a call that was not processed did not run");
          refusedCount++;
        }),
      );
      if (i === halfCallCount) {
        await Promise.all(outcomes.slice(0, 0.9 * halfCallCount));
        void server.drain(new AbortController().signal).then(() => whenDrained.resolve());
      }
      if (i % 20 === 0) await nextTick();
    }
    await Promise.all(outcomes);
    await whenDrained.promise;
    assert.equal(responseCount, handledCalls.size);
    assert.equal(responseCount + refusedCount, 2 * halfCallCount);
    assert.ok(
      responseCount >= 0.9 * halfCallCount && refusedCount > 0,
      `${responseCount} answered, ${refusedCount} refused`,
    );
    assert.equal(connection.accepting, false);
    await connection[Symbol.asyncDispose]();
    await server[Symbol.asyncDispose]();
  });
  testConnected(
    "drain() returns when its signal is aborted, on the server and on the client",
    () => {},
    async (fixture) => {
      const pendingSink = new ResponseSink();
      startUnaryCall(fixture.connection, pendingSink, bytes(1));
      await fixture.server.drain(AbortSignal.abort());
      await fixture.connection.drain(AbortSignal.abort());
      assert.equal(fixture.connection.accepting, false);
      assert.equal((await muonErrorOf(makeUnaryCall(fixture.connection, bytes(1)))).notProcessed, true);
    },
  );

  test("a server that closes fails its calls with unavailable and closes the connection", async () => {
    const handlerStarted = Promise.withResolvers<IncomingCall>();
    const transport = await createTestTransport(create);
    const server = await serve(transport, (call) => handlerStarted.resolve(call));
    const connection = await transport.dial(server.node);
    const call = makeUnaryCall(connection, bytes(1));
    const incomingCall = await handlerStarted.promise;
    await server[Symbol.asyncDispose]();
    const error = await muonErrorOf(call);
    assert.deepEqual([error.status, error.notProcessed], ["unavailable", false]);
    await connection.closed;
    if (!incomingCall.signal.aborted) await once(incomingCall.signal, "abort");
    assert.equal(incomingCall.over, true);
    assert.equal(connection.accepting, false);
    assert.equal((await muonErrorOf(makeUnaryCall(connection, bytes(1)))).notProcessed, true);
    await connection[Symbol.asyncDispose]();
    await connection[Symbol.asyncDispose]();
  });

  test("a call to a node without a server fails with unavailable", async () => {
    const transport = await createTestTransport(create);
    const server = await serve(transport, echoHandler);
    await server[Symbol.asyncDispose]();
    // Make a call after dialing, because a transport without connections notices the missing server only at the first
    // call.
    const error = await muonErrorOf(transport.dial(server.node).then((to) => makeUnaryCall(to, bytes(1))));
    assert.equal(error.status, "unavailable");
    assert.equal(error.notProcessed, true);
    await assert.rejects(
      transport.dial(server.node, { signal: AbortSignal.abort(new Error("stop")) }),
      /stop/,
    );
  });
}
