/**
 * Converts a value that a guard has derived into data that can be digested. The value may be anything, even a
 * connection or a function.
 *
 * @module
 */

import type { Resource } from "../../runtime/model/resource.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { isBytes } from "../../runtime/util/bytes.ts";
import { isPlainObject } from "../freeze.ts";

/** The deepest nesting that a value may have and still count as data. Every cyclic value exceeds it. */
export const MAX_DATA_DEPTH = 32;

/**
 * Returns the representation of a value in a digest. Data is compared by its content. Any other value equals only
 * itself.
 */
export type ToComparable = (value: unknown) => unknown;

/** The resource that provides a node's {@link ToComparable}. It gives objects ids that no other node uses. */
export const toComparableResource: Resource<ToComparable> = {
  name: "ids of objects",
  lasting: true,
  open({ system }) {
    const nodeId = uuid(system.entropy);
    const ids = new WeakMap<object, number>();
    let nextId = 0;
    return (value) => {
      if (typeof value === "symbol") return { symbol: value.description };
      const visibleData = isData(value, 0) ? { data: value } : undefined;
      if (visibleData !== undefined && !mayHideState(value)) return visibleData;
      if (!ids.has(value as object)) ids.set(value as object, nextId++);
      return { ...visibleData, node: nodeId, id: ids.get(value as object) };
    };
  },
};

function isData(value: unknown, depth: number): boolean {
  if (typeof value === "function" || typeof value === "symbol" || depth > MAX_DATA_DEPTH) return false;
  if (typeof value !== "object" || value === null || isBytes(value)) return true;
  return visiblePartsOf(value)?.every((part) => isData(part, depth + 1)) ?? false;
}

/**
 * Whether a value may have state that a digest does not cover: a non-enumerable or symbol property, or methods and
 * getters, which can reach private fields.
 */
function mayHideState(value: unknown): boolean {
  if (typeof value !== "object" || value === null || isBytes(value)) return false;
  const isBuiltIn = value instanceof Date || [Array, Map, Set, URL].some((type) => value instanceof type);
  if (!isBuiltIn && (Reflect.ownKeys(value).length > Object.keys(value).length || inheritsMembers(value))) {
    return true;
  }
  return visiblePartsOf(value)!.some(mayHideState);
}

function inheritsMembers(value: object): boolean {
  if (isPlainObject(value)) return false;
  const prototype = Object.getPrototypeOf(value);
  return Reflect.ownKeys(prototype).some((key) => key !== "constructor") || inheritsMembers(prototype);
}

/**
 * Returns the parts of an object that a digest covers. Returns `undefined` if the object's state is hidden, or if
 * reading would consume it, as with an iterator.
 */
function visiblePartsOf(value: object): readonly unknown[] | undefined {
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return [...value];
  if (value instanceof Date || value instanceof URL) return [];
  // Do not rely on `toJSON`, because a program's class may leave out the very field that matters.
  if (Symbol.iterator in value || "toJSON" in value) return undefined;
  if (Object.prototype.toString.call(value) !== "[object Object]") return undefined;
  const fields = Object.values(value);
  return fields.length > 0 || isPlainObject(value) ? fields : undefined;
}
