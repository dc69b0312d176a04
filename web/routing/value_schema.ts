/**
 * Converts the types in Go Micro's records to JSON Schema, for services that have no schemas.
 *
 * @module
 */

import type { ValueRecord } from "../../plugin.ts";
import type { Schema } from "../../runtime/base/schema/json_shape.ts";

const GO_TO_JSON_TYPES: readonly (readonly [RegExp, string])[] = [
  [/^u?int\d*$/, "integer"],
  [/^float\d*$/, "number"],
  [/^bool$/, "boolean"],
  [/^string$/, "string"],
];

/** Converts Go Micro's description of a value to a JSON Schema. */
export function schemaOfValueRecord(value: ValueRecord | null): Schema {
  if (value === null) return {};
  const { type, values } = value;
  // Go writes bytes as base64.
  if (type === "[]uint8") return { type: "string", contentEncoding: "base64" };
  if (type.startsWith("[]")) {
    return { type: "array", items: schemaOfValueRecord({ ...value, type: type.slice(2) }) };
  }
  const jsonType = GO_TO_JSON_TYPES.find(([pattern]) => pattern.test(type))?.[1];
  if (jsonType !== undefined) return { type: jsonType };
  if (values === null) return type === "object" || type.startsWith("map[") ? { type: "object" } : {};
  return {
    type: "object",
    properties: Object.fromEntries(values.map((field) => [field.name, schemaOfValueRecord(field)])),
  };
}
