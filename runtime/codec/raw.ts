/**
 * The codec for bytes.
 *
 * @module
 */

import { EMPTY, isBytes } from "../base/util/bytes.ts";
import type { Codec, Marshal } from "./codec.ts";

/**
 * Creates a codec for values that are already bytes. A `Uint8Array` is copied before it is sent, because its owner may
 * change it while it waits. Received bytes are not copied. `undefined` is written as an empty message, and an empty
 * message is read as an empty `Uint8Array`.
 *
 * @param contentType Content type of the codec. Defaults to `application/octet-stream`.
 *
 * @example
 * ```ts
 * raw().bind().encode(new Uint8Array([1, 2]));
 * ```
 */
export function raw(contentType = "application/octet-stream"): Codec {
  const marshal = marshalOf(contentType);
  return { contentType, bind: () => marshal };
}

function marshalOf(contentType: string): Marshal {
  return {
    encode(value) {
      // Not `slice`: on a Node Buffer, it returns a view of the same memory.
      if (isBytes(value)) return new Uint8Array(value);
      if (value === undefined) return EMPTY;
      throw new TypeError(
        `Content type ${contentType} carries a Uint8Array and nothing else: current value is ${
          value === null
            ? "null"
            : typeof value === "object"
            ? value.constructor?.name ?? "an object"
            : typeof value
        }. Give bytes, or choose application/json or application/cbor`,
      );
    },
    decode: (bytes) => bytes,
  };
}
