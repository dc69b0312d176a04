/**
 * The JSON codec ({@link https://www.rfc-editor.org/rfc/rfc8259 | RFC 8259}).
 *
 * @module
 */

import { documentText, EMPTY } from "../base/util/bytes.ts";
import { MuonError } from "../base/model/errors.ts";
import { LongIntegerError, readJson, writeJson } from "../base/util/json.ts";
import { LIMITS } from "../base/model/policy.ts";
import type { Codec, Marshal } from "./codec.ts";
import { checkMaxDepth } from "./internal/limits.ts";

/** Options of {@link json}. */
export interface JsonOptions {
  /** Deepest nesting of lists and objects that is read or written. @default {64} */
  readonly maxDepth?: number;
}

/** Bytes are no JSON. The error quotes their beginning, and its cause may quote any part of them. */
export class InvalidJson extends MuonError {
  constructor(bytes: Uint8Array, cause: unknown) {
    // Keep neither the text nor the parser's error, which quotes it. This error is logged, and the text may have a password.
    const problem = cause instanceof LongIntegerError
      ? cause.message
      : `the body of ${bytes.length} ${bytes.length === 1 ? "byte" : "bytes"} is not valid JSON`;
    const hint = bytes[0] === "<".charCodeAt(0) ? ", but looks like HTML" : "";
    super("invalid_argument", `cannot read JSON: ${problem}${hint}`, { id: "muon.codec" });
  }
}

const POOL = 16_384;
const encoder = new TextEncoder();
const MARSHALS = new WeakSet<Marshal>();
let pool = EMPTY;
let used = 0;

/**
 * Creates the codec of `application/json`.
 *
 * - `undefined` is written as an empty message, and an empty message is read as `undefined`. Calls without input or
 *   output use this. A protocol whose clients expect `{}` instead writes that itself.
 * - `toJSON` is called. A `Date` is written as ISO text, and bytes as base64. The reader gets a string, which a schema
 *   or the method can convert back.
 * - A `bigint` is written as a number. An integer beyond 2⁵³ is read as a `bigint`, a smaller one as a `number`.
 * - Other values that JSON does not have throw a TypeError that says where they are: a `Map`, a `Set`, a function, an
 *   `Error`, `NaN`, `undefined` in a list.
 *
 * @param options `maxDepth`: how deep values may be nested.
 * @throws {RangeError} If `maxDepth` is not a whole number from 1 to 1,000.
 *
 * @example
 * ```ts
 * const marshal = json().bind();
 * marshal.decode(marshal.encode({ name: "John" })); // { name: "John" }
 * ```
 */
export function json(options: JsonOptions = {}): Codec {
  const maxDepth = checkMaxDepth(options.maxDepth ?? LIMITS.maxDepth);
  const marshal: Marshal = {
    encode(value) {
      const written = writeJson(value, maxDepth);
      return written === undefined ? EMPTY : bytesOf(written);
    },
    text: (value) => writeJson(value, maxDepth),
    decode: (bytes) => bytes.length === 0 ? undefined : decode(bytes, maxDepth),
  };
  MARSHALS.add(marshal);
  return { contentType: "application/json", bind: () => marshal };
}

/** Whether a marshal is that of {@link json} itself, without a conversion around it. */
export function isPlainJson(marshal: Marshal): boolean {
  return MARSHALS.has(marshal);
}

function bytesOf(written: string): Uint8Array {
  // For short texts, `encodeInto` is faster than `encode`.
  if (written.length * 3 > POOL / 4) return encoder.encode(written);
  if (pool.length - used < written.length * 3) {
    pool = new Uint8Array(POOL);
    used = 0;
  }
  const start = used;
  used += encoder.encodeInto(written, start === 0 ? pool : pool.subarray(start)).written;
  return pool.subarray(start, used);
}

function decode(bytes: Uint8Array, maxDepth: number): unknown {
  // Each level takes two bytes, so a short message cannot be too deep.
  if (bytes.length > 2 * maxDepth) checkDepth(bytes, maxDepth);
  try {
    return readJson(documentText(bytes));
  } catch (error) {
    throw new InvalidJson(bytes, error);
  }
}

function checkDepth(bytes: Uint8Array, maxDepth: number): void {
  const { length } = bytes;
  let depth = 0;
  for (let i = 0; i < length; i++) {
    switch (bytes[i]) {
      case 0x22: // a string, whose brackets do not count
        i = endOfString(bytes, i + 1);
        break;
      case 0x5b:
      case 0x7b:
        if (++depth > maxDepth) {
          throw new MuonError(
            "invalid_argument",
            `cannot read JSON: at byte ${i} it is nested deeper than ${maxDepth}`,
            { id: "muon.codec" },
          );
        }
        break;
      case 0x5d:
      case 0x7d:
        depth--;
    }
  }
}

/** Returns the position of the quote that ends a string whose content begins at `start`, or else the length. */
function endOfString(bytes: Uint8Array, start: number): number {
  for (let i = start;;) {
    // A loop is faster for a short string, and the runtime's search many times faster for a long one.
    for (const end = Math.min(i + 64, bytes.length); i < end; i++) {
      if (bytes[i] === 0x22) return i;
      if (bytes[i] === 0x5c) i++;
    }
    const quote = bytes.indexOf(0x22, i);
    if (quote < 0) return bytes.length;
    let backslashes = 0;
    while (quote - backslashes > i && bytes[quote - backslashes - 1] === 0x5c) backslashes++;
    if (backslashes % 2 === 0) return quote;
    i = quote + 1;
  }
}
