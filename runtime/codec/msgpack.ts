/**
 * The codec for {@link https://msgpack.org | MessagePack}, with the package `@msgpack/msgpack`.
 *
 * @module
 */

import { decodeError } from "./errors.ts";
import type { Decoder, DecoderOptions, Encoder, ExtensionCodec } from "@msgpack/msgpack";
import { LIMITS } from "../base/model/policy.ts";
import { concat, EMPTY, looseText } from "../base/util/bytes.ts";
import { serializable } from "../base/util/serializable.ts";
import { type ImportPackage, loadPackage, rethrow } from "../base/system/packages.ts";
import type { Codec, Marshal } from "./codec.ts";
import { checkMaxDepth } from "./internal/limits.ts";
import { checkMsgpack, type TextStart } from "./internal/msgpack_check.ts";

/**
 * The type of a private extension that wraps a text which begins with U+FEFF. It is never sent; only the decoder sees
 * it. The specification reserves negative types, and uses only -1.
 */
const BOM_TEXT_EXTENSION = -128;

/** The ordinary keys that newer versions of the package refuse. */
const REFUSED_KEYS: readonly string[] = ["constructor", "prototype"];
/** Hides such a key from the package. UTF-8 cannot encode this character. */
const KEY_ESCAPE = "\ud800";

/** Options of {@link createMsgpackCodec}. */
export interface MsgpackOptions {
  /** The maximum nesting depth of lists and maps that is read or written. @default {64} */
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
  const msgpackPackage = await loadPackage<
    { Encoder: typeof Encoder; Decoder: typeof Decoder; ExtensionCodec: typeof ExtensionCodec }
  >(
    "@msgpack/msgpack",
    {
      neededBy: 'The codec "msgpack"',
      load: options.load ?? importMsgpack,
    },
  );
  const encoder = new msgpackPackage.Encoder({
    useBigInt64: true,
    ignoreUndefined: true,
    maxDepth: maxDepth + 1,
  });
  // Pass other extension types to the package's default codec, where a program may have registered its own extensions.
  const { defaultCodec } = msgpackPackage.ExtensionCodec;
  const decoderOptions: DecoderOptions = {
    useBigInt64: true,
    extensionCodec: {
      tryToEncode: () => null,
      decode: (data, type) =>
        type === BOM_TEXT_EXTENSION ? looseText(data) : defaultCodec.decode(data, type, undefined),
    },
  };
  const decoder = new msgpackPackage.Decoder(decoderOptions);
  const escapingDecoder = new msgpackPackage.Decoder({
    ...decoderOptions,
    keyDecoder: {
      canBeCached: (size) => REFUSED_KEYS.some(({ length }) => length === size),
      decode(bytes, offset, size) {
        const key = looseText(bytes.subarray(offset, offset + size));
        return REFUSED_KEYS.includes(key) ? KEY_ESCAPE + key : key;
      },
    },
  });
  const read = (bytes: Uint8Array): unknown => {
    try {
      return decoder.decode(bytes);
    } catch {
      // Escape keys only in a second attempt, because that decoder lacks the package's cache of keys.
      return withUnescapedKeys(escapingDecoder.decode(bytes));
    }
  };
  const marshal: Marshal = {
    encode(value) {
      const data = serializable(value, { format: "MessagePack", maxDepth });
      return data === undefined ? EMPTY : encoder.encode(data);
    },
    decode(bytes) {
      if (bytes.length === 0) return undefined;
      try {
        return read(wrapBomTexts(bytes, checkMsgpack(bytes, maxDepth)));
      } catch (cause) {
        throw decodeError("MessagePack", cause);
      }
    },
  };
  return { contentType: "application/msgpack", bind: () => marshal };
}

/**
 * Rewrites the texts that begin with U+FEFF as an extension, which muon decodes itself. The package would drop U+FEFF
 * at the beginning of a long text.
 */
function wrapBomTexts(bytes: Uint8Array, texts: readonly TextStart[]): Uint8Array {
  if (texts.length === 0) return bytes;
  const chunks: Uint8Array[] = [];
  let from = 0;
  for (const { head, start } of texts) {
    // The headers `ext 8`, `ext 16` and `ext 32` equal the headers of texts, except for a different first byte and an
    // added type byte at the end.
    const extension = Uint8Array.of(
      bytes[head]! - 0xd9 + 0xc7,
      ...bytes.subarray(head + 1, start),
      BOM_TEXT_EXTENSION,
    );
    chunks.push(bytes.subarray(from, head), extension);
    from = start;
  }
  chunks.push(bytes.subarray(from));
  return concat(chunks);
}

function withUnescapedKeys(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withUnescapedKeys);
  if (Object.getPrototypeOf(value ?? "") !== Object.prototype) return value;
  return Object.fromEntries(
    Object.entries(value as object).map(([key, item]) => [
      key.startsWith(KEY_ESCAPE) && REFUSED_KEYS.includes(key.slice(1)) ? key.slice(1) : key,
      withUnescapedKeys(item),
    ]),
  );
}

async function importMsgpack(): Promise<unknown> {
  try {
    return await import("@msgpack/msgpack");
  } catch (error) {
    rethrow(error);
  }
}
