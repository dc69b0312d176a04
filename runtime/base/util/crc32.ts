/**
 * The checksum CRC-32.
 *
 * @module
 */

/** Returns the CRC-32 (IEEE) of some bytes. It works bit by bit, and so is meant for short inputs. */
export function crc32(data: Uint8Array): number {
  let crc = -1;
  for (const byte of data) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = crc >>> 1 ^ -(crc & 1) & 0xedb88320;
  }
  return ~crc >>> 0;
}
