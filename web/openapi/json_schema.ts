/**
 * Reads and rewrites the JSON Schemas of methods, for generated types, OpenAPI and MCP.
 *
 * @module
 */

import type { EndpointDescription } from "../../plugin.ts";

/** A JSON Schema. */
export type Schema = Readonly<Record<string, unknown>>;

/** The fields of a schema that allows only objects. */
export interface Fields {
  /** Their schemas by name. */
  readonly properties: ReadonlyMap<string, unknown>;
  /** Names of those that every object has. */
  readonly required: ReadonlySet<string>;
}

/** Keywords whose value is a schema or a list of schemas. */
const WITH_SCHEMAS = new Set([
  ...["allOf", "anyOf", "oneOf", "not", "if", "then", "else", "items", "prefixItems", "contains"],
  ...["additionalProperties", "propertyNames", "unevaluatedItems", "unevaluatedProperties", "contentSchema"],
]);
/** Keywords whose value has schemas by name. */
const WITH_NAMED_SCHEMAS = new Set(["properties", "patternProperties", "dependentSchemas", "$defs"]);

/** How JSON carries the types that only TypeScript has. */
const JSON_FORMS: ReadonlyMap<unknown, Schema> = new Map([
  ["Date", { type: "string", format: "date-time" }],
  ["bigint", { type: "integer" }],
  ["Uint8Array", { type: "string", contentEncoding: "base64" }],
]);

/** Whether a value is a JSON object. */
export function isObject(value: unknown): value is Schema {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Rewrites a schema and those inside of it, the inner ones first. Values, such as a `default`, stay as they are. */
export function mapSchema(schema: Schema, rewrite: (part: Schema) => Schema): Schema {
  const inner = (value: unknown): unknown =>
    Array.isArray(value) ? value.map(inner) : isObject(value) ? mapSchema(value, rewrite) : value;
  return rewrite(Object.fromEntries(
    Object.entries(schema).map(([keyword, value]) => [
      keyword,
      WITH_NAMED_SCHEMAS.has(keyword) && isObject(value)
        ? Object.fromEntries(Object.entries(value).map(([name, one]) => [name, inner(one)]))
        : WITH_SCHEMAS.has(keyword)
        ? inner(value)
        : value,
    ]),
  ));
}

/** Returns the schema of a value as JSON: a date is ISO text, a `bigint` an integer, and bytes are base64. */
export function jsonForm(schema: Schema): Schema {
  return mapSchema(
    schema,
    ({ $schema: _, "x-type": type, "x-coerce": _coerce, "x-checked": _checked, ...rest }) => ({
      ...JSON_FORMS.get(type),
      ...rest,
    }),
  );
}

/** Returns what a reference within a schema leads to; `undefined` if there is nothing. */
export function targetOf(reference: string, root: Schema): unknown {
  if (!/^#(?:\/|$)/.test(reference)) return undefined;
  let found: unknown = root;
  for (const part of reference.split("/").slice(1)) {
    const key = part.replaceAll("~1", "/").replaceAll("~0", "~");
    found = Object.hasOwn(Object(found), key) ? (found as Schema)[key] : undefined;
  }
  return found;
}

/** Replaces a reference by its target, until the schema is no reference. */
export function resolved(schema: Schema, root: Schema): Schema {
  const seen = new Set<string>();
  while (typeof schema.$ref === "string") {
    const { $ref, ...rest } = schema;
    const target = seen.has($ref) ? undefined : targetOf($ref, root);
    seen.add($ref);
    schema = isObject(target) ? { ...target, ...rest } : rest;
  }
  return schema;
}

/** Returns the members of a union, if the schema is one. */
export function choicesOf({ anyOf, oneOf }: Schema): readonly unknown[] | undefined {
  const choices = anyOf ?? oneOf;
  return Array.isArray(choices) ? choices : undefined;
}

/**
 * Lists the fields of an object, also of a named one, and of a union or an intersection of objects.
 *
 * @returns `undefined` if the schema allows other values than objects and `null`.
 */
export function fieldsOf(given: unknown, root: Schema, outer: readonly unknown[] = []): Fields | undefined {
  if (!isObject(given) || outer.includes(given)) return undefined;
  const schema = resolved(given, root);
  const inner = (part: unknown) => fieldsOf(part, root, [...outer, given]);
  const parts = Array.isArray(schema.allOf) ? schema.allOf.map(inner) : [];
  if ([schema.type].flat().includes("object") || isObject(schema.properties)) {
    parts.push({
      properties: new Map(Object.entries(isObject(schema.properties) ? schema.properties : {})),
      required: new Set(Array.isArray(schema.required) ? schema.required : []),
    });
  }
  const choices = choicesOf(schema)?.filter((choice) => Object(choice).type !== "null").map(inner);
  if (choices?.every((choice) => choice !== undefined)) parts.push(joined(choices, "anyOf"));
  const known = parts.filter((part) => part !== undefined);
  return known.length === 0 ? undefined : joined(known, "allOf");
}

function joined(parts: readonly Fields[], by: "anyOf" | "allOf"): Fields | undefined {
  if (parts.length <= 1) return parts[0];
  const byName = Map.groupBy(parts.flatMap(({ properties }) => [...properties]), ([name]) => name);
  const required = parts.flatMap(({ required }) => [...required]);
  return {
    properties: new Map(Array.from(byName, ([name, entries]) => {
      const schemas = [...new Map(entries.map(([, schema]) => [JSON.stringify(schema), schema])).values()];
      return [name, schemas.length === 1 ? schemas[0] : { [by]: schemas }];
    })),
    required: new Set(
      required.filter((name) => by === "allOf" || parts.every((part) => part.required.has(name))),
    ),
  };
}

/** Whether a side of a method has no schema, or one that allows only `undefined`, which JSON Schema cannot say. */
export function isVoid(method: EndpointDescription, side: "input" | "output"): boolean {
  const schema = method[side];
  if (schema === null) return true;
  const note = new RegExp(`^${side}: (?:Void|Undefined) `);
  return Object.keys(schema).length === 0 && (method.notes ?? []).some((text) => note.test(text));
}
