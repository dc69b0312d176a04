/**
 * The codec for {@link https://msgpack.org | MessagePack}, with the package `@msgpack/msgpack`.
 *
 * @module
 */

import type { Decoder, Encoder } from "@msgpack/msgpack";
import { messageOf, MuonError } from "../model/errors.ts";
import { LIMITS } from "../model/policy.ts";
import { EMPTY } from "../util/bytes.ts";
import { serializable } from "../util/serializable.ts";
import { type ImportPackage, loadPackage, rethrow } from "../system/packages.ts";
import type { Codec, Marshal } from "./codec.ts";
import { checkMaxDepth } from "./limits.ts";
import { checkMsgpack } from "./msgpack_check.ts";

/** Options of {@link createMsgpackCodec}. */
export interface MsgpackOptions {
  /** Deepest nesting of lists and maps that is read or written. @default {64} */
  readonly maxDepth?: number;
  /** Imports the package. @default {import()} */
  readonly load?: ImportPackage;
}

/**
 * Creates the codec of `application/msgpack`.
 *
 * Bytes, a `Date` and a `bigint` of 64 bits keep their type. An integer of 64 bits is read as a `bigint`. Values that
 * MessagePack does not have, such as a `Map`, a `Set` or a typed array, throw a TypeError that says where they are.
 *
 * @throws {StartError} If the package `@msgpack/msgpack` is not installed.
 *
 * @example
 * ```ts
 * const marshal = (await createMsgpackCodec()).bind();
 * marshal.decode(marshal.encode({ name: "John" })); // { name: "John" }
 * ```
 */
export async function createMsgpackCodec(options: MsgpackOptions = {}): Promise<Codec> {
  const maxDepth = checkMaxDepth(options.maxDepth ?? LIMITS.maxDepth);
  const library = await loadPackage<{ Encoder: typeof Encoder; Decoder: typeof Decoder }>(
    "@msgpack/msgpack",
    {
      neededBy: 'The codec "msgpack"',
      load: options.load ?? importMsgpack,
    },
  );
  const encoder = new library.Encoder({ useBigInt64: true, ignoreUndefined: true, maxDepth: maxDepth + 1 });
  const decoder = new library.Decoder({ useBigInt64: true });
  const marshal: Marshal = {
    encode(value) {
      const data = serializable(value, { format: "MessagePack", maxDepth });
      return data === undefined ? EMPTY : encoder.encode(data);
    },
    decode(bytes) {
      if (bytes.length === 0) return undefined;
      try {
        checkMsgpack(bytes, maxDepth);
        return decoder.decode(bytes);
      } catch (cause) {
        throw new MuonError("invalid_argument", `cannot read MessagePack: ${messageOf(cause)}`, {
          id: "muon.codec",
          cause,
        });
      }
    },
  };
  return { contentType: "application/msgpack", bind: () => marshal };
}

async function importMsgpack(): Promise<unknown> {
  try {
    return await import("@msgpack/msgpack");
  } catch (error) {
    rethrow(error);
  }
}
