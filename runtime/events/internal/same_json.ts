/**
 * Checks whether the JSON body of a message still contains the same event as its header `Muon-Event`.
 *
 * @module
 */

import { isBytes, toBase64 } from "../../base/util/bytes.ts";

/**
 * Whether `json` is what JSON makes of the value `exact`. The order of fields and the notation of numbers and times are
 * ignored, because a program that only forwards an event may change them.
 *
 * @param exact The value that was decoded from the CBOR in the header.
 * @param json The value that was decoded from the body.
 */
export function isSameAsJson(exact: unknown, json: unknown): boolean {
  if (typeof exact === "bigint" || typeof exact === "number") {
    if (typeof json !== "bigint" && typeof json !== "number") return false;
    // Compare a float as a number and not as a bigint, because JSON writes a large float with its shortest digits,
    // which are not its exact value.
    return typeof exact === "number" ? exact === Number(json) : exact == json;
  }
  if (typeof exact !== "object" || exact === null) return exact === json;
  if (json === null || json === undefined) return false;
  if (exact instanceof Date) return exact.getTime() === new Date(json as string).getTime();
  if (isBytes(exact)) return toBase64(exact) === (isBytes(json) ? toBase64(json) : json);
  if (typeof json !== "object") return false;
  // A collection, such as a `Map` or a `Set`, appears in the body only if it has a `toJSON`, which writes it as an
  // array or as an object.
  const isList = Array.isArray(json);
  if (Symbol.iterator in exact ? !isList && !(exact instanceof Map) : isList) return false;
  const exactFields = fieldsOf(isList ? Array.from(exact as Iterable<unknown>) : exact);
  const jsonFields = fieldsOf(json);
  return exactFields.size === jsonFields.size &&
    exactFields.entries().every(([name, value]) => isSameAsJson(value, jsonFields.get(name)));
}

function fieldsOf(value: object): ReadonlyMap<string, unknown> {
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return new Map(
    entries.filter(([, fieldValue]) => fieldValue !== undefined).map((
      [name, fieldValue],
    ) => [String(name), fieldValue]),
  );
}
