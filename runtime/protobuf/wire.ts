/**
 * Reads and writes the {@link https://protobuf.dev/programming-guides/encoding/ | wire format} of protobuf.
 *
 * @module
 */

import type { OnDroppedKey } from "../codec/codec.ts";
import { text, utf8, utf8Into } from "../util/bytes.ts";

/** Wire types: how a reader finds the end of a value. */
export const Wire = { VARINT: 0, I64: 1, LEN: 2, SGROUP: 3, EGROUP: 4, I32: 5 } as const;

/** Deepest nesting of messages. A `google.protobuf.Value` needs three levels for each level of JSON. */
export const MAX_DEPTH = 200;

/**
 * Most fields in a decoded message, with its nested messages and the fields that were not sent. Two bytes can stand for a
 * message with hundreds of fields, so a limit on bytes alone does not bound the memory.
 */
const MAX_FIELDS = { base: 2_000_000, perByte: 2 };

/** Size of the buffer that short messages share, in bytes. Allocating one for each costs more than encoding it. */
const POOL = 16_384;
/** Up to this length, a loop converts ASCII faster than TextEncoder and TextDecoder. */
const SHORT_TEXT = 24;
/** Arrays for the characters of short texts, by length. */
const characters = Array.from({ length: SHORT_TEXT + 1 }, (_, length) => new Array<number>(length).fill(0));

/** Converts numbers of a fixed size from and to bytes. */
const scratchBytes = new Uint8Array(8);
const scratch = new DataView(scratchBytes.buffer);

/** Writes one message after another. */
export class Writer {
  /** Gets the keys of the present message that are not written. */
  report: OnDroppedKey | undefined = undefined;
  /** How deep the current message is nested. */
  depth = 0;
  #bytes = new Uint8Array(0);
  /** Where the current top-level message begins. Bytes before that belong to finished messages. */
  #start = 0;
  #at = 0;

  /** Returns the message, and begins the next one. */
  finish(): Uint8Array {
    const message = this.#bytes.subarray(this.#start, this.#at);
    if (this.#bytes.length > POOL) {
      this.#bytes = new Uint8Array(0);
      this.#at = 0;
    }
    this.#start = this.#at;
    return message;
  }

  /** Writes a varint from the two unsigned halves of a 64-bit number. */
  varint(low: number, high = 0): void {
    const bytes = this.#reserve(10);
    while (high !== 0 || low > 0x7f) {
      bytes[this.#at++] = low & 0x7f | 0x80;
      low = (low >>> 7 | high << 25) >>> 0;
      high >>>= 7;
    }
    bytes[this.#at++] = low;
  }

  /** Writes the lower 64 bits of a number as a varint. */
  varint64(value: bigint): void {
    scratch.setBigUint64(0, value, true);
    this.varint(scratch.getUint32(0, true), scratch.getUint32(4, true));
  }

  /** Writes a number of `size` bytes, which `set` puts at the beginning of a view. */
  fixed<T>(size: number, value: T, set: (view: DataView, value: T) => void): void {
    set(scratch, value);
    const bytes = this.#reserve(size);
    for (let i = 0; i < size; i++) bytes[this.#at++] = scratchBytes[i]!;
  }

  /** Writes bytes without their length. */
  raw(value: Uint8Array): void {
    this.#reserve(value.length).set(value, this.#at);
    this.#at += value.length;
  }

  /** Writes bytes after their length. */
  bytes(value: Uint8Array): void {
    this.varint(value.length);
    this.raw(value);
  }

  /** Writes a text as UTF-8 after its length. */
  string(value: string): void {
    const { length } = value;
    if (length * 3 > POOL / 4) return this.bytes(utf8(value));
    const mark = this.open();
    const bytes = this.#reserve(length * 3);
    const at = this.#at;
    let bits = 0;
    if (length <= SHORT_TEXT) {
      for (let i = 0; i < length; i++) bits |= bytes[at + i] = value.charCodeAt(i);
    }
    this.#at += length <= SHORT_TEXT && bits < 0x80 ? length : utf8Into(value, bytes.subarray(at)).written;
    this.close(mark);
  }

  /** Begins a value whose length is not known yet. Pass the result to {@link Writer.close}. */
  open(): number {
    this.#reserve(1);
    return ++this.#at - this.#start;
  }

  /** Writes the length of a value in front of it. Moves the value if its length needs more than one byte. */
  close(mark: number): void {
    const length = this.#at - this.#start - mark;
    if (length < 0x80) {
      this.#bytes[this.#start + mark - 1] = length;
      return;
    }
    const extra = Math.floor((31 - Math.clz32(length)) / 7);
    const bytes = this.#reserve(extra);
    const from = this.#start + mark;
    bytes.copyWithin(from + extra, from, this.#at);
    this.#at = from - 1;
    this.varint(length);
    this.#at += length;
  }

  /** Returns the buffer, with room for `size` more bytes. */
  #reserve(size: number): Uint8Array {
    if (this.#at + size <= this.#bytes.length) return this.#bytes;
    const written = this.#bytes.subarray(this.#start, this.#at);
    // The margin keeps a few small fields after a large one from causing another copy.
    this.#bytes = new Uint8Array(Math.max(POOL, 2 * written.length + size + 1_024));
    this.#bytes.set(written);
    this.#start = 0;
    this.#at = written.length;
    return this.#bytes;
  }
}

/** Reads one message. Every method throws a `RangeError` if the bytes are malformed. */
export class Reader {
  /** How deep the current message is nested. */
  depth = 0;
  /** Upper 32 bits of the last varint. */
  high = 0;
  readonly #bytes: Uint8Array;
  #at = 0;
  #end: number;
  #fields = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#end = bytes.length;
  }

  /** Whether the current message or packed list has more bytes. */
  get more(): boolean {
    return this.#at < this.#end;
  }

  /** Counts fields before they are created. */
  allocate(fields: number): void {
    const limit = MAX_FIELDS.base + MAX_FIELDS.perByte * this.#bytes.length;
    if ((this.#fields += fields) > limit) {
      throw new RangeError(`it would have more than ${limit} fields in memory: send it in smaller parts`);
    }
  }

  /** Reads a varint, and returns its lower 32 bits, unsigned. */
  varint(): number {
    let low = 0;
    let high = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.#bytes[this.#take(1)]!;
      const bits = byte & 0x7f;
      if (shift < 32) low |= bits << shift;
      if (shift >= 28) high |= shift === 28 ? bits >> 4 : bits << shift - 32;
      if (byte < 0x80) {
        this.high = high;
        return low >>> 0;
      }
    }
    throw new RangeError("a varint is longer than 10 bytes");
  }

  /** Reads a varint as an unsigned 64-bit number. */
  varint64(): bigint {
    scratch.setUint32(0, this.varint(), true);
    scratch.setUint32(4, this.high, true);
    return scratch.getBigUint64(0, true);
  }

  /** Reads the tag of a field: its number and its wire type. */
  tag(): number {
    const tag = this.varint();
    if (tag < 8 || this.high !== 0) throw new RangeError("a field number is invalid");
    return tag;
  }

  /** Reads `size` bytes into a view that is valid until the next read. */
  fixed(size: number): DataView {
    const from = this.#take(size);
    for (let i = 0; i < size; i++) scratchBytes[i] = this.#bytes[from + i]!;
    return scratch;
  }

  /** Reads bytes after their length, as a view of the message. */
  bytes(): Uint8Array {
    return this.#since(this.#take(this.#length()));
  }

  /** Reads a text after its length. Throws a `TypeError` if it is not UTF-8. */
  string(): string {
    const length = this.#length();
    const from = this.#take(length);
    if (length <= SHORT_TEXT) {
      const codes = characters[length]!;
      let bits = 0;
      for (let i = 0; i < length; i++) bits |= codes[i] = this.#bytes[from + i]!;
      if (bits < 0x80) return String.fromCharCode.apply(String, codes);
    }
    return text(this.#since(from));
  }

  /** Reads a length, and limits reading to that many bytes. Pass the result to {@link Reader.close}. */
  open(): number {
    const outer = this.#end;
    const length = this.#length();
    this.#end = this.#at + length;
    return outer;
  }

  /** Removes the limit that {@link Reader.open} set. */
  close(outer: number): void {
    this.#end = outer;
  }

  /** Skips the value after a tag, and returns its bytes. */
  skip(tag: number): Uint8Array {
    const from = this.#at;
    const wire = tag & 7;
    if (wire === Wire.VARINT) this.varint();
    else if (wire === Wire.I64) this.#take(8);
    else if (wire === Wire.I32) this.#take(4);
    else if (wire === Wire.LEN) this.#take(this.#length());
    else if (wire === Wire.SGROUP) {
      descend(this);
      const end = tag - Wire.SGROUP + Wire.EGROUP;
      for (let inner = this.tag(); inner !== end; inner = this.tag()) this.skip(inner);
      this.depth--;
    } else throw new RangeError(`field ${tag >>> 3} has the invalid wire type ${wire}`);
    return this.#since(from);
  }

  #length(): number {
    const length = this.varint();
    if (this.high !== 0 || length > this.#end - this.#at) throw truncated();
    return length;
  }

  /** Moves past `size` bytes, and returns where they begin. */
  #take(size: number): number {
    const from = this.#at;
    if (from + size > this.#end) throw truncated();
    this.#at += size;
    return from;
  }

  /** Not `subarray`: for a Node Buffer, it returns a Buffer. */
  #since(from: number): Uint8Array {
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset + from, this.#at - from);
  }
}

/**
 * Counts one more level of nesting.
 *
 * @throws {RangeError} Beyond {@link MAX_DEPTH}.
 */
export function descend(cursor: Reader | Writer): void {
  if (++cursor.depth > MAX_DEPTH) throw new RangeError(`messages are nested deeper than ${MAX_DEPTH}`);
}

function truncated(): RangeError {
  return new RangeError("the message ends in the middle of a field");
}
