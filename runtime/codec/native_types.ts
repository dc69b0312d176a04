/**
 * Reads bytes, dates and bigints from JSON, where a schema has them.
 *
 * @module
 */

import { inputShapeOf, needsNativeTypes, withNativeTypes } from "../model/schema/json_input.ts";
import { Shape } from "../model/schema/json_shape.ts";
import { type AnySchema, jsonSchema } from "../model/schema/schema.ts";
import { readsWithBigints } from "../util/json.ts";
import { joinMarshals, type Marshal, typeOf } from "./codec.ts";

const outputShapes = new WeakMap<AnySchema, Shape>();

/** Returns a codec for JSON that reads the types which the schema takes (`input`) or returns (`output`). */
export function readingNativeTypes(
  marshal: Marshal,
  schema: AnySchema | undefined,
  side: "input" | "output",
): Marshal {
  if (schema === undefined || typeOf(schema) !== undefined) return marshal;
  const shape = side === "input" ? inputShapeOf(schema) : outputShapeOf(schema);
  if (!needsNativeTypes(shape)) return marshal;
  const decode = (bytes: Uint8Array): unknown => {
    const before = readsWithBigints();
    const value = marshal.decode(bytes);
    return withNativeTypes(shape, value, readsWithBigints() !== before);
  };
  return joinMarshals({ ...marshal, decode }, marshal);
}

/** Returns the shape of what a schema returns. */
export function outputShapeOf(schema: AnySchema): Shape {
  if (!outputShapes.has(schema)) {
    const json = jsonSchema(schema, "output").schema;
    // A caller does not run the schema of an output, so nothing coerces there.
    const text = JSON.stringify(json, (key, value) => key === "x-coerce" ? undefined : value);
    outputShapes.set(schema, Shape.of(JSON.parse(text)));
  }
  return outputShapes.get(schema)!;
}
