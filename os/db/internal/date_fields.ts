/**
 * Determines from the schema of a table which fields are dates.
 *
 * @module
 */

import { outputShapeOf } from "../../../runtime/codec/native_types.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { dateUseOf } from "../../../runtime/base/schema/date_strings.ts";
import { inputShapeOf } from "../../../runtime/base/schema/json_input.ts";
import { type Shape, typesOf, valuesOf } from "../../../runtime/base/schema/json_shape.ts";
import type { StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";
import type { StoredValue } from "../../kv/stored_value.ts";
import type { KvEntry } from "../../store/kv.ts";
import { type DateFields, fieldValueOf } from "../../store/search.ts";
import { fieldParsersOf, valibotActionsOf, WHOLE_ROW } from "./field_parsers.ts";

/** Matches the ISO text of a date whose year has a sign, or whose time has an offset from UTC. */
const MISSORTED_DATE = /^(?:[+-]\d{6}-\d\d-\d\d|\d{4}-\d\d-\d\dT[\d:.]+[+-](?!00:?00$)\d\d)/;

const VALIBOT_DATE_ACTIONS = ["iso_date", "iso_date_time", "iso_date_time_second", "iso_timestamp"];

const DAY = "2030-01-01";
const FRACTIONS = Array.from({ length: 9 }, (_, index) => `:00.${"0".repeat(index + 1)}`);
/** The ways to write the beginning of one day. */
const SPELLINGS = [
  DAY,
  ...["", ":00", ...FRACTIONS].flatMap((seconds) =>
    ["Z", "", "+00:00", "-00:00"].map((zone) => `${DAY}T00:00${seconds}${zone}`)
  ),
];

/** Returns the functions with which a query finds out which fields of a schema are dates. */
export function dateFieldsOf(schema: StandardSchemaV1): DateFields {
  return {
    mayBeDate: (field) => mayHaveDates(schema, field),
    isDate: (field) => isDateField(schema, field),
    textSpellingOf: (field) => textSpellingOf(schema, field),
    takesNumbers: (field) => acceptsNumber(schema, field),
  };
}

/**
 * Returns the name of a field whose `Date` would not sort by its time, if the row has one.
 *
 * @param before The entry that an `update` changes. A date that it has already is not reported.
 */
export function missortedDateOf(
  { stored, read }: StoredValue,
  before?: KvEntry,
): string | undefined {
  return Object.entries(Object(stored)).find(([field, value]) =>
    typeof value === "string" && MISSORTED_DATE.test(value) && Object(read)[field] instanceof Date &&
    (before === undefined || fieldValueOf(before, field) !== value)
  )?.[0];
}

/**
 * Returns a sample of the one spelling that a field of dates as texts allows, or `undefined` for any other field.
 *
 * @throws {MuonError} `invalid_argument`, if the field allows several spellings. Stores compare texts, so they would
 *   take one time for several values.
 */
export function textSpellingOf(schema: StandardSchemaV1, field: string): string | undefined {
  const parsers = fieldParsersOf(schema, field).flatMap((path): StandardSchemaV1 | never[] =>
    path.find((step) => step !== WHOLE_ROW) ?? []
  );
  const spellingsOfOptions = parsers.length === 0
    ? [spellingsInShape(inputShapeOf(schema).field(field))]
    : parsers.map(spellingsOfParser);
  if (spellingsOfOptions.includes(undefined)) return undefined;
  const spellings = [...new Set(spellingsOfOptions.flat())];
  if (spellings.length === 0 || isDateField(schema, field)) return undefined;
  if (spellings.length === 1) return spellings[0];
  const message =
    `The field ${field} cannot be indexed or searched, because it takes one time as "${spellings[0]}" ` +
    `and as "${
      spellings[1]
    }". Declare it as a date, or with one spelling, as z.iso.datetime({ precision: 3 }) ` +
    `has. Then convert the stored rows: rewrite(table, (row) => ({ ...row, ${field}: row.${field} && new Date(row.${field}) }))`;
  throw new MuonError("invalid_argument", message, { id: "muon.db" });
}

/** Returns the spellings of a date that a parser takes, or `undefined` if it also takes other texts. */
function spellingsOfParser(parser: StandardSchemaV1): string[] | undefined {
  const actions = parser["~standard"].vendor === "valibot" ? valibotActionsOf(parser) : [];
  if (!actions.some(({ type }) => VALIBOT_DATE_ACTIONS.includes(type))) {
    return spellingsInShape(inputShapeOf(parser));
  }
  return SPELLINGS.filter((text) =>
    actions.every(({ requirement }) => !(requirement instanceof RegExp) || requirement.test(text))
  );
}

function spellingsInShape(shape: Shape | undefined): string[] | undefined {
  if (shape === undefined || shape.isAny) return undefined;
  const texts = shape.members.filter((member) => typesOf(member).includes("string") && !valuesOf(member));
  const spellings = texts.map(({ format, pattern }) => {
    if (format === "date") return [DAY];
    const times = SPELLINGS.filter((text) => text.match(String(pattern ?? "T")));
    // A time without seconds or zone has no format in JSON Schema. Its pattern shows it by refusing the hour 99.
    const isTime = pattern !== undefined &&
      times.some((text) => text !== DAY && !text.replace("T00", "T99").match(String(pattern)));
    return format === "date-time" || isTime ? times : undefined;
  });
  return spellings.includes(undefined) ? undefined : spellings.flat() as string[];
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
