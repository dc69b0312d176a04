/**
 * The complete CBOR reader: it reads all CBOR that muon accepts, and reports what is wrong with other input. Most
 * messages are read by the faster `plain_reader.ts` instead. The decoder of cbor-x is not used, because it trusts its
 * input, and drops U+FEFF at the beginning of a long text.
 *
 * @module
 */

import { setField } from "../../base/util/set_field.ts";
import { EMPTY } from "../../base/util/bytes.ts";
import { MuonError } from "../../base/model/errors.ts";
import { dateOf, NOT_PLAIN, textIn } from "./plain_reader.ts";

/** The size of the largest bignum that is read, in bytes. The time to read a bignum grows with the square of its length. */
export const MAX_BIGNUM_BYTES = 64;

const MAJOR_UNSIGNED = 0;
const MAJOR_NEGATIVE = 1;
const MAJOR_BYTES = 2;
const MAJOR_TEXT = 3;
const MAJOR_ARRAY = 4;
const MAJOR_MAP = 5;
const MAJOR_TAG = 6;

/** The typed arrays, by their tag for little-endian elements (RFC 8746 §2.1). The tag for big-endian elements is 4 less. */
const TYPED_ARRAYS: Readonly<Record<number, TypedArrayType>> = {
  64: Uint8Array,
  68: Uint8ClampedArray,
  69: Uint16Array,
  70: Uint32Array,
  71: BigUint64Array,
  72: Int8Array,
  77: Int16Array,
  78: Int32Array,
  79: BigInt64Array,
  85: Float32Array,
  86: Float64Array,
};
const IS_LITTLE_ENDIAN = new Uint8Array(Uint16Array.of(1).buffer)[0] === 1;

interface TypedArrayType {
  new (buffer: ArrayBuffer): unknown;
  readonly BYTES_PER_ELEMENT: number;
}

// The state of the reader. It can be global, because only one message is read at a time.
let source: Uint8Array = EMPTY;
let offset = 0;
let depthLimit = 0;
/** The offset of the CBOR map that tag 259 has marked. That map is read as a `Map`, whose keys may have any type. */
let taggedMapOffset = -1;

/**
 * Reads one complete CBOR item ({@link https://www.rfc-editor.org/rfc/rfc8949 | RFC 8949}) for which JavaScript has a
 * value. The time and the memory are proportional to the length. Not allowed are:
 *
 * - nesting deeper than `maxDepth`
 * - bignums over 64 bytes
 * - text that is not UTF-8
 * - tags, except those of dates (0, 1), bignums (2, 3), typed arrays (64 to 86, {@link
 *   https://www.rfc-editor.org/rfc/rfc8746 | RFC 8746}), sets (258), maps (259) and CBOR itself (55799)
 *
 * @param depth How many containers enclose the item, if it is part of a larger value.
 * @returns The value, which shares no memory with the bytes.
 * @throws {MuonError} `invalid_argument`, which says what is wrong and at which byte.
 */
export function readCbor(bytes: Uint8Array, maxDepth: number, depth = 0): unknown {
  source = bytes;
  offset = 0;
  depthLimit = maxDepth;
  taggedMapOffset = -1;
  try {
    const value = readItem(depth);
    if (offset < bytes.length) {
      throw malformedError(`${bytes.length - offset} bytes follow the value`, offset);
    }
    return value;
  } finally {
    source = EMPTY;
  }
}

function readItem(depth: number): unknown {
  const start = offset;
  if (start >= source.length) throw truncatedError(start);
  const initialByte = source[offset++]!;
  const additionalInfo = initialByte & 0x1f;
  switch (initialByte >> 5) {
    case MAJOR_UNSIGNED:
      return additionalInfo === 27 ? bigintOf(takeBytes(8, start)) : readArgument(additionalInfo, start);
    case MAJOR_NEGATIVE:
      return additionalInfo === 27
        ? -1n - bigintOf(takeBytes(8, start))
        : -1 - readArgument(additionalInfo, start);
    case MAJOR_BYTES:
      return new Uint8Array(takeBytes(stringLength(additionalInfo, start), start));
    case MAJOR_TEXT: {
      const length = stringLength(additionalInfo, start);
      const text = textIn(source, skipBytes(length, start), length);
      if (text === NOT_PLAIN) throw malformedError("a text that is not UTF-8", start);
      return text;
    }
    case MAJOR_ARRAY: {
      checkDepth(depth, start);
      const list: unknown[] = [];
      for (
        let remainingCount = readEntryCount(additionalInfo, { size: 1, start });
        hasMore(remainingCount, start);
        remainingCount--
      ) {
        list.push(readItem(depth + 1));
      }
      return list;
    }
    case MAJOR_MAP: {
      checkDepth(depth, start);
      const size = readEntryCount(additionalInfo, { size: 2, start });
      return start === taggedMapOffset ? readMap(size, { start, depth }) : readObject(size, { start, depth });
    }
    case MAJOR_TAG:
      return readTagged(readArgument(additionalInfo, start), { start, depth });
    default:
      return readSimpleValue(additionalInfo, start);
  }
}

/** The offset at which an item begins, and how many containers enclose it. */
interface Position {
  readonly start: number;
  readonly depth: number;
}

function readMap(size: number, { start, depth }: Position): Map<unknown, unknown> {
  const entries = new Map<unknown, unknown>();
  for (let remainingCount = size; hasMore(remainingCount, start); remainingCount--) {
    entries.set(readItem(depth + 1), readItem(depth + 1));
  }
  return entries;
}

function readObject(size: number, { start, depth }: Position): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (let remainingCount = size; hasMore(remainingCount, start); remainingCount--) {
    const keyStart = offset;
    const majorType = source[keyStart]! >> 5;
    if (
      majorType === MAJOR_ARRAY || majorType === MAJOR_MAP || majorType === MAJOR_TAG ||
      majorType === MAJOR_BYTES
    ) {
      throw malformedError("a map's key is neither text nor a number", keyStart);
    }
    const key = String(readItem(depth + 1));
    setField(fields, key, readItem(depth + 1));
  }
  return fields;
}

function readTagged(tag: number, { start, depth }: Position): unknown {
  const contentOffset = offset;
  const majorType = contentOffset < source.length ? source[contentOffset]! >> 5 : -1;
  if (tag === 259) taggedMapOffset = contentOffset;
  // A tag counts as a nesting level only if another tag follows. So a date may be nested as deeply as a text.
  if (majorType === MAJOR_TAG) checkDepth(depth, start);
  const value = readItem(majorType === MAJOR_TAG ? depth + 1 : depth);
  switch (tag) {
    case 0:
      if (majorType !== MAJOR_TEXT) throw malformedError("tag 0 is a date, and holds no text", start);
      return new Date(value as string);
    case 1:
      if (majorType !== MAJOR_UNSIGNED && majorType !== MAJOR_NEGATIVE && !isFloat(contentOffset)) {
        throw malformedError("tag 1 is a date, and holds no number", start);
      }
      return dateOf(Number(value));
    case 2:
    case 3:
      if (majorType !== MAJOR_BYTES) {
        throw malformedError(`tag ${tag} is a bignum, and holds no bytes`, start);
      }
      if (offset - contentOffset > MAX_BIGNUM_BYTES + 2) {
        throw malformedError(`a bignum of more than ${MAX_BIGNUM_BYTES} bytes`, start);
      }
      return tag === 2 ? bigintOf(value as Uint8Array) : -1n - bigintOf(value as Uint8Array);
    case 258:
      if (majorType !== MAJOR_ARRAY) throw malformedError("tag 258 is a set, and holds no array", start);
      return new Set(value as unknown[]);
    case 259:
      if (majorType !== MAJOR_MAP) throw malformedError("tag 259 is a map, and holds none", start);
      return value;
    case 55799:
      return value;
    default:
      return toTypedArray(
        tag,
        majorType === MAJOR_BYTES ? value as Uint8Array<ArrayBuffer> : undefined,
        start,
      );
  }
}

/** @param bytes The array's content. The array uses these bytes as its memory, without a copy. */
function toTypedArray(tag: number, bytes: Uint8Array<ArrayBuffer> | undefined, start: number): unknown {
  const littleEndian = TYPED_ARRAYS[tag];
  const TypedArrayClass = littleEndian ?? (tag > 64 ? TYPED_ARRAYS[tag + 4] : undefined);
  if (TypedArrayClass === undefined) throw malformedError(`tag ${tag}, which is not read`, start);
  if (bytes === undefined) throw malformedError(`tag ${tag} is a typed array, and holds no bytes`, start);
  const size = TypedArrayClass.BYTES_PER_ELEMENT;
  if (bytes.length % size !== 0) throw malformedError(`tag ${tag} holds no whole number of elements`, start);
  if (size === 1 || (TypedArrayClass === littleEndian) === IS_LITTLE_ENDIAN) {
    return new TypedArrayClass(bytes.buffer);
  }
  // Swap the byte order: reversing all bytes swaps the bytes of each element, and reversing the elements restores their
  // order.
  return (new TypedArrayClass(bytes.reverse().buffer) as Uint16Array).reverse();
}

function bigintOf(bytes: Uint8Array): bigint {
  return bytes.reduce((value, byte) => value << 8n | BigInt(byte), 0n);
}

function isFloat(start: number): boolean {
  const initialByte = source[start]!;
  return initialByte >= 0xf9 && initialByte <= 0xfb;
}

function stringLength(info: number, start: number): number {
  if (info === 31) throw malformedError("a string of indefinite length, which is not read", start);
  return readArgument(info, start);
}

function checkDepth(depth: number, start: number): void {
  if (depth >= depthLimit) throw malformedError(`it is nested deeper than ${depthLimit}`, start);
}

/**
 * Whether a list or a map has another entry. If its length is indefinite, it ends with a break byte, which is then
 * skipped.
 */
function hasMore(remaining: number, start: number): boolean {
  if (remaining !== Infinity) return remaining > 0;
  if (offset >= source.length) throw truncatedError(start);
  if (source[offset] !== 0xff) return true;
  offset++;
  return false;
}

/** Reads an item's argument (RFC 8949 §3). The current position must be after the item's first byte. */
function readArgument(info: number, start: number): number {
  if (info < 24) return info;
  if (info > 27) throw malformedError(`additional information ${info}, which is none`, start);
  const size = 1 << (info - 24);
  if (offset + size > source.length) throw truncatedError(start);
  let value = 0;
  for (let i = 0; i < size; i++) value = value * 256 + source[offset++]!;
  return value;
}

/**
 * Reads the number of entries in a list or a map, or `Infinity` for an indefinite length. Throws if the rest of the
 * message is too short for that many entries of at least `size` bytes.
 */
function readEntryCount(
  info: number,
  { size, start }: { readonly size: number; readonly start: number },
): number {
  if (info === 31) return Infinity;
  const entryCount = readArgument(info, start);
  if (entryCount * size > source.length - offset) throw truncatedError(start);
  return entryCount;
}

/** Moves past `n` bytes, and returns where they begin. */
function skipBytes(n: number, start: number): number {
  if (n > source.length - offset) throw truncatedError(start);
  offset += n;
  return offset - n;
}

/** Returns a view of the next `n` bytes. */
function takeBytes(n: number, start: number): Uint8Array {
  return source.subarray(skipBytes(n, start), offset);
}

const SIMPLE_VALUES: readonly unknown[] = [false, true, null, undefined];
const floatView = new DataView(new ArrayBuffer(8));

function readSimpleValue(info: number, start: number): unknown {
  if (info >= 20 && info <= 23) return SIMPLE_VALUES[info - 20];
  if (info === 25) return halfFloat(readArgument(info, start));
  if (info === 26 || info === 27) {
    const size = 1 << (info - 24);
    const valueOffset = skipBytes(size, start);
    for (let i = 0; i < size; i++) floatView.setUint8(i, source[valueOffset + i]!);
    return size === 4 ? floatView.getFloat32(0) : floatView.getFloat64(0);
  }
  throw info === 31
    ? malformedError("a break outside of an item of indefinite length", start)
    : malformedError("a simple value that is not false, true, null, undefined or a number", start);
}

/** Converts the 16 bits of a half-precision float to a number (RFC 8949 appendix D). */
function halfFloat(bits: number): number {
  const sign = bits & 0x8000 ? -1 : 1;
  const exponent = bits >> 10 & 0x1f;
  const fraction = bits & 0x3ff;
  if (exponent === 31) return fraction === 0 ? sign * Infinity : NaN;
  return sign * (exponent === 0 ? 2 * fraction : 0x400 + fraction) * (1 << exponent) / 0x2000000;
}

function truncatedError(start: number): MuonError {
  return malformedError(`it is cut: ${source.length} bytes do not hold the item`, start);
}

function malformedError(problem: string, byte: number): MuonError {
  return new MuonError("invalid_argument", `cannot read CBOR: at byte ${byte}: ${problem}`, {
    id: "muon.codec",
  });
}
