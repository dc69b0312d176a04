/**
 * The scalar types of protobuf.
 *
 * @module
 */

import { valueText } from "../../../runtime/base/model/errors.ts";
import { EMPTY, isBytes } from "../../../runtime/base/util/bytes.ts";
import { type Reader, Wire, type Writer } from "./wire.ts";

/** The type of a field: reads and writes its values. */
export interface FieldType {
  /** The type's name in a `.proto` file. Messages and enums have their full name. */
  readonly name: string;
  /** The type's number in `google.protobuf.FieldDescriptorProto.Type`. */
  readonly id: number;
  /** The type's wire type. */
  readonly wire: number;
  /**
   * The value of a field that was not sent. If this is `null`, then `null` is a real value of the type. For all other
   * types, `null` means "not set".
   */
  readonly zero: unknown;
  /**
   * Writes a value.
   *
   * @throws {TypeError} If the value has another type.
   */
  write(writer: Writer, value: unknown): void;
  /**
   * Reads a value.
   *
   * @param previous An earlier value of the same field. Messages are merged with it.
   */
  read(reader: Reader, previous?: unknown): unknown;
}

/** {@link FieldType.id} of messages. */
export const MESSAGE_ID = 11;
/** {@link FieldType.id} of enums. */
export const ENUM_ID = 14;

/** Throws a `TypeError` that says what a field expects, and which value it has got instead. */
export function throwExpected(expectation: string, value: unknown): never {
  const actualDescription = value instanceof Date
    ? "a Date. For a Timestamp, write timestampFromDate(date), from @bufbuild/protobuf/wkt"
    : valueText(value);
  throw new TypeError(`expected ${expectation}, current value is ${actualDescription}`);
}

const MAX_FLOAT = 3.4028234663852886e38;

/** Returns the value if it is a 32-bit integer, and otherwise throws. */
export const int32 = (value: unknown): number =>
  typeof value === "number" && (value | 0) === value ? value : throwExpected("a 32-bit integer", value);
/** Returns the value if it is an unsigned 32-bit integer, and otherwise throws. */
export const uint32 = (value: unknown): number =>
  typeof value === "number" && value >>> 0 === value
    ? value
    : throwExpected("an unsigned 32-bit integer", value);
const double = (value: unknown) => typeof value === "number" ? value : throwExpected("a number", value);

/** Returns the value if it is a number in the range of a 32-bit float, and otherwise throws. */
export function float(value: unknown): number {
  const number = double(value);
  return Number.isFinite(number) && Math.abs(number) > MAX_FLOAT
    ? throwExpected("a 32-bit float", value)
    : number;
}

function bigintOf(value: unknown): bigint {
  if (typeof value === "bigint") return value;
  if (typeof value === "number" && Number.isSafeInteger(value)) return BigInt(value);
  return typeof value === "string" && /^-?\d{1,20}$/.test(value)
    ? BigInt(value)
    : throwExpected("an integer", value);
}

/** Converts a bigint, a number or a string of digits to a signed 64-bit integer. Throws for any other value. */
export function int64(value: unknown): bigint {
  const bigintValue = bigintOf(value);
  return BigInt.asIntN(64, bigintValue) === bigintValue
    ? bigintValue
    : throwExpected("a 64-bit integer", value);
}

/** Like {@link int64}, but for an unsigned 64-bit integer. */
export function uint64(value: unknown): bigint {
  const bigintValue = bigintOf(value);
  return BigInt.asUintN(64, bigintValue) === bigintValue
    ? bigintValue
    : throwExpected("an unsigned 64-bit integer", value);
}

type Coding = Pick<FieldType, "wire" | "write" | "read">;

function varintCoding(write: Coding["write"], read: Coding["read"]): Coding {
  return { wire: Wire.VARINT, write, read };
}

function fixedCoding(
  size: 4 | 8,
  set: (view: DataView, value: unknown) => void,
  get: (view: DataView) => unknown,
): Coding {
  return {
    wire: size === 4 ? Wire.I32 : Wire.I64,
    write: (writer, value) => writer.fixed(size, value, set),
    read: (reader) => get(reader.fixed(size)),
  };
}

/** The scalar types by name. 64-bit integers are read as `bigint`. */
export const SCALARS = withNames({
  double: {
    id: 1,
    zero: 0,
    ...fixedCoding(
      8,
      (view, value) => view.setFloat64(0, double(value), true),
      (view) => view.getFloat64(0, true),
    ),
  },
  float: {
    id: 2,
    zero: 0,
    ...fixedCoding(
      4,
      (view, value) => view.setFloat32(0, float(value), true),
      (view) => view.getFloat32(0, true),
    ),
  },
  int64: {
    id: 3,
    zero: 0n,
    ...varintCoding(
      (writer, value) => writer.varint64(int64(value)),
      (reader) => BigInt.asIntN(64, reader.varint64()),
    ),
  },
  uint64: {
    id: 4,
    zero: 0n,
    ...varintCoding((writer, value) => writer.varint64(uint64(value)), (reader) => reader.varint64()),
  },
  int32: {
    id: 5,
    zero: 0,
    ...varintCoding((writer, value) => {
      // Sign-extend a negative number to 64 bits.
      const number = int32(value);
      writer.varint(number >>> 0, number >> 31 >>> 0);
    }, (reader) => reader.varint() | 0),
  },
  fixed64: {
    id: 6,
    zero: 0n,
    ...fixedCoding(
      8,
      (view, value) => view.setBigUint64(0, uint64(value), true),
      (view) => view.getBigUint64(0, true),
    ),
  },
  fixed32: {
    id: 7,
    zero: 0,
    ...fixedCoding(
      4,
      (view, value) => view.setUint32(0, uint32(value), true),
      (view) => view.getUint32(0, true),
    ),
  },
  bool: {
    id: 8,
    zero: false,
    ...varintCoding(
      (writer, value) =>
        writer.varint(typeof value === "boolean" ? +value : throwExpected("a boolean", value)),
      (reader) => reader.varint() !== 0 || reader.high !== 0,
    ),
  },
  string: {
    id: 9,
    zero: "",
    wire: Wire.LEN,
    write: (writer, value) =>
      writer.string(typeof value === "string" ? value : throwExpected("a string", value)),
    read: (reader) => reader.string(),
  },
  bytes: {
    id: 12,
    zero: EMPTY,
    wire: Wire.LEN,
    write: (writer, value) => writer.bytes(isBytes(value) ? value : throwExpected("a Uint8Array", value)),
    read: (reader) => reader.bytes(),
  },
  uint32: {
    id: 13,
    zero: 0,
    ...varintCoding((writer, value) => writer.varint(uint32(value)), (reader) => reader.varint()),
  },
  sfixed32: {
    id: 15,
    zero: 0,
    ...fixedCoding(
      4,
      (view, value) => view.setInt32(0, int32(value), true),
      (view) => view.getInt32(0, true),
    ),
  },
  sfixed64: {
    id: 16,
    zero: 0n,
    ...fixedCoding(
      8,
      (view, value) => view.setBigInt64(0, int64(value), true),
      (view) => view.getBigInt64(0, true),
    ),
  },
  sint32: {
    id: 17,
    zero: 0,
    ...varintCoding((writer, value) => {
      const number = int32(value);
      writer.varint((number << 1 ^ number >> 31) >>> 0);
    }, (reader) => {
      const zigzag = reader.varint();
      return zigzag >>> 1 ^ -(zigzag & 1);
    }),
  },
  sint64: {
    id: 18,
    zero: 0n,
    ...varintCoding((writer, value) => {
      const number = int64(value);
      writer.varint64(number << 1n ^ number >> 63n);
    }, (reader) => {
      const zigzag = reader.varint64();
      return zigzag >> 1n ^ -(zigzag & 1n);
    }),
  },
});

function withNames<K extends string>(
  types: Record<K, Omit<FieldType, "name">>,
): Readonly<Record<K, FieldType>> {
  const entries = Object.entries<Omit<FieldType, "name">>(types).map((
    [name, type],
  ) => [name, { name, ...type }]);
  return Object.fromEntries(entries);
}

/** An enum whose values are numbered from 0. */
export interface EnumType extends FieldType {
  /** The names of the enum's values. */
  readonly values: readonly string[];
}

/** Creates an enum. Its JavaScript values are the names, as in JSON. */
export function enumType(name: string, values: readonly string[]): EnumType {
  return {
    name,
    values,
    id: ENUM_ID,
    zero: values[0],
    ...varintCoding((writer, value) => {
      const number = values.findIndex((valueName) => valueName === value);
      writer.varint(number >= 0 ? number : throwExpected(`a ${name}`, value));
    }, (reader) => values[reader.varint()]),
  };
}
