/**
 * The named schemas of an OpenAPI document.
 *
 * @module
 */

import { refTargetOf } from "../../../runtime/base/schema/references.ts";
import { isObject, mapSchema, type Schema, toJsonRepresentation, unionMembersOf } from "../json_schema.ts";

/** The method to which a schema belongs. */
export interface SchemaOwner {
  /** Name of the service. */
  readonly service: string;
  /** Name of the method. */
  readonly member: string;
  /** Whether the schema describes the method's input or its output. */
  readonly side: "input" | "output";
}

const ERROR_SCHEMA: Schema = {
  type: "object",
  required: ["id", "code", "detail", "status"],
  properties: {
    id: { type: "string", description: "Who reported the error" },
    code: { type: "integer" },
    detail: { type: "string", description: "What went wrong" },
    status: { type: "string" },
    details: { type: "array", items: { type: "object", additionalProperties: {} } },
  },
};

/** Collects the named schemas that other schemas refer to. A schema that several methods use is stored only once. */
export class OpenApiComponents {
  readonly #schemasByName = new Map<string, unknown>([["Error", ERROR_SCHEMA]]);
  /** Maps the content of a schema to its name. */
  readonly #namesByContent = new Map<string, string>();

  /** The schemas by name. */
  get schemas(): Schema {
    return Object.fromEntries(this.#schemasByName);
  }

  /** Adds the definitions of a method's schema to `schemas`, and returns the schema with its references pointing there. */
  add(original: Schema, owner: SchemaOwner): Schema {
    const root = owner.side === "input"
      ? toJsonRepresentation(original)
      : allowAdditionalFields(toJsonRepresentation(original));
    const { $defs: _, ...top } = root;
    const resolveReference = (reference: string) =>
      reference === "#" ? top : refTargetOf(reference, root) ?? {};
    const relocateRefs = (schema: unknown): unknown =>
      !isObject(schema) ? schema : mapSchema(schema, (part) => {
        // Add `format: "byte"`, by which code generators recognize base64.
        if (part.contentEncoding === "base64") return { format: "byte", ...part };
        if (typeof part.$ref !== "string") return part;
        if (isAnyJson(resolveReference(part.$ref), part.$ref)) return {};
        const contentKey = contentKeyOf(part.$ref, resolveReference);
        let name = this.#namesByContent.get(contentKey);
        if (name === undefined) {
          name = this.#freeName(part.$ref, owner);
          this.#namesByContent.set(contentKey, name);
          // Reserve the name before converting the schema, because the schema may refer to itself.
          this.#schemasByName.set(name, {}).set(name, relocateRefs(resolveReference(part.$ref)));
        }
        return { ...part, $ref: `#/components/schemas/${name}` };
      });
    return isAnyJson(top, "#") ? {} : relocateRefs(top) as Schema;
  }

  #freeName(reference: string, { service, member, side }: SchemaOwner): string {
    const definitionName = /^#\/\$defs\/(?!__schema)([^/]+)$/.exec(reference)?.[1];
    const candidates = definitionName === undefined ? [`${service}.${member}.${side}`] : [
      definitionName,
      ...side === "input" ? [`${definitionName}Input`] : [],
      `${service}.${definitionName}`,
    ];
    const names = candidates.map((name) => name.replaceAll(/~[01]|[^\w.-]/g, "_"));
    let name = names.find((name) => !this.#schemasByName.has(name));
    for (let n = 2; name === undefined || this.#schemasByName.has(name); n++) name = `${names.at(-1)}${n}`;
    return name;
  }
}

/**
 * Makes the objects of an output allow additional fields, so that a client keeps working when a field is added. zod
 * forbids additional fields, even in each part of an intersection, so that no value would fit the intersection.
 */
function allowAdditionalFields(schema: Schema): Schema {
  return mapSchema(schema, ({ additionalProperties, oneOf, ...rest }) => ({
    ...rest,
    ...additionalProperties === undefined || additionalProperties === false ? {} : { additionalProperties },
    // Turn a `oneOf` without a discriminator into `anyOf`, because with additional fields a value may fit several
    // members.
    ...oneOf === undefined ? {} : { [hasDiscriminator(oneOf) || "anyOf" in rest ? "oneOf" : "anyOf"]: oneOf },
  }));
}

/**
 * Whether each member of a union has a constant that distinguishes it. A member that is a reference is assumed to have
 * such a constant.
 */
function hasDiscriminator(choices: unknown): boolean {
  return Array.isArray(choices) &&
    choices.every(({ $ref, properties = {} }) =>
      $ref || Object.values(properties).some((field) => "const" in Object(field))
    );
}

/**
 * Whether a schema spells out "any JSON value" by referring to itself. Such a schema must be replaced, because
 * TypeScript refuses the type that is generated for it.
 */
function isAnyJson(schema: unknown, $ref: string): boolean {
  const serializedMembers = new Set(unionMembersOf(Object(schema))?.map((choice) => JSON.stringify(choice)));
  return [
    ...["string", "number", "boolean", "null"].map((type) => ({ type })),
    { type: "array", items: { $ref } },
    { type: "object", propertyNames: { type: "string" }, additionalProperties: { $ref } },
  ].every((member) => serializedMembers.has(JSON.stringify(member)));
}

/** Returns a key that is equal for two references if they, and all schemas that they lead to, are equal. */
function contentKeyOf(reference: string, target: (reference: string) => unknown): string {
  const reachableReferences = new Set([reference]);
  for (const visitedReference of reachableReferences) {
    mapSchema(Object(target(visitedReference)), (part) => {
      if (typeof part.$ref === "string") reachableReferences.add(part.$ref);
      return part;
    });
  }
  return JSON.stringify(
    Array.from(reachableReferences, (visitedReference) => [visitedReference, target(visitedReference)]),
  );
}
