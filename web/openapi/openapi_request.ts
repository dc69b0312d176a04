/**
 * Describes in OpenAPI where a request has the input of a method: in its path, its query and its body.
 *
 * @module
 */

import { choicesOf, type Fields, fieldsOf, isObject, resolved, type Schema } from "./json_schema.ts";
import type { Shape } from "../../runtime/model/schema/json_shape.ts";

/** The input of a method, and its route. */
export interface RequestPlan {
  /** Schema of the input, as a part of the document; `undefined`: the method takes none. */
  readonly input: Schema | undefined;
  /** What that schema allows. */
  readonly shape: Shape;
  /** What references lead into. */
  readonly document: Schema;
  /** The HTTP method. */
  readonly verb: string;
  /** The fields in the path, with their names in the document's path. */
  readonly inPath: ReadonlyMap<string, string>;
  /** The field that gets the whole body. */
  readonly bodyField: string | undefined;
}

/** Bytes as they are. */
export const BINARY: Schema = { type: "string", format: "binary" };

const JSON_TYPE = "application/json";
/** The types that JSON writes in quotes. */
const TEXTS = ["string", "Date", "Uint8Array"];
const TEXT_OR_JSON = "A text as it is, without quotes. Any other value as JSON.";
const NO_FIELDS: Fields = { properties: new Map(), required: new Set() };

/** Returns the `parameters` and the `requestBody` of an operation. */
export function requestOf(plan: RequestPlan): Schema {
  const { input, shape, document, verb, inPath, bodyField } = plan;
  const fields = fieldsOf(input, document) ?? NO_FIELDS;
  const placed = [...inPath.keys(), ...bodyField === undefined ? [] : [bodyField]].map((name) =>
    shape.nameOf(name)
  );
  const usesQuery = verb === "GET" || bodyField !== undefined;
  const parameters = [
    ...Array.from(inPath, ([field, name]) => ({
      name,
      in: "path",
      required: true,
      ...described(fields.properties.get(shape.nameOf(field)) ?? { type: "string" }),
    })),
    ...usesQuery ? queryOf(plan, { fields, placed }) : [],
  ];
  const requestBody = input === undefined || verb === "GET"
    ? undefined
    : bodyField === undefined
    ? bodyOf(withoutFields(input, { names: placed, document }), plan)
    : fieldBody(shape.nameOf(bodyField), { fields, shape });
  return { ...parameters.length === 0 ? {} : { parameters }, ...requestBody && { requestBody } };
}

function described(schema: unknown): Schema {
  const { description } = Object(schema);
  return { ...typeof description === "string" && { description }, schema };
}

function queryOf(
  { input = {}, shape, document }: RequestPlan,
  { fields, placed }: { readonly fields: Fields; readonly placed: readonly string[] },
): readonly Schema[] {
  const parameters = [...fields.properties].filter(([name]) => !placed.includes(name)).map(
    ([name, field]) => {
      const { schema, ...rest } = described(field);
      const parameter = { name, in: "query", required: fields.required.has(name), ...rest };
      const value = shape.field(name)!;
      const holds = (type: string, parts: readonly (Shape | undefined)[]) =>
        [...value.types].every((one) => one === type || one === "null") &&
        parts.every((part) => part === undefined || isScalar(part));
      if (isScalar(value) || value.isAny) return { ...parameter, schema };
      const isTuple = value.members.some((member) => "prefixItems" in member);
      if (holds("array", [value.items]) && !isTuple) return { ...parameter, schema };
      if (holds("object", [...value.fields.values(), value.others])) {
        return { ...parameter, style: "deepObject", explode: true, schema };
      }
      // As JSON, a text would be sent in quotes, which the method would get.
      if (TEXTS.some((type) => value.types.has(type))) {
        const isFlat = !value.types.has("object") && !isTuple && value.items !== undefined &&
          isScalar(value.items);
        if (isFlat) return { ...parameter, schema };
        const description = [rest.description, TEXT_OR_JSON].filter(Boolean).join("\n\n");
        return { ...parameter, description, schema: { type: "string" } };
      }
      // OpenAPI has no style for what is nested deeper.
      return { ...parameter, content: { [JSON_TYPE]: { schema } } };
    },
  );
  // The keys of a record are the names in the query.
  const schema = resolved(input, document);
  const isRecord = fields.properties.size === 0 && isObject(schema.additionalProperties);
  return isRecord ? [{ name: "fields", in: "query", style: "form", explode: true, schema }] : parameters;
}

function isScalar({ types, isAny }: Shape): boolean {
  return !isAny && !types.has("object") && !types.has("array");
}

/**
 * Describes a body that has the fields which are not in the path; `undefined` if there are none. The body is required only if
 * one of its fields is.
 */
function bodyOf(schema: Schema, { shape, document, inPath }: RequestPlan): Schema | undefined {
  const fields = fieldsOf(schema, document);
  if (inPath.size > 0 && fields?.properties.size === 0 && shape.others === undefined) return undefined;
  const form = fields !== undefined && shape.hasBytes &&
    { "multipart/form-data": { schema: formOf(fields, shape) } };
  return {
    required: !allowsEmpty(schema, document),
    content: { [JSON_TYPE]: { schema }, ...form },
  };
}

function fieldBody(
  name: string,
  { fields, shape }: { readonly fields: Fields; readonly shape: Shape },
): Schema {
  const field = shape.field(name);
  const isRaw = field !== undefined && (isUpload(field) || field.types.has("string"));
  return isRaw ? { content: { "application/octet-stream": { schema: BINARY } } } : {
    required: fields.required.has(name),
    content: { [JSON_TYPE]: { schema: fields.properties.get(name) ?? {} } },
  };
}

function formOf({ properties, required }: Fields, shape: Shape): Schema {
  const parts = Array.from(properties, ([name, schema]) => {
    const field = shape.field(name)!;
    if (isUpload(field)) return [name, BINARY];
    return [
      name,
      field.items !== undefined && isUpload(field.items) ? { type: "array", items: BINARY } : schema,
    ];
  });
  return { type: "object", properties: Object.fromEntries(parts), required: [...required] };
}

function isUpload(shape: Shape): boolean {
  return shape.isBytes || shape.file !== undefined && shape.hasBytes;
}

/** Rewrites an object's schema, and those of the members of its unions and intersections. */
function withoutFields(
  given: Schema,
  how: { readonly names: readonly string[]; readonly document: Schema; readonly outer?: readonly unknown[] },
): Schema {
  const { names, document, outer = [] } = how;
  if (names.length === 0 || outer.includes(given)) return given;
  const { properties, required, anyOf, oneOf, allOf, discriminator: _, ...rest } = resolved(given, document);
  const inner = (parts: readonly unknown[]) =>
    parts.map((part) => isObject(part) ? withoutFields(part, { ...how, outer: [...outer, given] }) : part);
  const needed = Array.isArray(required) ? required.filter((name) => !names.includes(name)) : [];
  // Without a field that tells its members apart, a body may fit several.
  const choices = choicesOf({ anyOf, oneOf });
  return {
    ...rest,
    ...isObject(properties) &&
      {
        properties: Object.fromEntries(Object.entries(properties).filter(([name]) => !names.includes(name))),
      },
    ...needed.length > 0 && { required: needed },
    ...choices && { anyOf: inner(choices) },
    ...Array.isArray(allOf) && { allOf: inner(allOf) },
  };
}

/** Whether a schema allows `{}`, which a request without a body stands for. */
function allowsEmpty(given: unknown, document: Schema, outer: readonly unknown[] = []): boolean {
  if (!isObject(given) || outer.includes(given)) return given === true;
  const schema = resolved(given, document);
  const { type = "object", required, allOf } = schema;
  const inner = (part: unknown) => allowsEmpty(part, document, [...outer, given]);
  return [type].flat().includes("object") && !(Array.isArray(required) && required.length > 0) &&
    !("const" in schema || "enum" in schema) && (choicesOf(schema)?.some(inner) ?? true) &&
    (!Array.isArray(allOf) || allOf.every(inner));
}
