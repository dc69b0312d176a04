/**
 * A model of the table in `docs/reference/values.md`. It uses none of muon's code.
 *
 * @module
 */

import { Buffer } from "node:buffer";

/** The encoding refuses the value. */
export const REFUSED: unique symbol = Symbol("refused");
/** The manual does not say how the value arrives in this encoding. */
export const UNSPECIFIED: unique symbol = Symbol("unspecified");

type Exception = typeof REFUSED | typeof UNSPECIFIED;

/** A column of the table. A function returns what arrives, or an exception. */
export interface Column {
  readonly text: (text: string) => string | Exception;
  readonly key: (key: string) => string | Exception;
  readonly number: (number: number) => unknown;
  readonly bigint: (bigint: bigint) => unknown;
  readonly date: (date: Date) => unknown;
  readonly bytes: (bytes: Uint8Array, given: object) => unknown;
  /** `Map`, `Set` and typed arrays. */
  readonly collections: "kept" | Exception;
  /** Functions in the fields of an instance of a class. */
  readonly methods: "left out" | Exception;
  readonly undefinedField: "kept" | "left out" | Exception;
  readonly undefinedItem: "kept" | Exception;
  /** For what is no data, or is nested too deep. */
  readonly others: Exception;
}

const MAX_DEPTH = 64;

/** Whether a bigint has at most this many bits, with its sign. */
export function fits(bits: number, bigint: bigint): boolean {
  return BigInt.asIntN(bits, bigint) === bigint;
}

/** The column "arrives in CBOR as". */
export const CBOR: Column = {
  text: (text) => text.toWellFormed(),
  key: (key) => key.toWellFormed(),
  number: (number) => number === 0 ? 0 : number,
  bigint: (bigint) => fits(513, bigint) ? bigint : REFUSED,
  date: (date) => date,
  bytes: (bytes) => bytes,
  collections: "kept",
  methods: "left out",
  undefinedField: "kept",
  undefinedItem: "kept",
  others: REFUSED,
};

/** The column "arrives in JSON as". */
export const JSON_TEXT: Column = {
  ...CBOR,
  text: (text) => text,
  key: (key) => key,
  number: (number) => Number.isFinite(number) ? CBOR.number(number) : REFUSED,
  bigint: (bigint) => Number.isSafeInteger(Number(bigint)) ? Number(bigint) : CBOR.bigint(bigint),
  date: (date) => date.toISOString(),
  bytes: (bytes) => Buffer.from(bytes).toString("base64"),
  collections: REFUSED,
  undefinedField: "left out",
  undefinedItem: REFUSED,
};

/** Returns what arrives of a value that passes these encodings, one after the other; or an exception. */
export function expected(value: unknown, columns: readonly Column[]): unknown {
  try {
    return columns.reduce((part, column) => arriving(part, column, MAX_DEPTH, ""), value);
  } catch (thrown) {
    if (thrown === REFUSED || thrown === UNSPECIFIED) return thrown;
    throw thrown;
  }
}

/** Ends the walk at an exception. */
function checked<T>(result: T | Exception): T {
  if (result === REFUSED || result === UNSPECIFIED) throw result;
  return result as T;
}

function arriving(value: unknown, column: Column, levels: number, key: string): unknown {
  if (value === null || value === undefined || typeof value === "boolean") return value;
  if (typeof value === "string") return checked(column.text(value));
  if (typeof value === "number") return checked(column.number(value));
  if (typeof value === "bigint") return checked(column.bigint(value));
  if (typeof value !== "object") throw column.others;
  if (value instanceof Date) {
    return checked(Number.isNaN(value.getTime()) ? column.others : column.date(new Date(value)));
  }
  if (value instanceof ArrayBuffer) return checked(column.bytes(new Uint8Array(value), value));
  if (value instanceof Uint8Array || value instanceof DataView) {
    return checked(column.bytes(new Uint8Array(value.buffer, value.byteOffset, value.byteLength), value));
  }
  if (ArrayBuffer.isView(value)) return checked(column.collections) && value;
  if ("toJSON" in value && typeof value.toJSON === "function") {
    return arriving(value.toJSON(key), column, levels, key);
  }
  if (levels === 0) throw column.others;
  return arrivingContainer(value, column, (part, name) => arriving(part, column, levels - 1, `${name}`));
}

function arrivingContainer(
  value: object,
  column: Column,
  inner: (part: unknown, key: unknown) => unknown,
): unknown {
  if (value instanceof Set) return checked(column.collections) && new Set([...value].map(inner));
  if (value instanceof Map) {
    checked(column.collections);
    return new Map([...value].map(([key, part]) => [inner(key, key), inner(part, key)]));
  }
  if (Array.isArray(value)) {
    return Array.from(value, (item, index) => {
      if (item === undefined) checked(column.undefinedItem);
      return inner(item, index);
    });
  }
  const prototype = Object.getPrototypeOf(value);
  const isInstance = prototype !== null && prototype !== Object.prototype;
  if (isInstance && (value instanceof Error || Object.keys(value).length === 0)) throw column.others;
  return Object.fromEntries(
    Object.entries(value)
      .filter(([, part]) =>
        !isInstance || typeof part !== "function" || checked(column.methods) !== "left out"
      )
      .filter(([, part]) => part !== undefined || checked(column.undefinedField) === "kept")
      .map(([key, part]) => [checked(column.key(key)), inner(part, key)]),
  );
}
