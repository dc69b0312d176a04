/**
 * References within a JSON Schema or an OpenAPI document.
 *
 * @module
 */

/** Returns the target of a local `$ref`, such as `#/$defs/User`; `undefined` if there is none. */
export function refTargetOf(reference: string, root: unknown): unknown {
  if (!/^#(?:\/|$)/.test(reference)) return undefined;
  let target = root;
  for (const part of reference.split("/").slice(1)) {
    const key = part.replaceAll("~1", "/").replaceAll("~0", "~");
    target = Object.hasOwn(Object(target), key) ? (target as Record<string, unknown>)[key] : undefined;
  }
  return target;
}
