/**
 * Tests of servers and connections that drain or close.
 *
 * @module
 */

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { MuonError } from "../../../runtime/model/errors.ts";
import type { IncomingCall } from "../../../runtime/transport/transport.ts";
import { echoHandler } from "./echo.ts";
import {
  bytes,
  connectedTestDefinerOf,
  createTestTransport,
  muonErrorOf,
  nextTick,
  readUint16,
  ResponseSink,
  startUnaryCall,
  type TransportSuite,
  unary,
} from "./harness.ts";

/** Defines the tests of draining and closing servers and connections. */
export function testClosing({ create, serve, atOnce: concurrentCalls }: Required<TransportSuite>): void {
  const testConnected = connectedTestDefinerOf({ create, serve });

  test("a server that drains loses no call: each gets a response or was not processed", async () => {
    const handledCalls = new Set<number>();
    const drained = Promise.withResolvers<void>();
    const transport = await createTestTransport(create);
    const server = await serve(transport, (call) => {
      handledCalls.add(readUint16(call.body!));
      void nextTick().then(() => call.reply(call.body!));
    });
    const connection = await transport.dial(server.node);
    const outcomes: Promise<void>[] = [];
    let answered = 0;
    let refused = 0;
    const half = Math.min(1_000, concurrentCalls);
    for (let i = 0; i < 2 * half; i++) {
      outcomes.push(
        unary(connection, bytes(i & 255, i >> 8)).then(({ body }) => {
          assert.deepEqual(body, bytes(i & 255, i >> 8));
          answered++;
        }, (error: MuonError) => {
          assert.equal(error.status, "unavailable");
          assert.equal(error.notProcessed, true);
          assert.equal(handledCalls.has(i), false, "a call that was not processed did not run");
          refused++;
        }),
      );
      if (i === half) {
        await Promise.all(outcomes.slice(0, 0.9 * half));
        void server.drain(new AbortController().signal).then(() => drained.resolve());
      }
      if (i % 20 === 0) await nextTick();
    }
    await Promise.all(outcomes);
    await drained.promise;
    assert.equal(answered, handledCalls.size);
    assert.equal(answered + refused, 2 * half);
    assert.ok(answered >= 0.9 * half && refused > 0, `${answered} answered, ${refused} refused`);
    assert.equal(connection.accepting, false);
    await connection[Symbol.asyncDispose]();
    await server[Symbol.asyncDispose]();
  });
  testConnected(
    "drain() returns when its signal is aborted, on the server and on the client",
    () => {},
    async (fixture) => {
      const pending = new ResponseSink();
      startUnaryCall(fixture.connection, pending, bytes(1));
      await fixture.server.drain(AbortSignal.abort());
      await fixture.connection.drain(AbortSignal.abort());
      assert.equal(fixture.connection.accepting, false);
      assert.equal((await muonErrorOf(unary(fixture.connection, bytes(1)))).notProcessed, true);
    },
  );

  test("a server that closes fails its calls with unavailable and closes the connection", async () => {
    const handlerStarted = Promise.withResolvers<IncomingCall>();
    const transport = await createTestTransport(create);
    const server = await serve(transport, (call) => handlerStarted.resolve(call));
    const connection = await transport.dial(server.node);
    const call = unary(connection, bytes(1));
    const incoming = await handlerStarted.promise;
    await server[Symbol.asyncDispose]();
    const error = await muonErrorOf(call);
    assert.deepEqual([error.status, error.notProcessed], ["unavailable", false]);
    await connection.closed;
    if (!incoming.signal.aborted) await once(incoming.signal, "abort");
    assert.equal(incoming.over, true);
    assert.equal(connection.accepting, false);
    assert.equal((await muonErrorOf(unary(connection, bytes(1)))).notProcessed, true);
    await connection[Symbol.asyncDispose]();
    await connection[Symbol.asyncDispose]();
  });

  test("a call to a node without a server fails with unavailable", async () => {
    const transport = await createTestTransport(create);
    const server = await serve(transport, echoHandler);
    await server[Symbol.asyncDispose]();
    // Make a call after dialing, because a transport without connections notices the missing server only at the first
    // call.
    const error = await muonErrorOf(transport.dial(server.node).then((to) => unary(to, bytes(1))));
    assert.equal(error.status, "unavailable");
    assert.equal(error.notProcessed, true);
    await assert.rejects(
      transport.dial(server.node, { signal: AbortSignal.abort(new Error("stop")) }),
      /stop/,
    );
  });
}
