/**
 * Reads and rewrites the JSON Schemas of methods, for generated types, OpenAPI and MCP.
 *
 * @module
 */

import { refTargetOf } from "../../runtime/base/schema/references.ts";
import type { EndpointDescription } from "../../plugin.ts";

/** A JSON Schema. */
export type Schema = Readonly<Record<string, unknown>>;

/** The fields of a schema that allows only objects. */
export interface Fields {
  /** The schema of each field, by name. */
  readonly properties: ReadonlyMap<string, unknown>;
  /** The names of the required fields. */
  readonly required: ReadonlySet<string>;
}

/** Keywords whose value is a schema or a list of schemas. */
const SUBSCHEMA_KEYWORDS = new Set([
  ...["allOf", "anyOf", "oneOf", "not", "if", "then", "else", "items", "prefixItems", "contains"],
  ...["additionalProperties", "propertyNames", "unevaluatedItems", "unevaluatedProperties", "contentSchema"],
]);
/** Keywords whose value maps names to schemas. */
const NAMED_SUBSCHEMA_KEYWORDS = new Set(["properties", "patternProperties", "dependentSchemas", "$defs"]);

/** The JSON Schemas that represent the types which only TypeScript has. */
const JSON_REPRESENTATIONS: ReadonlyMap<unknown, Schema> = new Map([
  ["Date", { type: "string", format: "date-time" }],
  ["bigint", { type: "integer" }],
  ["Uint8Array", { type: "string", contentEncoding: "base64" }],
]);

/** Whether a value is a JSON object. */
export function isObject(value: unknown): value is Schema {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Rewrites a schema and all its subschemas, the innermost first. Plain values, such as a `default`, stay unchanged. */
export function mapSchema(schema: Schema, rewrite: (part: Schema) => Schema): Schema {
  const mapChild = (value: unknown): unknown =>
    Array.isArray(value) ? value.map(mapChild) : isObject(value) ? mapSchema(value, rewrite) : value;
  return rewrite(Object.fromEntries(
    Object.entries(schema).map(([keyword, value]) => [
      keyword,
      NAMED_SUBSCHEMA_KEYWORDS.has(keyword) && isObject(value)
        ? Object.fromEntries(Object.entries(value).map(([name, subschema]) => [name, mapChild(subschema)]))
        : SUBSCHEMA_KEYWORDS.has(keyword)
        ? mapChild(value)
        : value,
    ]),
  ));
}

/**
 * Converts a schema to describe the value's JSON: a date becomes an ISO string, a `bigint` an integer, and bytes
 * base64.
 */
export function toJsonRepresentation(schema: Schema): Schema {
  return mapSchema(
    schema,
    (
      {
        $schema: _,
        "x-type": type,
        "x-coerce": _coerce,
        "x-checked": _checked,
        "x-preprocess": _preprocess,
        ...rest
      },
    ) => ({
      ...JSON_REPRESENTATIONS.get(type),
      ...rest,
    }),
  );
}

/** Follows `$ref` until the schema is no longer a reference. */
export function resolveSchemaRefs(schema: Schema, root: Schema): Schema {
  const seenReferences = new Set<string>();
  while (typeof schema.$ref === "string") {
    const { $ref, ...rest } = schema;
    const target = seenReferences.has($ref) ? undefined : refTargetOf($ref, root);
    seenReferences.add($ref);
    schema = isObject(target) ? { ...target, ...rest } : rest;
  }
  return schema;
}

/** Returns the members of a union, if the schema is one. */
export function unionMembersOf({ anyOf, oneOf }: Schema): readonly unknown[] | undefined {
  const unionMembers = anyOf ?? oneOf;
  return Array.isArray(unionMembers) ? unionMembers : undefined;
}

/**
 * Lists the fields of an object schema. It follows references, and merges unions and intersections of objects.
 *
 * @returns `undefined` if the schema allows other values than objects and `null`.
 */
export function fieldsOf(
  candidate: unknown,
  root: Schema,
  ancestors: readonly unknown[] = [],
): Fields | undefined {
  if (!isObject(candidate) || ancestors.includes(candidate)) return undefined;
  const schema = resolveSchemaRefs(candidate, root);
  const fieldsOfMember = (part: unknown) => fieldsOf(part, root, [...ancestors, candidate]);
  const allOfFields = Array.isArray(schema.allOf) ? schema.allOf.map(fieldsOfMember) : [];
  if ([schema.type].flat().includes("object") || isObject(schema.properties)) {
    allOfFields.push({
      properties: new Map(Object.entries(isObject(schema.properties) ? schema.properties : {})),
      required: new Set(Array.isArray(schema.required) ? schema.required : []),
    });
  }
  const unionFields = unionMembersOf(schema)?.filter((choice) => Object(choice).type !== "null").map(
    fieldsOfMember,
  );
  if (unionFields?.every((choice) => choice !== undefined)) {
    allOfFields.push(mergeFields(unionFields, "anyOf"));
  }
  const objectParts = allOfFields.filter((part) => part !== undefined);
  return objectParts.length === 0 ? undefined : mergeFields(objectParts, "allOf");
}

function mergeFields(parts: readonly Fields[], keyword: "anyOf" | "allOf"): Fields | undefined {
  if (parts.length <= 1) return parts[0];
  const byName = Map.groupBy(parts.flatMap(({ properties }) => [...properties]), ([name]) => name);
  const required = parts.flatMap(({ required }) => [...required]);
  return {
    properties: new Map(Array.from(byName, ([name, entries]) => {
      const schemas = [...new Map(entries.map(([, schema]) => [JSON.stringify(schema), schema])).values()];
      return [name, schemas.length === 1 ? schemas[0] : { [keyword]: schemas }];
    })),
    required: new Set(
      required.filter((name) => keyword === "allOf" || parts.every((part) => part.required.has(name))),
    ),
  };
}

/**
 * Whether the input or output of a method has no schema, or a schema that allows only `undefined`. JSON Schema cannot
 * express that type, so it is read from the method's `notes`.
 */
export function isVoid(method: EndpointDescription, side: "input" | "output"): boolean {
  const schema = method[side];
  if (schema === null) return true;
  const voidNotePattern = new RegExp(`^${side}: (?:Void|Undefined) `);
  return Object.keys(schema).length === 0 && (method.notes ?? []).some((text) => voidNotePattern.test(text));
}
