/**
 * Tagged JSON, which preserves dates, bigints and bytes without a schema. The browser client and the gateway exchange
 * it.
 *
 * A date, a bigint or bytes become a string: `~`, a letter for the type, and the value as text. A user's string that
 * begins with `~` gets a second `~`. Lists and objects stay as they are, so the gateway's limits count as they do for
 * plain JSON.
 *
 * @module
 */

import { bytesOfBase64 } from "../../runtime/base/model/declared_detail.ts";

/**
 * The content type of a request in tagged JSON. It does not end in `+json`, so that a server that does not know the
 * tags refuses the request.
 */
export const TAGGED_JSON = "application/vnd.muon.tagged";

/** The highest `maxDepth` that a gateway can have. */
const MAX_DEPTH = 1_000;
/**
 * Matches a bigint of at most 512 bits, the same limit as in muon's codecs. The time to parse a bigint grows with the
 * square of its length.
 */
const BIGINT_PATTERN = /^-?\d{1,155}$/;
/** The number of bytes that are passed to one call of `String.fromCharCode`. */
const CHUNK_SIZE = 8_192;

/**
 * Returns a value as plain JSON data with tags. Calls `toJSON`.
 *
 * @throws {TypeError} If a part of the value cannot be sent. The message names the problem and its path.
 */
export function tag(whole: unknown): unknown {
  const path: (string | number)[] = [];
  const refuse = (problem: string): never => {
    const location = path.length === 0 ? "" : ` at ${path.join(".").slice(0, 200)}`;
    throw new TypeError(`the value${location} is ${problem}`);
  };
  const tagChild = (value: unknown, key: string | number): unknown => {
    if (path.push(key) > MAX_DEPTH) refuse("nested too deeply, or contains itself");
    const taggedValue = visitValue(value, true);
    path.pop();
    return taggedValue;
  };
  const visitValue = (value: unknown, mayCallToJson: boolean): unknown => {
    if (value === undefined) return "~";
    if (value === null || typeof value === "boolean") return value;
    if (typeof value === "string") return value[0] === "~" ? `~${value}` : value;
    // Tag a number beyond the safe integers, because muon would otherwise read it as a bigint.
    if (typeof value === "number") return Math.abs(value) < 2 ** 53 ? value : `~n${value}`;
    if (typeof value === "bigint") {
      return BIGINT_PATTERN.test(`${value}`) ? `~i${value}` : refuse("too large a bigint");
    }
    if (typeof value !== "object") return refuse(`a ${typeof value}`);
    const kind = Object.prototype.toString.call(value).slice(8, -1);
    if (kind === "Date") return `~d${(value as Date).toJSON() ?? refuse("an invalid Date")}`;
    if (kind === "Uint8Array" || kind === "ArrayBuffer") {
      return `~b${toBase64(new Uint8Array(value as ArrayBuffer))}`;
    }
    const { toJSON } = value as { readonly toJSON?: unknown };
    if (mayCallToJson && typeof toJSON === "function") return visitValue(toJSON.call(value), false);
    if (Array.isArray(value)) return Array.from(value, tagChild);
    if (kind !== "Object") refuse(`of the type ${kind}. Send plain data, a Date, a bigint or a Uint8Array`);
    const entries = Object.entries(value);
    const prototype = Object.getPrototypeOf(value);
    if (entries.length === 0 && prototype !== null && Object.getPrototypeOf(prototype) !== null) {
      refuse("an instance of a class without public fields");
    }
    return Object.fromEntries(
      entries.filter(([, item]) => item !== undefined).map(([key, item]) => [key, tagChild(item, key)]),
    );
  };
  return visitValue(whole, true);
}

/**
 * Reverses {@link tag}.
 *
 * @throws {Error} If a tag is unknown, or its text is not valid for its type.
 */
export function untag(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(untag);
  if (typeof value === "object" && value !== null) {
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, untag(item)]));
  }
  if (typeof value !== "string" || value[0] !== "~") return value;
  if (value === "~") return undefined;
  const type = value[1];
  const text = value.slice(2);
  if (type === "~") return value.slice(1);
  if (type === "n" && `${+text}` === text) return +text;
  if (type === "i" && BIGINT_PATTERN.test(text)) return BigInt(text);
  if (type === "d" && new Date(text).toJSON() === text) return new Date(text);
  if (type !== "b") throw new TypeError(`${JSON.stringify(value.slice(0, 40))} is no tagged value`);
  return bytesOfBase64(text);
}

/** Writes bytes as base64. */
export function toBase64(bytes: Uint8Array): string {
  let binaryString = "";
  for (let offset = 0; offset < bytes.length; offset += CHUNK_SIZE) {
    binaryString += String.fromCharCode(...bytes.subarray(offset, offset + CHUNK_SIZE));
  }
  return btoa(binaryString);
}
