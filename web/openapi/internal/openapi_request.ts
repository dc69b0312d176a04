/**
 * Describes in OpenAPI how a request carries the input of a method: in its path, its query and its body.
 *
 * @module
 */

import {
  type Fields,
  fieldsOf,
  isObject,
  resolveSchemaRefs,
  type Schema,
  unionMembersOf,
} from "../json_schema.ts";
import type { Shape } from "../../../runtime/base/schema/json_shape.ts";
import { UPLOAD_HEADER_FIELDS } from "../../../runtime/server/upload.ts";

/** The input of a method, and its route. */
export interface RequestPlan {
  /** The schema of the input as it appears in the document; `undefined` if the method takes no input. */
  readonly input: Schema | undefined;
  /** The types and fields that the input's schema allows. */
  readonly shape: Shape;
  /** The document in which references are resolved. */
  readonly document: Schema;
  /** The HTTP method. */
  readonly verb: string;
  /** The fields in the path, with their names in the document's path. */
  readonly inPath: ReadonlyMap<string, string>;
  /** The field that gets the whole body. */
  readonly bodyField: string | undefined;
  /** Whether that field is a stream of bytes. @default {false} */
  readonly takesUpload?: boolean;
}

/** The schema of raw bytes. */
export const BINARY_SCHEMA: Schema = { type: "string", format: "binary" };

const BINARY_BODY: Schema = { content: { "application/octet-stream": { schema: BINARY_SCHEMA } } };
const JSON_TYPE = "application/json";
/** The types that JSON writes in quotes. */
const QUOTED_TYPES = ["string", "Date", "Uint8Array"];
const TEXT_OR_JSON_DESCRIPTION = "A text as it is, without quotes. Any other value as JSON.";
const NO_FIELDS: Fields = { properties: new Map(), required: new Set() };

/** Returns the `parameters` and the `requestBody` of an operation. */
export function describeRequest(plan: RequestPlan): Schema {
  const { input, shape, document, verb, inPath, bodyField, takesUpload } = plan;
  const fields = fieldsOf(input, document) ?? NO_FIELDS;
  const fieldsOutsideQuery = [...inPath.keys(), ...bodyField === undefined ? [] : [bodyField]].map((name) =>
    shape.nameOf(name)
  );
  if (takesUpload) fieldsOutsideQuery.push(...UPLOAD_HEADER_FIELDS);
  const usesQuery = verb === "GET" || bodyField !== undefined;
  const parameters = [
    ...Array.from(inPath, ([field, name]) => ({
      name,
      in: "path",
      required: true,
      ...withDescription(fields.properties.get(shape.nameOf(field)) ?? { type: "string" }),
    })),
    ...usesQuery ? queryOf(plan, { fields, placed: fieldsOutsideQuery }) : [],
  ];
  const requestBody = input === undefined || verb === "GET"
    ? undefined
    : bodyField === undefined
    ? bodyOf(withoutFields(input, { names: fieldsOutsideQuery, document }), plan)
    : takesUpload
    ? BINARY_BODY
    : fieldBody(shape.nameOf(bodyField), { fields, shape });
  return { ...parameters.length === 0 ? {} : { parameters }, ...requestBody && { requestBody } };
}

function withDescription(schema: unknown): Schema {
  const { description } = Object(schema);
  return { ...typeof description === "string" && { description }, schema };
}

function queryOf(
  { input = {}, shape, document }: RequestPlan,
  { fields, placed: fieldsOutsideQuery }: { readonly fields: Fields; readonly placed: readonly string[] },
): readonly Schema[] {
  const parameters = [...fields.properties].filter(([name]) => !fieldsOutsideQuery.includes(name)).map(
    ([name, field]) => {
      const { schema, ...rest } = withDescription(field);
      const parameter = { name, in: "query", required: fields.required.has(name), ...rest };
      const value = shape.field(name)!;
      const isFlatContainer = (type: string, parts: readonly (Shape | undefined)[]) =>
        [...value.types].every((valueType) => valueType === type || valueType === "null") &&
        parts.every((part) => part === undefined || isScalar(part));
      if (isScalar(value) || value.isAny) return { ...parameter, schema };
      const isTuple = value.members.some((member) => "prefixItems" in member);
      if (isFlatContainer("array", [value.items]) && !isTuple) return { ...parameter, schema };
      if (isFlatContainer("object", [...value.fields.values(), value.others])) {
        return { ...parameter, style: "deepObject", explode: true, schema };
      }
      // Do not describe a value that may be a string as JSON. A client would send the string in quotes, and the method
      // would get the quotes.
      if (QUOTED_TYPES.some((type) => value.types.has(type))) {
        const isFlat = !value.types.has("object") && !isTuple && value.items !== undefined &&
          isScalar(value.items);
        if (isFlat) return { ...parameter, schema };
        const description = [rest.description, TEXT_OR_JSON_DESCRIPTION].filter(Boolean).join("\n\n");
        return { ...parameter, description, schema: { type: "string" } };
      }
      // Describe the value as JSON, because OpenAPI has no style for deeper nesting.
      return { ...parameter, content: { [JSON_TYPE]: { schema } } };
    },
  );
  // If the input is a record, each of its keys is a query parameter.
  const schema = resolveSchemaRefs(input, document);
  const isRecord = fields.properties.size === 0 && isObject(schema.additionalProperties);
  return isRecord ? [{ name: "fields", in: "query", style: "form", explode: true, schema }] : parameters;
}

function isScalar({ types, isAny }: Shape): boolean {
  return !isAny && !types.has("object") && !types.has("array");
}

/**
 * Describes a body that has the fields which are not in the path; `undefined` if there are no such fields. The body is
 * required only if one of its fields is required.
 */
function bodyOf(schema: Schema, { shape, document, inPath }: RequestPlan): Schema | undefined {
  const fields = fieldsOf(schema, document);
  if (inPath.size > 0 && fields?.properties.size === 0 && shape.others === undefined) return undefined;
  const multipartContent = fields !== undefined && shape.hasBytes &&
    { "multipart/form-data": { schema: multipartSchemaOf(fields, shape) } };
  return {
    required: !allowsEmpty(schema, document),
    content: { [JSON_TYPE]: { schema }, ...multipartContent },
  };
}

function fieldBody(
  name: string,
  { fields, shape }: { readonly fields: Fields; readonly shape: Shape },
): Schema {
  const field = shape.field(name);
  const isRaw = field !== undefined && (isUpload(field) || field.types.has("string"));
  return isRaw ? BINARY_BODY : {
    required: fields.required.has(name),
    content: { [JSON_TYPE]: { schema: fields.properties.get(name) ?? {} } },
  };
}

function multipartSchemaOf({ properties, required }: Fields, shape: Shape): Schema {
  const parts = Array.from(properties, ([name, schema]) => {
    const field = shape.field(name)!;
    if (isUpload(field)) return [name, BINARY_SCHEMA];
    return [
      name,
      field.items !== undefined && isUpload(field.items) ? { type: "array", items: BINARY_SCHEMA } : schema,
    ];
  });
  return { type: "object", properties: Object.fromEntries(parts), required: [...required] };
}

function isUpload(shape: Shape): boolean {
  return shape.isBytes || shape.file !== undefined && shape.hasBytes;
}

/** Removes fields from an object's schema, and from the members of its unions and intersections. */
function withoutFields(
  original: Schema,
  options: {
    readonly names: readonly string[];
    readonly document: Schema;
    readonly outer?: readonly unknown[];
  },
): Schema {
  const { names, document, outer: ancestors = [] } = options;
  if (names.length === 0 || ancestors.includes(original)) return original;
  const { properties, required, anyOf, oneOf, allOf, discriminator: _, ...rest } = resolveSchemaRefs(
    original,
    document,
  );
  const stripMembers = (parts: readonly unknown[]) =>
    parts.map((part) =>
      isObject(part) ? withoutFields(part, { ...options, outer: [...ancestors, original] }) : part
    );
  const stillRequired = Array.isArray(required) ? required.filter((name) => !names.includes(name)) : [];
  // Turn `oneOf` into `anyOf`: if the discriminator field is removed, a body may fit several members.
  const unionMembers = unionMembersOf({ anyOf, oneOf });
  return {
    ...rest,
    ...isObject(properties) &&
      {
        properties: Object.fromEntries(Object.entries(properties).filter(([name]) => !names.includes(name))),
      },
    ...stillRequired.length > 0 && { required: stillRequired },
    ...unionMembers && { anyOf: stripMembers(unionMembers) },
    ...Array.isArray(allOf) && { allOf: stripMembers(allOf) },
  };
}

/** Whether a schema allows `{}`, which is the input of a request without a body. */
function allowsEmpty(original: unknown, document: Schema, ancestors: readonly unknown[] = []): boolean {
  if (!isObject(original) || ancestors.includes(original)) return original === true;
  const schema = resolveSchemaRefs(original, document);
  const { type = "object", required, allOf } = schema;
  const memberAllowsEmpty = (part: unknown) => allowsEmpty(part, document, [...ancestors, original]);
  return [type].flat().includes("object") && !(Array.isArray(required) && required.length > 0) &&
    !("const" in schema || "enum" in schema) && (unionMembersOf(schema)?.some(memberAllowsEmpty) ?? true) &&
    (!Array.isArray(allOf) || allOf.every(memberAllowsEmpty));
}
