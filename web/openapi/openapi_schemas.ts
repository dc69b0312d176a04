/**
 * The named schemas of an OpenAPI document.
 *
 * @module
 */

import { choicesOf, isObject, jsonForm, mapSchema, type Schema, targetOf } from "./json_schema.ts";

/** Whose schema it is. */
export interface SchemaOwner {
  /** Name of the service. */
  readonly service: string;
  /** Name of the method. */
  readonly member: string;
  /** Which side of it. */
  readonly side: "input" | "output";
}

const ERROR: Schema = {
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

/** Collects the schemas that others refer to. One that several methods use is there once. */
export class Components {
  readonly #schemas = new Map<string, unknown>([["Error", ERROR]]);
  /** Names by content. */
  readonly #names = new Map<string, string>();

  /** The schemas by name. */
  get schemas(): Schema {
    return Object.fromEntries(this.#schemas);
  }

  /** Returns a method's schema as a part of the document, to whose `schemas` its references lead. */
  add(original: Schema, owner: SchemaOwner): Schema {
    const root = owner.side === "input" ? jsonForm(original) : opened(jsonForm(original));
    const { $defs: _, ...top } = root;
    const target = (reference: string) => reference === "#" ? top : targetOf(reference, root) ?? {};
    const moved = (schema: unknown): unknown =>
      !isObject(schema) ? schema : mapSchema(schema, (part) => {
        // Generators know base64 by this format.
        if (part.contentEncoding === "base64") return { format: "byte", ...part };
        if (typeof part.$ref !== "string") return part;
        if (isAnyJson(target(part.$ref), part.$ref)) return {};
        const content = contentOf(part.$ref, target);
        let name = this.#names.get(content);
        if (name === undefined) {
          name = this.#freeName(part.$ref, owner);
          this.#names.set(content, name);
          // Taken first, as the schema may refer to itself.
          this.#schemas.set(name, {}).set(name, moved(target(part.$ref)));
        }
        return { ...part, $ref: `#/components/schemas/${name}` };
      });
    return isAnyJson(top, "#") ? {} : moved(top) as Schema;
  }

  #freeName(reference: string, { service, member, side }: SchemaOwner): string {
    const own = /^#\/\$defs\/(?!__schema)([^/]+)$/.exec(reference)?.[1];
    const wanted = own === undefined
      ? [`${service}.${member}.${side}`]
      : [own, ...side === "input" ? [`${own}Input`] : [], `${service}.${own}`];
    const names = wanted.map((name) => name.replaceAll(/~[01]|[^\w.-]/g, "_"));
    let name = names.find((name) => !this.#schemas.has(name));
    for (let n = 2; name === undefined || this.#schemas.has(name); n++) name = `${names.at(-1)}${n}`;
    return name;
  }
}

/**
 * Allows fields that an output does not have today, so that a client survives an added one. zod forbids them, also in
 * each part of an intersection, which no value then fits.
 */
function opened(schema: Schema): Schema {
  return mapSchema(schema, ({ additionalProperties, oneOf, ...rest }) => ({
    ...rest,
    ...additionalProperties === undefined || additionalProperties === false ? {} : { additionalProperties },
    // A value may now fit several members.
    ...oneOf === undefined ? {} : { [hasTag(oneOf) || "anyOf" in rest ? "oneOf" : "anyOf"]: oneOf },
  }));
}

/** Whether the members of a union tell themselves apart by a constant. Named ones are taken to do so. */
function hasTag(choices: unknown): boolean {
  return Array.isArray(choices) &&
    choices.every(({ $ref, properties = {} }) =>
      $ref || Object.values(properties).some((one) => "const" in Object(one))
    );
}

/** Whether a schema spells out "any JSON value" by referring to itself. TypeScript refuses the type that is generated for it. */
function isAnyJson(schema: unknown, $ref: string): boolean {
  const choices = new Set(choicesOf(Object(schema))?.map((choice) => JSON.stringify(choice)));
  return [
    ...["string", "number", "boolean", "null"].map((type) => ({ type })),
    { type: "array", items: { $ref } },
    { type: "object", propertyNames: { type: "string" }, additionalProperties: { $ref } },
  ].every((member) => choices.has(JSON.stringify(member)));
}

/** Returns a text that is equal for two references if they and all that they lead to are. */
function contentOf(reference: string, target: (reference: string) => unknown): string {
  const all = new Set([reference]);
  for (const one of all) {
    mapSchema(Object(target(one)), (part) => {
      if (typeof part.$ref === "string") all.add(part.$ref);
      return part;
    });
  }
  return JSON.stringify(Array.from(all, (one) => [one, target(one)]));
}
