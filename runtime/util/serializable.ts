/**
 * Converts a user's value to plain data. Calls `toJSON`, and rejects what a format cannot carry, with its path.
 *
 * @module
 */

import { toBase64 } from "./bytes.ts";
import { isError, messageOf } from "../model/errors.ts";
import { isPromise } from "./async.ts";

/** Options of {@link serializable}. */
export interface SerializableOptions {
  /** The format that the value is written in. */
  readonly format: "CBOR" | "JSON" | "MessagePack" | "BSON";
  /** Maximum nesting depth of lists, maps and objects. */
  readonly maxDepth: number;
  /** The key at which a larger value has this one, for its `toJSON`. @default {""} */
  readonly key?: string;
  /** The results for parts of the value that were converted before. @default {none} */
  readonly known?: ReadonlyMap<unknown, Converted> | undefined;
}

/** What a part of a value has become. A `toJSON` may return something else for another key. */
export interface Converted {
  /** The key or index at which the part was. */
  readonly key: string;
  /** The result. */
  readonly data: unknown;
}

/** Maximum number of items and fields in a value. It stops values that contain the same list again and again. */
export const MOST = 16_777_216;
/** Maximum length of a bigint in bits, without its sign. The time to read one grows with the square of its length. */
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
 * Converts a value to one that the format's encoder can write. What needs no change is not copied.
 *
 * - Calls `toJSON`, with the key as its argument, except on types that the format supports itself: in CBOR `Date`,
 *   bytes, typed arrays, `Map` and `Set`.
 * - An instance of a class becomes an object with its public fields, without functions.
 * - In JSON, a `bigint` is written as its digits.
 *
 * @throws {TypeError} If the format cannot carry a part of the value. The message says what, and where.
 *
 * @example
 * ```ts
 * serializable({ home: new URL("http://a/") }, { format: "CBOR", maxDepth: 64 }); // { home: "http://a/" }
 * ```
 */
export function serializable(value: unknown, options: SerializableOptions): unknown {
  const walk = new Walk(options);
  try {
    return walk.convert(value, options.maxDepth, options.key ?? "");
  } catch (error) {
    const { path } = walk;
    const where = path.length === 0 ? "the value" : `the value at ${shown(path)}`;
    const reason = error instanceof Refusal ? error.message : `reading it failed: ${messageOf(error)}`;
    throw new TypeError(`${options.format} cannot write ${where}: ${reason}`, { cause: error });
  }
}

/** Thrown when a value cannot be written. */
class Refusal extends Error {}

class Walk {
  /** Keys and indexes that lead to the current value. */
  readonly path: (string | number)[] = [];
  readonly #json: boolean;
  readonly #format: SerializableOptions["format"];
  readonly #maxDepth: number;
  readonly #known: SerializableOptions["known"];
  #left = MOST;
  /** Nested calls of `toJSON`. */
  #calls = 0;

  constructor({ format, maxDepth, known }: SerializableOptions) {
    this.#known = known;
    this.#json = format === "JSON";
    this.#format = format;
    this.#maxDepth = maxDepth;
  }

  /** @param called The `toJSON` that returned the value. */
  convert(value: unknown, levels: number, key: string, called?: unknown): unknown {
    switch (typeof value) {
      case "string":
        return value.isWellFormed() ? value : value.toWellFormed();
      case "number":
        return this.#json ? jsonNumber(value) : value;
      case "bigint":
        if (BigInt.asIntN(MAX_BIGINT_BITS + 1, value) !== value) {
          throw new Refusal(`it is a bigint of more than ${MAX_BIGINT_BITS} bits`);
        }
        if (this.#binary && BigInt.asIntN(64, value) !== value) {
          throw new Refusal("it is a bigint of more than 64 bits");
        }
        return this.#json ? rawJSON(`${value}`) : value;
      case "symbol":
        throw new Refusal("it is a symbol");
      case "object":
      case "function":
        return value === null ? null : this.#object(value, levels, key, called);
      default:
        return value;
    }
  }

  #object(value: object, levels: number, key: string, called: unknown): unknown {
    const known = this.#known?.get(value);
    if (known?.key === key) return known.data;
    const prototype = Object.getPrototypeOf(value);
    const { toJSON } = value as { toJSON?: unknown };
    const asked = typeof toJSON === "function" && toJSON !== called;
    if (!asked && prototype === Object.prototype) return this.#record(value, levels, called !== undefined);
    if (!asked && prototype === Array.prototype) return this.#list(value as unknown[], levels);

    const kind = kindOf(value);
    const bytes = bytesOf(value, kind);
    if (bytes !== undefined) return this.#json ? toBase64(bytes) : bytes;
    if (value instanceof Date || kind === "Date") {
      const time = (value as Date).getTime();
      if (Number.isNaN(time)) throw new Refusal("it is an invalid Date");
      if (!this.#json) return value instanceof Date ? value : new Date(time);
      if (!asked) return new Date(time).toISOString();
    }
    const carried = ArrayBuffer.isView(value) || value instanceof Map || value instanceof Set ||
      kind === "Map" || kind === "Set";
    if (carried && this.#format === "CBOR") return this.#collection(value, levels, kind);
    if (asked) {
      if (++this.#calls > 2 * this.#maxDepth) {
        throw new Refusal("its toJSON returns another toJSON, without end");
      }
      const data = this.convert(toJSON.call(value, key), levels, key, toJSON);
      this.#calls--;
      return data;
    }
    if (carried) throw new Refusal(`it is a ${kind}. Send a list or an object, or use CBOR`);
    switch (kind) {
      case "Number":
      case "String":
      case "Boolean":
      case "BigInt":
        return this.convert(value.valueOf(), levels, key);
      case "Symbol":
        throw new Refusal("it is a symbol");
    }
    if (typeof value === "function") throw new Refusal("it is a function");
    if (Array.isArray(value)) return this.#list(Array.from(value), levels);
    // Objects of another realm have another Object.prototype.
    if (prototype === null || Object.getPrototypeOf(prototype) === null && kind === "Object") {
      return this.#record(value, levels, called !== undefined);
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
    return this.#record(value, levels, true);
  }

  /** @param instance Whether to leave out methods. */
  #record(value: object, levels: number, instance: boolean): unknown {
    const fields = value as Readonly<Record<string, unknown>>;
    const keys = Object.keys(fields);
    this.#enter(levels, keys.length);
    const empty = () => (this.#json ? Object.create(null) : {}) as Record<string, unknown>;
    let copy = instance ? empty() : undefined;
    const at = this.path.push("") - 1;
    for (let i = 0; i < keys.length; i++) {
      const key = this.path[at] = keys[i]!;
      const item = fields[key];
      if (instance && isMethod(item)) continue;
      if (!this.#json && key === "__proto__") throw new Refusal('the key "__proto__" is not allowed');
      const data = this.convert(item, levels - 1, key);
      const name = key.isWellFormed() ? key : key.toWellFormed();
      if (copy === undefined && (data !== item || name !== key)) {
        copy = empty();
        for (const before of keys.slice(0, i)) copy[before] = fields[before];
      }
      if (copy !== undefined) copy[name] = data;
    }
    this.path.pop();
    return copy ?? value;
  }

  #list(value: readonly unknown[], levels: number): unknown {
    const { length } = value;
    this.#enter(levels, length);
    let copy: unknown[] | undefined;
    const at = this.path.push(0) - 1;
    for (let i = 0; i < length; i++) {
      this.path[at] = i;
      const item = value[i];
      const data = this.convert(item, levels - 1, `${i}`);
      if (data === undefined && this.#format !== "CBOR") {
        throw new Refusal(`it is undefined, which a list in ${this.#format} cannot have. Send null`);
      }
      if (copy === undefined && data !== item) copy = value.slice(0, i);
      if (copy !== undefined) copy[i] = data;
    }
    this.path.pop();
    return copy ?? value;
  }

  /** Whether the format supports bytes and dates, but no further types. */
  get #binary(): boolean {
    return this.#format === "MessagePack" || this.#format === "BSON";
  }

  /** Converts the types that CBOR has tags for: `Map`, `Set` and typed arrays. */
  #collection(value: object, levels: number, kind: string): unknown {
    if (ArrayBuffer.isView(value)) {
      const Type = TYPED_ARRAYS[kind as keyof typeof TYPED_ARRAYS];
      if (Type === undefined) throw new Refusal(`it is a ${kind}. Send a Float32Array or a list`);
      if (value instanceof Type) return value;
      return new Type(value.buffer as ArrayBuffer, value.byteOffset, (value as Uint16Array).length);
    }
    if (value instanceof Set || kind === "Set") {
      return new Set(this.#list([...value as Set<unknown>], levels) as unknown[]);
    }
    const map = value as Map<unknown, unknown>;
    this.#enter(levels, map.size);
    const copy = new Map<unknown, unknown>();
    const at = this.path.push("") - 1;
    for (const [key, item] of map) {
      const name = this.path[at] = typeof key === "object" ? "(a key)" : String(key);
      copy.set(this.convert(key, levels - 1, name), this.convert(item, levels - 1, name));
    }
    this.path.pop();
    return copy;
  }

  #enter(levels: number, size: number): void {
    if (levels === 0) {
      throw new Refusal(`it is nested deeper than ${this.#maxDepth} levels, or refers to itself`);
    }
    this.#left -= size;
    if (this.#left < 0) throw new Refusal(`there are more than ${MOST} values in all`);
  }
}

/** Writes a whole number beyond 2⁵³ with an exponent. Without one, it would be read as a `bigint`. */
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

/** Formats a path. Long paths are shortened in the middle: a value that refers to itself has a very long one. */
function shown(path: readonly (string | number)[]): string {
  let text = "";
  for (const key of path) {
    if (typeof key === "number") text += `[${key}]`;
    else if (!/^[\w$]+$/.test(key)) text += `[${JSON.stringify(key)}]`;
    else text += text === "" ? key : `.${key}`;
  }
  return text.length > 100 ? `${text.slice(0, 40)} … ${text.slice(-40)}` : text;
}
