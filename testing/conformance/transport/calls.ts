/**
 * Tests of calls with one request and one response.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import type { Connection } from "../../../runtime/transport/transport.ts";
import { echoHandler } from "./echo.ts";
import {
  bytes,
  connectedTestDefinerOf,
  createTestTransport,
  makeUnaryCall,
  MAX_MESSAGE,
  muonErrorOf,
  readAllMessages,
  requestHeaderOf,
  type TransportSuite,
} from "./harness.ts";
import { ifApplicable, notApplicable } from "../not_applicable.ts";

const NOT_SYMMETRICAL_REASON = "only the client can start calls";

/** Defines the tests of unary calls. */
export function testCalls(
  { create, serve, symmetrical, atOnce: concurrentCalls }: Required<TransportSuite>,
): void {
  const testConnected = connectedTestDefinerOf({ create, serve });

  testConnected(
    "speaks() accepts the node that it serves, and the new connection has no calls",
    echoHandler,
    ({ transport, server, connection }) => {
      assert.equal(transport.speaks(server.node), true);
      assert.equal(connection.accepting, true);
      assert.equal(connection.inflight, 0);
      return Promise.resolve();
    },
  );

  testConnected(
    "a unary call returns its response, with metadata both ways",
    echoHandler,
    async ({ connection }) => {
      const metadata = Metadata.from({ "x-tenant": "acme", "x-note": "grüß dich" });
      for (let i = 0; i < 3; i++) {
        const reply = await makeUnaryCall(connection, bytes(i, 2), { endpoint: "Echo.Trail", metadata });
        assert.deepEqual(reply.body, bytes(i, 2));
        assert.equal(reply.trailer.get("x-tenant"), "acme");
        assert.equal(reply.trailer.get("x-note"), "grüß dich");
      }
      assert.deepEqual((await makeUnaryCall(connection, bytes())).body, bytes());
      assert.equal(connection.inflight, 0);
    },
  );

  testConnected(
    "a request does not change its bytes, which can be sent again",
    echoHandler,
    async ({ connection }) => {
      for (const body of [bytes(1, 2, 3), new Uint8Array(300_000).fill(1)]) {
        const originalBody = body.slice();
        const replies = await Promise.all([
          makeUnaryCall(connection, body),
          makeUnaryCall(connection, body),
          makeUnaryCall(connection, body),
        ]);
        for (const reply of replies) assert.deepEqual(reply.body, originalBody);
        assert.deepEqual(body, originalBody);
      }
    },
  );

  testConnected(
    "the bytes of an item can be reused after it was sent",
    echoHandler,
    async ({ connection }) => {
      const call = connection.open(requestHeaderOf({ endpoint: "Echo.Each" }));
      const whenSent = (async () => {
        const items = [3, 20_000, 300_000, 40].map((size, n) => new Uint8Array(size).fill(n));
        for (const item of items) {
          await call.send(item);
          item.fill(0xff);
        }
        call.end();
      })();
      const receivedMessages = await readAllMessages(call.messages);
      await whenSent;
      const expectedMessages = [3, 20_000, 300_000, 40].map((size, n) => Array(size).fill(n));
      assert.deepEqual(receivedMessages, expectedMessages);
    },
  );

  testConnected(
    "an error reaches the caller with its status, code and details",
    echoHandler,
    async ({ connection }) => {
      const error = await muonErrorOf(makeUnaryCall(connection, bytes(1), { endpoint: "Echo.Fail" }));
      assert.equal(error.status, "failed_precondition");
      assert.equal(error.code, 4001);
      assert.equal(error.id, "echo");
      assert.equal(error.detail, "not today: ünder");
      assert.deepEqual(error.details, [{ type: "why", value: { day: [1, null, "x"] } }]);
      assert.equal(error.notProcessed, false);
      assert.equal(error.answered, true);
      assert.equal(error.where.endpoint, "Echo.Fail");
      const unknownEndpointError = await muonErrorOf(
        makeUnaryCall(connection, bytes(1), { endpoint: "Echo.Nothing" }),
      );
      assert.deepEqual([
        unknownEndpointError.status,
        unknownEndpointError.notProcessed,
        unknownEndpointError.answered,
      ], ["unimplemented", true, true]);
    },
  );

  testConnected(
    "a message of the maximum size arrives, and a larger one fails only its own call",
    echoHandler,
    async ({ connection }) => {
      const largeBody = new Uint8Array(MAX_MESSAGE).map((_, i) => i % 251);
      assert.deepEqual((await makeUnaryCall(connection, largeBody)).body, largeBody);
      const error = await muonErrorOf(makeUnaryCall(connection, new Uint8Array(MAX_MESSAGE + 1)));
      assert.equal(error.status, "resource_exhausted");
      assert.match(error.detail, new RegExp(`${MAX_MESSAGE + 1} bytes.*${MAX_MESSAGE}`));
      const responseError = await muonErrorOf(
        makeUnaryCall(connection, bytes(1), { endpoint: "Echo.TooLarge" }),
      );
      assert.equal(responseError.status, "resource_exhausted");
      assert.deepEqual((await makeUnaryCall(connection, bytes(1))).body, bytes(1));
    },
  );

  testConnected("many concurrent calls each get their own response", echoHandler, async ({ connection }) => {
    const replies = await Promise.all(
      Array.from(
        { length: concurrentCalls },
        (_, i) =>
          makeUnaryCall(connection, bytes(i & 255, i >> 8), {
            endpoint: i % 3 === 0 ? "Echo.Later" : "Echo.Echo",
          }),
      ),
    );
    for (const [i, { body }] of replies.entries()) assert.deepEqual(body, bytes(i & 255, i >> 8));
    assert.equal(connection.inflight, 0);
  });

  const testSymmetrical: typeof testConnected = symmetrical
    ? testConnected
    : (title) => void test(title, ifApplicable(() => notApplicable(NOT_SYMMETRICAL_REASON)));

  testSymmetrical(
    "the server can call the client over the client's connection",
    echoHandler,
    async ({ connection, back }) => {
      const reverseConnection = await back();
      const [forwardReply, reverseReply] = await Promise.all([
        makeUnaryCall(connection, bytes(1)),
        makeUnaryCall(reverseConnection, bytes(2)),
      ]);
      assert.deepEqual([forwardReply.body, reverseReply.body], [bytes(1), bytes(2)]);
    },
  );

  test(
    "a client that serves nothing refuses calls with unimplemented",
    ifApplicable(async () => {
      if (!symmetrical) notApplicable(NOT_SYMMETRICAL_REASON);
      const { promise, resolve } = Promise.withResolvers<Connection>();
      const transport = await createTestTransport(create, resolve);
      const server = await serve(transport, echoHandler);
      const connection = await transport.dial(server.node);
      const error = await muonErrorOf(makeUnaryCall(await promise, bytes(1)));
      assert.deepEqual([error.status, error.notProcessed], ["unimplemented", true]);
      await connection[Symbol.asyncDispose]();
      await server[Symbol.asyncDispose]();
    }),
  );
}
