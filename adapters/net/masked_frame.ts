/**
 * Builds the frames that a WebSocket client sends. `ws` masks them byte by byte, which takes as long as encoding the
 * message. Source: {@link https://www.rfc-editor.org/rfc/rfc6455#section-5.2 | RFC 6455 §5.2}.
 *
 * @module
 */

import process from "node:process";

/** First byte of the last frame of a binary message. */
const WHOLE_BINARY = 0x82;
const MASKED = 0x80;
/** Lengths in the second byte which say that the real length follows. */
const LENGTH_IN_16_BITS = 126;
const LENGTH_IN_64_BITS = 127;
/** Where the mask begins in a frame's buffer: behind the longest head, at the boundary of a word. */
const MASK_AT = 12;
const PAYLOAD_AT = MASK_AT + 4;

const masks = new Int32Array(2_048);
let usedMasks = masks.length;

/** Returns one frame with a whole binary message, under a new random mask. The message itself is not changed. */
export function maskedFrame(message: Uint8Array): Uint8Array {
  const { length } = message;
  const count = Math.ceil(length / 4);
  // A new buffer begins at the boundary of a word, also one from the pool.
  const frame = Buffer.allocUnsafe(PAYLOAD_AT + 4 * count);
  frame.set(message, PAYLOAD_AT);
  const words = new Int32Array(frame.buffer, frame.byteOffset + MASK_AT, 1 + count);
  const mask = words[0] = nextMask();
  for (let i = 1; i <= count; i++) words[i] = words[i]! ^ mask;
  return frame.subarray(writeHead(frame, length), PAYLOAD_AT + length);
}

/** Writes the bytes before the mask, and returns where they begin. */
function writeHead(frame: Buffer, length: number): number {
  const size = length < LENGTH_IN_16_BITS ? 0 : length <= 0xffff ? 2 : 8;
  const start = MASK_AT - size - 2;
  frame[start] = WHOLE_BINARY;
  frame[start + 1] = MASKED | (size === 0 ? length : size === 2 ? LENGTH_IN_16_BITS : LENGTH_IN_64_BITS);
  if (size === 2) frame.writeUInt16BE(length, start + 2);
  if (size === 8) frame.writeBigUInt64BE(BigInt(length), start + 2);
  return start;
}

function nextMask(): number {
  if (usedMasks === masks.length) {
    // Not a static import, which would also slow down the start of a program that never dials.
    process.getBuiltinModule("node:crypto").randomFillSync(masks);
    usedMasks = 0;
  }
  return masks[usedMasks++]!;
}
