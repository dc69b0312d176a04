/**
 * The CBOR codec ({@link https://www.rfc-editor.org/rfc/rfc8949 | RFC 8949}).
 *
 * @module
 */

// Do not import `cbor-x`: its native part crashes Deno and Bun at the first larger message. Do not import
// `cbor-x/index-no-eval` either: it is CommonJS, which Deno loads slowly.
import * as cborx from "cbor-x/encode";
import { EMPTY } from "../../base/util/bytes.ts";
import { messageOf } from "../../base/model/errors.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { lend } from "../../base/util/message_buffer.ts";
import { serializable } from "../../base/util/serializable.ts";
import { decodePlain, NOT_PLAIN } from "./plain_reader.ts";
import { encodePlain } from "./plain_writer.ts";
import { readCbor } from "./reader.ts";
import type { Codec, Marshal } from "../codec.ts";
import { checkMaxDepth } from "../internal/limits.ts";

/** Options of {@link cbor}. */
export interface CborOptions {
  /** Deepest nesting of lists, maps and tags that is read. @default {64} */
  readonly maxDepth?: number;
}

/** The marshal of {@link cbor}, with what packed CBOR needs of it. */
export interface CborMarshal extends Marshal {
  /** Deepest nesting that is read. */
  readonly maxDepth: number;
  /** As `encode`, for a value that `encodePlain` has given up. */
  encodeOther(value: unknown): Uint8Array;
  /** As `encodeOther`, for a result of `serializable`. */
  encodeData(data: unknown): Uint8Array;
}

/** The method of cbor-x that is used here. Its own types lack some parameters. */
interface Machine {
  /**
   * With `REUSE_BUFFER_MODE`, it returns its own buffer, and where the message is in it. This saves a `subarray`, which
   * is slow for small messages. It does not write to these bytes again.
   */
  encode(value: unknown, mode: number): Uint8Array & { readonly start: number; readonly end: number };
}

// Not by destructuring: bundlers would keep every export of cbor-x.
const REUSE_BUFFER_MODE = (cborx as unknown as { readonly REUSE_BUFFER_MODE: number }).REUSE_BUFFER_MODE;

/**
 * Creates the codec of `application/cbor`.
 *
 * - `undefined` is written as an empty message, and an empty message is read as `undefined`.
 * - `Uint8Array`, `Date`, `bigint`, `Map`, `Set` and typed arrays keep their type. On other objects, `toJSON` is
 *   called.
 * - Values that are not data, such as a function, an `Error` or a promise, throw a TypeError that says where they are.
 * - A decoded `Uint8Array` is a copy, or a view of the message if it is most of it.
 * - A `number` beyond 32 bits is written as a float. An integer of 64 bits is read as a `bigint`.
 * - Tag 259 distinguishes a `Map` from an object. Numeric keys of an object are strings, as in JavaScript.
 * - {@link readCbor} refuses bignums over 64 bytes, cbor-x's records and other tags, and bytes after the value.
 *
 * @param options `maxDepth`: how deep values may be nested.
 * @throws {RangeError} If `maxDepth` is not a whole number from 1 to 1,000.
 *
 * @example
 * ```ts
 * const marshal = cbor().bind();
 * marshal.decode(marshal.encode({ at: new Date(0) })); // { at: Date }
 * ```
 */
export function cbor(options: CborOptions = {}): { bind(): CborMarshal } & Codec {
  const maxDepth = checkMaxDepth(options.maxDepth ?? LIMITS.maxDepth);
  const machine = new cborx.Encoder({
    useRecords: false,
    mapsAsObjects: true,
    variableMapSize: true,
    tagUint8Array: false,
  }) as unknown as Machine;

  const marshal: CborMarshal = {
    maxDepth,
    encode(value) {
      if (value === undefined) return EMPTY;
      let plain: Uint8Array | undefined;
      try {
        plain = encodePlain(value);
      } catch {
        // A getter threw. It throws again below, where the error says which one it is.
      }
      return plain ?? marshal.encodeOther(value);
    },
    encodeOther: (value) => marshal.encodeData(serializable(value, { format: "CBOR", maxDepth })),
    encodeData(data) {
      if (data === undefined) return EMPTY;
      try {
        const { buffer, byteOffset, start, end } = machine.encode(data, REUSE_BUFFER_MODE);
        return new Uint8Array(buffer, byteOffset + start, end - start);
      } catch (error) {
        throw new TypeError(`CBOR cannot write the value: ${reason(error)}`, { cause: error });
      }
    },
    encodeToSend: (value) => lend(marshal.encode(value)),
    decode(bytes) {
      if (bytes.length === 0) return undefined;
      const plain = decodePlain(bytes, maxDepth);
      return plain === NOT_PLAIN ? readCbor(bytes, maxDepth) : plain;
    },
  };
  return { contentType: "application/cbor", bind: () => marshal };
}

function reason(error: unknown): string {
  if (error instanceof RangeError) return "it is nested too deep, or refers to itself";
  return messageOf(error);
}
