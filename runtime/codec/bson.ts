/**
 * The codec for {@link https://bsonspec.org | BSON}, with the package `bson`.
 *
 * @module
 */

import { decodeError } from "./errors.ts";
import type { deserialize, serialize } from "bson";
import { messageOf } from "../base/model/errors.ts";
import { LIMITS } from "../base/model/policy.ts";
import { EMPTY, isBytes, plainBytes } from "../base/util/bytes.ts";
import { serializable } from "../base/util/serializable.ts";
import { type ImportPackage, loadPackage, rethrow } from "../base/system/packages.ts";
import type { Codec, Marshal } from "./codec.ts";
import { checkMaxDepth } from "./internal/limits.ts";

/** Options of {@link createBsonCodec}. */
export interface BsonOptions {
  /** The maximum nesting depth of lists and documents that is read or written. @default {64} */
  readonly maxDepth?: number;
  /** Imports the package. @default {import()} */
  readonly load?: ImportPackage;
}

/**
 * Creates the codec of `application/bson`. A message is a document: inputs and outputs must be objects.
 *
 * Bytes, a `Date` and a `bigint` of 64 bits keep their type. An integer of 64 bits is read as a `bigint`. Values that
 * BSON does not have, such as a `Map`, a `Set` or a typed array, throw a TypeError that says where they are.
 *
 * @throws {StartError} If the package `bson` is not installed.
 *
 * @example
 * ```ts
 * const marshal = (await createBsonCodec()).bind();
 * marshal.decode(marshal.encode({ name: "John" })); // { name: "John" }
 * ```
 */
export async function createBsonCodec(options: BsonOptions = {}): Promise<Codec> {
  const maxDepth = checkMaxDepth(options.maxDepth ?? LIMITS.maxDepth);
  const bsonPackage = await loadPackage<{ serialize: typeof serialize; deserialize: typeof deserialize }>(
    "bson",
    { neededBy: 'The codec "bson"', load: options.load ?? importBson },
  );
  const marshal: Marshal = {
    encode(value) {
      const data = serializable(value, { format: "BSON", maxDepth });
      if (data === undefined) return EMPTY;
      if (typeof data !== "object" || data === null || Array.isArray(data) || isBytes(data) || isDate(data)) {
        throw new TypeError("BSON cannot write the value: it must be an object. Put the value into a field");
      }
      try {
        return plainBytes(bsonPackage.serialize(data, { ignoreUndefined: true }));
      } catch (cause) {
        throw new TypeError(`BSON cannot write the value: ${messageOf(cause)}`, { cause });
      }
    },
    decode(bytes) {
      if (bytes.length === 0) return undefined;
      try {
        const document = bsonPackage.deserialize(bytes, { useBigInt64: true, promoteBuffers: true });
        return toPlainValue(document, maxDepth);
      } catch (cause) {
        throw decodeError("BSON", cause);
      }
    },
  };
  return { contentType: "application/bson", bind: () => marshal };
}

function isDate(value: object): boolean {
  return Object.prototype.toString.call(value) === "[object Date]";
}

/**
 * Converts each `Buffer` to a `Uint8Array`.
 *
 * @throws {RangeError} If the value is nested too deep, or has a key `__proto__`.
 */
function toPlainValue(value: unknown, remainingDepth: number): unknown {
  if (typeof value !== "object" || value === null || isDate(value)) return value;
  // Copy the bytes: the library may return a view of the message.
  if (isBytes(value)) return new Uint8Array(value);
  if (remainingDepth === 0) throw new RangeError("it is nested too deep");
  const fields = value as Record<string, unknown>;
  // Types that only BSON has, such as ObjectId, stay as they are.
  if (!Array.isArray(value) && Object.getPrototypeOf(value) !== Object.prototype) return value;
  for (const key of Object.keys(fields)) {
    if (key === "__proto__") throw new RangeError('the key "__proto__" is not allowed');
    const item = fields[key];
    if (typeof item === "object" && item !== null) fields[key] = toPlainValue(item, remainingDepth - 1);
  }
  return value;
}

async function importBson(): Promise<unknown> {
  try {
    return await import("bson");
  } catch (error) {
    rethrow(error);
  }
}
