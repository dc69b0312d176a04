/**
 * Finds out which keys a schema declares, at each position of its input.
 *
 * @module
 */

import { type Schema, Shape } from "./json_shape.ts";
import { type AnySchema, jsonSchema } from "./schema.ts";
import { isZod } from "./zod_parts.ts";

/** A schema of valibot, or the definition of a schema of zod 4. The two differ only in the names of their members. */
type Definition = Readonly<Record<string, unknown>>;

/** The types of zod and valibot that accept no object with keys. */
const SCALAR_TYPES: ReadonlySet<unknown> = new Set(
  "string number boolean bigint date null undefined void nan never template_literal".split(" "),
);

const descriptionCache = new WeakMap<AnySchema, Schema>();

/**
 * Returns a shape that has the keys of a schema's input, but not the types of its scalars. Returns `undefined` if the
 * schema's library does not describe its schemas.
 */
export function declaredShapeOf(schema: AnySchema): Shape | undefined {
  const description = describe(schema);
  return description === undefined ? undefined : Shape.of(description);
}

function describe(schema: AnySchema): Schema | undefined {
  let description = descriptionCache.get(schema);
  if (description !== undefined) return description;
  const standard = schema["~standard"];
  // Read the definitions of zod and valibot. Their JSON Schema is optional, lacks maps and sets, and describes the
  // result of a `preprocess` as its input.
  if (isZod(schema)) {
    const { def, innerType, values } = schema._zod;
    description = describeDefinition({ innerType, ...def, values });
  } else if (standard.vendor === "valibot") description = describeDefinition(Object(schema));
  else if (standard.jsonSchema === undefined) return undefined;
  else {
    // With this option, arktype describes a `Date` as any value, instead of failing for the whole schema.
    const options = standard.vendor === "arktype" ? { fallback: ({ base }: Definition) => base } : undefined;
    description = jsonSchema(schema, "input", options).schema;
  }
  descriptionCache.set(schema, description);
  return description;
}

/** Describes one schema. Its parts are described only when they are read, because a schema may contain itself. */
function describeDefinition(definition: Definition): Schema {
  const { type, shape, entries, catchall, rest, items, options, left, right } = definition;
  const partOf = (part: unknown): Schema | undefined => part ? describe(part as AnySchema) ?? {} : undefined;
  const partsOf = (parts: unknown): unknown[] => (parts as unknown[]).map(partOf);
  const elementOf = (): unknown =>
    partOf(definition.element ?? definition.item ?? definition.valueType ?? definition.value);
  const withPart = (known: Schema, name: string, get: () => unknown): Schema =>
    Object.defineProperty(known, name, { get });
  switch (type) {
    case "object":
    case "object_with_rest":
    case "loose_object":
    case "strict_object": {
      let properties: Schema | undefined;
      // A strict object keeps further keys, so that the schema can refuse them.
      const additionalProperties = partOf(catchall ?? rest) ?? type !== "object";
      return withPart(
        { type: "object", additionalProperties },
        "properties",
        () =>
          properties ??= Object.fromEntries(
            Object.entries(Object(shape ?? entries)).map(([key, field]) => [key, partOf(field)]),
          ),
      );
    }
    case "record":
    case "map":
      return { type: "object", additionalProperties: elementOf() };
    case "array":
    case "set":
      return { type: "array", items: elementOf() };
    case "tuple":
    case "tuple_with_rest":
    case "loose_tuple":
    case "strict_tuple":
      return { type: "array", prefixItems: partsOf(items), items: partOf(rest) };
    case "union":
    case "variant":
    case "intersect":
    case "intersection":
      return { anyOf: partsOf(options ?? [left, right]) };
    case "literal":
    case "enum":
    case "picklist":
      return { enum: [...(definition.values ?? options ?? [definition.literal]) as Iterable<unknown>] };
    case "lazy": {
      // valibot passes the value to the getter, which may choose a schema by it.
      const getter = definition.getter as () => unknown;
      let members: unknown[] | undefined;
      return getter.length > 0
        ? {}
        : withPart({}, "anyOf", () => members ??= partsOf([definition.innerType ?? getter()]));
    }
  }
  if (SCALAR_TYPES.has(type)) return { type: "string" };
  const inner = definition.innerType ?? definition.wrapped ?? definition.in;
  return inner === undefined ? {} : { anyOf: [partOf(inner)] };
}
