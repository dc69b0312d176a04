/**
 * HPACK: header compression for HTTP/2.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc7541 | RFC 7541}.
 *
 * @module
 */

import type { HeaderField } from "../host.ts";
import { EMPTY } from "../../util/bytes.ts";
import { compressionError } from "./errors.ts";
import { type DecodedField, decodedField, sizeOfField } from "./fields.ts";
import { decodeHuffman } from "./huffman.ts";
import { STATIC_TABLE } from "./static_table.ts";

/** Size of the dynamic table in bytes: HTTP/2's default. It holds at most 128 fields. */
const TABLE_SIZE = 4_096;
/** Maximum number of fields in a header list. */
export const MAX_FIELDS = 256;

const STATIC_FIELDS = STATIC_TABLE.map(([name, value]) => decodedField(name, value));
const STATIC_INDEX_BY_NAME = new Map(STATIC_TABLE.map(([name], at) => [name, at + 1]));

/** Decodes the header blocks of one connection. */
export class HpackDecoder {
  readonly #maxListSize: number;
  /** The dynamic table, newest last. */
  readonly #table: DecodedField[] = [];
  #size = 0;
  #capacity = TABLE_SIZE;
  #bytes = EMPTY;
  #offset = 0;
  #end = 0;

  /** @param maxListSize Maximum size of a header list, in bytes. */
  constructor(maxListSize: number) {
    this.#maxListSize = maxListSize;
  }

  /**
   * Decodes a header block.
   *
   * @returns The fields; `undefined` if they are too many or too large. The next block can still be decoded.
   * @throws {ConnectionError} COMPRESSION_ERROR.
   */
  decode(bytes: Uint8Array, from: number, to: number): DecodedField[] | undefined {
    this.#bytes = bytes;
    this.#offset = from;
    this.#end = to;
    while (this.#offset < to && (bytes[this.#offset]! & 0xe0) === 0x20) {
      this.#capacity = this.#readInteger(0x1f);
      if (this.#capacity > TABLE_SIZE) throw compressionError("the header table is too large");
      this.#evictOldestEntries();
    }
    let fields: DecodedField[] | undefined = [];
    let size = 0;
    while (this.#offset < to) {
      const field = this.#readField();
      size += sizeOfField(field);
      if (size > this.#maxListSize || fields?.length === MAX_FIELDS) fields = undefined;
      // Stop decoding a list that is far above both the limit and the size of its block. Otherwise many short references
      // to a long name would cost much CPU time.
      if (size > Math.max(4 * this.#maxListSize, 2 * (to - from))) {
        throw compressionError("a header list is far above the limit");
      }
      fields?.push(field);
    }
    this.#bytes = EMPTY;
    return fields;
  }

  #readField(): DecodedField {
    const firstByte = this.#bytes[this.#offset]!;
    if (firstByte >= 0x80) return this.#lookUp(this.#readInteger(0x7f));
    if (firstByte < 0x20) return this.#readLiteral(0x0f);
    if (firstByte < 0x40) throw compressionError("a table size update follows a field");
    const field = this.#readLiteral(0x3f);
    this.#table.push(field);
    this.#size += sizeOfField(field);
    this.#evictOldestEntries();
    return field;
  }

  #readLiteral(mask: number): DecodedField {
    const index = this.#readInteger(mask);
    const name = index === 0 ? this.#readString() : this.#lookUp(index).name;
    return decodedField(name, this.#readString());
  }

  #lookUp(index: number): DecodedField {
    const dynamicIndex = index - STATIC_FIELDS.length;
    if (index === 0 || dynamicIndex > this.#table.length) {
      throw compressionError("a field is not in the header table");
    }
    return dynamicIndex <= 0 ? STATIC_FIELDS[index - 1]! : this.#table[this.#table.length - dynamicIndex]!;
  }

  #evictOldestEntries(): void {
    while (this.#size > this.#capacity) this.#size -= sizeOfField(this.#table.shift()!);
  }

  #readByte(): number {
    if (this.#offset >= this.#end) throw compressionError("a header block is incomplete");
    return this.#bytes[this.#offset++]!;
  }

  #readInteger(mask: number): number {
    let value = this.#readByte() & mask;
    if (value < mask) return value;
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = this.#readByte();
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw compressionError("an integer is too large");
  }

  #readString(): string {
    const bytes = this.#bytes;
    const firstByteOffset = this.#offset;
    const length = this.#readInteger(0x7f);
    const from = this.#offset;
    if ((this.#offset += length) > this.#end) {
      throw compressionError("a string is longer than its header block");
    }
    if (bytes[firstByteOffset]! >= 0x80) return stringOf(decodeHuffman(bytes, from, this.#offset));
    const charCodes = new Array<number>(length);
    for (let i = 0; i < length; i++) charCodes[i] = bytes[from + i]!;
    return stringOf(charCodes);
  }
}

/** Maximum number of arguments in one call of `String.fromCharCode`. Runtimes limit the number of arguments. */
const MAX_ARGUMENTS = 8_192;

function stringOf(codes: number[]): string {
  if (codes.length <= MAX_ARGUMENTS) return String.fromCharCode.apply(null, codes);
  let text = "";
  for (let at = 0; at < codes.length; at += MAX_ARGUMENTS) {
    text += stringOf(codes.slice(at, at + MAX_ARGUMENTS));
  }
  return text;
}

/**
 * Encodes the header blocks of one connection. Only fields marked as `indexed` enter the table, so the size of a block
 * reveals nothing about the secrets of other calls. Strings are not Huffman-coded, which saves CPU time on both sides.
 */
export class HpackEncoder {
  /** The dynamic table, oldest first. It maps each field to the number of insertions before that field. */
  readonly #table = new Map<HeaderField, number>();
  #insertionCount = 0;
  #size = 0;
  #capacity = TABLE_SIZE;
  #needsSizeUpdate = false;

  /** Applies the peer's SETTINGS_HEADER_TABLE_SIZE. The table never grows again. */
  limitTable(size: number): void {
    if (size >= this.#capacity) return;
    this.#capacity = size;
    this.#needsSizeUpdate = true;
    this.#evictOldestEntries();
  }

  /**
   * Encodes a header list.
   *
   * @param into The target buffer. It needs space for the size of the list and 3 more bytes.
   * @returns The position after the block.
   */
  encode(fields: readonly HeaderField[], into: Uint8Array, at: number): number {
    if (this.#needsSizeUpdate) {
      into[at] = 0x20;
      at = writeInteger(into, at, 0x1f, this.#capacity);
      this.#needsSizeUpdate = false;
    }
    for (const field of fields) {
      const insertionIndex = field.indexed === true ? this.#table.get(field) : undefined;
      if (insertionIndex === undefined) at = this.#writeLiteral(field, into, at);
      else {
        into[at] = 0x80;
        at = writeInteger(into, at, 0x7f, STATIC_FIELDS.length + this.#insertionCount - insertionIndex);
      }
    }
    return at;
  }

  #writeLiteral(field: HeaderField, into: Uint8Array, at: number): number {
    const { name, value, indexed = false } = field;
    if (indexed) {
      this.#table.set(field, this.#insertionCount++);
      this.#size += sizeOfField(field);
      this.#evictOldestEntries();
    }
    const nameIndex = STATIC_INDEX_BY_NAME.get(name) ?? 0;
    into[at] = indexed ? 0x40 : 0;
    at = writeInteger(into, at, indexed ? 0x3f : 0x0f, nameIndex);
    if (nameIndex === 0) at = writeString(into, at, name);
    return writeString(into, at, value);
  }

  #evictOldestEntries(): void {
    for (const oldest of this.#table.keys()) {
      if (this.#size <= this.#capacity) return;
      this.#table.delete(oldest);
      this.#size -= sizeOfField(oldest);
    }
  }
}

/**
 * Writes an HPACK integer, and returns the position after it. The integer starts in the `mask` bits of the byte at
 * `at`, whose other bits are already written.
 */
function writeInteger(into: Uint8Array, at: number, mask: number, value: number): number {
  into[at++]! |= Math.min(value, mask);
  if (value < mask) return at;
  for (value -= mask; value >= 0x80; value >>>= 7) into[at++] = value | 0x80;
  into[at++] = value;
  return at;
}

function writeString(into: Uint8Array, at: number, text: string): number {
  into[at] = 0;
  at = writeInteger(into, at, 0x7f, text.length);
  for (let i = 0; i < text.length; i++) into[at++] = text.charCodeAt(i);
  return at;
}
