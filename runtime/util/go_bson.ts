/**
 * {@link https://bsonspec.org | BSON} as Go Micro's plugin `bsonrpc` writes it, with a library that comes from Vitess.
 * Strings are binary data there, and unsigned integers have a type of their own, which the package `bson` refuses.
 *
 * @module
 */

import type { Shape } from "../model/schema/json_shape.ts";
import { concat, isBytes, text, utf8 } from "./bytes.ts";

const DOUBLE = 0x01;
const STRING = 0x02;
const DOCUMENT = 0x03;
const ARRAY = 0x04;
const BINARY = 0x05;
const BOOLEAN = 0x08;
const DATE = 0x09;
const NULL = 0x0a;
const INT32 = 0x10;
const INT64 = 0x12;
const UINT64 = 0x3f;

/** The fields of a document. */
export type Fields = Readonly<Record<string, unknown>>;

/**
 * Reads the document with which `bytes` begin. Binary data that is UTF-8 becomes text, and an integer is a `bigint` only
 * beyond 2⁵³.
 *
 * @returns Its fields, and the bytes that follow it.
 * @throws {RangeError | TypeError} If it is cut, malformed or nested deeper than `maxDepth`.
 */
export function readDocument(
  bytes: Uint8Array,
  maxDepth: number,
): { readonly fields: Fields; readonly rest: Uint8Array } {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let at = 0;
  /** Moves on by `length` bytes, and returns where they begin. */
  const skip = (length: number): number => {
    if (length < 0 || at + length > bytes.length) throw new RangeError(`it is cut at byte ${at}`);
    return (at += length) - length;
  };
  const take = (length: number) => bytes.subarray(skip(length), at);
  const int32 = () => view.getInt32(skip(4), true);
  const terminated = (length: number): string => {
    const read = text(take(length));
    if (bytes[skip(1)] !== 0) throw new RangeError(`a text does not end at byte ${at}`);
    return read;
  };
  const entries = (levels: number): [string, unknown][] => {
    if (levels === 0) throw new RangeError("it is nested too deep");
    const end = at + int32();
    const found: [string, unknown][] = [];
    for (let type = bytes[skip(1)]!; type !== 0; type = bytes[skip(1)]!) {
      const key = terminated(bytes.indexOf(0, at) - at);
      if (key === "__proto__") throw new RangeError('the key "__proto__" is not allowed');
      found.push([key, value(type, levels - 1)]);
    }
    if (at !== end) throw new RangeError(`a document ends at byte ${at}, and its length says ${end}`);
    return found;
  };
  const value = (type: number, levels: number): unknown => {
    switch (type) {
      case DOUBLE:
        return view.getFloat64(skip(8), true);
      case STRING:
        return terminated(int32() - 1);
      case DOCUMENT:
        return Object.fromEntries(entries(levels));
      case ARRAY:
        return entries(levels).map(([, item]) => item);
      case BINARY: {
        const length = int32();
        skip(1);
        return textOrBytes(take(length));
      }
      case BOOLEAN:
        return bytes[skip(1)] !== 0;
      case DATE:
        return new Date(Number(view.getBigInt64(skip(8), true)));
      case NULL:
        return null;
      case INT32:
        return int32();
      case INT64:
        return narrowed(view.getBigInt64(skip(8), true));
      case UINT64:
        return narrowed(view.getBigUint64(skip(8), true));
      default:
        throw new RangeError(`the type ${type} before byte ${at} is not supported`);
    }
  };
  const fields = Object.fromEntries(entries(maxDepth));
  return { fields, rest: bytes.subarray(at) };
}

function textOrBytes(bytes: Uint8Array): string | Uint8Array {
  try {
    return text(bytes);
  } catch {
    return new Uint8Array(bytes);
  }
}

function narrowed(integer: bigint): number | bigint {
  return Number.isSafeInteger(Number(integer)) ? Number(integer) : integer;
}

/**
 * Writes a document of plain data.
 *
 * @param shape Its schema. Go reads a `float64` only from a double, so a whole number is one where fractions are allowed.
 * @throws {TypeError} If a key has a zero byte.
 */
export function writeDocument(fields: object, shape?: Shape): Uint8Array {
  const own = shape?.narrowed(fields);
  const parts: Uint8Array[] = [];
  for (const [key, item] of Object.entries(fields)) {
    if (item === undefined) continue;
    if (key.includes("\0")) throw new TypeError(`BSON cannot write the key ${JSON.stringify(key)}`);
    const inner = Array.isArray(fields) ? own?.item(Number(key)) : own?.field(key) ?? own?.others;
    const [type, ...data] = element(item, inner);
    parts.push(Uint8Array.of(type), utf8(`${key}\0`), ...data);
  }
  const content = concat(parts);
  return concat([int32Of(content.length + 5), content, Uint8Array.of(0)]);
}

function element(value: unknown, shape: Shape | undefined): readonly [number, ...Uint8Array[]] {
  if (value === null) return [NULL];
  if (isBytes(value)) return [BINARY, int32Of(value.length), Uint8Array.of(0), value];
  switch (typeof value) {
    case "string": {
      const bytes = utf8(`${value}\0`);
      return [STRING, int32Of(bytes.length), bytes];
    }
    case "boolean":
      return [BOOLEAN, Uint8Array.of(Number(value))];
    case "bigint":
      return [value < 2n ** 63n ? INT64 : UINT64, int64Of(value)];
    case "number":
      if (!Number.isSafeInteger(value) || Object.is(value, -0) || shape?.types.has("number")) {
        return [DOUBLE, filled(8, (view) => view.setFloat64(0, value, true))];
      }
      return (value | 0) === value ? [INT32, int32Of(value)] : [INT64, int64Of(BigInt(value))];
  }
  if (Object.prototype.toString.call(value) === "[object Date]") {
    return [DATE, int64Of(BigInt(Number(value)))];
  }
  return [Array.isArray(value) ? ARRAY : DOCUMENT, writeDocument(value as object, shape)];
}

function int32Of(value: number): Uint8Array {
  return filled(4, (view) => view.setInt32(0, value, true));
}

function int64Of(value: bigint): Uint8Array {
  return filled(8, (view) => view.setBigInt64(0, value, true));
}

function filled(length: number, fill: (view: DataView) => void): Uint8Array {
  const bytes = new Uint8Array(length);
  fill(new DataView(bytes.buffer));
  return bytes;
}
