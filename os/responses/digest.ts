/**
 * Computes digests of values, such as the input of a call. The results must never change, because stored keys depend on
 * them.
 *
 * @module
 */

import { isBytes, toBase64, toHex, utf8 } from "../../runtime/base/util/bytes.ts";
import { sha256 } from "../../runtime/base/util/sha256.ts";

/** Returns a SHA-256 digest of the values, as 64 hex digits. The order of an object's fields does not matter. */
export function digest(...values: readonly unknown[]): string {
  return toHex(sha256(utf8(canonicalTextOf(values, false))));
}

/**
 * Like {@link digest}, but it also distinguishes the order of fields, an `undefined` field from a missing field, and -0
 * from 0.
 */
export function exactDigest(...values: readonly unknown[]): string {
  return toHex(sha256(utf8(canonicalTextOf(values, true))));
}

/** Returns the canonical text that {@link digest} hashes, or that {@link exactDigest} hashes if `exact` is true. */
function canonicalTextOf(value: unknown, exact: boolean): string {
  if (exact && Object.is(value, -0)) return "-0";
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "function" || typeof value === "symbol") throw notDataError(typeof value);
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value)) return `[${value.map((item) => canonicalTextOf(item, exact)).join()}]`;
  if (isBytes(value)) return `Bytes(${toBase64(value)})`;
  // Use the string tag, because unlike `instanceof` it also works for objects from another realm.
  const type = Object.prototype.toString.call(value).slice(8, -1);
  if (Symbol.iterator in value) return type + canonicalTextOf([...value as Iterable<unknown>], exact);
  const { toJSON } = value as { readonly toJSON?: unknown };
  if (typeof toJSON === "function") return `${type}(${canonicalTextOf(toJSON.call(value), exact)})`;
  if (type !== "Object") throw notDataError(type);
  const fields = Object.entries(value).filter(([, field]) => exact || field !== undefined)
    .map(([name, field]) => `${JSON.stringify(name)}:${canonicalTextOf(field, exact)}`);
  return `{${(exact ? fields : fields.sort()).join()}}`;
}

/**
 * Returns the error for a value that cannot be digested. An interceptor may have put anything into the input, and two
 * different inputs must never get the same digest.
 */
function notDataError(type: string): TypeError {
  return new TypeError(`Cannot compare inputs that contain a value of type ${type}: pass it in ctx.values`);
}
