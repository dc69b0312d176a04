/**
 * The part of {@link https://github.com/msgpack/msgpack/blob/master/spec.md | MessagePack} that memberlist uses: flat
 * maps of booleans, unsigned integers and bytes. Go writes text and bytes with the same type.
 *
 * A general MessagePack library is not suitable: memberlist's streams have no length prefix, so the reader must report
 * where a map ends, and whether the map is complete.
 *
 * @module
 */

import { EMPTY, text, utf8 } from "../../../base/util/bytes.ts";

/** A map to write, with at most 15 fields. */
export type Struct = Readonly<Record<string, boolean | number | string | Uint8Array | null>>;

type Value = boolean | number | Uint8Array | null;

/** Appends a map to `out`, with exactly the same bytes as Go writes. */
export function writeStruct(out: number[], struct: Struct): number[] {
  const names = Object.keys(struct);
  out.push(0x80 | names.length);
  for (const name of names) {
    writeRaw(out, name);
    const value = struct[name]!;
    if (value === null) out.push(0xc0);
    else if (typeof value === "boolean") out.push(value ? 0xc3 : 0xc2);
    else if (typeof value !== "number") writeRaw(out, value);
    else if (value < 0x80) out.push(value);
    else if (value < 0x100) out.push(0xcc, value);
    else writeWide(out, 0xcd, value);
  }
  return out;
}

function writeRaw(out: number[], value: string | Uint8Array): void {
  if (typeof value === "string" && /[^ -~]/.test(value)) value = utf8(value);
  if (value.length < 32) out.push(0xa0 | value.length);
  else writeWide(out, 0xda, value.length);
  for (let i = 0; i < value.length; i++) {
    out.push(typeof value === "string" ? value.charCodeAt(i) : value[i]!);
  }
}

/** Writes a 16-bit value with the type code `type`, or a 32-bit value with the code `type + 1`. */
function writeWide(out: number[], type: number, value: number): void {
  if (value < 0x10000) out.push(type);
  else out.push(type + 1, value >>> 24, value >>> 16 & 0xff);
  out.push(value >>> 8 & 0xff, value & 0xff);
}

/**
 * For each type code, the number of bytes that follow: the bytes of an integer, or in the next table, of the length of
 * a text or byte string. Go's `int` is written as a signed integer.
 */
const INTEGER_BYTES_BY_TYPE: Readonly<Record<number, number>> = {
  0xcc: 1,
  0xcd: 2,
  0xce: 4,
  0xd0: 1,
  0xd1: 2,
  0xd2: 4,
};
const LENGTH_BYTES_BY_TYPE: Readonly<Record<number, number>> = {
  0xc4: 1,
  0xc5: 2,
  0xc6: 4,
  0xd9: 1,
  0xda: 2,
  0xdb: 4,
};

/**
 * Reads a map.
 *
 * @returns `undefined` if the data ends before the map does.
 * @throws {RangeError} If the data is not a map of the supported kind.
 */
export function readStruct(data: Uint8Array, at: number): MsgpackFields | undefined {
  if (at >= data.length) return undefined;
  const typeByte = data[at++]!;
  if (typeByte >> 4 !== 8) throw new RangeError("a message is not a map");
  const values = new Map<string, Value>();
  for (let fieldsLeft = typeByte & 15; fieldsLeft > 0; fieldsLeft--) {
    if (at >= data.length) return undefined;
    if (data[at]! >> 5 !== 5) throw new RangeError("the name of a field is not a short text");
    const end = (data[at++]! & 31) + at;
    if (end >= data.length) return undefined;
    let name = "";
    while (at < end) name += String.fromCharCode(data[at++]!);

    const type = data[at++]!;
    let number = 0;
    for (let size = INTEGER_BYTES_BY_TYPE[type] ?? LENGTH_BYTES_BY_TYPE[type] ?? 0; size > 0; size--) {
      number = 256 * number + (data[at++] ?? 0);
    }
    if (type < 0x80) values.set(name, type);
    else if (type >> 5 === 5) values.set(name, data.subarray(at, at += type & 31));
    else if (type in LENGTH_BYTES_BY_TYPE) values.set(name, data.subarray(at, at += number));
    else if (type in INTEGER_BYTES_BY_TYPE) values.set(name, number);
    else if (type === 0xc2 || type === 0xc3) values.set(name, type === 0xc3);
    else if (type !== 0xc0) throw new RangeError("a field has an unknown type");
  }
  return at > data.length ? undefined : new MsgpackFields(values, at);
}

/**
 * The fields of a decoded map. A missing field has its zero value, as in Go. Reading an invalid field throws a
 * `RangeError`.
 */
export class MsgpackFields {
  readonly #values: ReadonlyMap<string, Value>;
  /** Position of the first byte after the map. */
  readonly end: number;

  constructor(values: ReadonlyMap<string, Value>, end: number) {
    this.#values = values;
    this.end = end;
  }

  /** Returns a boolean. */
  flag(name: string): boolean {
    return this.#values.get(name) === true;
  }

  /** Returns an integer from 0 to `max`. */
  integer(name: string, max = 0xffff_ffff): number {
    const value = this.#values.get(name) ?? 0;
    if (typeof value === "number" && value <= max) return value;
    throw new RangeError(`${name} is not an integer up to ${max}`);
  }

  /** Returns a view of at most `max` bytes. */
  bytes(name: string, max: number): Uint8Array {
    const value = this.#values.get(name) ?? EMPTY;
    if (typeof value === "object" && value.length <= max) return value;
    throw new RangeError(`${name} is not a string of up to ${max} bytes`);
  }

  /** Returns a text of at most 255 bytes. */
  text(name: string): string {
    const bytes = this.bytes(name, 255);
    try {
      return text(bytes);
    } catch {
      throw new RangeError(`${name} is not UTF-8`);
    }
  }
}
