/**
 * Writes the TypeScript types of a service, for callers that do not have its source.
 *
 * @module
 */

import type { EndpointDescription, EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { schemaOf } from "../value_schema.ts";

/** A service, and the schemas that its nodes have. */
export interface ServiceTypes extends Pick<ServiceRecord, "name" | "version" | "endpoints"> {
  /** The schemas; `null`: only the record describes the service, as for Go Micro's. */
  readonly describe: { readonly endpoints: readonly EndpointDescription[] } | null;
}

type Schema = Readonly<Record<string, unknown>>;

/** Longest object type on one line, in characters. */
const LINE = 90;
const IDENTIFIER = /^[A-Za-z_$][\w$]*$/;

/**
 * Returns the name of a service's interface.
 *
 * @example
 * ```ts
 * interfaceName("shop.user-orders"); // "ShopUserOrders"
 * ```
 */
export function interfaceName(service: string): string {
  const name = pascalCase(service);
  return /^\d/.test(name) ? `_${name}` : name;
}

/**
 * Writes an interface with the methods of a service. `mesh.client<ShopOrders>("shop.orders")` has them, too.
 *
 * @example
 * ```ts
 * serviceTypes({ ...record, describe }); // "export interface ShopOrders {\n  place(input: …"
 * ```
 */
export function serviceTypes({ name, version, endpoints, describe }: ServiceTypes): string {
  const types = new Types(interfaceName(name));
  const methods = endpoints.filter(({ metadata }) => metadata.subscriber !== "true").map((endpoint) =>
    methodText(endpoint, {
      described: describe?.endpoints.find((one) => one.name === endpoint.name),
      types,
    })
  );
  return `/** ${comment(name)} ${comment(version)} */\nexport interface ${types.prefix} {\n${
    methods.join("")
  }}\n` +
    types.named.map(([type, text]) => `\nexport type ${type} = ${text};\n`).join("");
}

function methodText(
  { name, request, response, metadata }: EndpointRecord,
  { described, types }: { readonly described: EndpointDescription | undefined; readonly types: Types },
): string {
  const member = metadata.member ?? name;
  const kind = described?.kind ?? metadata.kind;
  const takesNothing = described === undefined ? request === null : described.input === null;
  const returnsNothing = described === undefined ? response === null : described.output === null;
  const input = types.write(described?.input ?? schemaOf(request), `${member}Input`);
  const output = returnsNothing
    ? "void"
    : types.write(described?.output ?? schemaOf(response), `${member}Output`);
  const isStream = kind === "server" || kind === "bidi" || kind === undefined && metadata.stream === "true";
  const parameter = kind === "client" || kind === "bidi"
    ? `input: AsyncIterable<${input}>`
    : takesNothing
    ? ""
    : `input${described?.inputOptional === true ? "?" : ""}: ${input}`;
  const text = described?.description;
  return (text === undefined ? "" : `  /** ${comment(text)} */\n`) +
    `  ${key(member)}(${parameter}): ${isStream ? "AsyncIterable" : "Promise"}<${output}>;\n`;
}

/** Writes schemas as types. What refers to itself gets a name. */
class Types {
  /** Named types, with their text. */
  readonly named: [string, string][] = [];
  readonly prefix: string;

  constructor(prefix: string) {
    this.prefix = prefix;
  }

  /** Returns the type of a schema. `name` begins the names of the types that it refers to. */
  write(schema: Schema, name: string): string {
    const names = new Map<string, string>();
    const resolve = (reference: string): string => {
      const known = names.get(reference);
      if (known !== undefined) return known;
      const last = reference === "#" ? "" : pascalCase(reference.slice(reference.lastIndexOf("/") + 1));
      const wanted = `${this.prefix}${pascalCase(name)}${last}`;
      names.set(reference, wanted);
      const entry: [string, string] = [wanted, "unknown"];
      this.named.push(entry);
      entry[1] = typeText(targetOf(reference, schema), { indent: "", resolve });
      return wanted;
    };
    const text = typeText(schema, { indent: "  ", resolve });
    return names.get("#") ?? text;
  }
}

interface Within {
  readonly indent: string;
  resolve(reference: string): string;
}

function typeText(given: unknown, within: Within): string {
  if (given === false) return "never";
  if (!isObject(given)) return "unknown";
  const inner = (schema: unknown) => typeText(schema, within);
  const union = (schemas: readonly unknown[], by: " | " | " & ") =>
    [...new Set(schemas.map(inner))].map((text) => by === " & " && text.includes(" | ") ? `(${text})` : text)
      .join(by);
  if (typeof given.$ref === "string") return within.resolve(given.$ref);
  if ("const" in given) return JSON.stringify(given.const);
  if (Array.isArray(given.enum)) {
    return given.enum.map((value) => JSON.stringify(value)).join(" | ") || "never";
  }
  const choices = given.anyOf ?? given.oneOf;
  if (Array.isArray(choices)) return union(choices, " | ");
  if (Array.isArray(given.allOf)) return union(given.allOf, " & ");
  if (Array.isArray(given.type)) return union(given.type.map((type) => ({ ...given, type })), " | ");
  if (given["x-type"] === "Date" || given["x-type"] === "bigint") return given["x-type"];
  switch (given.type) {
    case "integer":
    case "number":
      return "number";
    case "string":
    case "boolean":
    case "null":
      return given.type;
    case "array":
      return listText(given, inner);
    case "object":
      return objectText(given, within);
    default:
      return isObject(given.properties) ? objectText(given, within) : "unknown";
  }
}

function listText({ prefixItems, items }: Schema, inner: (schema: unknown) => string): string {
  if (Array.isArray(prefixItems)) {
    const rest = isObject(items) ? `, ...${wrapped(inner(items))}[]` : "";
    return `[${prefixItems.map(inner).join(", ")}${rest}]`;
  }
  return `${wrapped(inner(items))}[]`;
}

function wrapped(text: string): string {
  return / [|&] /.test(text) && !text.startsWith("{") ? `(${text})` : text;
}

function objectText(
  { properties, required, additionalProperties }: Schema,
  { indent, resolve }: Within,
): string {
  const fields = Object.entries(isObject(properties) ? properties : {});
  const deeper = { indent: `${indent}  `, resolve };
  const others = isObject(additionalProperties) ? typeText(additionalProperties, deeper) : "unknown";
  if (fields.length === 0) {
    return additionalProperties === false ? "Record<string, never>" : `Record<string, ${others}>`;
  }
  const needed = Array.isArray(required) ? required : [];
  const lines = fields.map(([name, schema]) =>
    `${key(name)}${needed.includes(name) ? "" : "?"}: ${typeText(schema, deeper)}`
  );
  const line = `{ ${lines.join("; ")} }`;
  if (line.length <= LINE && !line.includes("\n")) return line;
  return `{\n${lines.map((text) => `${deeper.indent}${text};\n`).join("")}${indent}}`;
}

function targetOf(reference: string, root: Schema): unknown {
  let found: unknown = root;
  for (const part of reference.replace(/^#\/?/, "").split("/").filter((part) => part !== "")) {
    found = isObject(found) ? found[part.replaceAll("~1", "/").replaceAll("~0", "~")] : undefined;
  }
  return found;
}

function pascalCase(text: string): string {
  return text.split(/[^A-Za-z0-9]+/).map((part) => part.charAt(0).toUpperCase() + part.slice(1)).join("");
}

function key(name: string): string {
  return IDENTIFIER.test(name) ? name : JSON.stringify(name);
}

/** A text that cannot end a comment. It may come from any program. */
function comment(text: string): string {
  return text.replaceAll("*/", "*∕").replaceAll(/\s+/g, " ");
}

function isObject(value: unknown): value is Schema {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
