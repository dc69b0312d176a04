/**
 * What a bucket stores for a value. The schema is applied at each read, so what is stored is an input of the schema.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { decodedJson, StoredForms } from "../../runtime/model/schema/converted_json.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import { isPromise } from "../../runtime/util/async.ts";
import { exactJson, isMessage, isSamePart } from "./message_values.ts";

/** A value that is ready to be written. */
export interface StoredValue {
  /** What is written. */
  readonly json: string;
  /** The same, parsed. */
  readonly stored: unknown;
  /** What a read will return. */
  readonly read: unknown;
  /** Whether the schema's result cannot be stored, so that fields may read otherwise than they are stored. */
  readonly isInput?: boolean;
}

/**
 * Checks a value. If the schema changes it, and would leave the result as it is, the result is stored: queries then see
 * what reads return, computed defaults stay fixed, and removed fields are gone. Beside a transform, only the defaults
 * are added.
 *
 * @param what Names the value, for errors.
 * @throws {MuonError} `invalid_argument`, if it does not fit as JSON. A `Map`, for example, would no longer be one.
 */
export function storedValue(
  schema: StandardSchemaV1,
  json: string,
  what: string,
): StoredValue | Promise<StoredValue> {
  const [given, forms] = [decodedJson(json), new StoredForms(schema, what)];
  const stored = given.value;
  const choose = (read: unknown): StoredValue | Promise<StoredValue> =>
    isSame(stored, read) ? { json, stored, read } : changedValue(forms, { json, stored, read });
  const checking = forms.validate(given);
  return isPromise(checking) ? checking.then(choose) : choose(checking);
}

/** Returns what to store for a value that the schema has changed. */
async function changedValue(forms: StoredForms, { json, stored, read }: StoredValue): Promise<StoredValue> {
  for (const candidate of [read, withDefaults(stored, read)]) {
    try {
      if (completesBeyondJson(stored, read)) break;
      const result = JSON.stringify(withMessagesAsJson(candidate));
      // The schema may have changed `stored`.
      const isChecked = candidate === read && differsOnlyInDates(JSON.parse(json), read);
      const again = isChecked ? read : await forms.validate(decodedJson(result));
      if (isSame(read, again)) {
        return { json: result, stored: JSON.parse(result), read, isInput: candidate !== read };
      }
    } catch {
      // It is not one of the schema's inputs.
    }
  }
  return { json, stored, read, isInput: true };
}

/** Whether a value reads as it is stored, with dates for their texts. Its JSON then needs no further validation. */
function differsOnlyInDates(stored: unknown, read: unknown): boolean {
  if (read instanceof Date) return read.toJSON() === stored;
  if (!isContainer(stored) || !isContainer(read)) return stored === read;
  const names = Object.keys(stored);
  return Array.isArray(stored) === Array.isArray(read) && names.length === Object.keys(read).length &&
    names.every((name) => differsOnlyInDates(stored[name], read[name]));
}

/**
 * Whether the schema has completed a message with defaults that JSON lacks, such as `0n`. Such a message is stored as it was
 * given, so that it needs no form that earlier releases cannot read.
 */
function completesBeyondJson(given: unknown, read: unknown): boolean {
  if (isMessage(read) && !isMessage(given)) return !isKeptByJson(read);
  return isContainer(read) &&
    Object.keys(read).some((name) => completesBeyondJson(Object(given)[name], read[name]));
}

function isKeptByJson(value: unknown): boolean {
  if (isContainer(value)) return Object.values(value).every(isKeptByJson);
  return value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
}

/** Returns a value with its messages as they are stored. */
function withMessagesAsJson(value: unknown): unknown {
  if (isMessage(value)) return JSON.parse(exactJson(value));
  if (!isContainer(value)) return value;
  if (Array.isArray(value)) return value.map(withMessagesAsJson);
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, withMessagesAsJson(part)]));
}

/** Returns a value with the fields that its schema has added. */
function withDefaults(given: unknown, read: unknown): unknown {
  if (!isContainer(given) || !isContainer(read)) return given;
  if (Array.isArray(given)) return given.map((part, at) => withDefaults(part, read[at]));
  const own = Object.entries(given).map(([name, part]) => [name, withDefaults(part, read[name])]);
  const added = Array.isArray(read)
    ? []
    : Object.entries(read).filter(([name]) => !Object.hasOwn(given, name));
  return Object.fromEntries([...own, ...added]);
}

/**
 * Refuses the result of an update if a read would return something else. A schema may add and remove fields, and change
 * the case and the surrounding space of a text.
 *
 * @param json The result of the update.
 * @throws {MuonError} `invalid_argument`.
 */
export function checkReadsBack(
  json: string,
  { stored, read, json: written }: StoredValue,
  key: string,
): void {
  if (json === written && isSame(stored, read)) return;
  const asJson = JSON.stringify(
    withMessagesAsJson(read),
    (_, part) => typeof part === "bigint" ? String(part) : part,
  );
  const path = changedPath(JSON.parse(json), JSON.parse(asJson ?? "null"));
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

function changedPath(written: unknown, read: unknown): string[] | undefined {
  if (typeof written === "string" && typeof read === "string") {
    return written === read || fold(written) === fold(read) ? undefined : [];
  }
  if (!isContainer(written) || !isContainer(read)) return written === read ? undefined : [];
  if (
    Array.isArray(written) !== Array.isArray(read) || written.length !== read.length && Array.isArray(read)
  ) return [];
  for (const [name, part] of Object.entries(written)) {
    const path = Object.hasOwn(read, name) ? changedPath(part, read[name]) : undefined;
    if (path !== undefined) return [name, ...path];
  }
  return undefined;
}

/** Returns a text without its case, its surrounding space and its Unicode form. */
export function fold(text: string): string {
  return text.normalize("NFKC").trim().toUpperCase();
}

/** Without `compareInstances`, instances of classes other than `Date` count as different: their state may be hidden. */
export function isSame(
  a: unknown,
  b: unknown,
  compareInstances?: (a: unknown, b: unknown) => boolean,
): boolean {
  if (a === b) return true;
  if (isMessage(a) && isMessage(b)) return isSamePart(a, b);
  if (a instanceof Date && b instanceof Date) return a.getTime() === b.getTime();
  if (!isContainer(a) && !isContainer(b)) return typeof a === typeof b && compareInstances?.(a, b) === true;
  if (!isContainer(a) || !isContainer(b) || Array.isArray(a) !== Array.isArray(b)) return false;
  const names = Object.keys(a);
  return names.length === Object.keys(b).length &&
    names.every((name) => isSame(a[name], b[name], compareInstances));
}

/** Whether a value is a plain object or an array. */
export function isContainer(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === Array.prototype || prototype === null;
}
