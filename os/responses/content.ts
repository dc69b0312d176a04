/**
 * Describes a value by its content, which stays the same when a retry loads an entity again or sends a renewed token.
 *
 * @module
 */

import { isBytes } from "../../runtime/util/bytes.ts";
import { isPlainObject } from "../freeze.ts";
import { SCOPE_CLAIMS, UNORDERED_CLAIMS } from "./changing_fields.ts";
import { MAX_DATA_DEPTH } from "./comparable.ts";
import { canonicalTextOf } from "./digest.ts";
import { describeClass } from "./transparent_class.ts";

/**
 * Returns a token's claims as comparable text. Order is ignored only for a flat list of strings in a claim such as
 * `groups`. In any other list the order may matter: it may be a path, or begin with the current tenant.
 */
export function contentTextOfClaims(claims: object): string | undefined {
  const sortedClaims = Object.entries(claims).map(([name, claim]) => {
    const list = SCOPE_CLAIMS.test(name) && typeof claim === "string" ? claim.split(" ") : claim;
    const isSet = UNORDERED_CLAIMS.test(name) && Array.isArray(list) &&
      list.every((item) => typeof item === "string");
    return [name, isSet ? list.toSorted() : claim];
  });
  return contentTextOf(Object.fromEntries(sortedClaims));
}

/** Returns a text that is the same for equal values in all processes, or `undefined` if the value may have hidden state. */
export function contentTextOf(value: unknown, depth = 0): string | undefined {
  if (typeof value === "function" || typeof value === "symbol" || depth > MAX_DATA_DEPTH) return undefined;
  if (
    typeof value !== "object" || value === null || isBytes(value) || value instanceof Date ||
    value instanceof URL
  ) {
    return canonicalTextOf(value, false);
  }
  const isList = [Array, Set, Map].some(({ prototype }) => Object.getPrototypeOf(value) === prototype);
  const type = isList ? value.constructor.name : typeOfObject(value);
  if (type === undefined) return undefined;
  const fields = isList
    ? Array.from(value as Iterable<unknown>, (item) => ["", item] as const)
    : Object.entries(value);
  const textParts: string[] = [];
  for (const [name, field] of fields) {
    const content = contentTextOf(field, depth + 1);
    if (content === undefined) return undefined;
    textParts.push(JSON.stringify(name) + content);
  }
  return `${type}(${(isList ? textParts : textParts.sort()).join()})`;
}

/**
 * Returns a description of an object's class (empty for a plain object), or `undefined` if the object may have state
 * besides its fields.
 */
function typeOfObject(value: object): string | undefined {
  const fieldCount = Object.keys(value).length;
  if (Reflect.ownKeys(value).length > fieldCount) return undefined;
  if (isPlainObject(value)) return "";
  // Treat two cases as hidden state. A getter may load a related entity, and an instance without fields is a handle for
  // data that is stored elsewhere.
  const hasGetters = Object.values(Object.getOwnPropertyDescriptors(value)).some(({ get }) =>
    get !== undefined
  );
  return hasGetters || fieldCount === 0 ? undefined : describeClass(Object.getPrototypeOf(value));
}
