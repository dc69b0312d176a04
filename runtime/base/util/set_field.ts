/**
 * Sets a field whose name comes from data.
 *
 * @module
 */

/** Sets a field as `JSON.parse` does. An assignment to `__proto__` would replace the prototype instead. */
export function setField(object: Record<string, unknown>, key: string, value: unknown): void {
  if (key !== "__proto__") object[key] = value;
  else Object.defineProperty(object, key, { value, enumerable: true, writable: true, configurable: true });
}
