/**
 * Decides what a table stores and searches for if its schema transforms values. Indexes see the stored JSON, while
 * programs see the schema's output, so the two must agree as far as possible. A query runs only the parsers of a
 * field, and never the schema of a row, for which it would have to invent the other fields.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { inputShapeOf } from "../../../runtime/base/schema/json_input.ts";
import { parseStored } from "../../../runtime/base/schema/converted_json.ts";
import type { StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";
import { toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { sha256 } from "../../../runtime/base/util/sha256.ts";
import { isProtobufMessage } from "../../kv/message_values.ts";
import { comparisonTextOf, foldText, type StoredValue } from "../../kv/stored_value.ts";
import type { DbCondition, DbValue } from "../../store/db.ts";
import { MAX_INDEXED_BYTES } from "../../store/sql.ts";
import { asStoredTime, DIGEST_SUFFIX, isSearchableText, toDbValue } from "../../store/search.ts";
import { isFieldName } from "../../store/names.ts";
import { acceptsDate, dateFieldsOf } from "./date_fields.ts";
import { type FieldParsers, fieldParsersOf, WHOLE_ROW } from "./field_parsers.ts";

type Fields = Readonly<Record<string, unknown>>;

/** The schema of a table, and its unique fields. */
interface TableSchema {
  readonly schema: StandardSchemaV1;
  readonly unique?: readonly string[];
}

/** Returns the name of the digest field, which enforces uniqueness for a field whose parsed value cannot be stored. */
export function digestFieldOf(field: string): string {
  return field + DIGEST_SUFFIX;
}

/** Whether a field's stored value equals its parsed value, in the way that an index compares values. */
export function isStoredAsParsed({ stored, read }: StoredValue, field: string): boolean {
  return comparisonTextOf(Object(stored)[field] ?? null) === comparisonTextOf(Object(read)[field] ?? null);
}

/**
 * Adjusts a row that would be stored as the schema's input, so that indexes see its parsed values. Each default, each
 * date and each unique field is stored with its parsed value. If that value is not a valid input, a unique field gets a digest
 * field instead. A change is made only if the row still parses to the same result.
 */
export async function withIndexableValues(
  row: StoredValue,
  { schema, unique = [] }: TableSchema,
): Promise<StoredValue> {
  if (typeof row.stored !== "object" || row.stored === null || Array.isArray(row.stored)) return row;
  const parsedRow: Fields = Object(row.read);
  const isDate = (field: string): boolean => parsedRow[field] instanceof Date && acceptsDate(schema, field);
  // Never store `$typeName`: it would suggest that a stored protobuf message has all its fields.
  const defaultedFields = Object.keys(parsedRow).filter((field) =>
    field !== "$typeName" && !(field in Object(row.stored)) && (fitsIndex(parsedRow[field]) || isDate(field))
  );
  const dateFields = Object.keys(parsedRow).filter((field) =>
    typeof Object(row.stored)[field] === "string" && isDate(field)
  );
  const changedFields = [...new Set([...defaultedFields, ...dateFields, ...unique])].filter((field) =>
    !isStoredAsParsed(row, field)
  );
  if (changedFields.length === 0) return row;
  const reparsedRow: Fields = Object(await tryParseWith(schema, JSON.parse(row.json)));
  let bestRow = row;
  const trySetField = async (field: string, value: unknown): Promise<boolean> => {
    const json = JSON.stringify({ ...bestRow.stored as Fields, [field]: value });
    const result = await tryParseWith(schema, JSON.parse(json));
    if (result === undefined) return false;
    // Ignore any other field that differs on each parse, such as a random default: it says nothing about this change.
    const isSame = [...Object.keys(parsedRow), ...Object.keys(Object(result)), ...unique, field].every((
      name,
    ) =>
      comparisonTextOf(Object(result)[name]) === comparisonTextOf(parsedRow[name]) ||
      name !== field && comparisonTextOf(reparsedRow[name]) !== comparisonTextOf(parsedRow[name])
    );
    if (isSame) bestRow = { ...row, json, stored: JSON.parse(json) };
    return isSame;
  };
  for (const field of changedFields) {
    const value = parsedRow[field];
    if (
      (value === undefined || fitsIndex(value) || defaultedFields.includes(field) ||
        dateFields.includes(field)) &&
      await trySetField(field, value)
    ) {
      continue;
    }
    if (!unique.includes(field) || (value ?? null) === null || !isFieldName(digestFieldOf(field))) continue;
    // Add no digest for an omitted 64-bit field of a protobuf message. Any number of rows may omit such a field,
    // because stored rows do.
    if (isProtobufMessage(parsedRow) && typeof value === "bigint" && !(field in Object(row.stored))) continue;
    await trySetField(digestFieldOf(field), toHex(sha256(utf8(comparisonTextOf(value)))));
  }
  return bestRow;
}

/** Returns those of the values that rows have stored in a unique field. */
export type StoredValuesReader = (field: string, values: readonly DbValue[]) => Promise<Set<DbValue>>;

/**
 * Extends the values in equality conditions with their normal forms. The given values stay, because rows may have been
 * stored as they were passed, or with another schema. A list may therefore grow beyond the limit for programs.
 *
 * @throws {MuonError} `invalid_argument`, if a unique field may have stored a value in a form that is not searched for.
 */
export async function withParsedValues(
  { schema, unique = [] }: TableSchema,
  where: readonly DbCondition[],
  storedAmong: StoredValuesReader,
): Promise<readonly DbCondition[]> {
  return await Promise.all(where.map(async (condition) => {
    const { field } = condition;
    const [paths, isUnique] = [fieldParsersOf(schema, field), unique.includes(field)];
    if (!("in" in condition)) return await withParsedBounds(condition, paths);
    const formsOfValues = await Promise.all(condition.in.map(async (given) => {
      if (await isReadAsDate(given, paths)) return [given, asStoredTime(given as string)];
      const [form = given, ...otherForms] = await storedFormsOf(given, paths);
      // Search for no other result, such as a fallback or that of one option of a union. It would find foreign rows.
      if (otherForms.length === 0 && isRespelling(given, form)) return [given, form];
      if (isUnique) throw otherFormError(field);
      return [given];
    }));
    if (isUnique && paths.flat().includes(WHOLE_ROW)) {
      await refuseOtherSpellings(field, formsOfValues, storedAmong);
    }
    return { field, in: [...new Set(formsOfValues.flat())] };
  }));
}

/** Gives the bounds of a range the stored spelling, if a transform of the field makes dates of them. */
async function withParsedBounds<Range extends DbCondition>(
  range: Range,
  paths: readonly FieldParsers[],
): Promise<Range> {
  const { field, from, to } = range as DbCondition & { readonly from?: DbValue; readonly to?: DbValue };
  return {
    ...range,
    ...await isReadAsDate(from, paths) && { from: asStoredTime(from as string) },
    ...await isReadAsDate(to, paths) && { to: asStoredTime(to as string, `where.${field}`) },
  };
}

/** Whether a value is a text of which the field's own parser makes a `Date`. Only its result shows that of a transform. */
async function isReadAsDate(value: DbValue | undefined, paths: readonly FieldParsers[]): Promise<boolean> {
  const parser = paths.length === 1 ? paths[0]!.find((step) => step !== WHOLE_ROW) : undefined;
  return typeof value === "string" && /^\d{4}(?:-|$)/.test(value) && parser !== undefined &&
    await tryParseWith(parser, value) instanceof Date;
}

/**
 * Throws if no row has a value, but one has it in another case or spacing. A function of the whole row may have turned
 * the one into the other, or may keep them apart, as it must for a token.
 */
async function refuseOtherSpellings(
  field: string,
  formsOfValues: readonly DbValue[][],
  storedAmong: StoredValuesReader,
): Promise<void> {
  const stored = await storedAmong(field, [...new Set(formsOfValues.flat().flatMap(spellingsOf))]);
  const isAnyStored = (values: readonly DbValue[]): boolean => values.some((value) => stored.has(value));
  if (formsOfValues.some((forms) => !isAnyStored(forms) && isAnyStored(forms.flatMap(spellingsOf)))) {
    throw otherFormError(field);
  }
}

/**
 * Throws if a function of the whole row has changed a unique value in more than its case or spacing. A search for the
 * given value would miss the row, and could not notice that.
 *
 * @param given The row as it was passed.
 */
export async function refuseChangedUniqueValues(
  { schema, unique = [] }: TableSchema,
  given: Fields,
  { stored }: StoredValue,
): Promise<void> {
  for (const field of unique) {
    const [givenValue, storedValue] = [toDbValue(given[field]), toDbValue(Object(stored)[field])];
    if (givenValue === null || storedValue === null || isRespelling(givenValue, storedValue)) continue;
    const paths = fieldParsersOf(schema, field);
    // A field that the schema does not take is derived from other fields, so nobody searches for the given value.
    const row = inputShapeOf(schema);
    const isDerived = row.fields.size > 0 && !row.fields.has(field) && row.others === undefined;
    if (isDerived || !paths.flat().includes(WHOLE_ROW) || dateFieldsOf(schema).isDate(field)) continue;
    if ((await storedFormsOf(givenValue, paths)).some((form) => isRespelling(form, storedValue))) continue;
    const message =
      `A function of the whole row changes the unique field ${field}, so a search would miss the row. ` +
      "Convert the value before the write, and before each search";
    throw new MuonError("invalid_argument", message, { id: "muon.db" });
  }
}

function otherFormError(field: string): MuonError {
  const message =
    `where.${field} must be the value as it is stored, because the schema may store it in another form. ` +
    "Convert it as the schema does. If only its case or spacing differs, let one schema of the field itself convert it. " +
    "To search for exactly this value, write { from: value, to: value }";
  return new MuonError("invalid_argument", message, { id: "muon.db" });
}

/**
 * Returns the values that a field's own parsers would store for a value, one for each path that takes it. A result is
 * stored only if a parser leaves it unchanged.
 */
async function storedFormsOf(given: DbValue, paths: readonly FieldParsers[]): Promise<DbValue[]> {
  const forms = new Set<DbValue>();
  for (const parsers of given === null ? [] : paths) {
    let form: DbValue | undefined = given;
    for (const parser of parsers) {
      if (parser === WHOLE_ROW || form === undefined) continue;
      const value = await tryParseWith(parser, form);
      if (value === undefined) form = undefined;
      else if (value === form || typeof value !== "string" && typeof value !== "number") continue;
      else if (
        await tryParseWith(parser, value) === value && (typeof value === "number" || isSearchableText(value))
      ) {
        form = value;
      }
    }
    if (form !== undefined) forms.add(form);
  }
  return [...forms];
}

/** Whether two values differ at most in case, surrounding space, Unicode normalization, or being a number or its text. */
function isRespelling(a: DbValue, b: DbValue): boolean {
  return foldText(String(a)) === foldText(String(b));
}

/** Returns a string as it is, in lower case and in upper case, each also trimmed, and without any separator. */
function spellingsOf(value: DbValue): DbValue[] {
  if (typeof value !== "string") return value === null ? [] : [value];
  return [value, value.trim(), value.replaceAll(/[^\p{L}\p{N}]/gu, "")].flatMap((
    text,
  ) => [text, text.toLowerCase(), text.toUpperCase()]);
}

/** Returns the schema's output for a value, or `undefined` if the schema refuses the value. */
async function tryParseWith(schema: StandardSchemaV1, value: unknown): Promise<unknown> {
  try {
    const json = JSON.stringify(value);
    const result = await parseStored(schema, { value, again: () => JSON.parse(json) });
    return result.issues === undefined && "value" in result ? result.value : undefined;
  } catch {
    return undefined; // A transform may throw.
  }
}

/** Whether a value can be stored in any field, even an indexed one, without making the write fail. */
function fitsIndex(value: unknown): boolean {
  if (typeof value === "string") return isSearchableText(value) && utf8(value).length <= MAX_INDEXED_BYTES;
  return value === null || typeof value === "boolean" || Number.isFinite(value);
}
