/**
 * Formats JSON Schemas in the style of TypeScript types.
 *
 * @module
 */

import { refTargetOf } from "../../../runtime/base/schema/references.ts";
import type { ValueRecord } from "../../../plugin.ts";
import { isObject, type Schema } from "../../../web/openapi/json_schema.ts";

/** The deepest nesting of objects that is shown. */
const MAX_DEPTH = 8;

/**
 * Formats a schema as a TypeScript-like type.
 *
 * @param schema JSON Schema.
 * @returns The type's text, with `any` wherever the schema does not specify a type.
 *
 * @example
 * ```ts
 * typeText({ type: "object", properties: { id: { type: "string" } }, required: ["id"] }); // "{ id: string }"
 * ```
 */
export function typeText(schema: unknown): string {
  return typeTextOf(schema, { root: schema, depth: 0 });
}

interface SchemaPosition {
  readonly root: unknown;
  readonly depth: number;
}

function typeTextOf(schemaNode: unknown, { root: rootSchema, depth }: SchemaPosition): string {
  if (!isObject(schemaNode) || depth > MAX_DEPTH) return "any";
  const formatNestedType = (schema: unknown) => typeTextOf(schema, { root: rootSchema, depth: depth + 1 });
  const { $ref, type = schemaNode["x-type"], format } = schemaNode;
  if (typeof $ref === "string") {
    return depth > 2 ? referenceNameOf($ref) : formatNestedType(refTargetOf($ref, Object(rootSchema)));
  }
  if ("const" in schemaNode) return JSON.stringify(schemaNode.const);
  if (Array.isArray(schemaNode.enum)) {
    return schemaNode.enum.map((value) => JSON.stringify(value)).join(" | ");
  }
  const unionMembers = schemaNode.anyOf ?? schemaNode.oneOf;
  if (Array.isArray(unionMembers)) return [...new Set(unionMembers.map(formatNestedType))].join(" | ");
  if (Array.isArray(schemaNode.allOf)) {
    return schemaNode.allOf.map(formatNestedType).map((memberTypeText) =>
      hasTopLevelOperator(memberTypeText) ? `(${memberTypeText})` : memberTypeText
    ).join(
      " & ",
    );
  }
  if (schemaNode["x-type"] === "Set") return `Set<${formatNestedType(schemaNode.items)}>`;
  if (schemaNode["x-type"] === "Map") return `Map<${formatNestedType(schemaNode.items).slice(1, -1)}>`;
  if (Array.isArray(type)) return type.join(" | ");
  if (type === "array") {
    if (Array.isArray(schemaNode.prefixItems)) {
      return `[${schemaNode.prefixItems.map(formatNestedType).join(", ")}]`;
    }
    const itemTypeText = formatNestedType(schemaNode.items);
    return hasTopLevelOperator(itemTypeText) ? `(${itemTypeText})[]` : `${itemTypeText}[]`;
  }
  if (type === "object" || isObject(schemaNode.properties)) {
    return objectTypeText(schemaNode, formatNestedType);
  }
  if (typeof type !== "string") return "any";
  return typeof format === "string" && type === "string" ? format : type;
}

/** Returns whether a type's text has a `|` or `&` outside of brackets and string literals. */
function hasTopLevelOperator(formattedType: string): boolean {
  let nestingDepth = 0;
  for (const [token] of formattedType.matchAll(/"(?:\\.|[^"\\])*"|[{}()[\]|&]/g)) {
    if ("{([".includes(token)) nestingDepth++;
    else if ("})]".includes(token)) nestingDepth--;
    else if (nestingDepth === 0 && "|&".includes(token)) return true;
  }
  return false;
}

function objectTypeText(schema: Schema, formatNestedType: (schema: unknown) => string): string {
  const fields = isObject(schema.properties) ? Object.entries(schema.properties) : [];
  if (fields.length === 0) {
    return isObject(schema.additionalProperties)
      ? `{ [key]: ${formatNestedType(schema.additionalProperties)} }`
      : "{}";
  }
  const requiredNames = Array.isArray(schema.required) ? schema.required : [];
  const fieldTexts = fields.map(([name, fieldSchema]) => {
    const isOptional = !requiredNames.includes(name) ||
      isObject(fieldSchema) && fieldSchema.default !== undefined;
    return `${name}${isOptional ? "?" : ""}: ${formatNestedType(fieldSchema)}`;
  });
  return `{ ${fieldTexts.join(", ")} }`;
}

/**
 * Formats the type of a value from a registry record. It is used for services that have no `Debug.Describe`, such as
 * those of Go Micro.
 */
export function valueRecordTypeText(valueRecord: ValueRecord | null): string {
  if (valueRecord === null) return "any";
  if (valueRecord.values === null || valueRecord.values.length === 0) return valueRecord.type || "any";
  return `{ ${
    valueRecord.values.map((field) => `${field.name}: ${valueRecordTypeText(field)}`).join(", ")
  } }`;
}

function referenceNameOf(reference: string): string {
  return reference === "#" ? "…" : reference.slice(reference.lastIndexOf("/") + 1);
}
