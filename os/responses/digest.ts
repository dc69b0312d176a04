/**
 * Identifies values, such as the input of a call. Stored keys depend on the result, so it must never change.
 *
 * @module
 */

import { isBytes, toBase64, toHex, utf8 } from "../../runtime/util/bytes.ts";
import { sha256 } from "../../runtime/util/sha256.ts";

/** Returns 64 hex digits that differ for different values. The order of an object's fields does not count. */
export function digest(...values: readonly unknown[]): string {
  return toHex(sha256(utf8(canonical(values, false))));
}

/** As {@link digest}, but the order of fields counts, and so do a field that is `undefined` and the sign of 0. */
export function exactDigest(...values: readonly unknown[]): string {
  return toHex(sha256(utf8(canonical(values, true))));
}

/** Returns the text from which {@link digest} is made, or with `exact`, {@link exactDigest}. */
export function canonical(value: unknown, exact: boolean): string {
  if (exact && Object.is(value, -0)) return "-0";
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "function" || typeof value === "symbol") throw notData(typeof value);
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value)) return `[${value.map((item) => canonical(item, exact)).join()}]`;
  if (isBytes(value)) return `Bytes(${toBase64(value)})`;
  // Unlike `instanceof`, this also works for objects of another realm.
  const type = Object.prototype.toString.call(value).slice(8, -1);
  if (Symbol.iterator in value) return type + canonical([...value as Iterable<unknown>], exact);
  const { toJSON } = value as { readonly toJSON?: unknown };
  if (typeof toJSON === "function") return `${type}(${canonical(toJSON.call(value), exact)})`;
  if (type !== "Object") throw notData(type);
  const fields = Object.entries(value).filter(([, field]) => exact || field !== undefined)
    .map(([name, field]) => `${JSON.stringify(name)}:${canonical(field, exact)}`);
  return `{${(exact ? fields : fields.sort()).join()}}`;
}

/** An interceptor may have put anything into the input. Two different ones must never count as the same. */
function notData(type: string): TypeError {
  return new TypeError(`Cannot compare inputs that contain a value of type ${type}: pass it in ctx.values`);
}
