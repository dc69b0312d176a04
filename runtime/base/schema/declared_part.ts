/**
 * Removes the keys that a schema does not declare from a value that leaves the process, such as the hash of a password in
 * a row. An event cannot be sent as the schema's result, because the subscriber applies defaults and transforms again.
 *
 * @module
 */

import { isPlainObject } from "./date_strings.ts";
import { declaredShapeOf } from "./declared_shape.ts";
import { type AnySchema, validate } from "./schema.ts";
import type { Schema, Shape } from "./json_shape.ts";
import { LIMITS } from "../model/policy.ts";

/**
 * Validates what a handler sends: an output, an item of a stream, or the data of an error. The result has only the keys
 * that the schema declares, also with a library that keeps the others.
 *
 * @throws {MuonError} `internal`, if the value does not match.
 */
export function validateOutput(schema: AnySchema, value: unknown, what: string): unknown {
  const { vendor } = schema["~standard"];
  const shape = VENDORS_SENT_AS_PARSED.has(vendor) ? undefined : declaredShapeOf(schema);
  const result = validate(
    schema,
    shape === undefined ? value : declaredPartOf(value, shape),
    what,
    "internal",
  );
  return vendor === "yup"
    ? Promise.resolve(result).then((parsed) => partOfYup(Object(schema), parsed))
    : result;
}

/**
 * The schemas whose results are sent as they are. They have no undeclared keys, except with a sidecar's OpenAPI document,
 * which allows the keys that it does not list.
 */
const VENDORS_SENT_AS_PARSED: ReadonlySet<string> = new Set([
  "zod",
  "valibot",
  "protobuf",
  "muon",
  "OpenAPI",
]);

/** The public members of a schema of yup, which has no JSON Schema. */
interface YupSchema {
  /** Applies `when` and `lazy`. */
  resolve(options: { readonly value: unknown; readonly parent: unknown }): YupSchema;
  readonly fields?: Readonly<Record<string, YupSchema>>;
  readonly innerType?: YupSchema;
  readonly spec?: { readonly types?: readonly YupSchema[] };
}

/** Returns a result of yup without its undeclared keys. Unlike yup's `stripUnknown`, it keeps all of `object()`. */
function partOfYup(schema: YupSchema | undefined, value: unknown, parent?: unknown): unknown {
  if (schema === undefined || typeof value !== "object" || value === null) return value;
  const { fields = {}, innerType, spec } = schema.resolve({ value, parent });
  if (Array.isArray(value)) {
    return value.map((item, at) => partOfYup(innerType ?? spec?.types?.[at], item, value));
  }
  if (Object.keys(fields).length === 0) return value;
  return Object.fromEntries(
    Object.entries(fields).filter(([key]) => key in value)
      .map(([key, field]) => [key, partOfYup(field, Reflect.get(value, key), value)]),
  );
}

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
  if (objectShape.fields.size === 0 && objectShape.members.some(isAnyObject)) return container;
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

/** ArkType describes `object` with an empty list of fields, and without a word about further fields. */
function isAnyObject({ type, additionalProperties }: Schema): boolean {
  return type === "object" && additionalProperties === undefined;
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
