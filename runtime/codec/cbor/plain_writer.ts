/**
 * Writes CBOR of plain values, which most messages are, in one pass and without a library. This is faster than cbor-x,
 * which writes all other values. `plain_reader.ts` reads what is written here.
 *
 * @module
 */

import { utf8, utf8Into } from "../../base/util/bytes.ts";
import { takeBuffer } from "../../base/util/message_buffer.ts";

/** Most bytes of a head or a number. */
const HEAD = 10;
/**
 * Texts up to this length are encoded and decoded in JavaScript. For longer ones, a call into the runtime is faster.
 */
export const SHORT = 48;
/** Size of the buffer that messages share, in bytes. They are written one after the other, and never overwritten. */
const SLAB = 8_192;
/** The size of a message's own buffer is a multiple of this. */
const SIZE_STEP = 16_384;
/** Free bytes that a new message needs in the shared buffer. If it does not fit, it moves to a buffer of its own. */
const LEAST = 2_048;
/** Deepest nesting that is written here, unless the caller allows more. */
export const DEEPEST = 16;
/** Most bytes that are written here. This stops at values that contain themselves, and at huge empty lists. */
export const LONGEST = 16_777_216;

/** Some old libraries give all lists a `toJSON`. Only one that a list has besides makes it other than plain. */
const LISTS = Array.prototype as { readonly toJSON?: unknown };

let slab = new Uint8Array(SLAB);
let view = new DataView(slab.buffer);
/** Where the current message begins. */
let start = 0;
/** Where the next byte is written. */
let at = 0;
/** Last position at which a head or a number may begin. */
let room = 0;
/** The shared buffer, while a message is written to a buffer of its own. */
let shared: { readonly slab: typeof slab; readonly view: typeof view; readonly at: number } | undefined;
/** Whether a value is being written. A getter in it may encode another value. */
let busy = false;
/** Writes the lists and objects of the current message, if they are not written here. */
let containers: ContainerWriter | undefined;

/** Writes lists and objects in another way, with the functions that this file exports. `false` gives up the message. */
export interface ContainerWriter {
  /** Writes an object that may have this many levels, with its head. */
  writeObject(value: Readonly<Record<string, unknown>>, levels: number): boolean;
  /** The same for a list. */
  writeList(value: readonly unknown[], levels: number): boolean;
  /** The same for a value that is not plain. */
  writeOther(value: unknown, levels: number): boolean;
  /** Called when the whole value is written. */
  finish(): boolean;
}

/**
 * Encodes null, booleans, numbers, texts, bytes, dates, lists and objects. The result is the same as from cbor-x: it
 * follows {@link https://www.rfc-editor.org/rfc/rfc8949#section-4.1 | RFC 8949 §4.1}, but floats always have eight
 * bytes.
 *
 * @param own Writes the lists and objects.
 * @param levels How many levels the value may have.
 * @returns The bytes, which the caller may keep; `undefined` if the value contains anything else, or is too large.
 *
 * @example
 * ```ts
 * encodePlain({ a: 1 }); // a1 61 61 01
 * ```
 */
export function encodePlain(
  value: unknown,
  own?: ContainerWriter,
  levels: number = DEEPEST,
): Uint8Array | undefined {
  if (busy) return undefined;
  if (slab.length - at < LEAST) {
    slab = new Uint8Array(SLAB);
    view = new DataView(slab.buffer);
    at = 0;
  }
  start = at;
  room = slab.length - HEAD;
  busy = true;
  containers = own;
  let whole = false;
  try {
    whole = write(value, levels) && (own === undefined || own.finish());
    return whole ? slab.subarray(start, at) : undefined;
  } finally {
    busy = false;
    containers = undefined;
    if (shared !== undefined) {
      ({ slab, view, at } = shared);
      shared = undefined;
    } else if (!whole) at = start;
  }
}

/** Moves the current message to a larger buffer with room for `bytes` more. Returns false if it would be too long. */
function grow(bytes: number): boolean {
  if (at - start + bytes > LONGEST) return false;
  shared ??= { slab, view, at: start };
  const written = slab.subarray(start, at);
  // With few sizes, a returned buffer fits the next message more often.
  slab = takeBuffer(Math.ceil((Math.max(SLAB, 2 * written.length) + bytes) / SIZE_STEP) * SIZE_STEP);
  view = new DataView(slab.buffer);
  slab.set(written);
  start = 0;
  at = written.length;
  room = slab.length - HEAD;
  return true;
}

/** Returns how many bytes the current message has so far. */
export function writtenBytes(): number {
  return at - start;
}

/** Writes a byte, and makes room for a head behind it. */
export function writeByte(byte: number): boolean {
  if (at > room && !grow(0)) return false;
  slab[at++] = byte;
  return true;
}

/** Puts five bytes before the current message: a given one, and the message's length so far. */
export function prependLength(first: number): boolean {
  if (at > room && !grow(0)) return false;
  slab.copyWithin(start + 5, start, at);
  slab[start] = first;
  view.setUint32(start + 1, at - start);
  at += 5;
  return true;
}

/** Writes a value. Returns false if it is not plain, or has more than this many levels. */
export function write(value: unknown, levels: number): boolean {
  if (levels === 0) return false;
  if (at > room && !grow(0)) return false;
  switch (typeof value) {
    case "string":
      return writeText(value);
    case "number":
      writeNumber(value);
      return true;
    case "boolean":
      slab[at++] = value ? 0xf5 : 0xf4;
      return true;
    case "object": {
      if (value === null) {
        slab[at++] = 0xf6;
        return true;
      }
      const { constructor } = value;
      if (constructor === Object && (value as { toJSON?: unknown }).toJSON === undefined) {
        const object = value as Record<string, unknown>;
        return containers === undefined
          ? writeObject(object, levels)
          : containers.writeObject(object, levels);
      }
      if (constructor === Array && (value as { toJSON?: unknown }).toJSON === LISTS.toJSON) {
        const list = value as unknown[];
        return containers === undefined ? writeList(list, levels) : containers.writeList(list, levels);
      }
      if (constructor === Date) return writeDate(value as Date);
      if (constructor === Uint8Array) return writeBytes(value as Uint8Array);
      break;
    }
    case "undefined":
      slab[at++] = 0xf7;
      return true;
    case "bigint":
      if (writeBigint(value)) return true;
  }
  return containers !== undefined && containers.writeOther(value, levels);
}

function writeObject(value: Readonly<Record<string, unknown>>, levels: number): boolean {
  const keys = Object.keys(value);
  writeHead(0xa0, keys.length);
  for (let i = 0; i < keys.length; i++) {
    const key = keys[i]!;
    if (key === "__proto__" || !writeText(key) || !write(value[key], levels - 1)) return false;
  }
  return true;
}

function writeList(value: readonly unknown[], levels: number): boolean {
  if (value.length > LONGEST) return false;
  writeHead(0x80, value.length);
  for (let i = 0; i < value.length; i++) if (!write(value[i], levels - 1)) return false;
  return true;
}

function writeBytes(value: Uint8Array): boolean {
  if (at + value.length > room && !grow(value.length)) return false;
  writeHead(0x40, value.length);
  slab.set(value, at);
  at += value.length;
  return true;
}

/** Writes seconds since 1970 (RFC 8949 §3.4.2): in four bytes if they are whole and fit, otherwise as a float. */
function writeDate(value: Date): boolean {
  const time = value.getTime();
  if (Number.isNaN(time)) return false;
  const seconds = time / 1_000;
  slab[at++] = 0xc1;
  const short = seconds >>> 0 === seconds;
  slab[at++] = short ? 0x1a : 0xfb;
  if (short) view.setUint32(at, seconds);
  else view.setFloat64(at, seconds);
  at += short ? 4 : 8;
  return true;
}

/** Always writes 64 bits, so that the value is read as a `bigint` again. */
function writeBigint(value: bigint): boolean {
  const positive = value >= 0n;
  const argument = positive ? value : -1n - value;
  if (argument > 0xffffffffffffffffn) return false;
  slab[at++] = positive ? 0x1b : 0x3b;
  view.setBigUint64(at, argument);
  at += 8;
  return true;
}

/** Writes the head of an item, for which {@link write} or {@link writeByte} has made room. */
export function writeHead(major: number, argument: number): void {
  if (argument < 24) {
    slab[at++] = major | argument;
  } else if (argument < 0x100) {
    slab[at++] = major | 24;
    slab[at++] = argument;
  } else if (argument < 0x10000) {
    slab[at++] = major | 25;
    slab[at++] = argument >> 8;
    slab[at++] = argument;
  } else {
    slab[at++] = major | 26;
    view.setUint32(at, argument);
    at += 4;
  }
}

/** Returns how many bytes the head of an item with this argument has. */
function headLength(argument: number): number {
  return argument < 24 ? 1 : argument < 0x100 ? 2 : argument < 0x10000 ? 3 : 5;
}

function writeNumber(value: number): void {
  if (value >>> 0 === value) return writeHead(0x00, value);
  if (value < 0 && value >= -0x100000000 && Math.floor(value) === value) return writeHead(0x20, -1 - value);
  slab[at++] = 0xfb;
  view.setFloat64(at, value);
  at += 8;
}

/** Writes a text. */
export function writeText(text: string): boolean {
  const { length } = text;
  if (length > SHORT) return writeEncoded(text);
  // A UTF-16 unit takes up to three bytes, and a head up to five.
  if (at + 3 * length > room && !grow(3 * length)) return false;
  const begin = at + headLength(length);
  let to = begin;
  for (let i = 0; i < length; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x80) {
      slab[to++] = unit;
    } else if (unit < 0x800) {
      slab[to++] = 0xc0 | unit >> 6;
      slab[to++] = 0x80 | unit & 0x3f;
    } else if (unit < 0xd800 || unit > 0xdfff) {
      slab[to++] = 0xe0 | unit >> 12;
      slab[to++] = 0x80 | unit >> 6 & 0x3f;
      slab[to++] = 0x80 | unit & 0x3f;
    } else {
      return writeEncoded(text);
    }
  }
  endText(begin, to - begin);
  return true;
}

/** Writes the head of a text that is already in the buffer. Moves the text if the head is longer than expected. */
function endText(begin: number, length: number): void {
  const to = at + headLength(length);
  if (to !== begin) slab.copyWithin(to, begin, begin + length);
  writeHead(0x60, length);
  at += length;
}

function writeEncoded(text: string): boolean {
  const { length } = text;
  if (at + length > room && !grow(length)) return false;
  const begin = at + headLength(length);
  // The head may be up to four bytes longer than expected.
  const { read, written } = utf8Into(text, slab.subarray(begin, slab.length - 4));
  if (read === length) {
    endText(begin, written);
    return true;
  }
  // The text has more bytes than units. What is written of it moves to a larger buffer.
  const rest = utf8(text.slice(read));
  at = begin + written;
  if (!grow(rest.length)) return false;
  slab.set(rest, at);
  at -= written + headLength(length);
  endText(at + headLength(length), written + rest.length);
  return true;
}
