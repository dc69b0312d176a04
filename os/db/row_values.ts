/**
 * What a table stores and searches for if its schema changes values. Indexes see the stored JSON, and programs what the
 * schema makes of it, so the two must agree as far as they can.
 *
 * @module
 */

import { parseStored } from "../../runtime/model/schema/converted_json.ts";
import { runSchema } from "../../runtime/model/schema/rejections.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import { toHex, utf8 } from "../../runtime/util/bytes.ts";
import { sha256 } from "../../runtime/util/sha256.ts";
import { isMessage } from "../kv/message_values.ts";
import { fold, isContainer, type StoredValue } from "../kv/stored_value.ts";
import type { DbCondition, DbValue } from "../store/db.ts";
import type { KvEntry } from "../store/kv.ts";
import { MAX_INDEXED } from "../store/long_texts.ts";
import { fieldOf, rowOf } from "../store/memory_search.ts";
import { isField } from "../store/names.ts";
import { isSearchable } from "../store/query.ts";
import { takesDate } from "./date_fields.ts";
import { type FieldParsers, ownParserOf, parsersOf, WHOLE_ROW } from "./field_parsers.ts";

type Fields = Readonly<Record<string, unknown>>;

/** The schema of a table, and its unique fields. */
interface Shape {
  readonly schema: StandardSchemaV1;
  readonly unique?: readonly string[];
}

/** Ends the name of the field that has the digest of a unique field. */
const DIGEST = "__sha256";

/** Returns the field that stands in for a unique field whose value cannot be stored as it is read. */
export function digestFieldOf(field: string): string {
  return field + DIGEST;
}

/** Whether a stored value of a field is the one that is read, as an index compares them. */
export function isStoredAsRead({ stored, read }: StoredValue, field: string): boolean {
  return viewOf(Object(stored)[field] ?? null) === viewOf(Object(read)[field] ?? null);
}

/**
 * Improves a row that would be stored as its input. Each default and each unique field gets the value that is read. A unique
 * field for which that is no input gets its digest beside it. A change is made only if the row still reads the same.
 */
export async function comparableRow(
  row: StoredValue,
  { schema, unique = [] }: Shape,
): Promise<StoredValue> {
  if (typeof row.stored !== "object" || row.stored === null || Array.isArray(row.stored)) return row;
  const read: Fields = Object(row.read);
  const isDate = (field: string): boolean => read[field] instanceof Date && takesDate(schema, field);
  // With `$typeName`, earlier releases would take a protobuf message for complete.
  const defaults = Object.keys(read).filter((field) =>
    field !== "$typeName" && !(field in Object(row.stored)) && (fitsIndex(read[field]) || isDate(field))
  );
  const changed = [...new Set([...defaults, ...unique])].filter((field) => !isStoredAsRead(row, field));
  if (changed.length === 0) return row;
  const again: Fields = Object(await parsed(schema, JSON.parse(row.json)));
  let best = row;
  const change = async (field: string, value: unknown): Promise<boolean> => {
    const json = JSON.stringify({ ...best.stored as Fields, [field]: value });
    // 1fa12b9b converts only a row that the schema refuses, and must read the same.
    const asText = defaults.includes(field) && isDate(field)
      ? await parsed(schema, JSON.parse(json), (_, row) => runSchema(schema, row.value))
      : undefined;
    const result = asText ?? await parsed(schema, JSON.parse(json));
    if (result === undefined) return false;
    // Another field that differs at each read, such as a random default, says nothing about this change.
    const isSame = [...Object.keys(read), ...Object.keys(Object(result)), ...unique, field].every((name) =>
      viewOf(Object(result)[name]) === viewOf(read[name]) ||
      name !== field && viewOf(again[name]) !== viewOf(read[name])
    );
    if (isSame) best = { ...row, json, stored: JSON.parse(json) };
    return isSame;
  };
  for (const field of changed) {
    const value = read[field];
    if ((value === undefined || fitsIndex(value) || defaults.includes(field)) && await change(field, value)) {
      continue;
    }
    if (!unique.includes(field) || (value ?? null) === null || !isField(digestFieldOf(field))) continue;
    // Any number of rows may leave a 64-bit field of a protobuf message out, as earlier releases have stored them.
    if (isMessage(read) && typeof value === "bigint" && !(field in Object(row.stored))) continue;
    await change(digestFieldOf(field), toHex(sha256(utf8(viewOf(value)))));
  }
  return best;
}

/** Reads the stored rows of a table. */
interface StoredRows {
  /** Returns those that have one of some values in a unique field. */
  having(field: string, values: readonly DbValue[]): Promise<readonly Pick<KvEntry, "value">[]>;
  /** Returns any row, which may have been deleted since; `undefined` if the table is empty. */
  sample(): Promise<Pick<KvEntry, "value"> | undefined>;
}

/**
 * Adds to the values in conditions what a write would store for them. The given values stay, because rows may have been written
 * by an earlier release or with another schema. So a list may become longer than a program may make it.
 */
export async function withParsedValues(
  { schema, unique = [] }: Shape,
  where: readonly DbCondition[],
  rows: StoredRows,
): Promise<readonly DbCondition[]> {
  return await Promise.all(where.map(async (condition) => {
    if (!("in" in condition)) return condition;
    const { field, in: values } = condition;
    const forms = unique.includes(field)
      ? await uniqueForms(schema, condition, rows)
      : await foldedForms(parsersOf(schema, field), values);
    return { field, in: [...new Set([...forms, ...values])] };
  }));
}

/** Returns the forms on which all options of a union agree. Any other would also find the rows of another option. */
async function foldedForms(ways: readonly FieldParsers[], values: readonly DbValue[]): Promise<DbValue[]> {
  const forms = await Promise.all(values.map((given) => formsOf(given, ways, foldedForm)));
  return forms.filter((ofValue) => ofValue.length === 1).flat();
}

/**
 * A write parses the whole row to decide what a unique field stores, but a query has only a value. So the parsers of the field
 * propose forms, and the schema of the row decides: a form counts if the row that has it would read the same with the value.
 * A function of the whole row proposes what it makes of the value in some row. In other rows it may do otherwise, so the
 * usual spellings are proposed, too. Such a function may also ignore the value, and then every value reads the same.
 */
async function uniqueForms(
  schema: StandardSchemaV1,
  { field, in: values }: { readonly field: string; readonly in: readonly DbValue[] },
  rows: StoredRows,
): Promise<DbValue[]> {
  const [own, ways] = [ownParserOf(schema, field), parsersOf(schema, field)];
  const forms = own === undefined ? [] : await Promise.all(values.map((given) => storedForm(own, given)));
  const parsers = ways.flat();
  if (parsers.every((parser) => parser === own)) return forms;
  const known = new Set([...values, ...forms]);
  const proposedFor = new Map<DbValue, DbValue[]>();
  const parsedForms = new Map<DbValue, readonly DbValue[]>();
  const sample = parsers.includes(WHOLE_ROW) ? await rows.sample() : undefined;
  const [ofSample, ...inSample] = sample === undefined
    ? []
    : await readsIn(sample, { schema, field, changes: values.map((value) => ({ [field]: value })) });
  for (const [at, given] of values.entries()) {
    const proposed = await formsOf(given, ways, storedForm);
    parsedForms.set(given, [...proposed]);
    if (sample !== undefined) {
      const read = inSample[at];
      proposed.push(
        ...proposed.flatMap(spellingsOf),
        ...fitsIndex(read) && read !== null ? [read as DbValue] : [],
      );
    }
    for (const form of new Set(proposed)) {
      if (!known.has(form)) proposedFor.set(form, [...proposedFor.get(form) ?? [], given]);
    }
  }
  for (const entry of await rows.having(field, [...proposedFor.keys()])) {
    const form = fieldOf(entry, field);
    for (const given of proposedFor.get(form) ?? []) {
      const [read, withGiven] = await readsIn(entry, { schema, field, changes: [{ [field]: given }] });
      if (read === undefined || viewOf(withGiven) !== viewOf(read)) continue;
      // If the value has changed the sample into this form, too, then the form does not come from other fields.
      const isShown = ofSample !== undefined && ofSample !== form && inSample[values.indexOf(given)] === form;
      // The parsers of the field see no other field, so their forms come from the value.
      const isParsed = parsedForms.get(given)!.includes(form);
      if (isParsed || isShown || await comesFrom(given, { schema, field, entry })) forms.push(form);
    }
  }
  return forms;
}

/** A field, and the schema of its row. */
interface SchemaField {
  readonly schema: StandardSchemaV1;
  readonly field: string;
}

/**
 * Returns what a stored row reads in a field: as it is, and then with each of some changes. The row as it is gets parsed last,
 * because a transform may keep what it has seen last, as an identity map does.
 */
async function readsIn(
  entry: Pick<KvEntry, "value">,
  { schema, field, changes }: SchemaField & { readonly changes: readonly Fields[] },
): Promise<unknown[]> {
  const read = async (change: Fields): Promise<unknown> =>
    Object(await parsed(schema, { ...rowOf(entry.value), ...change }))[field];
  const reads: unknown[] = [];
  for (const change of changes) reads.push(await read(change));
  return [await read({}), ...reads];
}

/**
 * Whether a value is the reason why a row reads the same with it. A function of the row may instead derive the field from other
 * fields, either always or as the fallback for a value that it cannot use. So a change of the value must change what the row
 * reads, and a change of another field must not, unless the value differs from the row's only in case or surrounding space.
 */
async function comesFrom(
  given: DbValue,
  { entry, schema, field }: SchemaField & { readonly entry: Pick<KvEntry, "value"> },
): Promise<boolean> {
  const anyMatters = async (changes: readonly Fields[]): Promise<boolean> => {
    const [read, ...changed] = await readsIn(entry, { schema, field, changes });
    return changed.some((other) => other !== undefined && viewOf(other) !== viewOf(read));
  };
  if (!await anyMatters(neighborsOf(given).map((value) => ({ [field]: value })))) return false;
  const { [field]: stored, ...others } = rowOf(entry.value) ?? {};
  if (fold(String(given)) === fold(String(stored))) return true;
  return !await anyMatters(neighborsOf(others).map((row) => ({ ...row as Fields, [field]: given })));
}

/**
 * Returns other values that are so similar that a schema is likely to accept some. A text differs in one of up to 32 places, an
 * object in one field, and a list in its first item.
 */
function neighborsOf(value: unknown): unknown[] {
  if (typeof value === "number") return [value + 1, value * 2];
  if (Array.isArray(value)) return neighborsOf(value[0]).map((first) => value.with(0, first));
  if (typeof value === "object" && value !== null) {
    return Object.entries(value).flatMap(([name, part]) =>
      neighborsOf(part).map((other) => ({ ...value, [name]: other }))
    );
  }
  if (typeof value !== "string") return [];
  const texts: string[] = [];
  for (let at = 0; at < value.length; at += Math.ceil(value.length / 32)) {
    texts.push(value.slice(0, at) + String.fromCharCode(value.charCodeAt(at) ^ 1) + value.slice(at + 1));
  }
  return texts;
}

/** Returns what the ways through a schema make of a value, each form once. */
async function formsOf(
  given: DbValue,
  ways: readonly FieldParsers[],
  formOf: (parser: StandardSchemaV1, given: DbValue) => Promise<DbValue>,
): Promise<DbValue[]> {
  const forms = new Set<DbValue>();
  for (const parsers of ways) {
    let form = given;
    for (const parser of parsers) if (parser !== WHOLE_ROW) form = await formOf(parser, form);
    forms.add(form);
  }
  return [...forms];
}

/** Returns a text in lower and upper case, with and without its surrounding space. */
function spellingsOf(value: DbValue): DbValue[] {
  if (typeof value !== "string") return [value];
  return [value, value.trim()].flatMap((text) => [text, text.toLowerCase(), text.toUpperCase()]).filter(
    fitsIndex,
  );
}

/** Returns what a unique field would store for a value, so that a query finds the row with which a write would collide. */
async function storedForm(schema: StandardSchemaV1, given: DbValue): Promise<DbValue> {
  const value = await parsed(schema, given);
  if (typeof value !== "string" && typeof value !== "number") return given;
  return fitsIndex(value) && await parsed(schema, value) === value ? value : given;
}

/** Follows only a change of case, surrounding space or Unicode form. A fallback would find rows that nobody asked for. */
async function foldedForm(schema: StandardSchemaV1, given: DbValue): Promise<DbValue> {
  if (typeof given !== "string") return given;
  const text = await parsed(schema, given);
  return typeof text === "string" && fold(text) === fold(given) ? text : given;
}

/** Returns what a schema makes of a value, or `undefined` if it refuses the value. */
async function parsed(schema: StandardSchemaV1, value: unknown, parse = parseStored): Promise<unknown> {
  try {
    const json = JSON.stringify(value);
    const result = await parse(schema, { value, again: () => JSON.parse(json) });
    return result.issues === undefined ? result.value : undefined;
  } catch {
    return undefined; // A transform may throw.
  }
}

/** Whether any field can have a value, so that storing it makes no write fail. */
function fitsIndex(value: unknown): boolean {
  if (typeof value === "string") return isSearchable(value) && utf8(value).length <= MAX_INDEXED;
  return value === null || typeof value === "boolean" || Number.isFinite(value);
}

/** Returns all that a value shows of itself, as a text. Instances, such as a `URL`, show their JSON and their text. */
export function viewOf(value: unknown): string {
  try {
    return String(JSON.stringify(value, (_, part) => {
      if (typeof part === "bigint") return `${part}n`;
      if (typeof part !== "object" || part === null || Array.isArray(part)) return part;
      if (Symbol.iterator in part) return [...part];
      return isContainer(part) ? part : [String(part), ...Object.values(part)];
    }));
  } catch {
    return "a value that contains itself";
  }
}
