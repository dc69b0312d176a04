/**
 * Checks MessagePack before it is decoded. A few bytes can announce a list of billions of items, for which a decoder
 * would reserve memory.
 * Source: {@link https://github.com/msgpack/msgpack/blob/master/spec.md | MessagePack specification}.
 *
 * @module
 */

import { hasAt } from "../../base/util/bytes.ts";

const BOM = Uint8Array.of(0xef, 0xbb, 0xbf);

/**
 * How many bytes follow the first byte of an item, for the first bytes 0xc0 to 0xdb. A negative entry means a variable
 * size: a length field of that many bytes comes first.
 */
const PAYLOAD_SIZES = [
  0,
  0,
  0,
  0,
  -1,
  -2,
  -4,
  -1,
  -2,
  -4,
  4,
  8,
  1,
  2,
  4,
  8,
  1,
  2,
  4,
  8,
  2,
  3,
  5,
  9,
  17,
  -1,
  -2,
  -4,
];

/** The position of a text in a message. */
export interface TextStart {
  /** The offset of the text's header. */
  readonly head: number;
  /** The offset of the text's first content byte. */
  readonly start: number;
}

/**
 * Checks that a message is complete, and that nothing follows its value.
 *
 * @returns Where each text that begins with a byte order mark (U+FEFF) starts, so that the caller can keep the mark.
 *   Short texts, whose header is a single byte, are left out.
 * @throws {RangeError} If the message is incomplete, has bytes after the value, or is nested deeper than `maxDepth`.
 */
export function checkMsgpack(bytes: Uint8Array, maxDepth: number): readonly TextStart[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const readUint = (offset: number, size: number) =>
    size === 1 ? view.getUint8(offset) : size === 2 ? view.getUint16(offset) : view.getUint32(offset);
  /** How many items each open list or map still needs. The first entry is for the value itself. */
  const pendingItems = [1];
  /** The total number of items that are still expected: the sum of `pendingItems`. */
  let totalPending = 1;
  let offset = 0;
  const bomTexts: TextStart[] = [];
  while (totalPending > 0) {
    if (totalPending > bytes.length - offset) throw new RangeError("it is cut short");
    const typeByte = bytes[offset++]!;
    totalPending--;
    pendingItems[pendingItems.length - 1]!--;
    let itemCount = -1;
    if (typeByte >= 0x80 && typeByte < 0x90) itemCount = 2 * (typeByte & 15);
    else if (typeByte >= 0x90 && typeByte < 0xa0) itemCount = typeByte & 15;
    else if (typeByte >= 0xa0 && typeByte < 0xc0) offset += typeByte & 31;
    else if (typeByte >= 0xdc && typeByte < 0xe0) {
      const size = typeByte & 1 ? 4 : 2;
      itemCount = readUint(offset, size) * (typeByte >= 0xde ? 2 : 1);
      offset += size;
    } else if (typeByte >= 0xd9 && typeByte < 0xdc) {
      const start = offset - PAYLOAD_SIZES[typeByte - 0xc0]!;
      const end = start + readUint(offset, start - offset);
      if (end - start >= 3 && hasAt(bytes, start, BOM, 3)) bomTexts.push({ head: offset - 1, start });
      offset = end;
    } else if (typeByte >= 0xc0 && typeByte < 0xd9) {
      const size = PAYLOAD_SIZES[typeByte - 0xc0]!;
      if (size >= 0) offset += size;
      // An extension also has a byte for its type.
      else offset += -size + readUint(offset, -size) + (typeByte >= 0xc7 && typeByte <= 0xc9 ? 1 : 0);
    }
    if (itemCount >= 0) {
      if (pendingItems.length > maxDepth) throw new RangeError(`it is nested deeper than ${maxDepth}`);
      pendingItems.push(itemCount);
      totalPending += itemCount;
    }
    while (pendingItems.length > 1 && pendingItems.at(-1) === 0) pendingItems.pop();
  }
  if (offset > bytes.length) throw new RangeError("it is cut short");
  if (offset < bytes.length) throw new RangeError(`${bytes.length - offset} bytes follow the value`);
  return bomTexts;
}
