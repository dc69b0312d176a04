/**
 * Describes the sets and maps of a zod schema, for tools in which a person types an input as JSON.
 *
 * @module
 */

import { type AnySchema, jsonSchema, LENIENT } from "../schema.ts";
import { markingChecks } from "./text_checks.ts";

type Json = Record<string, unknown>;

interface ZodDefinition {
  readonly type: string;
  readonly keyType?: AnySchema;
  readonly valueType?: AnySchema;
}

/**
 * Returns the JSON Schema of an input, in which a set is a list, and a map is an object or a list of pairs. Both have
 * the annotation `x-type`. Returns `undefined` if the input has neither.
 */
export function schemaWithCollections(input: AnySchema | undefined): Json | undefined {
  if (input?.["~standard"].vendor !== "zod") return undefined;
  let hasCollections = false;
  const convert = (schema: AnySchema | undefined, around: readonly ZodDefinition[]): Json => {
    const override: typeof LENIENT.override = (context) => {
      LENIENT.override(context);
      const definition: ZodDefinition = context.zodSchema._zod.def;
      const { type, keyType, valueType } = definition;
      if (type !== "set" && type !== "map" || around.includes(definition)) return;
      hasCollections = true;
      const [key, value] = [keyType, valueType].map((part) =>
        embedded(convert(part, [...around, definition]))
      );
      Object.assign(
        context.jsonSchema,
        type === "set" ? { "x-type": "Set", type: "array", items: value } : {
          "x-type": "Map",
          type: ["object", "array"],
          additionalProperties: value,
          items: { type: "array", prefixItems: [key, value] },
        },
      );
    };
    return jsonSchema(schema, "input", markingChecks("zod", { ...LENIENT, override })).schema;
  };
  const converted = convert(input, []);
  return hasCollections ? converted : undefined;
}

/** A part with references becomes any value, because they would point into the schema around the part. */
function embedded({ $schema: _, ...part }: Json): Json {
  return JSON.stringify(part).includes('"$ref"') ? {} : part;
}
