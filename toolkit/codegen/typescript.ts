/**
 * Writes the TypeScript types of a service, for callers that do not have its source.
 *
 * @module
 */

import { refTargetOf } from "../../runtime/base/schema/references.ts";
import type { EndpointDescription, EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { jsonLine } from "../cli/view/json.ts";
import { sanitize } from "../cli/view/style.ts";
import { isObject, isVoid, type Schema, unionMembersOf } from "../../web/openapi/json_schema.ts";
import { schemaOfValueRecord } from "../../web/routing/value_schema.ts";

/** A service's registry record, and the schemas that its nodes report. */
export interface ServiceTypes extends Pick<ServiceRecord, "name" | "version" | "endpoints"> {
  /** The schemas of the endpoints. `null` if only the registry record describes the service, as with Go Micro services. */
  readonly describe: { readonly endpoints: readonly EndpointDescription[] } | null;
}

/** The longest object type that is written on one line, in characters. */
const MAX_INLINE_TYPE_LENGTH = 90;
const IDENTIFIER_PATTERN = /^[A-Za-z_$][\w$]*$/;
/** The values of the schema keyword `x-type` that name a built-in JavaScript type. */
const NATIVE_TYPES = ["Date", "bigint", "Uint8Array"];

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
 * Returns the text of a TypeScript file with an interface for each service. A caller uses such an interface as in
 * `mesh.client<ShopOrders>("shop.orders")`.
 *
 * @example
 * ```ts
 * generateTypesFile([{ ...record, describe }]); // "… export interface ShopOrders {\n  place(input: …"
 * ```
 */
export function generateTypesFile(services: readonly ServiceTypes[]): string {
  const nameAllocator = new TypeNameAllocator();
  const interfaces = services.map((service) => ({
    service,
    name: nameAllocator.take(interfaceName(service.name)),
  }));
  const usageComments = interfaces.slice(0, 1).map(({ service, name }) =>
    `//   mesh.client<${name}>(${jsonLine(service.name)})\n`
  );
  const interfaceTexts = interfaces.map(({ service, name }) =>
    interfaceText(service, new SchemaTypeWriter(name, nameAllocator))
  );
  return `// Types of services, written by muon types.\n${usageComments.join("")}\n${
    interfaceTexts.join("\n")
  }`;
}

function interfaceText(
  { name, version, endpoints, describe }: ServiceTypes,
  types: SchemaTypeWriter,
): string {
  const methodTexts = endpoints.filter(({ metadata }) => metadata.subscriber !== "true").map((endpoint) =>
    methodText(endpoint, {
      described: describe?.endpoints.find((candidate) => candidate.name === endpoint.name),
      types,
    })
  );
  return `/** ${sanitizeComment(`${name} ${version}`)} */\nexport interface ${types.prefix} {\n${
    methodTexts.join("")
  }}\n` +
    types.named.map(([type, text]) => `\nexport type ${type} = ${text};\n`).join("");
}

function methodText(
  { name, request, response, metadata }: EndpointRecord,
  { described: description, types }: {
    readonly described: EndpointDescription | undefined;
    readonly types: SchemaTypeWriter;
  },
): string {
  const memberName = metadata.member ?? name;
  const kind = description?.kind ?? metadata.kind;
  const takesNothing = description === undefined ? request === null : isVoid(description, "input");
  const returnsNothing = description === undefined ? response === null : isVoid(description, "output");
  const inputType = types.write(description?.input ?? schemaOfValueRecord(request), `${memberName}Input`);
  // Without an output schema, a method may return anything. Use `any`, because `unknown` is not assignable where a
  // caller expects `void`.
  const outputType = description?.output === null
    ? "any"
    : returnsNothing
    ? "void"
    : types.write(description?.output ?? schemaOfValueRecord(response), `${memberName}Output`) +
      (description?.outputOptional === true ? " | undefined" : "");
  const isStream = kind === "server" || kind === "bidi" || kind === undefined && metadata.stream === "true";
  const inputParameterText = kind === "client" || kind === "bidi"
    ? `input: ${types.names.global("AsyncIterable")}<${inputType}>`
    : takesNothing
    ? ""
    : `input${description?.inputOptional === true ? "?" : ""}: ${inputType}`;
  const errorMembers = Object.entries(description?.errors ?? {}).map(([type, { data }]) =>
    `${memberKey(type)}: ${
      data === null ? "undefined" : types.write(data, `${memberName}${pascalCase(type)}`)
    }`
  );
  // Declare the errors in the same shape as the type `Throws`, which the generated file cannot import.
  const parametersText = errorMembers.length === 0
    ? inputParameterText
    : `${inputParameterText || "input?: void"}, ctx?: { "~declares"?: ${membersText(errorMembers, "  ")} }`;
  const descriptionText = description?.description;
  return (descriptionText === undefined ? "" : `  /** ${sanitizeComment(descriptionText)} */\n`) +
    `  ${memberKey(memberName)}(${parametersText}): ${
      types.names.global(isStream ? "AsyncIterable" : "Promise")
    }<${outputType}>;\n`;
}

/** Allocates unique names to the types of one generated file. */
class TypeNameAllocator {
  readonly #takenNames = new Set<string>();

  /** Returns a name that no other type has. */
  take(wanted: string): string {
    let name = wanted;
    for (let n = 2; this.#takenNames.has(name); n++) name = `${wanted}${n}`;
    this.#takenNames.add(name);
    return name;
  }

  /**
   * Returns a reference to a built-in type. Adds `globalThis.` if a generated type shadows it, as for a service named
   * `date` or `record`.
   */
  global(name: string): string {
    return this.#takenNames.has(name) ? `globalThis.${name}` : name;
  }
}

/** Converts the JSON schemas of one service to TypeScript types. Each target of a `$ref` becomes a named type. */
class SchemaTypeWriter {
  /** The named types so far, as pairs of name and source text. */
  readonly named: [string, string][] = [];
  readonly prefix: string;
  readonly names: TypeNameAllocator;

  constructor(prefix: string, names: TypeNameAllocator) {
    this.prefix = prefix;
    this.names = names;
  }

  /**
   * Returns the TypeScript type for a schema. `name` is used as a prefix in the names of the types that the schema
   * refers to.
   */
  write(schema: Schema, name: string): string {
    const { names } = this;
    const namesByReference = new Map<string, string>();
    const resolveReference = (reference: string): string => {
      if (!namesByReference.has(reference)) {
        const nameSuffix = reference === "#"
          ? ""
          : pascalCase(reference.slice(reference.lastIndexOf("/") + 1));
        const entry: [string, string] = [
          names.take(`${this.prefix}${pascalCase(name)}${nameSuffix}`),
          "unknown",
        ];
        namesByReference.set(reference, entry[0]);
        this.named.push(entry);
        entry[1] =
          typeOf(refTargetOf(reference, schema), { indent: "", names, resolve: resolveReference }).text;
      }
      return namesByReference.get(reference)!;
    };
    const { text } = typeOf(schema, { indent: "  ", names, resolve: resolveReference });
    return namesByReference.get("#") ?? text;
  }
}

interface TypeContext {
  readonly indent: string;
  readonly names: TypeNameAllocator;
  resolve(reference: string): string;
}

/** The text of a type, and its outermost operator. */
interface TypeText {
  readonly text: string;
  readonly operator?: "|" | "&";
}

function typeOf(schema: unknown, context: TypeContext): TypeText {
  if (schema === false) return { text: "never" };
  if (!isObject(schema)) return { text: "unknown" };
  if (isObject(schema.not) && Object.keys(schema.not).length === 0) return { text: "never" };
  const typeOfPart = (part: unknown) => typeOf(part, context);
  const unionMembers = unionMembersOf(schema);
  // A value must satisfy every keyword of a schema, so the type is the intersection of these parts.
  const intersectedTypes = [
    ...typeof schema.$ref === "string" ? [{ text: context.resolve(schema.$ref) }] : [],
    baseTypeOf(schema, context),
    ...unionMembers === undefined ? [] : [joinTypes(unionMembers.map(typeOfPart), "|")],
    ...Array.isArray(schema.allOf) ? schema.allOf.map(typeOfPart) : [],
  ];
  return joinTypes(intersectedTypes.filter(({ text }) => text !== "unknown"), "&");
}

function joinTypes(types: readonly TypeText[], operator: "|" | "&"): TypeText {
  const distinctTypes = [...new Map(types.map((type) => [type.text, type])).values()];
  if (distinctTypes.length <= 1) return distinctTypes[0] ?? { text: operator === "|" ? "never" : "unknown" };
  const texts = distinctTypes.map((type) =>
    operator === "&" && type.operator === "|" ? asOperand(type) : type.text
  );
  return { text: texts.join(` ${operator} `), operator };
}

function asOperand({ text, operator }: TypeText): string {
  return operator === undefined ? text : `(${text})`;
}

/** Returns the type that a schema has without its references, unions and intersections. */
function baseTypeOf(schema: Schema, context: TypeContext): TypeText {
  const literalValues = "const" in schema ? [schema.const] : schema.enum;
  if (Array.isArray(literalValues)) {
    return joinTypes(literalValues.map((value) => ({ text: jsonLine(value) })), "|");
  }
  const { type, "x-type": native } = schema;
  if (Array.isArray(type)) {
    return joinTypes(type.map((type) => baseTypeOf({ ...schema, type }, context)), "|");
  }
  if (typeof native === "string" && NATIVE_TYPES.includes(native)) {
    return { text: context.names.global(native) };
  }
  switch (type) {
    case "integer":
    case "number":
      return { text: "number" };
    case "string":
    case "boolean":
    case "null":
      return { text: type };
    case "array":
      return { text: arrayTypeText(schema, context) };
    default:
      return type === "object" || isObject(schema.properties)
        ? objectType(schema, context)
        : { text: "unknown" };
  }
}

function arrayTypeText({ prefixItems, items, minItems }: Schema, context: TypeContext): string {
  const arrayType = `${asOperand(typeOf(items, context))}[]`;
  if (!Array.isArray(prefixItems)) return arrayType;
  const tupleItems = prefixItems.map((item, index) =>
    typeof minItems === "number" && index >= minItems
      ? `${asOperand(typeOf(item, context))}?`
      : typeOf(item, context).text
  );
  return `[${[...tupleItems, ...isObject(items) ? [`...${arrayType}`] : []].join(", ")}]`;
}

function objectType(schema: Schema, context: TypeContext): TypeText {
  const { properties, required, additionalProperties: additional, propertyNames } = schema;
  const { indent, names } = context;
  const nestedContext = { ...context, indent: `${indent}  ` };
  const keys: unknown = Object(propertyNames).enum;
  // Treat a record whose keys are a fixed set as an object with those keys as fields.
  const fields = Object.entries(isObject(properties) ? properties : {});
  const hasFixedKeys = Array.isArray(keys) && fields.length === 0;
  if (hasFixedKeys) fields.push(...keys.map((name): [string, unknown] => [String(name), additional]));
  const requiredNames = Array.isArray(required) ? required : [];
  const lines = fields.map(([name, field]) =>
    `${memberKey(name)}${requiredNames.includes(name) ? "" : "?"}: ${typeOf(field, nestedContext).text}`
  );
  const additionalType = typeOf(additional, nestedContext).text;
  if (lines.length === 0 && (additionalType === "unknown" || additionalType === "never")) {
    return { text: `${names.global("Record")}<string, ${additionalType}>` };
  }
  // Use an index signature instead of `Record`, because a type alias cannot refer to itself through `Record`.
  const indexSignature = `[key: string]: ${additionalType}`;
  if (lines.length === 0) return { text: membersText([indexSignature], indent) };
  if (hasFixedKeys || !isObject(additional)) return { text: membersText(lines, indent) };
  if (additionalType === "unknown") return { text: membersText([...lines, indexSignature], indent) };
  return joinTypes([lines, [indexSignature]].map((members) => ({ text: membersText(members, indent) })), "&");
}

function membersText(members: readonly string[], indent: string): string {
  const singleLineText = `{ ${members.join("; ")} }`;
  if (singleLineText.length <= MAX_INLINE_TYPE_LENGTH && !singleLineText.includes("\n")) {
    return singleLineText;
  }
  return `{\n${members.map((text) => `${indent}  ${text};\n`).join("")}${indent}}`;
}

function pascalCase(text: string): string {
  return text.split(/[^A-Za-z0-9]+/).map((part) => part.charAt(0).toUpperCase() + part.slice(1)).join("");
}

/** Returns a member's name, quoted if necessary. `new` is quoted too: otherwise the method would declare a constructor. */
function memberKey(name: string): string {
  return IDENTIFIER_PATTERN.test(name) && name !== "new" ? name : jsonLine(name);
}

/**
 * Sanitizes a text so that it cannot end a comment or control a terminal. The text is untrusted: any program may have
 * sent it.
 */
function sanitizeComment(text: string): string {
  return sanitize(text.replaceAll("*/", "*∕").replaceAll(/\s+/g, " "));
}
