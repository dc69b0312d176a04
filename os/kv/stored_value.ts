/**
 * Decides what a bucket stores for a value. The schema is applied on each read, so the stored value must be a valid
 * input of the schema.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { decodedJson, StoredValueValidator } from "../../runtime/base/schema/converted_json.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import { isJsonOrDates } from "../../runtime/base/util/json.ts";
import { isProtobufMessage, isSameMessagePart, losslessJsonOf } from "./message_values.ts";

/** A value that is ready to be written. */
export interface StoredValue {
  /** The JSON text that is written. */
  readonly json: string;
  /** The same JSON, parsed without the schema. */
  readonly stored: unknown;
  /** The schema's output, which a read will return. */
  readonly read: unknown;
  /**
   * Whether the schema's input is stored because its output cannot be. Fields may then be read differently than they
   * are stored.
   */
  readonly isInput?: boolean;
}

/**
 * Validates a value, and decides what to store. If the schema changes the value, and would leave its own output
 * unchanged, the output is stored. Queries then see what reads return, computed defaults stay fixed, and removed fields
 * are gone. If a transform prevents that, only the defaults are added to the input.
 *
 * @param valueLabel Names the value, for error messages.
 * @throws {MuonError} `invalid_argument`, if the value does not fit the schema after conversion to JSON. A `Map`, for
 *   example, is then no longer a `Map`.
 */
export function toStoredValue(
  schema: StandardSchemaV1,
  json: string,
  valueLabel: string,
): StoredValue | Promise<StoredValue> {
  const [givenJson, validator] = [decodedJson(json), new StoredValueValidator(schema, valueLabel)];
  const stored = givenJson.value;
  const chooseStoredValue = (read: unknown): StoredValue | Promise<StoredValue> =>
    isSameValue(stored, read)
      ? { json, stored, read }
      : storedValueAfterChange(validator, { json, stored, read });
  const validationResult = validator.validate(givenJson);
  return isPromise(validationResult)
    ? validationResult.then(chooseStoredValue)
    : chooseStoredValue(validationResult);
}

/** Returns what to store for a value that the schema has changed. */
async function storedValueAfterChange(
  validator: StoredValueValidator,
  { json, stored, read }: StoredValue,
): Promise<StoredValue> {
  // Compare with freshly parsed JSON, because the schema may have modified `stored`.
  const given: unknown = JSON.parse(json);
  if (differsOnlyInDates(given, read)) {
    const result = JSON.stringify(read);
    return { json: result, stored: result === json ? given : JSON.parse(result), read, isInput: false };
  }
  for (const candidate of [read, withDefaults(stored, read)]) {
    try {
      if (addsNonJsonDefaults(stored, read)) break;
      const result = JSON.stringify(withMessagesAsJson(candidate));
      if (isSameValue(read, await validator.validate(decodedJson(result)))) {
        return { json: result, stored: JSON.parse(result), read, isInput: candidate !== read };
      }
    } catch {
      // The candidate is not a valid input of the schema, so try the next.
    }
  }
  return { json, stored, read, isInput: true };
}

/**
 * Whether the schema's output equals the stored value, except that date strings have become dates. The output's JSON
 * then needs no further validation.
 */
function differsOnlyInDates(stored: unknown, read: unknown): boolean {
  if (read instanceof Date) return read.toJSON() === stored;
  if (!isPlainObjectOrArray(stored) || !isPlainObjectOrArray(read)) return stored === read;
  if (Array.isArray(stored)) {
    return Array.isArray(read) && stored.length === read.length &&
      stored.every((item, index) => differsOnlyInDates(item, read[index]));
  }
  const fieldNames = Object.keys(stored);
  return !Array.isArray(read) && fieldNames.length === Object.keys(read).length &&
    fieldNames.every((name) => differsOnlyInDates(stored[name], read[name]));
}

/**
 * Whether the schema has completed a protobuf message with defaults that JSON lacks, such as `0n`. Such a message is
 * stored as it was given, so that its omitted fields stay omitted, as in the rows that are stored already.
 */
function addsNonJsonDefaults(given: unknown, read: unknown): boolean {
  if (isProtobufMessage(read) && !isProtobufMessage(given)) return !survivesJson(read);
  return isPlainObjectOrArray(read) &&
    Object.keys(read).some((name) => addsNonJsonDefaults(Object(given)[name], read[name]));
}

function survivesJson(value: unknown): boolean {
  if (isPlainObjectOrArray(value)) return Object.values(value).every(survivesJson);
  return value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
}

/** Returns a value in which each protobuf message is replaced by its stored JSON representation. */
function withMessagesAsJson(value: unknown): unknown {
  if (isProtobufMessage(value)) return JSON.parse(losslessJsonOf(value));
  if (!isPlainObjectOrArray(value)) return value;
  if (Array.isArray(value)) return value.map(withMessagesAsJson);
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, withMessagesAsJson(part)]));
}

/** Returns the given value, extended with the fields that the schema has added. */
function withDefaults(given: unknown, read: unknown): unknown {
  if (!isPlainObjectOrArray(given) || !isPlainObjectOrArray(read)) return given;
  if (Array.isArray(given)) return given.map((part, index) => withDefaults(part, read[index]));
  const givenFields = Object.entries(given).map(([name, part]) => [name, withDefaults(part, read[name])]);
  const addedFields = Array.isArray(read)
    ? []
    : Object.entries(read).filter(([name]) => !Object.hasOwn(given, name));
  return Object.fromEntries([...givenFields, ...addedFields]);
}

/**
 * Refuses the result of an update if a read would return something else. The schema may still add and remove fields,
 * and change the case and the surrounding space of a string.
 *
 * @param json The JSON of the update's result.
 * @throws {MuonError} `invalid_argument`, if the schema would change the value in any other way.
 */
export function checkReadsBack(
  json: string,
  { stored, read, json: written }: StoredValue,
  key: string,
): void {
  if (json === written && isSameValue(stored, read)) return;
  const readJson = jsonOfRead(read);
  const path = readJson === json ? undefined : changedPath(JSON.parse(json), JSON.parse(readJson));
  if (path === undefined) return;
  throw new MuonError(
    "invalid_argument",
    `${key} was not updated: the schema would change ${
      path.join(".") || "the value"
    } again when it is read. ` +
      "Give the bucket a schema without that transform, or write the schema's input with set and a revision",
    { id: "muon.kv" },
  );
}

/** Returns the JSON of a schema's output, which may have protobuf messages and bigints. */
export function jsonOfRead(read: unknown): string {
  if (isJsonOrDates(read, LIMITS.maxDepth)) return JSON.stringify(read);
  return JSON.stringify(
    withMessagesAsJson(read),
    (_, part) => typeof part === "bigint" ? String(part) : part,
  ) ??
    "null";
}

function changedPath(written: unknown, read: unknown): string[] | undefined {
  if (typeof written === "string" && typeof read === "string") {
    return written === read || foldText(written) === foldText(read) ? undefined : [];
  }
  if (!isPlainObjectOrArray(written) || !isPlainObjectOrArray(read)) return written === read ? undefined : [];
  if (
    Array.isArray(written) !== Array.isArray(read) || written.length !== read.length && Array.isArray(read)
  ) return [];
  for (const [name, part] of Object.entries(written)) {
    const path = Object.hasOwn(read, name) ? changedPath(part, read[name]) : undefined;
    if (path !== undefined) return [name, ...path];
  }
  return undefined;
}

/** Normalizes a string for comparisons that ignore case, surrounding space and Unicode normalization. */
export function foldText(text: string): string {
  return text.normalize("NFKC").trim().toUpperCase();
}

/** Whether two values are deeply equal. Instances of classes other than `Date` differ, because their state may be hidden. */
export function isSameValue(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (isProtobufMessage(a) && isProtobufMessage(b)) return isSameMessagePart(a, b);
  if (a instanceof Date && b instanceof Date) return a.getTime() === b.getTime();
  if (!isPlainObjectOrArray(a) || !isPlainObjectOrArray(b) || Array.isArray(a) !== Array.isArray(b)) {
    return false;
  }
  // Use loops, and compare lists by index, because each write compares its whole value.
  if (Array.isArray(a)) {
    for (let i = 0; i < a.length; i++) if (!isSameValue(a[i], b[i])) return false;
    return a.length === b.length;
  }
  const fieldNames = Object.keys(a);
  for (const name of fieldNames) if (!isSameValue(a[name], b[name])) return false;
  return fieldNames.length === Object.keys(b).length;
}

/** Whether a value is a plain object or an array. */
export function isPlainObjectOrArray(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === Array.prototype || prototype === null;
}

/** Whether a value is a plain object. */
export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return isPlainObjectOrArray(value) && !Array.isArray(value);
}

/**
 * Returns a string with everything that can be observed of a value, for comparisons. A class instance, such as a `URL`,
 * contributes its JSON and its string value.
 */
export function comparisonTextOf(value: unknown): string {
  try {
    return String(JSON.stringify(value, (_, part) => {
      if (typeof part === "bigint") return `${part}n`;
      if (typeof part !== "object" || part === null || Array.isArray(part)) return part;
      if (Symbol.iterator in part) return [...part];
      return isPlainObjectOrArray(part) ? part : [String(part), ...Object.values(part)];
    }));
  } catch {
    return "a value that contains itself";
  }
}
