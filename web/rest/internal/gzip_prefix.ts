/**
 * Puts a byte before the content of a gzip file, without compressing it again. Sources:
 * {@link https://www.rfc-editor.org/rfc/rfc1952#section-2.3 | RFC 1952} for the file, and
 * {@link https://www.rfc-editor.org/rfc/rfc1951#section-3.2.4 | RFC 1951} for a stored block.
 *
 * @module
 */

import { concat } from "../../../runtime/base/util/bytes.ts";

/** The beginning of a header without optional fields, as `CompressionStream` writes it. */
const PLAIN_HEADER = [0x1f, 0x8b, 8, 0];
const HEADER_SIZE = 10;
/** The trailer has the content's CRC-32 and its size. */
const TRAILER_SIZE = 8;
/** The polynomial of CRC-32. As in all polynomials here, the highest bit stands for x^0. */
const POLYNOMIAL = 0xedb88320;
/** x^8, by which a further byte multiplies a checksum. */
const ONE_BYTE = 0x00800000;

/** Returns a gzip file whose content begins with `byte`. Bytes of another format are returned unchanged. */
export function prependToGzip(byte: number, gzip: Uint8Array): Uint8Array {
  if (gzip.length < HEADER_SIZE + TRAILER_SIZE || PLAIN_HEADER.some((value, at) => gzip[at] !== value)) {
    return gzip;
  }
  const storedBlock = Uint8Array.of(0, 1, 0, 0xfe, 0xff, byte);
  const result = concat([gzip.subarray(0, HEADER_SIZE), storedBlock, gzip.subarray(HEADER_SIZE)]);
  const trailer = new DataView(result.buffer, result.byteOffset + result.length - TRAILER_SIZE);
  const size = trailer.getUint32(4, true);
  // The checksum of two parts is that of the first, times x^8 for each byte of the second, plus that of the second.
  let checksum = ~multiply(~byte, ONE_BYTE);
  for (let rest = size, power = ONE_BYTE; rest > 0; rest >>>= 1, power = multiply(power, power)) {
    if (rest & 1) checksum = multiply(checksum, power);
  }
  trailer.setUint32(0, trailer.getUint32(0, true) ^ checksum, true);
  trailer.setUint32(4, size + 1, true);
  return result;
}

/** Multiplies two polynomials modulo that of CRC-32. */
function multiply(first: number, second: number): number {
  let product = 0;
  for (let bit = 31; bit >= 0; bit--) {
    if (first >>> bit & 1) product ^= second;
    second = second >>> 1 ^ (second & 1 ? POLYNOMIAL : 0);
  }
  return product;
}
