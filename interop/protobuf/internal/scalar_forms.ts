/**
 * Reads a scalar that is in the generated (object) form, in the JSON form, or in the form that `JSON.stringify`
 * produces.
 *
 * @module
 */

import { type DescEnum, ScalarType } from "@bufbuild/protobuf";
import { hasFields } from "../derived/message_type.ts";
import { float, int32, int64, throwExpected, uint32, uint64 } from "../derived/scalars.ts";
import { fromBase64Url, isBytes } from "../../../runtime/base/util/bytes.ts";

const NUMERIC_STRING = /^(?:NaN|-?Infinity|-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?)$/;

/**
 * Converts a scalar to the form that the generated types use.
 *
 * @throws {TypeError} If the value is not of the type.
 */
export function scalarOf(type: ScalarType, value: unknown): unknown {
  switch (type) {
    case ScalarType.STRING:
      return typeof value === "string" ? value : throwExpected("a string", value);
    case ScalarType.BOOL:
      return typeof value === "boolean" ? value : throwExpected("a boolean", value);
    case ScalarType.BYTES:
      return bytesOf(value);
    case ScalarType.DOUBLE:
    case ScalarType.FLOAT: {
      // Read `null` as NaN: in a list, `JSON.stringify` writes `null` for a number that is not finite.
      const number = value === null ? NaN : numberOf(value);
      if (typeof number !== "number") return throwExpected("a number", value);
      return type === ScalarType.FLOAT ? float(number) : number;
    }
    case ScalarType.INT32:
    case ScalarType.SINT32:
    case ScalarType.SFIXED32:
      return int32(numberOf(value));
    case ScalarType.UINT32:
    case ScalarType.FIXED32:
      return uint32(numberOf(value));
    case ScalarType.UINT64:
    case ScalarType.FIXED64:
      return uint64(value);
    default:
      return int64(value);
  }
}

/**
 * Returns the number of an enum's value. An unknown number is accepted, because a newer `.proto` file may have added
 * it.
 *
 * @throws {TypeError} If the value is neither a name of the enum nor a number.
 */
export function enumOf({ typeName, values }: DescEnum, value: unknown): number {
  if (typeof numberOf(value) === "number") return int32(numberOf(value));
  if (value === null && typeName === "google.protobuf.NullValue") return 0;
  return values.find(({ name }) => name === value)?.number ?? throwExpected(`a ${typeName}`, value);
}

/**
 * Converts a numeric string or a bigint to a number. Bigints occur because the JSON codec reads a long integer as a
 * bigint.
 */
function numberOf(value: unknown): unknown {
  return typeof value === "bigint" || typeof value === "string" && NUMERIC_STRING.test(value)
    ? Number(value)
    : value;
}

function bytesOf(value: unknown): Uint8Array {
  if (isBytes(value)) return value;
  const items = hasFields(value) ? stringifiedBytesOf(value) : value;
  if (Array.isArray(items) && items.every((item) => item === (Number(item) & 255))) {
    return Uint8Array.from(items);
  }
  try {
    if (typeof value === "string") return fromBase64Url(value);
  } catch {
    // The string is not base64. The error below names the accepted forms.
  }
  return throwExpected("a Uint8Array or base64", value);
}

/**
 * Returns the bytes of an object that `JSON.stringify` has made from binary data: `{ "0": 1 }` for a `Uint8Array`, and
 * `{ type: "Buffer", data: [1] }` for a `Buffer`.
 */
function stringifiedBytesOf(object: Readonly<Record<string, unknown>>): unknown {
  if (object.type === "Buffer") return object.data;
  return Object.keys(object).every((key, index) => key === String(index)) ? Object.values(object) : undefined;
}
