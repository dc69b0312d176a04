/**
 * Tells whether the body of a message still has the event that its header `Muon-Event` has.
 *
 * @module
 */

import { isBytes, toBase64 } from "../util/bytes.ts";

/**
 * Whether JSON would carry a value as another value. The order of fields, and the way in which a number or a time is written,
 * make no difference, because a program that only passes an event on may change those.
 *
 * @param exact What CBOR has carried.
 * @param json What the body has.
 */
export function isSameAsJson(exact: unknown, json: unknown): boolean {
  if (typeof exact === "bigint" || typeof exact === "number") {
    if (typeof json !== "bigint" && typeof json !== "number") return false;
    // The shortest digits of a large float are not its exact value.
    return typeof exact === "number" ? exact === Number(json) : exact == json;
  }
  if (typeof exact !== "object" || exact === null) return exact === json;
  if (json === null || json === undefined) return false;
  if (exact instanceof Date) return exact.getTime() === new Date(json as string).getTime();
  if (isBytes(exact)) return toBase64(exact) === (isBytes(json) ? toBase64(json) : json);
  if (typeof json !== "object") return false;
  // A collection is in the body only if it has a `toJSON`, which writes it as a list or as an object.
  const isList = Array.isArray(json);
  if (Symbol.iterator in exact ? !isList && !(exact instanceof Map) : isList) return false;
  const ours = fieldsOf(isList ? Array.from(exact as Iterable<unknown>) : exact);
  const theirs = fieldsOf(json);
  return ours.size === theirs.size &&
    ours.entries().every(([name, value]) => isSameAsJson(value, theirs.get(name)));
}

function fieldsOf(value: object): ReadonlyMap<string, unknown> {
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return new Map(
    entries.filter(([, part]) => part !== undefined).map(([name, part]) => [String(name), part]),
  );
}
