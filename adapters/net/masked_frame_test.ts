// test: every runtime
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { maskedFrame } from "./masked_frame.ts";

const HEADS = [
  [0, "8280"],
  [1, "8281"],
  [2, "8282"],
  [3, "8283"],
  [4, "8284"],
  [125, "82fd"],
  [126, "82fe007e"],
  [4_097, "82fe1001"],
  [65_535, "82feffff"],
  [65_536, "82ff0000000000010000"],
  [1_000_003, "82ff00000000000f4243"],
] as const;

for (const [length, head] of HEADS) {
  test(`a frame of ${length} bytes has the shortest head, a mask and the masked message`, () => {
    // Neither the message nor the free part of the pool begins at the boundary of a word.
    const message = Uint8Array.from({ length: length + 1 }, (_, at) => at * 7).subarray(1);
    const before = message.slice();
    Buffer.allocUnsafe(3);
    const frame = new Uint8Array(maskedFrame(message));
    const maskAt = head.length / 2;
    assert.equal(Buffer.from(frame.subarray(0, maskAt)).toString("hex"), head);
    assert.deepEqual(frame.subarray(maskAt + 4).map((byte, at) => byte ^ frame[maskAt + at % 4]!), before);
    assert.deepEqual(message, before);
  });
}

test("each frame has a new mask, also beyond the first supply of random numbers", () => {
  const masks = new Set(Array.from({ length: 10_000 }, () => maskedFrame(new Uint8Array(0)).join()));
  // Of 10,000 random numbers of 32 bits, two are the same once in 86 runs, and ten never.
  assert.ok(masks.size > 9_990, `${masks.size} masks`);
});
