/**
 * Prepares what a guard has derived for a digest. That may be anything, such as a connection or a function.
 *
 * @module
 */

import type { Resource } from "../../runtime/model/resource.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { isBytes } from "../../runtime/util/bytes.ts";
import { isPlainObject } from "../freeze.ts";

/** Deepest nesting of a value that counts as data. Each cycle exceeds it. */
export const MAX_DEPTH = 32;

/** Returns what stands for a value in a digest. Data is compared by its content. Anything else equals only itself. */
export type Comparable = (value: unknown) => unknown;

/** The {@link Comparable} of a node. No other node gives its objects the same ids. */
export const comparables: Resource<Comparable> = {
  name: "ids of objects",
  lasting: true,
  open({ system }) {
    const node = uuid(system.entropy);
    const ids = new WeakMap<object, number>();
    let count = 0;
    return (value) => {
      if (typeof value === "symbol") return { symbol: value.description };
      const visible = isData(value, 0) ? { data: value } : undefined;
      if (visible !== undefined && !mayHideState(value)) return visible;
      if (!ids.has(value as object)) ids.set(value as object, count++);
      return { ...visible, node, id: ids.get(value as object) };
    };
  },
};

function isData(value: unknown, depth: number): boolean {
  if (typeof value === "function" || typeof value === "symbol" || depth > MAX_DEPTH) return false;
  if (typeof value !== "object" || value === null || isBytes(value)) return true;
  return contentOf(value)?.every((part) => isData(part, depth + 1)) ?? false;
}

/** Whether data has more than a digest sees: a field that is not listed, or methods and getters, which reach private fields. */
function mayHideState(value: unknown): boolean {
  if (typeof value !== "object" || value === null || isBytes(value)) return false;
  const isBuiltIn = value instanceof Date || [Array, Map, Set, URL].some((type) => value instanceof type);
  if (!isBuiltIn && (Reflect.ownKeys(value).length > Object.keys(value).length || inheritsMembers(value))) {
    return true;
  }
  return contentOf(value)!.some(mayHideState);
}

function inheritsMembers(value: object): boolean {
  if (isPlainObject(value)) return false;
  const prototype = Object.getPrototypeOf(value);
  return Reflect.ownKeys(prototype).some((key) => key !== "constructor") || inheritsMembers(prototype);
}

/** Returns what a digest sees of an object; `undefined` if its state is hidden, or if looking would use it up. */
function contentOf(value: object): readonly unknown[] | undefined {
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return [...value];
  if (value instanceof Date || value instanceof URL) return [];
  // The `toJSON` of a program's class may leave out the field that matters.
  if (Symbol.iterator in value || "toJSON" in value) return undefined;
  if (Object.prototype.toString.call(value) !== "[object Object]") return undefined;
  const fields = Object.values(value);
  return fields.length > 0 || isPlainObject(value) ? fields : undefined;
}
