/**
 * Helpers for maps.
 *
 * @module
 */

/** Returns the value of a key, and first creates it if the map has none. Deno Deploy lacks `getOrInsertComputed`. */
export function getOrCreate<K, V>(map: Map<K, V>, key: K, create: () => NoInfer<V>): V {
  if (!map.has(key)) map.set(key, create());
  return map.get(key)!;
}
