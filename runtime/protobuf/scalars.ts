/**
 * The scalar types of protobuf.
 *
 * @module
 */

import { valueText } from "../model/errors.ts";
import { EMPTY, isBytes } from "../util/bytes.ts";
import { type Reader, Wire, type Writer } from "./wire.ts";

/** The type of a field: reads and writes its values. */
export interface FieldType {
  /** Name in a `.proto` file. Messages and enums have their full name. */
  readonly name: string;
  /** Its number in `google.protobuf.FieldDescriptorProto.Type`. */
  readonly id: number;
  /** Its wire type. */
  readonly wire: number;
  /** Value of a field that was not sent. If it is `null`, `null` is a value of this type; otherwise it means "not set". */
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

/** Throws the `TypeError` for a value that is not what a field needs. */
export function expected(what: string, value: unknown): never {
  const found = value instanceof Date
    ? "a Date. For a Timestamp, write timestampFromDate(date), from @bufbuild/protobuf/wkt"
    : valueText(value);
  throw new TypeError(`expected ${what}, current value is ${found}`);
}

const MAX_FLOAT = 3.4028234663852886e38;

/** Returns a 32-bit integer, and throws for any other value. */
export const int32 = (value: unknown): number =>
  typeof value === "number" && (value | 0) === value ? value : expected("a 32-bit integer", value);
/** Returns an unsigned 32-bit integer, and throws for any other value. */
export const uint32 = (value: unknown): number =>
  typeof value === "number" && value >>> 0 === value ? value : expected("an unsigned 32-bit integer", value);
const double = (value: unknown) => typeof value === "number" ? value : expected("a number", value);

/** Returns a number in the range of a 32-bit float, and throws for any other value. */
export function float(value: unknown): number {
  const number = double(value);
  return Number.isFinite(number) && Math.abs(number) > MAX_FLOAT ? expected("a 32-bit float", value) : number;
}

function bigintOf(value: unknown): bigint {
  if (typeof value === "bigint") return value;
  if (typeof value === "number" && Number.isSafeInteger(value)) return BigInt(value);
  return typeof value === "string" && /^-?\d{1,20}$/.test(value)
    ? BigInt(value)
    : expected("an integer", value);
}

/** Returns a 64-bit integer from a bigint, a number or digits, and throws for any other value. */
export function int64(value: unknown): bigint {
  const big = bigintOf(value);
  return BigInt.asIntN(64, big) === big ? big : expected("a 64-bit integer", value);
}

/** As {@link int64}, without a sign. */
export function uint64(value: unknown): bigint {
  const big = bigintOf(value);
  return BigInt.asUintN(64, big) === big ? big : expected("an unsigned 64-bit integer", value);
}

type Coding = Pick<FieldType, "wire" | "write" | "read">;

function varint(write: Coding["write"], read: Coding["read"]): Coding {
  return { wire: Wire.VARINT, write, read };
}

function fixed(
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
export const SCALARS = named({
  double: {
    id: 1,
    zero: 0,
    ...fixed(8, (view, value) => view.setFloat64(0, double(value), true), (view) => view.getFloat64(0, true)),
  },
  float: {
    id: 2,
    zero: 0,
    ...fixed(4, (view, value) => view.setFloat32(0, float(value), true), (view) => view.getFloat32(0, true)),
  },
  int64: {
    id: 3,
    zero: 0n,
    ...varint(
      (writer, value) => writer.varint64(int64(value)),
      (reader) => BigInt.asIntN(64, reader.varint64()),
    ),
  },
  uint64: {
    id: 4,
    zero: 0n,
    ...varint((writer, value) => writer.varint64(uint64(value)), (reader) => reader.varint64()),
  },
  int32: {
    id: 5,
    zero: 0,
    ...varint((writer, value) => {
      // A negative number is extended to 64 bits.
      const number = int32(value);
      writer.varint(number >>> 0, number >> 31 >>> 0);
    }, (reader) => reader.varint() | 0),
  },
  fixed64: {
    id: 6,
    zero: 0n,
    ...fixed(
      8,
      (view, value) => view.setBigUint64(0, uint64(value), true),
      (view) => view.getBigUint64(0, true),
    ),
  },
  fixed32: {
    id: 7,
    zero: 0,
    ...fixed(4, (view, value) => view.setUint32(0, uint32(value), true), (view) => view.getUint32(0, true)),
  },
  bool: {
    id: 8,
    zero: false,
    ...varint(
      (writer, value) => writer.varint(typeof value === "boolean" ? +value : expected("a boolean", value)),
      (reader) => reader.varint() !== 0 || reader.high !== 0,
    ),
  },
  string: {
    id: 9,
    zero: "",
    wire: Wire.LEN,
    write: (writer, value) => writer.string(typeof value === "string" ? value : expected("a string", value)),
    read: (reader) => reader.string(),
  },
  bytes: {
    id: 12,
    zero: EMPTY,
    wire: Wire.LEN,
    write: (writer, value) => writer.bytes(isBytes(value) ? value : expected("a Uint8Array", value)),
    read: (reader) => reader.bytes(),
  },
  uint32: {
    id: 13,
    zero: 0,
    ...varint((writer, value) => writer.varint(uint32(value)), (reader) => reader.varint()),
  },
  sfixed32: {
    id: 15,
    zero: 0,
    ...fixed(4, (view, value) => view.setInt32(0, int32(value), true), (view) => view.getInt32(0, true)),
  },
  sfixed64: {
    id: 16,
    zero: 0n,
    ...fixed(
      8,
      (view, value) => view.setBigInt64(0, int64(value), true),
      (view) => view.getBigInt64(0, true),
    ),
  },
  sint32: {
    id: 17,
    zero: 0,
    ...varint((writer, value) => {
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
    ...varint((writer, value) => {
      const number = int64(value);
      writer.varint64(number << 1n ^ number >> 63n);
    }, (reader) => {
      const zigzag = reader.varint64();
      return zigzag >> 1n ^ -(zigzag & 1n);
    }),
  },
});

function named<K extends string>(types: Record<K, Omit<FieldType, "name">>): Readonly<Record<K, FieldType>> {
  const entries = Object.entries<Omit<FieldType, "name">>(types).map((
    [name, type],
  ) => [name, { name, ...type }]);
  return Object.fromEntries(entries);
}

/** An enum whose values are numbered from 0. */
export interface EnumType extends FieldType {
  /** Names of its values. */
  readonly values: readonly string[];
}

/** Creates an enum. Its JavaScript values are the names, as in JSON. */
export function enumType(name: string, values: readonly string[]): EnumType {
  return {
    name,
    values,
    id: ENUM_ID,
    zero: values[0],
    ...varint((writer, value) => {
      const number = values.findIndex((one) => one === value);
      writer.varint(number >= 0 ? number : expected(`a ${name}`, value));
    }, (reader) => values[reader.varint()]),
  };
}
