/**
 * Reads CBOR of plain values as fast as possible. Messages with other values, or with errors, are left to `reader.ts`.
 *
 * @module
 */

import { EMPTY, text as textOf } from "../../base/util/bytes.ts";
import { SHORT } from "./plain_writer.ts";

/** Longest list that is allocated at its full length before its items are read. */
const ROOMY = 64;
/** In messages up to this many bytes, floats are read byte by byte: to create a `DataView` would take longer. */
const FEW = 512;
/** Byte strings from this length on are a view of the message, if they are most of its buffer. Others are copied. */
const SHARED = 4_096;

/** Result of {@link decodePlain} for a message that does not only have plain values. */
export const NOT_PLAIN: unique symbol = Symbol("not plain");

/** The message, the current position, and the end. */
let source: Uint8Array = EMPTY;
let sourceView: DataView | undefined;
let from = 0;
let end = 0;
/** Set while a packed message is read. */
let marks: MarkReader | undefined;

/** Reads values that begin with a byte from `e0` on that plain CBOR does not have. */
export interface MarkReader {
  /** Reads the rest of such a value, with the functions that this file exports. The result is that of {@link read}. */
  readMarked(mark: number, levels: number): unknown;
}

/**
 * Decodes what `encodePlain` writes, and the same from other encoders.
 *
 * @param bytes The whole message.
 * @param maxDepth How deep lists and objects may be nested.
 * @param own Reads the marks of packed CBOR.
 * @returns The value, or {@link NOT_PLAIN} if the message has other values or is invalid.
 */
export function decodePlain(bytes: Uint8Array, maxDepth: number, own?: MarkReader): unknown {
  marks = own;
  source = bytes;
  from = 0;
  end = bytes.length;
  try {
    const value = read(maxDepth);
    return from === end ? value : NOT_PLAIN;
  } finally {
    source = EMPTY;
    sourceView = marks = undefined;
  }
}

/** Returns how many bytes of the current message are not read yet. */
export function unreadBytes(): number {
  return end - from;
}

/** Reads the head of an item of a major type, and returns its argument; -1 if the next item is of another type. */
export function readHead(major: number): number {
  if (from >= end) return -1;
  const initial = source[from++]!;
  return (initial & 0xe0) === major ? readArgument(initial & 31) : -1;
}

/** Reads a value of up to this many levels. Returns {@link NOT_PLAIN} if it is not plain, or invalid. */
export function read(levels: number): unknown {
  if (from >= end) return NOT_PLAIN;
  const initial = source[from++]!;
  const major = initial >> 5;
  if (major === 7) return readSimple(initial, levels);
  if (major === 6) return initial === 0xc1 ? readDate() : NOT_PLAIN;
  const argument = readArgument(initial & 31);
  if (argument === -1) return initial === 0x1b || initial === 0x3b ? readBigint(major === 0) : NOT_PLAIN;
  switch (major) {
    case 0:
      return argument;
    case 1:
      return -1 - argument;
    case 2:
      return readBytes(argument);
    case 3:
      return readText(argument);
    case 4:
      return readList(argument, levels);
    default:
      return readObject(argument, levels);
  }
}

function readSimple(initial: number, levels: number): unknown {
  switch (initial) {
    case 0xf4:
      return false;
    case 0xf5:
      return true;
    case 0xf6:
      return null;
    case 0xf7:
      return undefined;
    case 0xfb:
      return end - from < 8 ? NOT_PLAIN : readFloat();
    default:
      return marks === undefined ? NOT_PLAIN : marks.readMarked(initial, levels);
  }
}

const float = new DataView(new ArrayBuffer(8));

function readFloat(): number {
  if (end <= FEW) {
    for (let i = 0; i < 8; i++) float.setUint8(i, source[from++]!);
    return float.getFloat64(0);
  }
  sourceView ??= new DataView(source.buffer, source.byteOffset, end);
  from += 8;
  return sourceView.getFloat64(from - 8);
}

/** Reads a date as `encodePlain` writes it: seconds, in four bytes or as a float. */
function readDate(): Date | typeof NOT_PLAIN {
  const initial = source[from++];
  if (initial === 0x1a && end - from >= 4) return new Date(readArgument(26) * 1_000);
  if (initial === 0xfb && end - from >= 8) return dateOf(readFloat());
  return NOT_PLAIN;
}

/** Returns the date for seconds since 1970. */
export function dateOf(seconds: number): Date {
  const time = Math.round(seconds * 1_000);
  // Around the year 140,000, the product has too few bits, and may be rounded up twice.
  return new Date((time - 1) / 1_000 === seconds ? time - 1 : time);
}

function readBigint(positive: boolean): bigint | typeof NOT_PLAIN {
  if (end - from < 8) return NOT_PLAIN;
  const high = readArgument(26);
  const argument = (BigInt(high) << 32n) | BigInt(readArgument(26));
  return positive ? argument : -1n - argument;
}

/** Reads an item's argument of up to 32 bits. Returns -1 if it is larger, invalid or incomplete. */
function readArgument(info: number): number {
  if (info < 24) return info;
  if (info === 24 && end - from >= 1) return source[from++]!;
  if (info === 25 && end - from >= 2) return source[from++]! * 0x100 + source[from++]!;
  if (info !== 26 || end - from < 4) return -1;
  return ((source[from++]! * 0x100 + source[from++]!) * 0x100 + source[from++]!) * 0x100 + source[from++]!;
}

function readList(length: number, levels: number): unknown {
  if (levels === 0 || length > end - from) return NOT_PLAIN;
  // Do not allocate long lists in advance: a few bytes can announce a list as long as the message, with more such lists
  // in it.
  const list = length > ROOMY ? [] : new Array<unknown>(length);
  for (let i = 0; i < length; i++) {
    const item = read(levels - 1);
    if (item === NOT_PLAIN) return NOT_PLAIN;
    list[i] = item;
  }
  return list;
}

function readObject(size: number, levels: number): unknown {
  if (levels === 0 || size > end - from) return NOT_PLAIN;
  const object: Record<string, unknown> = {};
  for (let i = 0; i < size; i++) {
    const key = readIndex() ?? readKey();
    if (key === undefined) return NOT_PLAIN;
    const value = read(levels - 1);
    if (value === NOT_PLAIN) return NOT_PLAIN;
    object[key] = value;
  }
  return object;
}

/**
 * Reads a key of up to ten digits as a number, from which a runtime need not make a text. Returns `undefined`, and reads nothing, if
 * the next item is anything else, or has a leading zero.
 */
function readIndex(): number | undefined {
  const length = source[from]! - 0x60;
  if (!(length >= 1 && length <= 10 && length < end - from)) return undefined;
  let index = 0;
  for (let i = 1; i <= length; i++) {
    const digit = source[from + i]! - 0x30;
    if (digit < 0 || digit > 9 || (i > 1 && index === 0)) return undefined;
    index = index * 10 + digit;
  }
  from += 1 + length;
  return index;
}

/** Cache of keys by their length and their first, middle and last bytes. A frequent key is decoded only once. */
const known: string[] = new Array(512).fill("");

/** Reads a text that is a key. Returns `undefined` if the next item is no such text. */
export function readKey(): string | undefined {
  if (from >= end) return undefined;
  const initial = source[from++]!;
  if (initial >> 5 !== 3) return undefined;
  const length = readArgument(initial & 31);
  if (length === -1 || length > end - from) return undefined;
  const middle = source[from + ((length - 1) >> 1)]!;
  const place = (length * 37 + source[from]! * 7 + middle * 71 + source[from + length - 1]!) & 511;
  const guess = known[place]!;
  if (length > 0 && guess.length === length && isNext(guess)) {
    from += length;
    return guess;
  }
  const key = readText(length);
  if (key === NOT_PLAIN || key === "__proto__") return undefined;
  // Only ASCII: other texts have fewer characters than bytes.
  if (key.length === length) known[place] = key;
  return key;
}

/** Whether the next bytes are exactly this text, in ASCII. */
function isNext(text: string): boolean {
  for (let i = 0; i < text.length; i++) if (source[from + i] !== text.charCodeAt(i)) return false;
  return true;
}

/** Arrays for the characters of short texts, one for each length. They are used again, because new ones cost time. */
const units: readonly number[][] = Array.from(
  { length: SHORT + 1 },
  (_, length) => new Array(length).fill(0),
);

function readText(length: number): string | typeof NOT_PLAIN {
  if (length > end - from) return NOT_PLAIN;
  from += length;
  return textIn(source, from - length, length);
}

/** Decodes `length` bytes from `start` on. Returns {@link NOT_PLAIN} if they are not UTF-8. */
export function textIn(source: Uint8Array, start: number, length: number): string | typeof NOT_PLAIN {
  if (length === 1 && source[start]! < 0x80) return String.fromCharCode(source[start]!);
  if (length <= SHORT) {
    const ascii = units[length]!;
    let any = 0;
    for (let i = 0; i < length; i++) any |= ascii[i] = source[start + i]!;
    if (any < 0x80) return String.fromCharCode.apply(String, ascii);
    const text = readShort(source, start, start + length);
    if (text !== undefined) return text;
  }
  try {
    return textOf(source.subarray(start, start + length));
  } catch {
    return NOT_PLAIN;
  }
}

/**
 * Decodes a short text with characters of up to three bytes ({@link https://www.rfc-editor.org/rfc/rfc3629#section-4 |
 * RFC 3629 §4}). Returns `undefined` if it has longer ones, or is not valid UTF-8.
 */
function readShort(source: Uint8Array, start: number, stop: number): string | undefined {
  let count = 0;
  for (let i = start; i < stop; i++) if ((source[i]! & 0xc0) !== 0x80) count++;
  const text = units[count]!;
  let i = start;
  for (let n = 0; n < count; n++) {
    const first = source[i++]!;
    if (first < 0x80) {
      text[n] = first;
      continue;
    }
    if (first < 0xc2 || first > 0xef || i >= stop) return undefined;
    const second = source[i++]!;
    if ((second & 0xc0) !== 0x80) return undefined;
    if (first < 0xe0) {
      text[n] = (first & 0x1f) << 6 | second & 0x3f;
      continue;
    }
    const third = i < stop ? source[i++]! : 0;
    const unit = (first & 0x0f) << 12 | (second & 0x3f) << 6 | third & 0x3f;
    if ((third & 0xc0) !== 0x80 || unit < 0x800 || (unit >= 0xd800 && unit <= 0xdfff)) return undefined;
    text[n] = unit;
  }
  return i === stop ? String.fromCharCode.apply(String, text) : undefined;
}

/** Reads the bytes of a byte string whose head is read. */
export function readBytes(length: number): Uint8Array | typeof NOT_PLAIN {
  if (length > end - from) return NOT_PLAIN;
  if (length >= SHARED && 2 * length > source.buffer.byteLength) {
    return source.subarray(from, from += length);
  }
  const bytes = new Uint8Array(length);
  bytes.set(source.subarray(from, from + length));
  from += length;
  return bytes;
}
