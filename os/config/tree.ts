/**
 * Nested settings: how they are merged, and their paths.
 *
 * @module
 */

import { readJson } from "../../runtime/base/util/json.ts";
import { isPlainObject } from "../shared/freeze.ts";

/** Settings by name. A value that is a plain object holds further settings. */
export type Tree = Readonly<Record<string, unknown>>;

/**
 * Merges two trees recursively. Any value in `over` that is not a plain object, including an array, replaces the value
 * in `base`.
 *
 * @param options With `patch`, `null` removes a setting, as in JSON Merge Patch (RFC 7396).
 */
export function merge(base: Tree, over: Tree, options: { readonly patch?: boolean } = {}): Tree {
  const mergedEntries = new Map(Object.entries(base));
  for (const [key, value] of Object.entries(over)) {
    if (key === "__proto__") throw new TypeError(`A setting cannot have the name "__proto__"`);
    const baseValue = mergedEntries.get(key);
    if (value === null && options.patch) mergedEntries.delete(key);
    else if (isPlainObject(value)) {
      const mergedSubtree = merge(isPlainObject(baseValue) ? baseValue : {}, value, options);
      // Remove an object whose last setting was removed, because the schema may require that setting wherever the
      // object exists.
      if (options.patch && isEqual(mergedSubtree, {}) && !isEqual(value, {})) mergedEntries.delete(key);
      else mergedEntries.set(key, mergedSubtree);
    } else if (value !== undefined) mergedEntries.set(key, value);
  }
  return Object.fromEntries(mergedEntries);
}

/** Returns a tree that has a single setting, at the path `keys`. */
export function treeOf(keys: readonly string[], value: unknown): Tree {
  return keys.reduceRight((subtree, key) => ({ [key]: subtree }), value) as Tree;
}

/** Returns all settings by path, such as `discount.rate`. */
export function leaves(tree: unknown, prefix = ""): Map<string, unknown> {
  return new Map(
    Object.entries(Object(tree)).flatMap(([key, value]) =>
      isPlainObject(value) ? [...leaves(value, `${prefix}${key}.`)] : [[prefix + key, value] as const]
    ),
  );
}

/**
 * Whether two values have the same content. The order of keys does not matter. Class instances, except dates, are equal
 * only if they are the same object.
 */
export function isEqual(a: unknown, b: unknown): boolean {
  if (Array.isArray(a) && Array.isArray(b)) {
    return a.length === b.length && a.every((item, index) => isEqual(item, b[index]));
  }
  if (a instanceof Date && b instanceof Date) return Number(a) === Number(b);
  if (!isPlainObject(a) || !isPlainObject(b)) return Object.is(a, b);
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length &&
    keys.every((key) => Object.hasOwn(b, key) && isEqual(a[key], b[key]));
}

/** Whether `path` equals `outer` or lies below it. */
export function isWithin(path: string, outer: string): boolean {
  return path === outer || path.startsWith(`${outer}.`);
}

/** Parses a text as JSON, or keeps it as a string if it is not JSON. */
export function jsonOrText(text: string): unknown {
  try {
    return readJson(text);
  } catch {
    return text;
  }
}
