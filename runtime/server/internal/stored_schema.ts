/**
 * The JSON Schema of stored events and values, for `muon check`.
 *
 * @module
 */

import { type AnySchema, jsonSchema, LENIENT } from "../../base/schema/schema.ts";

/** The parts of zod's definition of a schema that are read here. */
interface ZodDefinition {
  readonly type: string;
  readonly coerce?: boolean;
  readonly in?: { readonly _zod: { readonly def: ZodDefinition } };
  readonly out?: ZodDefinition["in"];
}

const ANNOTATING_OPTIONS: typeof LENIENT = {
  ...LENIENT,
  override(context) {
    LENIENT.override(context);
    const acceptanceDifference = acceptanceDifferenceOf(context.zodSchema._zod.def);
    if (acceptanceDifference !== undefined) context.jsonSchema["x-accepts"] = acceptanceDifference;
  },
};

/**
 * Returns the JSON Schema of what a schema accepts. With zod, a part that may accept `more` or `less` than JSON Schema
 * shows has that word as its annotation `x-accepts`.
 */
export function storedSchema(schema: AnySchema | undefined): Record<string, unknown> {
  return jsonSchema(schema, "input", schema?.["~standard"].vendor === "zod" ? ANNOTATING_OPTIONS : undefined)
    .schema;
}

/**
 * Returns whether a zod part may accept more or less than its JSON Schema shows. In zod, `preprocess` is a pipe that
 * begins with a transform, and `transform` is a pipe that ends with a transform.
 */
function acceptanceDifferenceOf(
  { type, coerce, in: first, out: last }: ZodDefinition,
): "more" | "less" | undefined {
  if (coerce || type === "catch" || first?._zod.def.type === "transform") return "more";
  return type === "pipe" && last?._zod.def.type !== "transform" ? "less" : undefined;
}
