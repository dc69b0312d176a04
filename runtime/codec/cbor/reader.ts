/**
 * Reads all CBOR that muon accepts, and says what is wrong with the rest. `plain_reader.ts` reads most messages before.
 * The decoder of cbor-x is not used: it trusts a message, and drops U+FEFF at the beginning of a long text.
 *
 * @module
 */

import { EMPTY } from "../../util/bytes.ts";
import { MuonError } from "../../model/errors.ts";
import { dateOf, NOT_PLAIN, textIn } from "./plain_reader.ts";

/** Largest bignum that is read, in bytes. The time to read it grows with the square of its length. */
export const MAX_BIGNUM = 64;

const UNSIGNED = 0;
const NEGATIVE = 1;
const BYTES = 2;
const TEXT = 3;
const ARRAY = 4;
const MAP = 5;
const TAG = 6;

/** The typed arrays, by their tag for little-endian elements (RFC 8746 §2.1). The tag for big-endian ones is 4 less. */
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

// State of the reader. It is global, because only one message is read at a time.
let source: Uint8Array = EMPTY;
let at = 0;
let deepest = 0;
/** Start of a map that is read as a `Map`, whose keys may have any type. */
let explicitMap = -1;

/**
 * Reads one complete CBOR item ({@link https://www.rfc-editor.org/rfc/rfc8949 | RFC 8949}) for which JavaScript has a
 * value. The time and the memory are proportional to the length. Not allowed are:
 *
 * - nesting deeper than `maxDepth`
 * - bignums over 64 bytes
 * - text that is not UTF-8
 * - the key `__proto__`
 * - tags, except those of dates (0, 1), bignums (2, 3), typed arrays (64 to 86, {@link
 *   https://www.rfc-editor.org/rfc/rfc8746 | RFC 8746}), sets (258), maps (259) and CBOR itself (55799)
 *
 * @param depth How many containers are around the item, if it is part of a larger value.
 * @returns The value, which shares no memory with the bytes.
 * @throws {MuonError} `invalid_argument`, which says what is wrong and at which byte.
 */
export function readCbor(bytes: Uint8Array, maxDepth: number, depth = 0): unknown {
  source = bytes;
  at = 0;
  deepest = maxDepth;
  explicitMap = -1;
  try {
    const value = item(depth);
    if (at < bytes.length) throw wrong(`${bytes.length - at} bytes follow the value`, at);
    return value;
  } finally {
    source = EMPTY;
  }
}

function item(depth: number): unknown {
  const start = at;
  if (start >= source.length) throw short(start);
  const initial = source[at++]!;
  const info = initial & 0x1f;
  switch (initial >> 5) {
    case UNSIGNED:
      return info === 27 ? bigintOf(take(8, start)) : argument(info, start);
    case NEGATIVE:
      return info === 27 ? -1n - bigintOf(take(8, start)) : -1 - argument(info, start);
    case BYTES:
      return new Uint8Array(take(stringLength(info, start), start));
    case TEXT: {
      const length = stringLength(info, start);
      const text = textIn(source, skip(length, start), length);
      if (text === NOT_PLAIN) throw wrong("a text that is not UTF-8", start);
      return text;
    }
    case ARRAY: {
      enter(depth, start);
      const list: unknown[] = [];
      for (let n = count(info, { size: 1, start }); hasMore(n, start); n--) list.push(item(depth + 1));
      return list;
    }
    case MAP: {
      enter(depth, start);
      const size = count(info, { size: 2, start });
      return start === explicitMap ? map(size, { start, depth }) : object(size, { start, depth });
    }
    case TAG:
      return tagged(argument(info, start), { start, depth });
    default:
      return simple(info, start);
  }
}

/** Where an item begins, and how many containers are around it. */
interface Position {
  readonly start: number;
  readonly depth: number;
}

function map(size: number, { start, depth }: Position): Map<unknown, unknown> {
  const entries = new Map<unknown, unknown>();
  for (let n = size; hasMore(n, start); n--) entries.set(item(depth + 1), item(depth + 1));
  return entries;
}

function object(size: number, { start, depth }: Position): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (let n = size; hasMore(n, start); n--) {
    const keyStart = at;
    const major = source[keyStart]! >> 5;
    if (major === ARRAY || major === MAP || major === TAG || major === BYTES) {
      throw wrong("a map's key is neither text nor a number", keyStart);
    }
    const key = String(item(depth + 1));
    if (key === "__proto__") throw wrong('a map\'s key is "__proto__"', keyStart);
    fields[key] = item(depth + 1);
  }
  return fields;
}

function tagged(tag: number, { start, depth }: Position): unknown {
  const content = at;
  const major = content < source.length ? source[content]! >> 5 : -1;
  if (tag === 259) explicitMap = content;
  // A tag counts as a level only if another tag follows. So a date may be as deep as a text.
  if (major === TAG) enter(depth, start);
  const value = item(major === TAG ? depth + 1 : depth);
  switch (tag) {
    case 0:
      if (major !== TEXT) throw wrong("tag 0 is a date, and holds no text", start);
      return new Date(value as string);
    case 1:
      if (major !== UNSIGNED && major !== NEGATIVE && !isFloat(content)) {
        throw wrong("tag 1 is a date, and holds no number", start);
      }
      return dateOf(Number(value));
    case 2:
    case 3:
      if (major !== BYTES) throw wrong(`tag ${tag} is a bignum, and holds no bytes`, start);
      if (at - content > MAX_BIGNUM + 2) throw wrong(`a bignum of more than ${MAX_BIGNUM} bytes`, start);
      return tag === 2 ? bigintOf(value as Uint8Array) : -1n - bigintOf(value as Uint8Array);
    case 258:
      if (major !== ARRAY) throw wrong("tag 258 is a set, and holds no array", start);
      return new Set(value as unknown[]);
    case 259:
      if (major !== MAP) throw wrong("tag 259 is a map, and holds none", start);
      return value;
    case 55799:
      return value;
    default:
      return typedArray(tag, major === BYTES ? value as Uint8Array<ArrayBuffer> : undefined, start);
  }
}

/** @param bytes They become the array's memory. */
function typedArray(tag: number, bytes: Uint8Array<ArrayBuffer> | undefined, start: number): unknown {
  const littleEndian = TYPED_ARRAYS[tag];
  const Type = littleEndian ?? (tag > 64 ? TYPED_ARRAYS[tag + 4] : undefined);
  if (Type === undefined) throw wrong(`tag ${tag}, which is not read`, start);
  if (bytes === undefined) throw wrong(`tag ${tag} is a typed array, and holds no bytes`, start);
  const size = Type.BYTES_PER_ELEMENT;
  if (bytes.length % size !== 0) throw wrong(`tag ${tag} holds no whole number of elements`, start);
  if (size === 1 || (Type === littleEndian) === IS_LITTLE_ENDIAN) return new Type(bytes.buffer);
  // The first reversal turns the bytes of each element, and the second puts the elements into their order again.
  return (new Type(bytes.reverse().buffer) as Uint16Array).reverse();
}

function bigintOf(bytes: Uint8Array): bigint {
  return bytes.reduce((value, byte) => value << 8n | BigInt(byte), 0n);
}

function isFloat(start: number): boolean {
  const initial = source[start]!;
  return initial >= 0xf9 && initial <= 0xfb;
}

function stringLength(info: number, start: number): number {
  if (info === 31) throw wrong("a string of indefinite length, which is not read", start);
  return argument(info, start);
}

function enter(depth: number, start: number): void {
  if (depth >= deepest) throw wrong(`it is nested deeper than ${deepest}`, start);
}

/** Whether a list or a map has another entry. One of indefinite length ends with a break, which is then skipped. */
function hasMore(left: number, start: number): boolean {
  if (left !== Infinity) return left > 0;
  if (at >= source.length) throw short(start);
  if (source[at] !== 0xff) return true;
  at++;
  return false;
}

/** Reads an item's argument (RFC 8949 §3). The current position must be after the item's first byte. */
function argument(info: number, start: number): number {
  if (info < 24) return info;
  if (info > 27) throw wrong(`additional information ${info}, which is none`, start);
  const size = 1 << (info - 24);
  if (at + size > source.length) throw short(start);
  let value = 0;
  for (let i = 0; i < size; i++) value = value * 256 + source[at++]!;
  return value;
}

/** Reads how many entries a list or a map has, each of at least `size` bytes; `Infinity` for an indefinite length. */
function count(info: number, { size, start }: { readonly size: number; readonly start: number }): number {
  if (info === 31) return Infinity;
  const n = argument(info, start);
  if (n * size > source.length - at) throw short(start);
  return n;
}

/** Moves past `n` bytes, and returns where they begin. */
function skip(n: number, start: number): number {
  if (n > source.length - at) throw short(start);
  at += n;
  return at - n;
}

/** Returns a view of the next `n` bytes. */
function take(n: number, start: number): Uint8Array {
  return source.subarray(skip(n, start), at);
}

const SIMPLE_VALUES: readonly unknown[] = [false, true, null, undefined];
const float = new DataView(new ArrayBuffer(8));

function simple(info: number, start: number): unknown {
  if (info >= 20 && info <= 23) return SIMPLE_VALUES[info - 20];
  if (info === 25) return halfFloat(argument(info, start));
  if (info === 26 || info === 27) {
    const size = 1 << (info - 24);
    const from = skip(size, start);
    for (let i = 0; i < size; i++) float.setUint8(i, source[from + i]!);
    return size === 4 ? float.getFloat32(0) : float.getFloat64(0);
  }
  throw info === 31
    ? wrong("a break outside of an item of indefinite length", start)
    : wrong("a simple value that is not false, true, null, undefined or a number", start);
}

/** Converts the 16 bits of a float (RFC 8949 appendix D). */
function halfFloat(bits: number): number {
  const sign = bits & 0x8000 ? -1 : 1;
  const exponent = bits >> 10 & 0x1f;
  const fraction = bits & 0x3ff;
  if (exponent === 31) return fraction === 0 ? sign * Infinity : NaN;
  return sign * (exponent === 0 ? 2 * fraction : 0x400 + fraction) * (1 << exponent) / 0x2000000;
}

function short(start: number): MuonError {
  return wrong(`it is cut: ${source.length} bytes do not hold the item`, start);
}

function wrong(what: string, byte: number): MuonError {
  return new MuonError("invalid_argument", `cannot read CBOR: at byte ${byte}: ${what}`, {
    id: "muon.codec",
  });
}
