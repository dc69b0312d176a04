/**
 * Reads and writes {@link https://bsonspec.org | BSON} in the dialect of Go Micro's `bsonrpc` plugin, whose library
 * comes from Vitess. That dialect writes strings as binary data, and has an extra type for unsigned integers, which the
 * package `bson` refuses.
 *
 * @module
 */

import type { Shape } from "../../runtime/base/schema/json_shape.ts";
import { concat, isBytes, text, utf8 } from "../../runtime/base/util/bytes.ts";

const DOUBLE_TYPE = 0x01;
const STRING_TYPE = 0x02;
const DOCUMENT_TYPE = 0x03;
const ARRAY_TYPE = 0x04;
const BINARY_TYPE = 0x05;
const BOOLEAN_TYPE = 0x08;
const DATE_TYPE = 0x09;
const NULL_TYPE = 0x0a;
const INT32 = 0x10;
const INT64 = 0x12;
const UINT64 = 0x3f;

/** The fields of a document. */
export type BsonFields = Readonly<Record<string, unknown>>;

/**
 * Reads the document at the start of `bytes`. Binary data that is valid UTF-8 becomes text. An integer becomes a
 * `bigint` only beyond 2⁵³.
 *
 * @returns The document's fields, and the bytes that follow the document.
 * @throws {RangeError | TypeError} If the document is truncated, malformed or nested deeper than `maxDepth`.
 */
export function readDocument(
  bytes: Uint8Array,
  maxDepth: number,
): { readonly fields: BsonFields; readonly rest: Uint8Array } {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let offset = 0;
  /** Advances by `length` bytes, and returns the position before the advance. */
  const skipBytes = (length: number): number => {
    if (length < 0 || offset + length > bytes.length) throw new RangeError(`it is cut at byte ${offset}`);
    return (offset += length) - length;
  };
  const takeBytes = (length: number) => bytes.subarray(skipBytes(length), offset);
  const int32 = () => view.getInt32(skipBytes(4), true);
  const readTerminatedText = (length: number): string => {
    const decodedText = text(takeBytes(length));
    if (bytes[skipBytes(1)] !== 0) throw new RangeError(`a text does not end at byte ${offset}`);
    return decodedText;
  };
  const readEntries = (depthLeft: number): [string, unknown][] => {
    if (depthLeft === 0) throw new RangeError("it is nested too deep");
    const endOffset = offset + int32();
    const fieldEntries: [string, unknown][] = [];
    for (let type = bytes[skipBytes(1)]!; type !== 0; type = bytes[skipBytes(1)]!) {
      const key = readTerminatedText(bytes.indexOf(0, offset) - offset);
      if (key === "__proto__") throw new RangeError('the key "__proto__" is not allowed');
      fieldEntries.push([key, readValue(type, depthLeft - 1)]);
    }
    if (offset !== endOffset) {
      throw new RangeError(`a document ends at byte ${offset}, and its length says ${endOffset}`);
    }
    return fieldEntries;
  };
  const readValue = (type: number, depthLeft: number): unknown => {
    switch (type) {
      case DOUBLE_TYPE:
        return view.getFloat64(skipBytes(8), true);
      case STRING_TYPE:
        return readTerminatedText(int32() - 1);
      case DOCUMENT_TYPE:
        return Object.fromEntries(readEntries(depthLeft));
      case ARRAY_TYPE:
        return readEntries(depthLeft).map(([, item]) => item);
      case BINARY_TYPE: {
        const length = int32();
        skipBytes(1);
        return textOrBytes(takeBytes(length));
      }
      case BOOLEAN_TYPE:
        return bytes[skipBytes(1)] !== 0;
      case DATE_TYPE:
        return new Date(Number(view.getBigInt64(skipBytes(8), true)));
      case NULL_TYPE:
        return null;
      case INT32:
        return int32();
      case INT64:
        return toNumberIfSafe(view.getBigInt64(skipBytes(8), true));
      case UINT64:
        return toNumberIfSafe(view.getBigUint64(skipBytes(8), true));
      default:
        throw new RangeError(`the type ${type} before byte ${offset} is not supported`);
    }
  };
  const fields = Object.fromEntries(readEntries(maxDepth));
  return { fields, rest: bytes.subarray(offset) };
}

function textOrBytes(bytes: Uint8Array): string | Uint8Array {
  try {
    return text(bytes);
  } catch {
    return new Uint8Array(bytes);
  }
}

function toNumberIfSafe(integer: bigint): number | bigint {
  return Number.isSafeInteger(Number(integer)) ? Number(integer) : integer;
}

/**
 * Writes a document of plain data.
 *
 * @param shape The schema of the data. A whole number is written as a double where the schema allows fractions, because
 *   Go reads a `float64` only from a double.
 * @throws {TypeError} If a key has a zero byte.
 */
export function writeDocument(fields: object, shape?: Shape): Uint8Array {
  const documentShape = shape?.narrowed(fields);
  const chunks: Uint8Array[] = [];
  for (const [key, item] of Object.entries(fields)) {
    if (item === undefined) continue;
    if (key.includes("\0")) throw new TypeError(`BSON cannot write the key ${JSON.stringify(key)}`);
    const itemShape = Array.isArray(fields)
      ? documentShape?.item(Number(key))
      : documentShape?.field(key) ?? documentShape?.others;
    const [type, ...data] = encodeElement(item, itemShape);
    chunks.push(Uint8Array.of(type), utf8(`${key}\0`), ...data);
  }
  const content = concat(chunks);
  return concat([int32Of(content.length + 5), content, Uint8Array.of(0)]);
}

function encodeElement(value: unknown, shape: Shape | undefined): readonly [number, ...Uint8Array[]] {
  if (value === null) return [NULL_TYPE];
  if (isBytes(value)) return [BINARY_TYPE, int32Of(value.length), Uint8Array.of(0), value];
  switch (typeof value) {
    case "string": {
      const bytes = utf8(`${value}\0`);
      return [STRING_TYPE, int32Of(bytes.length), bytes];
    }
    case "boolean":
      return [BOOLEAN_TYPE, Uint8Array.of(Number(value))];
    case "bigint":
      return [value < 2n ** 63n ? INT64 : UINT64, int64Of(value)];
    case "number":
      if (!Number.isSafeInteger(value) || Object.is(value, -0) || shape?.types.has("number")) {
        return [DOUBLE_TYPE, createFilledBytes(8, (view) => view.setFloat64(0, value, true))];
      }
      return (value | 0) === value ? [INT32, int32Of(value)] : [INT64, int64Of(BigInt(value))];
  }
  if (Object.prototype.toString.call(value) === "[object Date]") {
    return [DATE_TYPE, int64Of(BigInt(Number(value)))];
  }
  return [Array.isArray(value) ? ARRAY_TYPE : DOCUMENT_TYPE, writeDocument(value as object, shape)];
}

function int32Of(value: number): Uint8Array {
  return createFilledBytes(4, (view) => view.setInt32(0, value, true));
}

function int64Of(value: bigint): Uint8Array {
  return createFilledBytes(8, (view) => view.setBigInt64(0, value, true));
}

function createFilledBytes(length: number, fill: (view: DataView) => void): Uint8Array {
  const bytes = new Uint8Array(length);
  fill(new DataView(bytes.buffer));
  return bytes;
}
