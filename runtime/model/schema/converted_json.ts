/**
 * Validates a stored value or an event whose dates, bytes or bigints JSON has turned into texts. If the schema may take such a
 * text itself, it first gets the value as it is. It may also change its input, so a second run gets a new copy.
 *
 * @module
 */

import { isPromise } from "../../util/async.ts";
import { dateUseOf, isPlainObject, withDates } from "./date_places.ts";
import {
  DATES,
  inputShapeOf,
  isStoredDate,
  LARGE_NUMBERS,
  NATIVE_TYPES,
  type Replacement,
  replaceScalars,
} from "./json_input.ts";
import { runBounded } from "./large_values.ts";
import { runSchema } from "./rejections.ts";
import { type AnySchema, expectsDate, type StandardResult, valueOfResult } from "./schema.ts";

type Result = StandardResult<unknown> | Promise<StandardResult<unknown>>;

/** A decoded value. */
export interface Decoded {
  /** What the schema gets first. */
  readonly value: unknown;
  /** Returns the same value as new objects. */
  readonly again: () => unknown;
}

interface Conversion {
  readonly replacements: readonly Replacement[];
  readonly run: (schema: AnySchema, value: unknown) => Result;
  /** Whether a value is refused if it fits only without its dates. What is stored or published already must stay readable. */
  readonly isWrite?: boolean;
}

const READ: Conversion = {
  replacements: [DATES],
  run: runSchema,
};
const EVENT: Conversion = { replacements: [NATIVE_TYPES, LARGE_NUMBERS], run: runBounded };

/** Returns the value of a JSON text. */
export function decodedJson(json: string): Decoded {
  return { value: JSON.parse(json), again: () => JSON.parse(json) };
}

/** Runs the schema of a bucket on a stored value. */
export function parseStored(schema: AnySchema, stored: Decoded): Result {
  return rowResult(schema, stored, READ);
}

/**
 * Validates a value that a bucket is about to store, and then the other forms that the bucket could store for it. Releases up to
 * e686ddfc convert no dates, so a value that they can read gets a form that needs a conversion only to keep a default.
 */
export class StoredForms {
  #given: Decoded | undefined;
  /** Whether a form has needed a conversion. */
  #hasDates = false;
  readonly #schema: AnySchema;
  readonly #what: string;

  /** @param what Names the value, for errors. */
  constructor(schema: AnySchema, what: string) {
    this.#schema = schema;
    this.#what = what;
  }

  /** Returns what a read would return, or throws as `validate` does. */
  validate(form: Decoded): unknown {
    const given = this.#given ??= form;
    const run = (schema: AnySchema, value: unknown): Result => {
      this.#hasDates ||= form === given && value !== form.value;
      return runBounded(schema, value);
    };
    const converted = (value: unknown): Result =>
      rowResult(this.#schema, { value, again: form.again }, { ...READ, run, isWrite: true });
    // 1fa12b9b converts only a value that the schema refuses. It would lose a date in a union or a `catch`, and what is beside it.
    const result = form === given || this.#hasDates ? converted(form.value) : after(
      run(this.#schema, form.value),
      (first) => isValid(first) || !this.#addsDate(given, form) ? first : converted(form.again()),
    );
    return valueOfResult(result, this.#what, "invalid_argument");
  }

  #addsDate(given: Decoded, form: Decoded): boolean {
    if (!dateUseOf(this.#schema).needsDates) return false;
    const before = given.again();
    return hasNew(before, form.again(), (part) => typeof part === "string" && isStoredDate(part)) &&
      hasNew(
        before,
        replaceScalars(inputShapeOf(this.#schema), form.again(), DATES),
        (part) => part instanceof Date,
      );
  }
}

/** Whether a value has a certain part at a place where an earlier form of it has nothing. */
function hasNew(before: unknown, now: unknown, isWanted: (part: unknown) => boolean): boolean {
  if (isWanted(now)) return before === undefined;
  return typeof now === "object" && now !== null &&
    Object.entries(now).some(([key, part]) => hasNew(Object(before)[key], part, isWanted));
}

/** As `validate`, with the conversions that the JSON of a call's input gets. */
export function validateEvent(schema: AnySchema, event: Decoded, what: string): unknown {
  return valueOfResult(resultOf(schema, event, EVENT), what, "invalid_argument");
}

/** The same for the input of a subscription. Interceptors may have changed it, so it cannot be decoded again. */
export function validateDelivered(schema: AnySchema, value: unknown, what: string): unknown {
  const spare = inputShapeOf(schema).contains(NATIVE_TYPES.where) ? copyOf(value) : undefined;
  return validateEvent(schema, { value, again: () => spare ?? copyOf(value) }, what);
}

function copyOf(value: unknown, copies: Map<unknown, unknown> = new Map()): unknown {
  if (!isPlainObject(value) && !Array.isArray(value)) return value;
  if (copies.has(value)) return copies.get(value);
  const copy = Object(Array.isArray(value) ? [...value] : { ...value });
  copies.set(value, copy);
  for (const key of Object.keys(copy)) copy[key] = copyOf(copy[key], copies);
  return copy;
}

/** Runs the schema once if it can take each text at the place of a date only as a date. */
function rowResult(schema: AnySchema, row: Decoded, conversion: Conversion): Result {
  const { run, isWrite } = conversion;
  const { convertsFirst, hasPreprocess } = dateUseOf(schema);
  const dated = convertsFirst && !hasPreprocess ? withDates(schema, row.value) : undefined;
  if (dated === undefined || dated.hasDoubts) return resultOf(schema, row, conversion);
  const result = run(schema, dated.value);
  if (isWrite || dated.value === row.value) return result;
  return after(result, (first) => isValid(first) ? first : validOr(run(schema, row.again()), first));
}

/** Runs the schema on the value as it is, and then with the conversions that may change the result. */
function resultOf(schema: AnySchema, { value, again }: Decoded, conversion: Conversion): Result {
  const { replacements, run, isWrite } = conversion;
  const { convertsFirst, hasPreprocess } = dateUseOf(schema);
  const hasDates = convertsFirst && withDates(schema, value).value !== value;
  return after(run(schema, value), (first) => {
    if (isValid(first)) {
      if (!hasDates) return first;
      // The schema cannot take these texts, so a union or a `catch` has dropped them.
      const second = run(schema, withDates(schema, again()).value);
      return isWrite ? second : validOr(second, first);
    }
    let [converted, hasChanged] = [again(), false];
    for (const { where, replace } of replacements) {
      converted = replaceScalars(inputShapeOf(schema), converted, {
        where,
        replace(part, at): unknown {
          const replaced = replace(part, at);
          hasChanged ||= replaced !== part;
          return replaced;
        },
      });
    }
    if (!hasChanged) return first;
    const second = run(schema, converted);
    // An event that is reported as invalid gets no further attempt.
    if (!isPromise(second) || !hasPreprocess || conversion === EVENT) return second;
    // A `preprocess` that is written for texts throws for a date. zod returns what a function throws as a rejection.
    return Promise.resolve(second).catch((error) => {
      if (error instanceof TypeError || !first.issues!.every(expectsDate)) return first;
      throw error;
    });
  });
}

function after(result: Result, next: (settled: StandardResult<unknown>) => Result): Result {
  return isPromise(result) ? Promise.resolve(result).then(next) : next(result);
}

function validOr(result: Result, other: StandardResult<unknown>): Result {
  return after(result, (settled) => isValid(settled) ? settled : other);
}

/** A result that is no object counts, too: `valueOfResult` reports it. */
function isValid(result: StandardResult<unknown>): boolean {
  return result?.issues === undefined;
}
