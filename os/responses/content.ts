/**
 * The content of a value: what stays the same when a retry loads an entity again, or brings a renewed token.
 *
 * @module
 */

import { isBytes } from "../../runtime/util/bytes.ts";
import { isPlainObject } from "../freeze.ts";
import { SCOPE_CLAIMS, UNORDERED } from "./changing_fields.ts";
import { MAX_DEPTH } from "./comparable.ts";
import { canonical } from "./digest.ts";
import { describeClass } from "./transparent_class.ts";

/**
 * Returns the content of a token's claims. Only a flat list of texts in a claim such as `groups` is a set. Any other list
 * may be a path, or begin with the current tenant.
 */
export function contentOfClaims(claims: object): string | undefined {
  const sorted = Object.entries(claims).map(([name, claim]) => {
    const list = SCOPE_CLAIMS.test(name) && typeof claim === "string" ? claim.split(" ") : claim;
    const isSet = UNORDERED.test(name) && Array.isArray(list) &&
      list.every((item) => typeof item === "string");
    return [name, isSet ? list.toSorted() : claim];
  });
  return contentOf(Object.fromEntries(sorted));
}

/** Returns a text that equal values share in all processes; `undefined` if the value may have state that cannot be seen. */
export function contentOf(value: unknown, depth = 0): string | undefined {
  if (typeof value === "function" || typeof value === "symbol" || depth > MAX_DEPTH) return undefined;
  if (
    typeof value !== "object" || value === null || isBytes(value) || value instanceof Date ||
    value instanceof URL
  ) {
    return canonical(value, false);
  }
  const isList = [Array, Set, Map].some(({ prototype }) => Object.getPrototypeOf(value) === prototype);
  const type = isList ? value.constructor.name : typeOfObject(value);
  if (type === undefined) return undefined;
  const fields = isList
    ? Array.from(value as Iterable<unknown>, (item) => ["", item] as const)
    : Object.entries(value);
  const parts: string[] = [];
  for (const [name, field] of fields) {
    const content = contentOf(field, depth + 1);
    if (content === undefined) return undefined;
    parts.push(JSON.stringify(name) + content);
  }
  return `${type}(${(isList ? parts : parts.sort()).join()})`;
}

/** Returns `undefined` if the fields of an object may not be all of its state. */
function typeOfObject(value: object): string | undefined {
  const count = Object.keys(value).length;
  if (Reflect.ownKeys(value).length > count) return undefined;
  if (isPlainObject(value)) return "";
  // A getter may load a relation. An instance without fields is a handle for something that is kept elsewhere.
  const hasGetters = Object.values(Object.getOwnPropertyDescriptors(value)).some(({ get }) =>
    get !== undefined
  );
  return hasGetters || count === 0 ? undefined : describeClass(Object.getPrototypeOf(value));
}
