/**
 * Restores bytes, dates and bigints when JSON is decoded, at the positions where a schema has these types.
 *
 * @module
 */

import { inputShapeOf, needsNativeTypes, withNativeTypes } from "../base/schema/json_input.ts";
import { Shape } from "../base/schema/json_shape.ts";
import { type AnySchema, jsonSchema } from "../base/schema/schema.ts";
import { readsWithBigints } from "../base/util/json.ts";
import { joinMarshals, type Marshal, typeOf } from "./codec.ts";

const outputShapes = new WeakMap<AnySchema, Shape>();

/**
 * Wraps a JSON codec so that it restores the bytes, dates and bigints that the schema takes (`input`) or returns
 * (`output`).
 */
export function readingNativeTypes(
  marshal: Marshal,
  schema: AnySchema | undefined,
  side: "input" | "output",
): Marshal {
  if (schema === undefined || typeOf(schema) !== undefined) return marshal;
  const shape = side === "input" ? inputShapeOf(schema) : outputShapeOf(schema);
  if (!needsNativeTypes(shape)) return marshal;
  const decode = (bytes: Uint8Array): unknown => {
    const bigintReadsBefore = readsWithBigints();
    const value = marshal.decode(bytes);
    return withNativeTypes(shape, value, readsWithBigints() !== bigintReadsBefore);
  };
  return joinMarshals({ ...marshal, decode }, marshal);
}

/** Returns the shape of what a schema returns. */
export function outputShapeOf(schema: AnySchema): Shape {
  if (!outputShapes.has(schema)) {
    const json = jsonSchema(schema, "output").schema;
    // Remove the `x-coerce` marks: a caller does not run the schema of an output, so nothing is coerced there.
    const text = JSON.stringify(json, (key, value) => key === "x-coerce" ? undefined : value);
    outputShapes.set(schema, Shape.of(JSON.parse(text)));
  }
  return outputShapes.get(schema)!;
}
