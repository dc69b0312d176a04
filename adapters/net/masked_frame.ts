/**
 * Builds the masked frames that a WebSocket client sends. muon does this itself because `ws` masks byte by byte, which
 * takes as long as encoding the message. Source:
 * {@link https://www.rfc-editor.org/rfc/rfc6455#section-5.2 | RFC 6455 §5.2}.
 *
 * @module
 */

import process from "node:process";

/** The first byte of a frame that holds a whole binary message: the FIN bit and the binary opcode. */
const FINAL_BINARY_FRAME = 0x82;
const MASK_BIT = 0x80;
/** Special values of the length field in a frame's second byte. They mean that the real length follows in 16 or 64 bits. */
const LENGTH_IN_16_BITS = 126;
const LENGTH_IN_64_BITS = 127;
/** The offset of the mask in a frame's buffer: after the longest possible frame header, aligned to 4 bytes. */
const MASK_OFFSET = 12;
const PAYLOAD_OFFSET = MASK_OFFSET + 4;

const masks = new Int32Array(2_048);
let usedMasks = masks.length;

/** Returns one frame that holds a whole binary message, masked with a new random key. The message itself is not changed. */
export function maskedFrame(message: Uint8Array): Uint8Array {
  const { length } = message;
  const wordCount = Math.ceil(length / 4);
  // A new buffer is aligned to 4 bytes, as `Int32Array` requires, even if it comes from the buffer pool.
  const frame = Buffer.allocUnsafe(PAYLOAD_OFFSET + 4 * wordCount);
  frame.set(message, PAYLOAD_OFFSET);
  const words = new Int32Array(frame.buffer, frame.byteOffset + MASK_OFFSET, 1 + wordCount);
  const mask = words[0] = nextMask();
  for (let i = 1; i <= wordCount; i++) words[i] = words[i]! ^ mask;
  return frame.subarray(writeHead(frame, length), PAYLOAD_OFFSET + length);
}

/** Writes the frame header that precedes the mask, and returns the offset at which the header begins. */
function writeHead(frame: Buffer, length: number): number {
  const extendedLengthBytes = length < LENGTH_IN_16_BITS ? 0 : length <= 0xffff ? 2 : 8;
  const start = MASK_OFFSET - extendedLengthBytes - 2;
  frame[start] = FINAL_BINARY_FRAME;
  frame[start + 1] = MASK_BIT |
    (extendedLengthBytes === 0 ? length : extendedLengthBytes === 2 ? LENGTH_IN_16_BITS : LENGTH_IN_64_BITS);
  if (extendedLengthBytes === 2) frame.writeUInt16BE(length, start + 2);
  if (extendedLengthBytes === 8) frame.writeBigUInt64BE(BigInt(length), start + 2);
  return start;
}

function nextMask(): number {
  if (usedMasks === masks.length) {
    // Load `node:crypto` here, because a static import would also slow down the start of programs that never open a
    // client connection.
    process.getBuiltinModule("node:crypto").randomFillSync(masks);
    usedMasks = 0;
  }
  return masks[usedMasks++]!;
}
