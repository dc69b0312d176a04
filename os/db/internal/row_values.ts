/**
 * Decides what a table stores and searches for if its schema transforms values. Indexes see the stored JSON, while
 * programs see the schema's output, so the two must agree as far as possible. A variant of a value is a value that the
 * schema may turn it into, such as its lower-case spelling.
 *
 * @module
 */

import { parseStored } from "../../../runtime/base/schema/converted_json.ts";
import type { StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";
import { toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { sha256 } from "../../../runtime/base/util/sha256.ts";
import { isProtobufMessage } from "../../kv/message_values.ts";
import { comparisonTextOf, foldText, type StoredValue } from "../../kv/stored_value.ts";
import type { DbCondition, DbValue } from "../../store/db.ts";
import type { KvEntry } from "../../store/kv.ts";
import { MAX_INDEXED_BYTES } from "../../store/sql.ts";
import { DIGEST_SUFFIX, fieldValueOf, isSearchableText, parseRow } from "../../store/search.ts";
import { isFieldName } from "../../store/names.ts";
import { acceptsDate } from "./date_fields.ts";
import { directParserOf, type FieldParsers, fieldParsersOf, WHOLE_ROW } from "./field_parsers.ts";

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
 * Adjusts a row that would be stored as the schema's input, so that indexes see its parsed values. Each default and
 * each unique field is stored with its parsed value. If that value is not a valid input, a unique field gets a digest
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
  const changedFields = [...new Set([...defaultedFields, ...unique])].filter((field) =>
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
      (value === undefined || fitsIndex(value) || defaultedFields.includes(field)) &&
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

/** Reads the stored rows of a table. */
interface StoredRows {
  /** Returns the rows that have any of these values in a unique field. */
  findByValues(field: string, values: readonly DbValue[]): Promise<readonly Pick<KvEntry, "value">[]>;
  /** Returns an arbitrary row, which may have been deleted since, or `undefined` if the table is empty. */
  sample(): Promise<Pick<KvEntry, "value"> | undefined>;
}

/**
 * Extends the values in equality conditions with the values that a write would store for them. The given values stay,
 * because rows may have been stored as they were passed, as up to 793fbd99, or with another schema. A list may therefore grow beyond the
 * limit for programs.
 */
export async function withParsedValues(
  { schema, unique = [] }: TableSchema,
  where: readonly DbCondition[],
  rows: StoredRows,
): Promise<readonly DbCondition[]> {
  return await Promise.all(where.map(async (condition) => {
    if (!("in" in condition)) return condition;
    const { field, in: values } = condition;
    const variants = unique.includes(field)
      ? await uniqueFieldVariantsOf(schema, condition, rows)
      : await normalizedVariantsOf(fieldParsersOf(schema, field), values);
    return { field, in: [...new Set([...variants, ...values])] };
  }));
}

/**
 * Returns the normalized variant of each value, if all options of a union agree on it. Otherwise the variant would also
 * find the rows of another option.
 */
async function normalizedVariantsOf(
  parserPaths: readonly FieldParsers[],
  values: readonly DbValue[],
): Promise<DbValue[]> {
  const variants = await Promise.all(
    values.map((given) => variantsOf(given, parserPaths, normalizedVariantOf)),
  );
  return variants.filter((valueVariants) => valueVariants.length === 1).flat();
}

/**
 * Returns the variants under which a unique field may have stored the values of a query, such as in lower case. A write
 * parses the whole row to decide what the field stores, but a query has only the value. So this takes two steps:
 *
 * 1. The field's parsers propose variants. If a function transforms the whole row, its result for the value in a sample
 *    row is proposed, too. So are the usual spellings, because the function may behave differently in other rows.
 * 2. A variant is accepted if a stored row has it, and that row parses to the same result after the query's value has
 *    replaced the variant. The variant must also derive from the value: if a function ignores the value, then every
 *    value parses to the same result.
 */
async function uniqueFieldVariantsOf(
  schema: StandardSchemaV1,
  { field, in: values }: { readonly field: string; readonly in: readonly DbValue[] },
  rows: StoredRows,
): Promise<DbValue[]> {
  const [directParser, parserPaths] = [directParserOf(schema, field), fieldParsersOf(schema, field)];
  const variants = directParser === undefined
    ? []
    : await Promise.all(values.map((givenValue) => storedVariantOf(directParser, givenValue)));
  const parsers = parserPaths.flat();
  if (parsers.every((parser) => parser === directParser)) return variants;
  const knownValues = new Set([...values, ...variants]);
  const valuesByVariant = new Map<DbValue, DbValue[]>();
  const parsedVariants = new Map<DbValue, readonly DbValue[]>();
  const sampleRow = parsers.includes(WHOLE_ROW) ? await rows.sample() : undefined;
  const [sampleValue, ...sampleValuesWithGiven] = sampleRow === undefined
    ? []
    : await parseFieldWithChanges(sampleRow, {
      schema,
      field,
      changes: values.map((value) => ({ [field]: value })),
    });
  for (const [index, givenValue] of values.entries()) {
    const proposedVariants = await variantsOf(givenValue, parserPaths, storedVariantOf);
    parsedVariants.set(givenValue, [...proposedVariants]);
    if (sampleRow !== undefined) {
      const parsedValue = sampleValuesWithGiven[index];
      proposedVariants.push(
        ...proposedVariants.flatMap(spellingsOf),
        ...fitsIndex(parsedValue) && parsedValue !== null ? [parsedValue as DbValue] : [],
      );
    }
    for (const variant of new Set(proposedVariants)) {
      if (!knownValues.has(variant)) valuesByVariant.getOrInsert(variant, []).push(givenValue);
    }
  }
  for (const entry of await rows.findByValues(field, [...valuesByVariant.keys()])) {
    const variant = fieldValueOf(entry, field);
    for (const givenValue of valuesByVariant.get(variant) ?? []) {
      const [parsedValue, withGiven] = await parseFieldWithChanges(entry, {
        schema,
        field,
        changes: [{ [field]: givenValue }],
      });
      if (parsedValue === undefined || comparisonTextOf(withGiven) !== comparisonTextOf(parsedValue)) {
        continue;
      }
      // If the query's value has also changed the sample row to this variant, then the variant does not come from other
      // fields.
      const isConfirmedBySample = sampleValue !== undefined && sampleValue !== variant &&
        sampleValuesWithGiven[values.indexOf(givenValue)] === variant;
      // A variant from the field's own parsers must come from the value, because those parsers see no other field.
      const isFromFieldParsers = parsedVariants.get(givenValue)!.includes(variant);
      if (
        isFromFieldParsers || isConfirmedBySample || await isDerivedFrom(givenValue, { schema, field, entry })
      ) {
        variants.push(variant);
      }
    }
  }
  return variants;
}

/** A field, and the schema of its row. */
interface SchemaField {
  readonly schema: StandardSchemaV1;
  readonly field: string;
}

/**
 * Returns the parsed value of a field in a stored row: first for the unchanged row, and then with each of the changes
 * applied. The unchanged row is parsed last, because a transform may remember its last input, as an identity map does.
 */
async function parseFieldWithChanges(
  entry: Pick<KvEntry, "value">,
  { schema, field, changes }: SchemaField & { readonly changes: readonly Fields[] },
): Promise<unknown[]> {
  const parseField = async (change: Fields): Promise<unknown> =>
    Object(await tryParseWith(schema, { ...parseRow(entry.value), ...change }))[field];
  const parsedValues: unknown[] = [];
  for (const change of changes) parsedValues.push(await parseField(change));
  return [await parseField({}), ...parsedValues];
}

/**
 * Whether a row's parsed field is really derived from the given value. A function of the whole row may instead derive
 * the field from other fields, either always or as a fallback for an unusable value. So changing the value must change
 * the parsed field, and changing another field must not. The second test is skipped if the value differs from the
 * stored one only in case or surrounding space.
 */
async function isDerivedFrom(
  given: DbValue,
  { entry, schema, field }: SchemaField & { readonly entry: Pick<KvEntry, "value"> },
): Promise<boolean> {
  const anyChangeMatters = async (changes: readonly Fields[]): Promise<boolean> => {
    const [originalValue, ...changedValues] = await parseFieldWithChanges(entry, { schema, field, changes });
    return changedValues.some((other) =>
      other !== undefined && comparisonTextOf(other) !== comparisonTextOf(originalValue)
    );
  };
  if (!await anyChangeMatters(similarValuesOf(given).map((value) => ({ [field]: value })))) return false;
  const { [field]: stored, ...others } = parseRow(entry.value) ?? {};
  if (foldText(String(given)) === foldText(String(stored))) return true;
  return !await anyChangeMatters(
    similarValuesOf(others).map((row) => ({ ...row as Fields, [field]: given })),
  );
}

/**
 * Returns values that differ from a value so slightly that a schema is likely to accept some of them. A string differs
 * in one of up to 32 positions, an object in one field, and a list in its first item.
 */
function similarValuesOf(value: unknown): unknown[] {
  if (typeof value === "number") return [value + 1, value * 2];
  if (Array.isArray(value)) return similarValuesOf(value[0]).map((first) => value.with(0, first));
  if (typeof value === "object" && value !== null) {
    return Object.entries(value).flatMap(([name, part]) =>
      similarValuesOf(part).map((other) => ({ ...value, [name]: other }))
    );
  }
  if (typeof value !== "string") return [];
  const texts: string[] = [];
  for (let index = 0; index < value.length; index += Math.ceil(value.length / 32)) {
    texts.push(
      value.slice(0, index) + String.fromCharCode(value.charCodeAt(index) ^ 1) + value.slice(index + 1),
    );
  }
  return texts;
}

/** Runs a value through the parsers on each path through a schema, and returns the distinct results. */
async function variantsOf(
  given: DbValue,
  parserPaths: readonly FieldParsers[],
  variantOf: (parser: StandardSchemaV1, given: DbValue) => Promise<DbValue>,
): Promise<DbValue[]> {
  const variants = new Set<DbValue>();
  for (const parsers of parserPaths) {
    let variant = given;
    for (const parser of parsers) if (parser !== WHOLE_ROW) variant = await variantOf(parser, variant);
    variants.add(variant);
  }
  return [...variants];
}

/** Returns a string as it is, in lower case and in upper case, each with and without its surrounding space. */
function spellingsOf(value: DbValue): DbValue[] {
  if (typeof value !== "string") return [value];
  return [value, value.trim()].flatMap((text) => [text, text.toLowerCase(), text.toUpperCase()]).filter(
    fitsIndex,
  );
}

/**
 * Returns the value that a unique field would store for an input, so that a query finds the row with which a write
 * would collide.
 */
async function storedVariantOf(schema: StandardSchemaV1, given: DbValue): Promise<DbValue> {
  const value = await tryParseWith(schema, given);
  if (typeof value !== "string" && typeof value !== "number") return given;
  return fitsIndex(value) && await tryParseWith(schema, value) === value ? value : given;
}

/**
 * Returns the parsed value if it differs from the input only in case, surrounding space or Unicode normalization, and
 * otherwise the input. A schema's fallback value would find rows that the query did not ask for.
 */
async function normalizedVariantOf(schema: StandardSchemaV1, given: DbValue): Promise<DbValue> {
  if (typeof given !== "string") return given;
  const text = await tryParseWith(schema, given);
  return typeof text === "string" && foldText(text) === foldText(given) ? text : given;
}

/** Returns the schema's output for a value, or `undefined` if the schema refuses the value. */
async function tryParseWith(schema: StandardSchemaV1, value: unknown): Promise<unknown> {
  try {
    const json = JSON.stringify(value);
    const result = await parseStored(schema, { value, again: () => JSON.parse(json) });
    return result.issues === undefined ? result.value : undefined;
  } catch {
    return undefined; // A transform may throw.
  }
}

/** Whether a value can be stored in any field, even an indexed one, without making the write fail. */
function fitsIndex(value: unknown): boolean {
  if (typeof value === "string") return isSearchableText(value) && utf8(value).length <= MAX_INDEXED_BYTES;
  return value === null || typeof value === "boolean" || Number.isFinite(value);
}
