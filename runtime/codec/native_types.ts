/**
 * Reads bytes, dates and bigints from JSON, where a schema has them.
 *
 * @module
 */

import { needsNativeTypes, withNativeTypes } from "../model/schema/json_input.ts";
import { Shape } from "../model/schema/json_shape.ts";
import { type AnySchema, jsonSchema } from "../model/schema/schema.ts";
import { readsWithBigints } from "../util/json.ts";
import { joinMarshals, type Marshal, typeOf } from "./codec.ts";

const shapes = { input: new WeakMap<AnySchema, Shape>(), output: new WeakMap<AnySchema, Shape>() };

/** Returns a codec for JSON that reads the types which the schema takes (`input`) or returns (`output`). */
export function readingNativeTypes(
  marshal: Marshal,
  schema: AnySchema | undefined,
  side: "input" | "output",
): Marshal {
  if (schema === undefined || typeOf(schema) !== undefined) return marshal;
  const shape = shapes[side].get(schema) ?? shapeOf(schema, side);
  shapes[side].set(schema, shape);
  if (!needsNativeTypes(shape)) return marshal;
  const decode = (bytes: Uint8Array): unknown => {
    const before = readsWithBigints();
    const value = marshal.decode(bytes);
    return withNativeTypes(shape, value, readsWithBigints() !== before);
  };
  return joinMarshals({ ...marshal, decode }, marshal);
}

function shapeOf(schema: AnySchema, side: "input" | "output"): Shape {
  const json = jsonSchema(schema, side).schema;
  if (side === "input") return Shape.of(json);
  // A caller does not run the schema of an output, so nothing coerces there.
  return Shape.of(JSON.parse(JSON.stringify(json, (key, value) => key === "x-coerce" ? undefined : value)));
}
