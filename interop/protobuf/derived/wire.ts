/**
 * Reads and writes the {@link https://protobuf.dev/programming-guides/encoding/ | wire format} of protobuf.
 *
 * @module
 */

import { text, utf8, utf8Into } from "../../../runtime/base/util/bytes.ts";

/** Wire types: how a reader finds the end of a value. */
export const Wire = { VARINT: 0, I64: 1, LEN: 2, SGROUP: 3, EGROUP: 4, I32: 5 } as const;

/** The maximum nesting depth of messages. A `google.protobuf.Value` needs three levels for each level of JSON. */
export const MAX_DEPTH = 200;

/**
 * The maximum number of fields in a decoded message, including nested messages and fields that were not sent. Two bytes
 * can stand for a message with hundreds of fields, so a limit on bytes alone does not bound the memory.
 */
const MAX_FIELDS = { base: 2_000_000, perByte: 2 };

/**
 * The size of the buffer that short messages share, in bytes. Allocating a buffer for each message would cost more than
 * encoding it.
 */
const POOL_SIZE = 16_384;
/** Up to this length, a loop converts ASCII faster than TextEncoder and TextDecoder. */
const MAX_SHORT_TEXT_LENGTH = 24;
/** Reusable arrays for the character codes of short texts, one for each length. */
const charCodeArrays = Array.from(
  { length: MAX_SHORT_TEXT_LENGTH + 1 },
  (_, length) => new Array<number>(length).fill(0),
);

/** A scratch buffer for converting fixed-size numbers from and to bytes. */
const scratchBytes = new Uint8Array(8);
const scratchView = new DataView(scratchBytes.buffer);

/** Writes protobuf messages, one after another, into a shared buffer. */
export class Writer {
  /** How deep the current message is nested. */
  depth = 0;
  #bytes = new Uint8Array(0);
  /** The offset at which the current top-level message begins. The bytes before it belong to finished messages. */
  #start = 0;
  #offset = 0;

  /** Returns the bytes of the current message, and begins the next message. */
  finish(): Uint8Array {
    const message = this.#bytes.subarray(this.#start, this.#offset);
    if (this.#bytes.length > POOL_SIZE) {
      this.#bytes = new Uint8Array(0);
      this.#offset = 0;
    }
    this.#start = this.#offset;
    return message;
  }

  /** Writes a varint from the two unsigned halves of a 64-bit number. */
  varint(low: number, high = 0): void {
    const bytes = this.#reserve(10);
    while (high !== 0 || low > 0x7f) {
      bytes[this.#offset++] = low & 0x7f | 0x80;
      low = (low >>> 7 | high << 25) >>> 0;
      high >>>= 7;
    }
    bytes[this.#offset++] = low;
  }

  /** Writes the lower 64 bits of a number as a varint. */
  varint64(value: bigint): void {
    scratchView.setBigUint64(0, value, true);
    this.varint(scratchView.getUint32(0, true), scratchView.getUint32(4, true));
  }

  /** Writes a number of `size` bytes, which `set` puts at the beginning of a view. */
  fixed<T>(size: number, value: T, set: (view: DataView, value: T) => void): void {
    set(scratchView, value);
    const bytes = this.#reserve(size);
    for (let i = 0; i < size; i++) bytes[this.#offset++] = scratchBytes[i]!;
  }

  /** Writes bytes without their length. */
  raw(value: Uint8Array): void {
    this.#reserve(value.length).set(value, this.#offset);
    this.#offset += value.length;
  }

  /** Writes bytes with a length prefix. */
  bytes(value: Uint8Array): void {
    this.varint(value.length);
    this.raw(value);
  }

  /** Writes a text as UTF-8, with a length prefix. */
  string(value: string): void {
    const { length } = value;
    if (length * 3 > POOL_SIZE / 4) return this.bytes(utf8(value));
    const mark = this.open();
    const bytes = this.#reserve(length * 3);
    const offset = this.#offset;
    let bits = 0;
    if (length <= MAX_SHORT_TEXT_LENGTH) {
      for (let i = 0; i < length; i++) bits |= bytes[offset + i] = value.charCodeAt(i);
    }
    this.#offset += length <= MAX_SHORT_TEXT_LENGTH && bits < 0x80
      ? length
      : utf8Into(value, bytes.subarray(offset)).written;
    this.close(mark);
  }

  /** Begins a length-prefixed value whose length is not known yet. Pass the result to {@link Writer.close}. */
  open(): number {
    this.#reserve(1);
    return ++this.#offset - this.#start;
  }

  /** Writes the length of a value in front of it. Moves the value if its length needs more than one byte. */
  close(mark: number): void {
    const length = this.#offset - this.#start - mark;
    if (length < 0x80) {
      this.#bytes[this.#start + mark - 1] = length;
      return;
    }
    const extraLengthBytes = Math.floor((31 - Math.clz32(length)) / 7);
    const bytes = this.#reserve(extraLengthBytes);
    const startOffset = this.#start + mark;
    bytes.copyWithin(startOffset + extraLengthBytes, startOffset, this.#offset);
    this.#offset = startOffset - 1;
    this.varint(length);
    this.#offset += length;
  }

  /** Returns the buffer, after growing it if needed to fit `size` more bytes. */
  #reserve(size: number): Uint8Array {
    if (this.#offset + size <= this.#bytes.length) return this.#bytes;
    const writtenBytes = this.#bytes.subarray(this.#start, this.#offset);
    // Add a margin, so that a few small fields after a large field do not cause another copy.
    this.#bytes = new Uint8Array(Math.max(POOL_SIZE, 2 * writtenBytes.length + size + 1_024));
    this.#bytes.set(writtenBytes);
    this.#start = 0;
    this.#offset = writtenBytes.length;
    return this.#bytes;
  }
}

/** Reads one message. Every method throws a `RangeError` if the bytes are malformed. */
export class Reader {
  /** How deep the current message is nested. */
  depth = 0;
  /** The upper 32 bits of the varint that was read last. */
  high = 0;
  readonly #bytes: Uint8Array;
  #offset = 0;
  #end: number;
  #fieldCount = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#end = bytes.length;
  }

  /** Whether the current message or packed list has more bytes. */
  get more(): boolean {
    return this.#offset < this.#end;
  }

  /** Counts fields against the memory limit before they are created. Throws if the limit is exceeded. */
  allocate(fields: number): void {
    const limit = MAX_FIELDS.base + MAX_FIELDS.perByte * this.#bytes.length;
    if ((this.#fieldCount += fields) > limit) {
      throw new RangeError(`it would have more than ${limit} fields in memory: send it in smaller parts`);
    }
  }

  /** Reads a varint, and returns its lower 32 bits, unsigned. */
  varint(): number {
    let low = 0;
    let high = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.#bytes[this.#advance(1)]!;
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
    scratchView.setUint32(0, this.varint(), true);
    scratchView.setUint32(4, this.high, true);
    return scratchView.getBigUint64(0, true);
  }

  /** Reads the tag of a field: its number and its wire type. */
  tag(): number {
    const tag = this.varint();
    if (tag < 8 || this.high !== 0) throw new RangeError("a field number is invalid");
    return tag;
  }

  /** Reads `size` bytes into a view that is valid until the next read. */
  fixed(size: number): DataView {
    const startOffset = this.#advance(size);
    for (let i = 0; i < size; i++) scratchBytes[i] = this.#bytes[startOffset + i]!;
    return scratchView;
  }

  /** Reads length-prefixed bytes, and returns them as a view of the message. */
  bytes(): Uint8Array {
    return this.#viewFrom(this.#advance(this.#readLength()));
  }

  /** Reads a length-prefixed text. Throws a `TypeError` if it is not UTF-8. */
  string(): string {
    const length = this.#readLength();
    const startOffset = this.#advance(length);
    if (length <= MAX_SHORT_TEXT_LENGTH) {
      const charCodes = charCodeArrays[length]!;
      let bits = 0;
      for (let i = 0; i < length; i++) bits |= charCodes[i] = this.#bytes[startOffset + i]!;
      if (bits < 0x80) return String.fromCharCode.apply(String, charCodes);
    }
    return text(this.#viewFrom(startOffset));
  }

  /** Reads a length, and limits reading to that many bytes. Pass the result to {@link Reader.close}. */
  open(): number {
    const outerLimit = this.#end;
    const length = this.#readLength();
    this.#end = this.#offset + length;
    return outerLimit;
  }

  /** Removes the limit that {@link Reader.open} set. */
  close(outerLimit: number): void {
    this.#end = outerLimit;
  }

  /** Skips the value after a tag, and returns its bytes. */
  skip(tag: number): Uint8Array {
    const startOffset = this.#offset;
    const wireType = tag & 7;
    if (wireType === Wire.VARINT) this.varint();
    else if (wireType === Wire.I64) this.#advance(8);
    else if (wireType === Wire.I32) this.#advance(4);
    else if (wireType === Wire.LEN) this.#advance(this.#readLength());
    else if (wireType === Wire.SGROUP) {
      descend(this);
      const endGroupTag = tag - Wire.SGROUP + Wire.EGROUP;
      for (let innerTag = this.tag(); innerTag !== endGroupTag; innerTag = this.tag()) this.skip(innerTag);
      this.depth--;
    } else throw new RangeError(`field ${tag >>> 3} has the invalid wire type ${wireType}`);
    return this.#viewFrom(startOffset);
  }

  #readLength(): number {
    const length = this.varint();
    if (this.high !== 0 || length > this.#end - this.#offset) throw truncatedError();
    return length;
  }

  /** Moves past `size` bytes, and returns where they begin. */
  #advance(size: number): number {
    const startOffset = this.#offset;
    if (startOffset + size > this.#end) throw truncatedError();
    this.#offset += size;
    return startOffset;
  }

  /**
   * Returns a view of the bytes from `from` to the current offset. It avoids `subarray`, which returns a Buffer for a
   * Node Buffer.
   */
  #viewFrom(startOffset: number): Uint8Array {
    return new Uint8Array(
      this.#bytes.buffer,
      this.#bytes.byteOffset + startOffset,
      this.#offset - startOffset,
    );
  }
}

/**
 * Increases the nesting depth of a reader or writer by one.
 *
 * @throws {RangeError} If the depth exceeds {@link MAX_DEPTH}.
 */
export function descend(cursor: Reader | Writer): void {
  if (++cursor.depth > MAX_DEPTH) throw new RangeError(`messages are nested deeper than ${MAX_DEPTH}`);
}

function truncatedError(): RangeError {
  return new RangeError("the message ends in the middle of a field");
}
