/**
 * JSON Schemas as one would write them in TypeScript.
 *
 * @module
 */

import type { ValueRecord } from "../../../plugin.ts";

type Schema = Readonly<Record<string, unknown>>;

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
  if (typeof $ref === "string") return depth > 2 ? nameOf($ref) : inner(pointed($ref, root));
  if ("const" in given) return JSON.stringify(given.const);
  if (Array.isArray(given.enum)) return given.enum.map((value) => JSON.stringify(value)).join(" | ");
  const choices = given.anyOf ?? given.oneOf;
  if (Array.isArray(choices)) return [...new Set(choices.map(inner))].join(" | ");
  if (Array.isArray(given.allOf)) return given.allOf.map(inner).join(" & ");
  if (Array.isArray(type)) return type.join(" | ");
  if (type === "array") {
    if (Array.isArray(given.prefixItems)) return `[${given.prefixItems.map(inner).join(", ")}]`;
    const item = inner(given.items);
    return / [|&] /.test(item) && !item.startsWith("{") ? `(${item})[]` : `${item}[]`;
  }
  if (type === "object" || isObject(given.properties)) return objectType(given, inner);
  if (typeof type !== "string") return "any";
  return typeof format === "string" && type === "string" ? format : type;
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

function isObject(value: unknown): value is Schema {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function nameOf(reference: string): string {
  return reference === "#" ? "…" : reference.slice(reference.lastIndexOf("/") + 1);
}

function pointed(reference: string, root: unknown): unknown {
  let found = root;
  for (const key of reference.replace(/^#\/?/, "").split("/").filter((part) => part !== "")) {
    found = isObject(found) ? found[key] : undefined;
  }
  return found;
}
