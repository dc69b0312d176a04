import assert from "node:assert/strict";
import { test } from "node:test";
import { ChunkReader } from "./chunk_reader.ts";

const BYTES = Array.from({ length: 100 }, (_, n) => n);
const inLargeBuffer = (byte) => new Uint8Array(65_536).fill(byte).subarray(0, 1);

/** Sends one byte at a time: into the reader's buffer if there is one, and else in a large buffer. */
function source({ end }) {
  const state = { sent: 0, allocated: 0 };
  const body = new ReadableStream({
    type: "bytes",
    async pull(controller) {
      await undefined;
      if (state.sent === BYTES.length) return end(controller);
      const request = controller.byobRequest;
      if (!request) return state.allocated++, controller.enqueue(inLargeBuffer(state.sent++));
      request.view[0] = state.sent++;
      request.respond(1);
    },
  });
  return { body, state };
}

async function bytesOf(body) {
  const reader = new ChunkReader(body);
  const chunks = [];
  for (let chunk; (chunk = await reader.read());) chunks.push(chunk);
  return chunks.flatMap((chunk) => [...chunk]);
}

test("many small chunks are read into one buffer, however their source closes", async () => {
  for (const returnsBuffer of [true, false]) {
    const { body, state } = source({
      end(controller) {
        controller.close();
        if (returnsBuffer) controller.byobRequest.respond(0);
      },
    });
    assert.deepEqual(await bytesOf(body), BYTES);
    assert.equal(state.allocated, 17);
  }
});

test("a stream that has closed before it is read, or takes no buffer, arrives whole", async () => {
  const start = (controller) => {
    for (const byte of BYTES) controller.enqueue(inLargeBuffer(byte));
    controller.close();
  };
  for (const type of ["bytes", undefined]) {
    assert.deepEqual(await bytesOf(new ReadableStream({ type, start })), BYTES);
  }
});

test("a body that is cut off does not look complete", async () => {
  const { body } = source({ end: (controller) => controller.error(new Error("cut off")) });
  await assert.rejects(bytesOf(body), /cut off/);
});
