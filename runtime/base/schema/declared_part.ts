/**
 * Removes the keys from an event that the schema of its topic does not declare, such as the hash of a password in a row.
 * The schema's result cannot be sent instead, because the subscriber applies defaults and transforms again.
 *
 * @module
 */

import { isPlainObject } from "../../base/schema/date_strings.ts";
import type { Shape } from "../../base/schema/json_shape.ts";
import { LIMITS } from "../../base/model/policy.ts";

/**
 * Returns a value without the keys that a shape does not declare. The value is not changed: each object that loses a key
 * is copied. If there is no such key, returns the value itself.
 *
 * @param ancestors The objects that contain the value. A cycle is left to the codec, which refuses it.
 */
export function declaredPartOf(value: unknown, shape: Shape, ancestors: object[] = []): unknown {
  if (typeof value !== "object" || value === null || shape.isAny || ancestors.includes(value)) return value;
  if (value instanceof Date || ArrayBuffer.isView(value)) return value;
  ancestors.push(value);
  // An entity's `toJSON` decides what is sent, and may add keys.
  const { toJSON } = value as { readonly toJSON?: unknown };
  const sent = typeof toJSON === "function" && !(Symbol.iterator in value) ? toJSON.call(value) : value;
  const part = typeof sent === "object" && sent !== null ? partOfContainer(sent, shape, ancestors) : sent;
  ancestors.pop();
  return part === sent ? value : part;
}

function partOfContainer(container: object, shape: Shape, ancestors: object[]): unknown {
  if (Symbol.iterator in container) return partOfCollection(container, shape, ancestors);
  const fields = container as Readonly<Record<string, unknown>>;
  const objectShape = shape.narrowed(fields);
  let copy: Record<string, unknown> | undefined;
  for (const key of Object.keys(fields)) {
    const fieldShape = objectShape.part(key);
    if (fieldShape.members.length === 0) delete (copy ??= { ...fields })[key];
    else {
      const field = fields[key];
      const part = declaredPartOf(field, fieldShape, ancestors);
      if (!Object.is(part, field)) (copy ??= { ...fields })[key] = part;
    }
  }
  return copy ?? container;
}

function partOfCollection(collection: object, shape: Shape, ancestors: object[]): unknown {
  if (!Array.isArray(collection) && !(collection instanceof Set) && !(collection instanceof Map)) {
    return collection;
  }
  const items = [...collection.values()];
  const isTuple = shape.members.some(({ prefixItems }) => prefixItems !== undefined);
  const itemShape = collection instanceof Map ? shape.others : shape.part(0);
  if (itemShape === undefined) return collection;
  const parts = items.map((item, at) =>
    declaredPartOf(item, isTuple ? shape.part(at) : itemShape, ancestors)
  );
  if (parts.every((part, at) => Object.is(part, items[at]))) return collection;
  if (collection instanceof Map) return new Map([...collection.keys()].map((key, at) => [key, parts[at]]));
  return collection instanceof Set ? new Set(parts) : parts;
}

/**
 * Whether a schema's result is its input, at most without some keys. For a schema that does not describe itself, only such a
 * result shows which keys it declares: any other difference may be a transform that has read a missing key.
 */
export function isPartOf(parsed: unknown, given: unknown, depth = 0): boolean {
  if (Object.is(parsed, given)) return true;
  if (parsed instanceof Date && given instanceof Date) return parsed.getTime() === given.getTime();
  if (typeof given !== "object" || given === null || "toJSON" in given || depth > LIMITS.maxDepth) {
    return false;
  }
  const hasSameKind = Array.isArray(parsed)
    ? Array.isArray(given) && given.length === parsed.length
    : isPlainObject(parsed) && !(Symbol.iterator in given);
  return hasSameKind &&
    Object.entries(parsed as object).every(([key, part]) => isPartOf(part, Object(given)[key], depth + 1));
}
