/**
 * Determines from the schema of a table which fields are dates.
 *
 * @module
 */

import { outputShapeOf } from "../../../runtime/codec/native_types.ts";
import { dateUseOf } from "../../../runtime/base/schema/date_strings.ts";
import { inputShapeOf } from "../../../runtime/base/schema/json_input.ts";
import { type Shape, typesOf, valuesOf } from "../../../runtime/base/schema/json_shape.ts";
import type { StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";
import type { StoredValue } from "../../kv/stored_value.ts";
import type { KvEntry } from "../../store/kv.ts";
import { type DateFields, fieldValueOf } from "../../store/search.ts";
import { directParserOf, isValibotDateText } from "./field_parsers.ts";

/** Matches the ISO text of a date whose year has a sign, or whose time has an offset from UTC. */
const MISSORTED_DATE = /^(?:[+-]\d{6}-\d\d-\d\d|\d{4}-\d\d-\d\dT[\d:.]+[+-](?!00:?00$)\d\d)/;

/** Returns the functions with which a query finds out which fields of a schema are dates. */
export function dateFieldsOf(schema: StandardSchemaV1): DateFields {
  return {
    mayBeDate: (field) => mayHaveDates(schema, field),
    isDate: (field) => isDateField(schema, field),
    isDateText: (field) => isDateText(schema, field) && !isDateField(schema, field),
    takesNumbers: (field) => acceptsNumber(schema, field),
  };
}

/**
 * Returns the name of a field whose date would not sort by its time, if the row has one.
 *
 * @param before The entry that an `update` changes. A date that it has already is not reported.
 */
export function missortedDateOf(
  schema: StandardSchemaV1,
  { stored, read }: StoredValue,
  before?: KvEntry,
): string | undefined {
  return Object.entries(Object(stored)).find(([field, value]) =>
    typeof value === "string" && MISSORTED_DATE.test(value) &&
    (Object(read)[field] instanceof Date || isDateText(schema, field)) &&
    (before === undefined || fieldValueOf(before, field) !== value)
  )?.[0];
}

/** Whether all texts of a field are ISO dates, with or without a time. */
export function isDateText(schema: StandardSchemaV1, field: string): boolean {
  const parser = directParserOf(schema, field);
  if (parser?.["~standard"].vendor === "valibot" && isValibotDateText(parser)) return true;
  const shape = inputShapeOf(schema).field(field);
  const texts = shape?.members.filter((member) => typesOf(member).includes("string") && !valuesOf(member)) ??
    [];
  return texts.length > 0 && !shape!.isAny &&
    texts.every(({ format }) => format === "date-time" || format === "date");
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
