/**
 * Bytes for packages that take only Node's `Buffer`.
 *
 * @module
 */

import type { Channel } from "amqplib";

/** Returns the same bytes as a `Buffer`, without a copy. */
export function bufferOf(bytes: Uint8Array): Parameters<Channel["publish"]>[2] {
  // deno-lint-ignore muon/globals -- every runtime that loads these packages has it
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
