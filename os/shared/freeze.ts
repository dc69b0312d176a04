/**
 * Freezes values that many calls share.
 *
 * @module
 */

/** Whether a value is a plain object, as in JSON: not an array, and not an instance of a class. */
export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null;
}

/** Freezes plain objects and arrays at all levels. Instances of classes, such as a `URL`, stay as they are. */
export function deepFreeze<T>(value: T): T {
  if ((isPlainObject(value) || Array.isArray(value)) && !Object.isFrozen(value)) {
    for (const nestedValue of Object.values(Object.freeze(value))) deepFreeze(nestedValue);
  }
  return value;
}
