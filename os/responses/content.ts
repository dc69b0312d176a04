/**
 * The content of a value: what stays the same when a retry loads an entity again, or brings a renewed token.
 *
 * @module
 */

import { isBytes } from "../../runtime/util/bytes.ts";
import { isPlainObject } from "../freeze.ts";
import { UNORDERED } from "./changing_fields.ts";
import { MAX_DEPTH } from "./comparable.ts";
import { canonical } from "./digest.ts";
import { describeClass } from "./transparent_class.ts";

/** Where a value is. */
interface Place {
  /** Whether the order of its lists means nothing. @default {only in fields such as `groups`} */
  readonly unordered?: boolean;
  /** The number of objects around it. @default {0} */
  readonly depth?: number;
}

/** Returns a text that equal values share in all processes; `undefined` if the value may have state that cannot be seen. */
export function contentOf(value: unknown, { unordered = false, depth = 0 }: Place = {}): string | undefined {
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
    // A list within a list is a tuple, such as the entry of a map.
    const content = contentOf(field, {
      unordered: !isList && (unordered || UNORDERED.test(name)),
      depth: depth + 1,
    });
    if (content === undefined) return undefined;
    parts.push(JSON.stringify(name) + content);
  }
  return `${type}(${(isList && !unordered ? parts : parts.sort()).join()})`;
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
