/**
 * Converts a user's value to plain data. It calls `toJSON`, and rejects any part that the format cannot represent, with
 * the path of that part in the error.
 *
 * @module
 */

import { toBase64 } from "./bytes.ts";
import { isError, messageOf } from "../model/errors.ts";
import { isPromise } from "./async.ts";
import { setField } from "./set_field.ts";

/** Options of {@link serializable}. */
export interface SerializableOptions {
  /** The format that the value is written in. */
  readonly format: "CBOR" | "JSON" | "MessagePack" | "BSON";
  /** Maximum nesting depth of lists, maps and objects. */
  readonly maxDepth: number;
  /** The key that this value has within a larger value. It is passed to the value's `toJSON`. @default {""} */
  readonly key?: string;
  /** Cached results for parts of the value that were converted before. @default {none} */
  readonly convertedByValue?: ReadonlyMap<unknown, Converted> | undefined;
}

/**
 * The cached result of converting a part of a value. It includes the key, because a `toJSON` may return something else
 * for another key.
 */
export interface Converted {
  /** The key or index at which the part was found. */
  readonly key: string;
  /** The converted data. */
  readonly data: unknown;
}

/**
 * Maximum total number of items and fields in a value. The limit stops the conversion of a value that contains the same
 * list many times.
 */
export const MAX_SERIALIZED_VALUES = 16_777_216;
/** Maximum length of a bigint in bits, without its sign. The time to parse a bigint grows with the square of its length. */
export const MAX_BIGINT_BITS = 512;

/** Typed arrays that CBOR has a tag for, except bytes. */
const TYPED_ARRAYS = {
  Uint8ClampedArray,
  Uint16Array,
  Uint32Array,
  BigUint64Array,
  Int8Array,
  Int16Array,
  Int32Array,
  BigInt64Array,
  Float32Array,
  Float64Array,
};

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown };

/**
 * Converts a value to data that the format's encoder can write. Parts that need no change are not copied.
 *
 * - Calls `toJSON`, with the key as its argument, except on types that the format supports itself: in CBOR `Date`,
 *   bytes, typed arrays, `Map` and `Set`.
 * - An instance of a class becomes an object with its public fields, without functions.
 * - In JSON, a `bigint` is written as its digits.
 *
 * @throws {TypeError} If the format cannot represent a part of the value. The message says which part, and why.
 *
 * @example
 * ```ts
 * serializable({ home: new URL("http://a/") }, { format: "CBOR", maxDepth: 64 }); // { home: "http://a/" }
 * ```
 */
export function serializable(value: unknown, options: SerializableOptions): unknown {
  const converter = new ValueConverter(options);
  try {
    return converter.convert(value, options.maxDepth, options.key ?? "");
  } catch (error) {
    const { path } = converter;
    const location = path.length === 0 ? "the value" : `the value at ${formatPath(path)}`;
    const reason = error instanceof Refusal ? error.message : `reading it failed: ${messageOf(error)}`;
    throw new TypeError(`${options.format} cannot write ${location}: ${reason}`, { cause: error });
  }
}

/** Thrown when a value cannot be written. */
class Refusal extends Error {}

class ValueConverter {
  /** Keys and indexes that lead to the current value. */
  readonly path: (string | number)[] = [];
  readonly #isJson: boolean;
  readonly #format: SerializableOptions["format"];
  readonly #maxDepth: number;
  readonly #cache: SerializableOptions["convertedByValue"];
  #valuesLeft = MAX_SERIALIZED_VALUES;
  /** The current depth of nested `toJSON` calls. */
  #toJsonDepth = 0;

  constructor({ format, maxDepth, convertedByValue }: SerializableOptions) {
    this.#cache = convertedByValue;
    this.#isJson = format === "JSON";
    this.#format = format;
    this.#maxDepth = maxDepth;
  }

  /** @param calledToJson The `toJSON` function that returned the value, if any. It is not called again on its own result. */
  convert(value: unknown, depthLeft: number, key: string, calledToJson?: unknown): unknown {
    switch (typeof value) {
      case "string":
        return this.#isJson || value.isWellFormed() ? value : value.toWellFormed();
      case "number":
        return this.#isJson ? jsonNumber(value) : value;
      case "bigint":
        if (BigInt.asIntN(MAX_BIGINT_BITS + 1, value) !== value) {
          throw new Refusal(`it is a bigint of more than ${MAX_BIGINT_BITS} bits`);
        }
        if (this.#isBasicBinaryFormat && BigInt.asIntN(64, value) !== value) {
          throw new Refusal("it is a bigint of more than 64 bits");
        }
        return this.#isJson ? rawJSON(`${value}`) : value;
      case "symbol":
        throw new Refusal("it is a symbol");
      case "object":
      case "function":
        return value === null ? null : this.#convertObject(value, depthLeft, key, calledToJson);
      default:
        return value;
    }
  }

  #convertObject(value: object, depthLeft: number, key: string, calledToJson: unknown): unknown {
    const cachedResult = this.#cache?.get(value);
    if (cachedResult?.key === key) return cachedResult.data;
    const prototype = Object.getPrototypeOf(value);
    const { toJSON } = value as { toJSON?: unknown };
    const shouldCallToJson = typeof toJSON === "function" && toJSON !== calledToJson;
    if (!shouldCallToJson && prototype === Object.prototype) {
      return this.#convertRecord(value, depthLeft, calledToJson !== undefined);
    }
    if (!shouldCallToJson && prototype === Array.prototype) {
      return this.#convertList(value as unknown[], depthLeft);
    }

    const kind = kindOf(value);
    const bytes = bytesOf(value, kind);
    if (bytes !== undefined) return this.#isJson ? toBase64(bytes) : bytes;
    if (value instanceof Date || kind === "Date") {
      const time = (value as Date).getTime();
      if (Number.isNaN(time)) throw new Refusal("it is an invalid Date");
      if (!this.#isJson) return value instanceof Date ? value : new Date(time);
      if (!shouldCallToJson) return new Date(time).toISOString();
    }
    const isCborCollection = ArrayBuffer.isView(value) || value instanceof Map || value instanceof Set ||
      kind === "Map" || kind === "Set";
    if (isCborCollection && this.#format === "CBOR") return this.#convertCollection(value, depthLeft, kind);
    if (shouldCallToJson) {
      if (++this.#toJsonDepth > 2 * this.#maxDepth) {
        throw new Refusal("its toJSON returns another toJSON, without end");
      }
      const data = this.convert(toJSON.call(value, key), depthLeft, key, toJSON);
      this.#toJsonDepth--;
      return data;
    }
    if (isCborCollection) throw new Refusal(`it is a ${kind}. Send a list or an object, or use CBOR`);
    switch (kind) {
      case "Number":
      case "String":
      case "Boolean":
      case "BigInt":
        return this.convert(value.valueOf(), depthLeft, key);
      case "Symbol":
        throw new Refusal("it is a symbol");
    }
    if (typeof value === "function") throw new Refusal("it is a function");
    if (Array.isArray(value)) return this.#convertList(Array.from(value), depthLeft);
    // Also accept plain objects from another realm, which have a different Object.prototype.
    if (prototype === null || Object.getPrototypeOf(prototype) === null && kind === "Object") {
      return this.#convertRecord(value, depthLeft, calledToJson !== undefined);
    }
    if (isPromise(value)) {
      throw new Refusal("it is a promise. Await it first");
    }
    if (isError(value)) {
      throw new Refusal("it is an Error. Throw it, or send its message");
    }
    if (kind === "RegExp") throw new Refusal("it is a RegExp. Send its source");
    if (Object.keys(value).length === 0) {
      throw new Refusal(
        `it is an instance of ${
          nameOf(value)
        } without public fields. Send plain data, or give the class a toJSON method`,
      );
    }
    return this.#convertRecord(value, depthLeft, true);
  }

  /** @param isInstance Whether the value is a class instance, whose methods are left out. */
  #convertRecord(value: object, depthLeft: number, isInstance: boolean): unknown {
    const fields = value as Readonly<Record<string, unknown>>;
    const keys = Object.keys(fields);
    this.#checkLimits(depthLeft, keys.length);
    const createEmptyRecord = () => (this.#isJson ? Object.create(null) : {}) as Record<string, unknown>;
    let copy = isInstance ? createEmptyRecord() : undefined;
    const pathIndex = this.path.push("") - 1;
    for (let i = 0; i < keys.length; i++) {
      const key = this.path[pathIndex] = keys[i]!;
      const item = fields[key];
      if (isInstance && isMethod(item)) continue;
      if (key === "__proto__" && this.#isBasicBinaryFormat) {
        throw new Refusal('the key "__proto__" is not allowed');
      }
      const convertedValue = this.convert(item, depthLeft - 1, key);
      const name = this.#isJson || key.isWellFormed() ? key : key.toWellFormed();
      if (copy === undefined && (convertedValue !== item || name !== key)) {
        copy = createEmptyRecord();
        for (const earlierKey of keys.slice(0, i)) setField(copy, earlierKey, fields[earlierKey]);
      }
      if (copy !== undefined) setField(copy, name, convertedValue);
    }
    this.path.pop();
    return copy ?? value;
  }

  #convertList(value: readonly unknown[], depthLeft: number): unknown {
    const { length } = value;
    this.#checkLimits(depthLeft, length);
    let copy: unknown[] | undefined;
    const pathIndex = this.path.push(0) - 1;
    for (let i = 0; i < length; i++) {
      this.path[pathIndex] = i;
      const item = value[i];
      const convertedItem = this.convert(item, depthLeft - 1, `${i}`);
      if (convertedItem === undefined && this.#format !== "CBOR") {
        throw new Refusal(`it is undefined, which a list in ${this.#format} cannot have. Send null`);
      }
      if (copy === undefined && convertedItem !== item) copy = value.slice(0, i);
      if (copy !== undefined) copy[i] = convertedItem;
    }
    this.path.pop();
    return copy ?? value;
  }

  /** Whether the format supports bytes and dates, but no further types. */
  get #isBasicBinaryFormat(): boolean {
    return this.#format === "MessagePack" || this.#format === "BSON";
  }

  /** Converts the types that CBOR has tags for: `Map`, `Set` and typed arrays. */
  #convertCollection(value: object, depthLeft: number, kind: string): unknown {
    if (ArrayBuffer.isView(value)) {
      const TypedArrayClass = TYPED_ARRAYS[kind as keyof typeof TYPED_ARRAYS];
      if (TypedArrayClass === undefined) throw new Refusal(`it is a ${kind}. Send a Float32Array or a list`);
      if (value instanceof TypedArrayClass) return value;
      return new TypedArrayClass(
        value.buffer as ArrayBuffer,
        value.byteOffset,
        (value as Uint16Array).length,
      );
    }
    if (value instanceof Set || kind === "Set") {
      return new Set(this.#convertList([...value as Set<unknown>], depthLeft) as unknown[]);
    }
    const map = value as Map<unknown, unknown>;
    this.#checkLimits(depthLeft, map.size);
    const copy = new Map<unknown, unknown>();
    const pathIndex = this.path.push("") - 1;
    for (const [key, item] of map) {
      const name = this.path[pathIndex] = typeof key === "object" ? "(a key)" : String(key);
      copy.set(this.convert(key, depthLeft - 1, name), this.convert(item, depthLeft - 1, name));
    }
    this.path.pop();
    return copy;
  }

  #checkLimits(depthLeft: number, size: number): void {
    if (depthLeft === 0) {
      throw new Refusal(`it is nested deeper than ${this.#maxDepth} levels, or refers to itself`);
    }
    this.#valuesLeft -= size;
    if (this.#valuesLeft < 0) throw new Refusal(`there are more than ${MAX_SERIALIZED_VALUES} values in all`);
  }
}

/**
 * Converts a number for JSON. A whole number beyond 2⁵³ is written with an exponent, because it would otherwise be read
 * back as a `bigint`.
 */
function jsonNumber(value: number): unknown {
  if (!Number.isFinite(value)) throw new Refusal(`it is ${value}, which JSON does not have`);
  return Number.isInteger(value) && !Number.isSafeInteger(value) ? rawJSON(value.toExponential()) : value;
}

function isMethod(value: unknown): boolean {
  return typeof value === "function" && typeof (value as { toJSON?: unknown }).toJSON !== "function";
}

/** Returns the name of an object's type, such as `Date`. Unlike `instanceof`, it works for objects of another realm. */
function kindOf(value: object): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

function bytesOf(value: object, kind: string): Uint8Array | undefined {
  if (value instanceof Uint8Array) return value;
  if (ArrayBuffer.isView(value)) {
    if (kind !== "Uint8Array" && kind !== "DataView") return undefined;
    return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  }
  return kind === "ArrayBuffer" || kind === "SharedArrayBuffer"
    ? new Uint8Array(value as ArrayBuffer)
    : undefined;
}

function nameOf(value: object): string {
  const { constructor } = value;
  return typeof constructor === "function" && constructor.name !== "" ? constructor.name : kindOf(value);
}

/**
 * Formats a path for an error message. Long paths are shortened in the middle, because a value that refers to itself
 * has a very long path.
 */
function formatPath(path: readonly (string | number)[]): string {
  let text = "";
  for (const key of path) {
    if (typeof key === "number") text += `[${key}]`;
    else if (!/^[\w$]+$/.test(key)) text += `[${JSON.stringify(key)}]`;
    else text += text === "" ? key : `.${key}`;
  }
  return text.length > 100 ? `${text.slice(0, 40)} … ${text.slice(-40)}` : text;
}
