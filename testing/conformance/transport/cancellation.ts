/**
 * Tests of canceled calls and of deadlines.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { IncomingCall } from "../../../runtime/transport/transport.ts";
import {
  bytes,
  connectedTestDefinerOf,
  createTestTransport,
  makeUnaryCall,
  muonErrorOf,
  readAllMessages,
  requestHeaderOf,
  ResponseSink,
  startUnaryCall,
  type TransportSuite,
} from "./harness.ts";

/** Defines the tests of cancellation and deadlines. */
export function testCancellation({ create, serve }: Required<TransportSuite>): void {
  const testConnected = connectedTestDefinerOf({ create, serve });

  test("canceling a call ends it at once and aborts the handler's signal", async () => {
    const handlerAborted = Promise.withResolvers<MuonError>();
    const handlerStarted = Promise.withResolvers<void>();
    const transport = await createTestTransport(create);
    const server = await serve(transport, (call) => {
      call.signal.addEventListener("abort", () => handlerAborted.resolve(call.signal.reason));
      handlerStarted.resolve();
    });
    const connection = await transport.dial(server.node);
    try {
      const sink = new ResponseSink();
      const callHandle = startUnaryCall(connection, sink, bytes(1));
      await handlerStarted.promise;
      callHandle.cancel(new MuonError("canceled", "enough"));
      assert.equal(connection.inflight, 0);
      assert.equal((await muonErrorOf(sink.answer)).detail, "enough");
      assert.equal((await handlerAborted.promise).status, "canceled");
    } finally {
      await connection[Symbol.asyncDispose]();
      await server[Symbol.asyncDispose]();
    }
  });

  test("leaving a stream, or aborting its signal, aborts the handler's signal", async () => {
    const handlerAborted: PromiseWithResolvers<void>[] = [Promise.withResolvers(), Promise.withResolvers()];
    let count = 0;
    const transport = await createTestTransport(create);
    const server = await serve(transport, (call) => {
      const ownAbort = handlerAborted[count++]!;
      call.signal.addEventListener("abort", () => ownAbort.resolve());
      call.send(bytes(1));
    });
    const connection = await transport.dial(server.node);
    try {
      for await (const _ of connection.open(requestHeaderOf()).messages) break;
      await handlerAborted[0]!.promise;
      const controller = new AbortController();
      const call = connection.open(requestHeaderOf(), controller.signal);
      const error = await muonErrorOf((async () => {
        for await (const _ of call.messages) controller.abort();
      })());
      assert.equal(error.status, "canceled");
      await handlerAborted[1]!.promise;
    } finally {
      await connection[Symbol.asyncDispose]();
      await server[Symbol.asyncDispose]();
    }
  });

  testConnected(
    "a call without a response fails with deadline_exceeded",
    () => {},
    async ({ connection }) => {
      // Keep the process alive with a timer. Deadline timers do not keep it alive, and a transport without sockets has
      // nothing else that does.
      const keepAliveTimer = setInterval(() => {}, 1_000);
      const error = await muonErrorOf(makeUnaryCall(connection, bytes(1), { timeout: 30 }));
      assert.equal(error.status, "deadline_exceeded");
      assert.equal(connection.inflight, 0);
      assert.equal(
        (await muonErrorOf(readAllMessages(connection.open(requestHeaderOf({ timeout: 30 })).messages)))
          .status,
        "deadline_exceeded",
      );
      clearInterval(keepAliveTimer);
    },
  );

  const deadlines: (number | undefined)[] = [];
  const stream = (call: IncomingCall) => {
    deadlines.push(call.deadline);
    void call.send(bytes(1));
    deadlines.push(call.deadline);
    call.end();
  };
  testConnected(
    "a handler sees its caller's deadline until it sends the first message of a stream",
    stream,
    async ({ connection }) => {
      assert.deepEqual(
        await readAllMessages(connection.open(requestHeaderOf({ timeout: 60_000 })).messages),
        [[1]],
      );
      assert.deepEqual(deadlines.map((deadline) => typeof deadline), ["number", "undefined"]);
    },
  );
}
