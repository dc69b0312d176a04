/**
 * Describes the {@link https://protobuf.dev/programming-guides/json/ | JSON form} of a message as JSON Schema. The CLI,
 * the dashboard, OpenAPI and MCP use it.
 *
 * @module
 */

import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { isWrapperDesc } from "@bufbuild/protobuf/wkt";

type Schema = Record<string, unknown>;
type Side = "input" | "output";

/** The JSON Schemas of the well-known types that have a special JSON form. */
const WELL_KNOWN_SCHEMAS: ReadonlyMap<string, Schema> = new Map([
  ["google.protobuf.Timestamp", { type: "string", format: "date-time" }],
  ["google.protobuf.Duration", { type: "string", pattern: "^-?\\d+(\\.\\d+)?s$" }],
  ["google.protobuf.FieldMask", { type: "string" }],
  ["google.protobuf.Struct", { type: "object", additionalProperties: {} }],
  ["google.protobuf.ListValue", { type: "array", items: {} }],
  ["google.protobuf.Value", {}],
  ["google.protobuf.Any", {
    type: "object",
    properties: { "@type": { type: "string" } },
    additionalProperties: {},
  }],
]);

/** Returns the JSON Schema of a message. No field is required: JSON leaves out fields that have their default. */
export function jsonSchemaOf(root: DescMessage, side: Side): Schema {
  const nestedMessages = new Set<DescMessage>();
  const specialSchema = (desc: DescMessage) =>
    isWrapperDesc(desc) ? scalarSchema(desc.fields[0].scalar, side) : WELL_KNOWN_SCHEMAS.get(desc.typeName);
  const referenceTo = (desc: DescMessage): Schema => {
    if (desc === root) return { $ref: "#" };
    nestedMessages.add(desc);
    return { $ref: `#/$defs/${desc.typeName}` };
  };
  const valueSchema = (field: DescField): Schema => {
    if (field.message !== undefined) return specialSchema(field.message) ?? referenceTo(field.message);
    if (field.enum === undefined) return scalarSchema(field.scalar, side);
    if (field.enum.typeName === "google.protobuf.NullValue") return { type: "null" };
    return { type: "string", enum: field.enum.values.map(({ name }) => name) };
  };
  const fieldSchema = (field: DescField): Schema => {
    const value = valueSchema(field);
    if (field.fieldKind === "list") return { type: "array", items: value };
    return field.fieldKind === "map" ? { type: "object", additionalProperties: value } : value;
  };
  const objectSchema = ({ fields }: DescMessage): Schema => ({
    type: "object",
    properties: Object.fromEntries(fields.map((field) => [field.jsonName, fieldSchema(field)])),
  });

  const schema = specialSchema(root) ?? objectSchema(root);
  const $defs: Record<string, Schema> = {};
  // The loop also visits the types that `objectSchema` adds to `nestedMessages` along the way.
  for (const desc of nestedMessages) $defs[desc.typeName] = objectSchema(desc);
  return nestedMessages.size === 0 ? schema : { ...schema, $defs };
}

function scalarSchema(type: ScalarType, side: Side): Schema {
  switch (type) {
    case ScalarType.STRING:
      return { type: "string" };
    case ScalarType.BYTES:
      return { type: "string", contentEncoding: "base64" };
    case ScalarType.BOOL:
      return { type: "boolean" };
    case ScalarType.DOUBLE:
    case ScalarType.FLOAT:
      return { type: "number" };
    case ScalarType.INT32:
    case ScalarType.SINT32:
    case ScalarType.SFIXED32:
      return { type: "integer" };
    case ScalarType.UINT32:
    case ScalarType.FIXED32:
      return { type: "integer", minimum: 0 };
    default:
      return { type: side === "input" ? ["string", "integer"] : "string", format: "int64" };
  }
}
