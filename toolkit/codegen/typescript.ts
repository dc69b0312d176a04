/**
 * Writes the TypeScript types of a service, for callers that do not have its source.
 *
 * @module
 */

import type { EndpointDescription, EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { jsonLine } from "../cli/view/json.ts";
import { clean } from "../cli/view/style.ts";
import { choicesOf, isObject, isVoid, type Schema, targetOf } from "../../web/openapi/json_schema.ts";
import { schemaOf } from "../../web/routing/value_schema.ts";

/** A service, and the schemas that its nodes have. */
export interface ServiceTypes extends Pick<ServiceRecord, "name" | "version" | "endpoints"> {
  /** The schemas; `null`: only the record describes the service, as for Go Micro's. */
  readonly describe: { readonly endpoints: readonly EndpointDescription[] } | null;
}

/** Longest object type on one line, in characters. */
const LINE = 90;
const IDENTIFIER = /^[A-Za-z_$][\w$]*$/;
/** Values of `x-type`. */
const NATIVE = ["Date", "bigint", "Uint8Array"];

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
  return /^(?:\d|$)/.test(name) ? `_${name}` : name;
}

/**
 * Writes a file with an interface for each service. `mesh.client<ShopOrders>("shop.orders")` has its methods.
 *
 * @example
 * ```ts
 * typesFile([{ ...record, describe }]); // "… export interface ShopOrders {\n  place(input: …"
 * ```
 */
export function typesFile(services: readonly ServiceTypes[]): string {
  const names = new Names();
  const interfaces = services.map((service) => ({ service, name: names.take(interfaceName(service.name)) }));
  const usage = interfaces.slice(0, 1).map(({ service, name }) =>
    `//   mesh.client<${name}>(${jsonLine(service.name)})\n`
  );
  const parts = interfaces.map(({ service, name }) => interfaceText(service, new Types(name, names)));
  return `// Types of services, written by muon types.\n${usage.join("")}\n${parts.join("\n")}`;
}

function interfaceText({ name, version, endpoints, describe }: ServiceTypes, types: Types): string {
  const methods = endpoints.filter(({ metadata }) => metadata.subscriber !== "true").map((endpoint) =>
    methodText(endpoint, {
      described: describe?.endpoints.find((one) => one.name === endpoint.name),
      types,
    })
  );
  return `/** ${comment(`${name} ${version}`)} */\nexport interface ${types.prefix} {\n${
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
  const takesNothing = described === undefined ? request === null : isVoid(described, "input");
  const returnsNothing = described === undefined ? response === null : isVoid(described, "output");
  const input = types.write(described?.input ?? schemaOf(request), `${member}Input`);
  // Without a schema, a method may return anything. Unlike `unknown`, `any` fits where a caller expects `void`.
  const output = described?.output === null
    ? "any"
    : returnsNothing
    ? "void"
    : types.write(described?.output ?? schemaOf(response), `${member}Output`) +
      (described?.outputOptional === true ? " | undefined" : "");
  const isStream = kind === "server" || kind === "bidi" || kind === undefined && metadata.stream === "true";
  const parameter = kind === "client" || kind === "bidi"
    ? `input: ${types.names.global("AsyncIterable")}<${input}>`
    : takesNothing
    ? ""
    : `input${described?.inputOptional === true ? "?" : ""}: ${input}`;
  const errors = Object.entries(described?.errors ?? {}).map(([type, { data }]) =>
    `${key(type)}: ${data === null ? "undefined" : types.write(data, `${member}${pascalCase(type)}`)}`
  );
  // The form of `Throws`, which the file cannot import.
  const parameters = errors.length === 0
    ? parameter
    : `${parameter || "input?: void"}, ctx?: { "~declares"?: ${membersText(errors, "  ")} }`;
  const text = described?.description;
  return (text === undefined ? "" : `  /** ${comment(text)} */\n`) +
    `  ${key(member)}(${parameters}): ${
      types.names.global(isStream ? "AsyncIterable" : "Promise")
    }<${output}>;\n`;
}

/** The names of the types in one file. */
class Names {
  readonly #taken = new Set<string>();

  /** Returns a name that no other type has. */
  take(wanted: string): string {
    let name = wanted;
    for (let n = 2; this.#taken.has(name); n++) name = `${wanted}${n}`;
    this.#taken.add(name);
    return name;
  }

  /** Refers to a type of the language, which a service named `date` or `record` hides. */
  global(name: string): string {
    return this.#taken.has(name) ? `globalThis.${name}` : name;
  }
}

/** Writes the schemas of a service as types. What a schema refers to gets a name. */
class Types {
  /** Named types, with their text. */
  readonly named: [string, string][] = [];
  readonly prefix: string;
  readonly names: Names;

  constructor(prefix: string, names: Names) {
    this.prefix = prefix;
    this.names = names;
  }

  /** Returns the type of a schema. `name` begins the names of the types that it refers to. */
  write(schema: Schema, name: string): string {
    const { names } = this;
    const known = new Map<string, string>();
    const resolve = (reference: string): string => {
      if (!known.has(reference)) {
        const last = reference === "#" ? "" : pascalCase(reference.slice(reference.lastIndexOf("/") + 1));
        const entry: [string, string] = [names.take(`${this.prefix}${pascalCase(name)}${last}`), "unknown"];
        known.set(reference, entry[0]);
        this.named.push(entry);
        entry[1] = typeOf(targetOf(reference, schema), { indent: "", names, resolve }).text;
      }
      return known.get(reference)!;
    };
    const { text } = typeOf(schema, { indent: "  ", names, resolve });
    return known.get("#") ?? text;
  }
}

interface Within {
  readonly indent: string;
  readonly names: Names;
  resolve(reference: string): string;
}

/** The text of a type, and its outermost operator. */
interface Type {
  readonly text: string;
  readonly operator?: "|" | "&";
}

function typeOf(schema: unknown, within: Within): Type {
  if (schema === false) return { text: "never" };
  if (!isObject(schema)) return { text: "unknown" };
  if (isObject(schema.not) && Object.keys(schema.not).length === 0) return { text: "never" };
  const inner = (part: unknown) => typeOf(part, within);
  const choices = choicesOf(schema);
  // A value fits all keywords of a schema.
  const parts = [
    ...typeof schema.$ref === "string" ? [{ text: within.resolve(schema.$ref) }] : [],
    ownType(schema, within),
    ...choices === undefined ? [] : [joined(choices.map(inner), "|")],
    ...Array.isArray(schema.allOf) ? schema.allOf.map(inner) : [],
  ];
  return joined(parts.filter(({ text }) => text !== "unknown"), "&");
}

function joined(types: readonly Type[], operator: "|" | "&"): Type {
  const distinct = [...new Map(types.map((type) => [type.text, type])).values()];
  if (distinct.length <= 1) return distinct[0] ?? { text: operator === "|" ? "never" : "unknown" };
  const texts = distinct.map((type) => operator === "&" && type.operator === "|" ? operand(type) : type.text);
  return { text: texts.join(` ${operator} `), operator };
}

function operand({ text, operator }: Type): string {
  return operator === undefined ? text : `(${text})`;
}

/** Returns the type that a schema has without its references, unions and intersections. */
function ownType(schema: Schema, within: Within): Type {
  const values = "const" in schema ? [schema.const] : schema.enum;
  if (Array.isArray(values)) return joined(values.map((value) => ({ text: jsonLine(value) })), "|");
  const { type, "x-type": native } = schema;
  if (Array.isArray(type)) return joined(type.map((type) => ownType({ ...schema, type }, within)), "|");
  if (typeof native === "string" && NATIVE.includes(native)) return { text: within.names.global(native) };
  switch (type) {
    case "integer":
    case "number":
      return { text: "number" };
    case "string":
    case "boolean":
    case "null":
      return { text: type };
    case "array":
      return { text: listText(schema, within) };
    default:
      return type === "object" || isObject(schema.properties)
        ? objectType(schema, within)
        : { text: "unknown" };
  }
}

function listText({ prefixItems, items, minItems }: Schema, within: Within): string {
  const list = `${operand(typeOf(items, within))}[]`;
  if (!Array.isArray(prefixItems)) return list;
  const first = prefixItems.map((item, at) =>
    typeof minItems === "number" && at >= minItems
      ? `${operand(typeOf(item, within))}?`
      : typeOf(item, within).text
  );
  return `[${[...first, ...isObject(items) ? [`...${list}`] : []].join(", ")}]`;
}

function objectType(schema: Schema, within: Within): Type {
  const { properties, required, additionalProperties: others, propertyNames } = schema;
  const { indent, names } = within;
  const deeper = { ...within, indent: `${indent}  ` };
  const keys: unknown = Object(propertyNames).enum;
  // A record with a fixed set of keys is an object with these fields.
  const fields = Object.entries(isObject(properties) ? properties : {});
  const hasKeys = Array.isArray(keys) && fields.length === 0;
  if (hasKeys) fields.push(...keys.map((name): [string, unknown] => [String(name), others]));
  const needed = Array.isArray(required) ? required : [];
  const lines = fields.map(([name, field]) =>
    `${key(name)}${needed.includes(name) ? "" : "?"}: ${typeOf(field, deeper).text}`
  );
  const other = typeOf(others, deeper).text;
  if (lines.length === 0 && (other === "unknown" || other === "never")) {
    return { text: `${names.global("Record")}<string, ${other}>` };
  }
  // Not `Record`, through which a type cannot refer to itself.
  const index = `[key: string]: ${other}`;
  if (lines.length === 0) return { text: membersText([index], indent) };
  if (hasKeys || !isObject(others)) return { text: membersText(lines, indent) };
  if (other === "unknown") return { text: membersText([...lines, index], indent) };
  return joined([lines, [index]].map((members) => ({ text: membersText(members, indent) })), "&");
}

function membersText(members: readonly string[], indent: string): string {
  const line = `{ ${members.join("; ")} }`;
  if (line.length <= LINE && !line.includes("\n")) return line;
  return `{\n${members.map((text) => `${indent}  ${text};\n`).join("")}${indent}}`;
}

function pascalCase(text: string): string {
  return text.split(/[^A-Za-z0-9]+/).map((part) => part.charAt(0).toUpperCase() + part.slice(1)).join("");
}

/** Without quotes, a method `new` would be a constructor. */
function key(name: string): string {
  return IDENTIFIER.test(name) && name !== "new" ? name : jsonLine(name);
}

/** A text that cannot end a comment, or control a terminal. It may come from any program. */
function comment(text: string): string {
  return clean(text.replaceAll("*/", "*∕").replaceAll(/\s+/g, " "));
}
