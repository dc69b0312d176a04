/**
 * Tells from the schema of a table which fields are dates.
 *
 * @module
 */

import { outputShapeOf } from "../../runtime/codec/native_types.ts";
import { dateUseOf } from "../../runtime/model/schema/date_places.ts";
import { inputShapeOf } from "../../runtime/model/schema/json_input.ts";
import { type Shape, typesOf, valuesOf } from "../../runtime/model/schema/json_shape.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import type { DateFields } from "../store/query.ts";

/** Returns what a query needs to know of the dates in a schema. */
export function dateFieldsOf(
  schema: StandardSchemaV1,
  onInvalidBound: NonNullable<DateFields["onInvalidBound"]>,
): DateFields {
  return {
    mayBeDate: (field) => mayHaveDates(schema, field),
    isDate: (field) => isDateField(schema, field),
    hasDatesWithoutNumbers: (field) => isDateField(schema, field) && !takesNumber(schema, field),
    onInvalidBound,
  };
}

function takesNumber(schema: StandardSchemaV1, field: string): boolean {
  const row = inputShapeOf(schema);
  const shape = row.field(field) ?? row.others;
  return shape === undefined || shape.isAny || shape.types.has("number") || shape.types.has("integer");
}

/** Whether a field may store the text of a date. A query with a `Date` would silently find nothing among numbers. */
function mayHaveDates(schema: StandardSchemaV1, field: string): boolean {
  const shape = inputShapeOf(schema).field(field);
  return shape === undefined || shape.isAny || shape.types.has("Date") ||
    shape.types.has("string") && shape.members.every(({ format = "date-time" }) => format === "date-time");
}

/** Whether a schema takes a date in a field, and no text except listed ones. */
export function takesDate(schema: StandardSchemaV1, field: string): boolean {
  return isDate(inputShapeOf(schema), field);
}

/** A codec takes a text and returns a date. */
function isDateField(schema: StandardSchemaV1, field: string): boolean {
  return dateUseOf(schema).hasDates && (takesDate(schema, field) || isDate(outputShapeOf(schema), field));
}

function isDate(row: Shape, field: string): boolean {
  const shape = row.field(field) ?? row.others;
  return shape !== undefined && shape.types.has("Date") && !shape.isAny &&
    shape.members.every((one) => valuesOf(one) !== undefined || !typesOf(one).includes("string"));
}
