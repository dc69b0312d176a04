/**
 * Checks whether an output has what a caller's type promises. The caller cannot run the output's schema, because the
 * server has already applied its transforms and defaults.
 *
 * @module
 */

import { isObject } from "../../base/model/record/record.ts";
import { type Shape, typesOf } from "../../base/schema/json_shape.ts";

/** The types of a schema that a value may stand for, by its `typeof`. In JSON, dates, bytes and bigints have no own type. */
const SCHEMA_TYPES: Readonly<Record<string, readonly string[]>> = {
  string: ["string", "Date", "Uint8Array", "bigint"],
  number: ["number", "integer", "bigint"],
  bigint: ["number", "integer", "bigint"],
  boolean: ["boolean"],
};

/**
 * Returns the first part of a value that does not fit a shape, in words, or `undefined` if all parts fit. Bounds, patterns,
 * further fields and new values of an enum are ignored.
 *
 * @param path The name of the value in the result.
 */
export function misfitOf(wholeShape: Shape, value: unknown, path: string): string | undefined {
  if (wholeShape.isAny || value === undefined) return undefined;
  const shape = wholeShape.narrowed(value);
  const types = schemaTypesOf(value);
  const members = shape.members.filter((member) => typesOf(member).some((type) => types.includes(type)));
  if (members.length === 0) return types.length === 0 ? undefined : `${path} has another type`;
  if (value === null || typeof value !== "object") return undefined;
  if (isObject(value)) {
    const missingNames = members.map(({ required }) =>
      Array.isArray(required)
        ? required.find((name) => value[name] === undefined && !shape.field(name)?.isAny)
        : undefined
    );
    if (!missingNames.includes(undefined)) return `${path}.${missingNames[0]} is missing`;
  }
  for (const [key, part] of Object.entries(value)) {
    const partShape = Array.isArray(value) ? shape.item(Number(key)) : shape.field(key) ?? shape.others;
    const misfit = partShape && misfitOf(partShape, part, `${path}.${key}`);
    if (misfit !== undefined) return misfit;
  }
  return undefined;
}

/** Returns no type for an instance, such as a date or a map, which is then not checked. */
function schemaTypesOf(value: unknown): readonly string[] {
  if (value === null) return ["null"];
  if (Array.isArray(value)) return ["array"];
  if (typeof value !== "object") return SCHEMA_TYPES[typeof value] ?? [];
  return Object.prototype.toString.call(value) === "[object Object]" ? ["object"] : [];
}
