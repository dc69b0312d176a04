/**
 * Tests of the size limits of metadata.
 *
 * @module
 */

import assert from "node:assert/strict";
import { after, describe } from "node:test";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { echoHandler } from "./echo.ts";
import {
  bytes,
  closeTransports,
  connectedTestDefinerOf,
  makeUnaryCall,
  muonErrorOf,
  readAllMessages,
  readUint16,
  requestHeaderOf,
  type TransportSuite,
} from "./harness.ts";

/**
 * Defines the tests of `testTransport` that send as much metadata as is allowed. Transports without streams can run
 * these tests, too.
 * @param suite The `name`, `create` and `serve` of the suite. `streams` says whether the transport supports streams,
 *   and is `true` by default.
 */
export function testMetadata(
  { name, create, serve, streams = true }: Pick<TransportSuite, "name" | "create" | "serve"> & {
    readonly streams?: boolean;
  },
): void {
  const testConnected = connectedTestDefinerOf({ create, serve });
  describe(`metadata, transport ${name}`, () => {
    after(closeTransports);
    testConnected("metadata of the maximum size arrives, both ways", echoHandler, async ({ connection }) => {
      const { maxMetadata } = LIMITS;
      const largestAllowed = [
        { "x-much": "x".repeat(maxMetadata - 6) },
        // The euro sign takes three bytes in UTF-8.
        { "x-much": "\u20ac".repeat(Math.floor((maxMetadata - 6) / 3)) },
        Object.fromEntries(Array.from({ length: 80 }, (_, i) => [`x-${100 + i}`, "y".repeat(190)])),
      ];
      for (const entries of largestAllowed) {
        const metadata = Metadata.from(entries);
        const reply = await makeUnaryCall(connection, bytes(1), { endpoint: "Echo.Trail", metadata });
        for (const [key, value] of metadata) assert.equal(reply.trailer.get(key), value, key);
      }
    });

    testConnected(
      "metadata above the limit fails its call before the handler runs",
      echoHandler,
      async ({ connection }) => {
        const { maxMetadata } = LIMITS;
        const countHandledCalls = () =>
          makeUnaryCall(connection, bytes(), { endpoint: "Echo.Ran" }).then(({ body }) => readUint16(body!));
        const callCountBefore = await countHandledCalls();
        const tooLarge = [
          { "x-much": "x".repeat(maxMetadata - 5) },
          { "x-much": "x".repeat(100_000) },
          Object.fromEntries(Array.from({ length: 300 }, (_, i) => [`x-${i}`, "y"])),
        ];
        for (const entries of tooLarge) {
          const metadata = Metadata.from(entries);
          const size = metadata.size > 1 ? `${metadata.size} entries` : `${metadata.byteLength} bytes`;
          const { status, detail, notProcessed } = await muonErrorOf(
            makeUnaryCall(connection, bytes(1), { metadata }),
          );
          assert.deepEqual([status, notProcessed], ["resource_exhausted", true]);
          assert.ok(detail.includes(`the metadata has ${size}`), detail);
          const streamError = await muonErrorOf(
            readAllMessages(connection.open(requestHeaderOf({ metadata })).messages),
          );
          assert.equal(streamError.status, streams ? "resource_exhausted" : "unimplemented");
        }
        assert.equal(await countHandledCalls(), callCountBefore);
        const trailerError = await muonErrorOf(
          makeUnaryCall(connection, bytes(1), { endpoint: "Echo.TrailTooMuch" }),
        );
        assert.equal(trailerError.status, "resource_exhausted");
        assert.match(trailerError.detail, /the metadata has 20006 bytes/);
        assert.deepEqual((await makeUnaryCall(connection, bytes(1))).body, bytes(1));
      },
    );
  });
}
