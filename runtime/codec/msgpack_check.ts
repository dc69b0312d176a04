/**
 * Checks MessagePack before it is decoded. A few bytes can announce a list of billions of items, for which a decoder
 * would reserve memory.
 * Source: {@link https://github.com/msgpack/msgpack/blob/master/spec.md | MessagePack specification}.
 *
 * @module
 */

import { hasAt } from "../util/bytes.ts";

const BOM = Uint8Array.of(0xef, 0xbb, 0xbf);

/**
 * How many bytes follow the first byte, for 0xc0 to 0xdb. If negative, their length comes first, in that many bytes.
 */
const SIZES = [0, 0, 0, 0, -1, -2, -4, -1, -2, -4, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17, -1, -2, -4];

/** Where a text begins in a message. */
export interface TextStart {
  /** Position of its head. */
  readonly head: number;
  /** Position of its first byte. */
  readonly start: number;
}

/**
 * Checks that a message is complete, and that nothing follows its value.
 *
 * @returns The texts that begin with U+FEFF, apart from those whose head is one byte.
 * @throws {RangeError} If it is incomplete, has bytes after the value, or is nested deeper than `maxDepth`.
 */
export function checkMsgpack(bytes: Uint8Array, maxDepth: number): readonly TextStart[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const number = (at: number, size: number) =>
    size === 1 ? view.getUint8(at) : size === 2 ? view.getUint16(at) : view.getUint32(at);
  /** How many items each open list or map still needs. The first entry is for the value itself. */
  const open = [1];
  /** Sum of `open`. */
  let left = 1;
  let at = 0;
  const marked: TextStart[] = [];
  while (left > 0) {
    if (left > bytes.length - at) throw new RangeError("it is cut short");
    const head = bytes[at++]!;
    left--;
    open[open.length - 1]!--;
    let items = -1;
    if (head >= 0x80 && head < 0x90) items = 2 * (head & 15);
    else if (head >= 0x90 && head < 0xa0) items = head & 15;
    else if (head >= 0xa0 && head < 0xc0) at += head & 31;
    else if (head >= 0xdc && head < 0xe0) {
      const size = head & 1 ? 4 : 2;
      items = number(at, size) * (head >= 0xde ? 2 : 1);
      at += size;
    } else if (head >= 0xd9 && head < 0xdc) {
      const start = at - SIZES[head - 0xc0]!;
      const end = start + number(at, start - at);
      if (end - start >= 3 && hasAt(bytes, start, BOM, 3)) marked.push({ head: at - 1, start });
      at = end;
    } else if (head >= 0xc0 && head < 0xd9) {
      const size = SIZES[head - 0xc0]!;
      if (size >= 0) at += size;
      // An extension also has a byte for its type.
      else at += -size + number(at, -size) + (head >= 0xc7 && head <= 0xc9 ? 1 : 0);
    }
    if (items >= 0) {
      if (open.length > maxDepth) throw new RangeError(`it is nested deeper than ${maxDepth}`);
      open.push(items);
      left += items;
    }
    while (open.length > 1 && open.at(-1) === 0) open.pop();
  }
  if (at > bytes.length) throw new RangeError("it is cut short");
  if (at < bytes.length) throw new RangeError(`${bytes.length - at} bytes follow the value`);
  return marked;
}
