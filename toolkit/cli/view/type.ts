/**
 * JSON Schemas as one would write them in TypeScript.
 *
 * @module
 */

import type { ValueRecord } from "../../../plugin.ts";
import { isObject, type Schema, targetOf } from "../../../web/openapi/json_schema.ts";

/** Objects within one another that are shown. */
const MAX_DEPTH = 8;

/**
 * A schema as a type.
 *
 * @param schema JSON Schema.
 * @returns `any`, where it says nothing.
 *
 * @example
 * ```ts
 * typeText({ type: "object", properties: { id: { type: "string" } }, required: ["id"] }); // "{ id: string }"
 * ```
 */
export function typeText(schema: unknown): string {
  return typeOf(schema, { root: schema, depth: 0 });
}

interface Within {
  readonly root: unknown;
  readonly depth: number;
}

function typeOf(given: unknown, { root, depth }: Within): string {
  if (!isObject(given) || depth > MAX_DEPTH) return "any";
  const inner = (schema: unknown) => typeOf(schema, { root, depth: depth + 1 });
  const { $ref, type = given["x-type"], format } = given;
  if (typeof $ref === "string") return depth > 2 ? nameOf($ref) : inner(targetOf($ref, Object(root)));
  if ("const" in given) return JSON.stringify(given.const);
  if (Array.isArray(given.enum)) return given.enum.map((value) => JSON.stringify(value)).join(" | ");
  const choices = given.anyOf ?? given.oneOf;
  if (Array.isArray(choices)) return [...new Set(choices.map(inner))].join(" | ");
  if (Array.isArray(given.allOf)) {
    return given.allOf.map(inner).map((part) => hasOperator(part) ? `(${part})` : part).join(" & ");
  }
  if (Array.isArray(type)) return type.join(" | ");
  if (type === "array") {
    if (Array.isArray(given.prefixItems)) return `[${given.prefixItems.map(inner).join(", ")}]`;
    const item = inner(given.items);
    return hasOperator(item) ? `(${item})[]` : `${item}[]`;
  }
  if (type === "object" || isObject(given.properties)) return objectType(given, inner);
  if (typeof type !== "string") return "any";
  return typeof format === "string" && type === "string" ? format : type;
}

/** Whether a type is a union or an intersection, outside of its brackets and texts. */
function hasOperator(type: string): boolean {
  let depth = 0;
  for (const [token] of type.matchAll(/"(?:\\.|[^"\\])*"|[{}()[\]|&]/g)) {
    if ("{([".includes(token)) depth++;
    else if ("})]".includes(token)) depth--;
    else if (depth === 0 && "|&".includes(token)) return true;
  }
  return false;
}

function objectType(schema: Schema, inner: (schema: unknown) => string): string {
  const fields = isObject(schema.properties) ? Object.entries(schema.properties) : [];
  if (fields.length === 0) {
    return isObject(schema.additionalProperties) ? `{ [key]: ${inner(schema.additionalProperties)} }` : "{}";
  }
  const required = Array.isArray(schema.required) ? schema.required : [];
  const list = fields.map(([name, field]) => {
    const optional = !required.includes(name) || isObject(field) && field.default !== undefined;
    return `${name}${optional ? "?" : ""}: ${inner(field)}`;
  });
  return `{ ${list.join(", ")} }`;
}

/** What a service that has no `Debug.Describe` says of a value in its record, as Go Micro's do. */
export function valueText(value: ValueRecord | null): string {
  if (value === null) return "any";
  if (value.values === null || value.values.length === 0) return value.type || "any";
  return `{ ${value.values.map((field) => `${field.name}: ${valueText(field)}`).join(", ")} }`;
}

function nameOf(reference: string): string {
  return reference === "#" ? "…" : reference.slice(reference.lastIndexOf("/") + 1);
}
