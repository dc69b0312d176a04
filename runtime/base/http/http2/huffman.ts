/**
 * Decodes HPACK's Huffman code.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc7541#appendix-B | RFC 7541, appendix B}.
 *
 * @module
 */

import { compressionError } from "./errors.ts";

/**
 * The length in bits of the code of each byte value. The Huffman code is canonical, so these lengths define it
 * completely.
 */
// deno-fmt-ignore
const CODE_LENGTHS: readonly number[] = [
  13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28,
  28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
  6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6,
  5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
  13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
  7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
  15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5,
  6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28,
  20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23,
  24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
  22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23,
  21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
  26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25,
  19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
  20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23,
  26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
];
const MAX_CODE_LENGTH = 30;

/** All byte values, sorted by their Huffman codes. */
const SYMBOLS = Uint8Array.from(CODE_LENGTHS.keys()).sort((a, b) =>
  CODE_LENGTHS[a]! - CODE_LENGTHS[b]! || a - b
);
/** Number of codes of each length. */
const CODE_COUNTS_BY_LENGTH = new Uint8Array(MAX_CODE_LENGTH + 1);
for (const length of CODE_LENGTHS) CODE_COUNTS_BY_LENGTH[length]!++;

/**
 * Decodes a string.
 *
 * @returns Its bytes.
 * @throws {ConnectionError} If it contains the end-of-string symbol, or its padding is wrong.
 */
export function decodeHuffman(bytes: Uint8Array, from: number, to: number): number[] {
  const decodedBytes: number[] = [];
  // The state of the code that is being read: its number of bits so far, its rank among the codes of that length, and
  // the number of shorter codes.
  let length = 0;
  let rank = 0;
  let shorterCodes = 0;
  for (let at = from; at < to; at++) {
    const byte = bytes[at]!;
    for (let bit = 7; bit >= 0; bit--) {
      rank = rank << 1 | byte >> bit & 1;
      const codeCount = CODE_COUNTS_BY_LENGTH[++length]!;
      if (rank < codeCount) {
        decodedBytes.push(SYMBOLS[shorterCodes + rank]!);
        length = rank = shorterCodes = 0;
      } else {
        if (length === MAX_CODE_LENGTH) throw compressionError("a string contains the end-of-string symbol");
        rank -= codeCount;
        shorterCodes += codeCount;
      }
    }
  }
  const padding = (1 << length) - 1;
  if (length > 7 || (bytes[to - 1]! & padding) !== padding) {
    throw compressionError("a string has invalid padding");
  }
  return decodedBytes;
}
