/**
 * Determines from the schema of a table which fields are dates.
 *
 * @module
 */

import { outputShapeOf } from "../../runtime/codec/native_types.ts";
import { dateUseOf } from "../../runtime/model/schema/date_strings.ts";
import { inputShapeOf } from "../../runtime/model/schema/json_input.ts";
import { type Shape, typesOf, valuesOf } from "../../runtime/model/schema/json_shape.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import type { DateFields } from "../store/query.ts";

/** Returns the functions with which a query finds out which fields of a schema are dates. */
export function dateFieldsOf(
  schema: StandardSchemaV1,
  onInvalidBound: NonNullable<DateFields["onInvalidBound"]>,
): DateFields {
  return {
    mayBeDate: (field) => mayHaveDates(schema, field),
    isDate: (field) => isDateField(schema, field),
    hasDatesWithoutNumbers: (field) => isDateField(schema, field) && !acceptsNumber(schema, field),
    onInvalidBound,
  };
}

function acceptsNumber(schema: StandardSchemaV1, field: string): boolean {
  const row = inputShapeOf(schema);
  const shape = row.field(field) ?? row.others;
  return shape === undefined || shape.isAny || shape.types.has("number") || shape.types.has("integer");
}

/**
 * Whether a field may store a date as text. This is checked because a query with a `Date` would silently find nothing
 * in a field of numbers.
 */
function mayHaveDates(schema: StandardSchemaV1, field: string): boolean {
  const shape = inputShapeOf(schema).field(field);
  return shape === undefined || shape.isAny || shape.types.has("Date") ||
    shape.types.has("string") && shape.members.every(({ format = "date-time" }) => format === "date-time");
}

/** Whether a schema accepts a `Date` as the input of a field, and accepts no strings there except listed literals. */
export function acceptsDate(schema: StandardSchemaV1, field: string): boolean {
  return hasDateShape(inputShapeOf(schema), field);
}

/**
 * Whether a field is a date in the schema's input or in its output. The output counts too, because a codec accepts a
 * string and returns a date.
 */
function isDateField(schema: StandardSchemaV1, field: string): boolean {
  return dateUseOf(schema).hasDates &&
    (acceptsDate(schema, field) || hasDateShape(outputShapeOf(schema), field));
}

function hasDateShape(row: Shape, field: string): boolean {
  const shape = row.field(field) ?? row.others;
  return shape !== undefined && shape.types.has("Date") && !shape.isAny &&
    shape.members.every((member) => valuesOf(member) !== undefined || !typesOf(member).includes("string"));
}
