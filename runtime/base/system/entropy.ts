/**
 * Unpredictable bytes for ids, nonces and keys. Outside of tests, they always come from the system's CSPRNG.
 *
 * @module
 */

import { toHex } from "../util/bytes.ts";

/** A source of unpredictable bytes, for ids and secrets. */
export interface Entropy {
  /** Fills the array with random bytes and returns it. At most 65,536 bytes at once. */
  fill(bytes: Uint8Array): Uint8Array;
}

/**
 * Creates a UUID of version 4 ({@link https://www.rfc-editor.org/rfc/rfc9562#section-5.4 | RFC 9562 §5.4}).
 *
 * @example
 * ```ts
 * uuid(entropy); // "2f1c…-4…-…"
 * ```
 */
export function uuid(entropy: Entropy): string {
  const bytes = entropy.fill(new Uint8Array(16));
  bytes[6] = (bytes[6]! & 0x0f) | 0x40;
  bytes[8] = (bytes[8]! & 0x3f) | 0x80;
  const hex = toHex(bytes);
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}`;
}
