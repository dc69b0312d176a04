/**
 * Converts JSON Schemas to the format in which Go Micro's records describe requests and responses.
 * Source: go-micro `server/extractor.go`.
 *
 * @module
 */

import { isObject, type ValueRecord } from "./record.ts";

/** Number of levels to describe: the value, its fields and their fields, as in Go Micro. */
export const VALUE_LEVELS = 3;

/** Maximum number of fields per object; more are left out. A schema may come from code that muon does not control. */
const MAX_FIELDS = 256;
/** The maximum number of consecutive `$ref` references to follow. */
const MAX_REFERENCES = 8;

/** Names of the types in Go, as Go Micro's tools show them. */
const GO_TYPES: Readonly<Record<string, string>> = {
  string: "string",
  integer: "int64",
  number: "float64",
  boolean: "bool",
};

/**
 * Describes a value from its JSON Schema.
 *
 * @param name Name of the field, or of the type for a request or response.
 * @param schema JSON Schema (draft 2020-12).
 * @param levels Number of levels of nested objects to describe. @default {3}
 * @returns `null` if the schema is empty.
 *
 * @example
 * ```ts
 * valueRecordOf("HelloRequest", { type: "object", properties: { name: { type: "string" } } });
 * // { name: "HelloRequest", type: "HelloRequest", values: [{ name: "name", type: "string", values: null }] }
 * ```
 */
export function valueRecordOf(
  name: string,
  schema: Readonly<Record<string, unknown>>,
  levels: number = VALUE_LEVELS,
): ValueRecord | null {
  if (levels < 1 || Object.keys(schema).every((key) => key === "$schema")) return null;
  const record = describeValue(name, schema, { root: schema, levels });
  return record.type === "object" ? { ...record, type: name } : record;
}

/**
 * The state of a conversion: the schema document in which references are resolved, and the number of levels that are
 * left to describe.
 */
interface DescribeState {
  readonly root: unknown;
  readonly levels: number;
}

function describeValue(name: string, unresolved: unknown, { root, levels }: DescribeState): ValueRecord {
  const schema = resolveSchema(unresolved, root);
  const fields = Object.entries(propertiesOf(schema, root)).slice(0, MAX_FIELDS);
  const fieldDescriptions = levels <= 1
    ? []
    : fields.map(([field, fieldSchema]) => describeValue(field, fieldSchema, { root, levels: levels - 1 }));
  return {
    name,
    type: typeOf(schema, root),
    values: fieldDescriptions.length === 0 ? null : fieldDescriptions,
  };
}

function typeOf(schema: Readonly<Record<string, unknown>>, root: unknown, depth = 0): string {
  const innerTypeOf = (value: unknown) =>
    depth > 4 ? "any" : typeOf(resolveSchema(value, root), root, depth + 1);
  const { type, items, additionalProperties } = schema;
  if (type === "array") return `[]${innerTypeOf(items)}`;
  if (type === "object" || schema.allOf !== undefined) {
    if (Object.keys(propertiesOf(schema, root)).length === 0 && isObject(additionalProperties)) {
      return `map[string]${innerTypeOf(additionalProperties)}`;
    }
    return typeof schema.title === "string" ? schema.title : "object";
  }
  if (typeof type === "string") return GO_TYPES[type] ?? "any";
  const allowedValues = Array.isArray(schema.enum) ? schema.enum : "const" in schema ? [schema.const] : [];
  if (allowedValues.length > 0 && allowedValues.every((value) => typeof value === "string")) return "string";
  const unionMembers = unionMembersOf(schema);
  const types = new Set(unionMembers.map(innerTypeOf));
  return types.size === 1 ? [...types][0]! : "any";
}

function propertiesOf(schema: Readonly<Record<string, unknown>>, root: unknown): Record<string, unknown> {
  const allOfSchemas = Array.isArray(schema.allOf)
    ? schema.allOf.map((part) => resolveSchema(part, root))
    : [];
  return Object.assign(
    {},
    ...[...allOfSchemas, schema].map(({ properties }) => isObject(properties) ? properties : {}),
  );
}

/** Resolves references, and removes `null` from a union. */
function resolveSchema(unresolved: unknown, root: unknown): Readonly<Record<string, unknown>> {
  let schema = unresolved;
  for (let referenceCount = 0; referenceCount < MAX_REFERENCES && isObject(schema); referenceCount++) {
    const { $ref, type } = schema;
    if (typeof $ref === "string") schema = resolveJsonPointer($ref, root);
    else if (Array.isArray(type)) {
      const nonNullTypes = type.filter((item) => item !== "null");
      return { ...schema, type: nonNullTypes.length === 1 ? nonNullTypes[0] : undefined };
    } else {
      const unionMembers = unionMembersOf(schema);
      if (unionMembers.length !== 1) return schema;
      schema = unionMembers[0];
    }
  }
  return isObject(schema) ? schema : {};
}

function unionMembersOf(schema: Readonly<Record<string, unknown>>): readonly unknown[] {
  const unionMembers = schema.anyOf ?? schema.oneOf;
  if (!Array.isArray(unionMembers)) return [];
  return unionMembers.filter((choice) => !isObject(choice) || choice.type !== "null");
}

/** Returns the target of a reference such as `#/$defs/User`. */
export function resolveJsonPointer(reference: string, root: unknown): unknown {
  if (!reference.startsWith("#")) return undefined;
  let target = root;
  for (const part of reference.slice(1).split("/").filter((item) => item !== "")) {
    const key = part.replaceAll("~1", "/").replaceAll("~0", "~");
    target = isObject(target) && Object.hasOwn(target, key) ? target[key] : undefined;
  }
  return target;
}
