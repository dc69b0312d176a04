/**
 * Validates a stored value or an event whose dates, bytes or bigints JSON has turned into strings. If the schema might
 * accept such a string, the schema first runs on the unconverted value. A schema may modify its input, so a second run
 * gets a new copy.
 *
 * @module
 */

import { isPromise } from "../util/async.ts";
import { dateUseOf, isPlainObject, withDates } from "./date_strings.ts";
import {
  DATE_REPLACEMENT,
  inputShapeOf,
  isStoredDate,
  LARGE_NUMBER_REPLACEMENT,
  NATIVE_TYPE_REPLACEMENT,
  type Replacement,
  replaceScalars,
} from "./json_input.ts";
import { runBounded } from "./large_values.ts";
import { runSchema } from "./rejections.ts";
import { type AnySchema, expectsDate, type StandardResult, valueOfResult } from "./schema.ts";

type ValidationResult = StandardResult<unknown> | Promise<StandardResult<unknown>>;

/** A decoded JSON value that can be decoded again for a second validation. */
export interface Decoded {
  /** The value for the first run of the schema. */
  readonly value: unknown;
  /** Returns a fresh copy of the same value. */
  readonly again: () => unknown;
}

interface Conversion {
  readonly replacements: readonly Replacement[];
  readonly run: (schema: AnySchema, value: unknown) => ValidationResult;
  /**
   * Whether the value is about to be written. A write is rejected if it fits the schema only with its dates left as
   * strings. A read is not, because values that are already stored or published must stay readable.
   */
  readonly isWrite?: boolean;
}

const READ_CONVERSION: Conversion = {
  replacements: [DATE_REPLACEMENT],
  run: runSchema,
};
const EVENT_CONVERSION: Conversion = {
  replacements: [NATIVE_TYPE_REPLACEMENT, LARGE_NUMBER_REPLACEMENT],
  run: runBounded,
};

/** Parses JSON text into a {@link Decoded} value. */
export function decodedJson(json: string): Decoded {
  return { value: JSON.parse(json), again: () => JSON.parse(json) };
}

/** Runs the schema of a bucket on a stored value. */
export function parseStored(schema: AnySchema, stored: Decoded): ValidationResult {
  return validateStoredValue(schema, stored, READ_CONVERSION);
}

/**
 * Validates a value that a bucket is about to store, and then the alternative representations that the bucket could
 * store instead. If the original value needs no date conversion, an alternative that needs one is accepted only if it
 * adds a date as a default. Stored rows have this representation, and a unique field finds its duplicates only among
 * rows that have the same.
 */
export class StoredValueValidator {
  #original: Decoded | undefined;
  /** Whether the original value needed a date conversion. */
  #hasDates = false;
  readonly #schema: AnySchema;
  readonly #valueLabel: string;

  /** @param valueLabel Describes the value in error messages. */
  constructor(schema: AnySchema, valueLabel: string) {
    this.#schema = schema;
    this.#valueLabel = valueLabel;
  }

  /**
   * Validates one representation of the value. Returns what a read would return, or throws as the function `validate`
   * does.
   */
  validate(candidate: Decoded): unknown {
    const original = this.#original ??= candidate;
    const run = (schema: AnySchema, value: unknown): ValidationResult => {
      this.#hasDates ||= candidate === original && value !== candidate.value;
      return runBounded(schema, value);
    };
    const validateConverted = (value: unknown): ValidationResult =>
      validateStoredValue(this.#schema, { value, again: candidate.again }, {
        ...READ_CONVERSION,
        run,
        isWrite: true,
      });
    // Convert an alternative only if the schema rejects it unconverted.
    const result = candidate === original || this.#hasDates ? validateConverted(candidate.value) : andThen(
      run(this.#schema, candidate.value),
      (first) =>
        isValid(first) || !this.#addsDate(original, candidate) ? first : validateConverted(candidate.again()),
    );
    return valueOfResult(result, {
      what: this.#valueLabel,
      status: "invalid_argument",
      value: candidate.value,
    });
  }

  #addsDate(original: Decoded, candidate: Decoded): boolean {
    if (!dateUseOf(this.#schema).needsDates) return false;
    const originalValue = original.again();
    return hasNewPart(
      originalValue,
      candidate.again(),
      (part) => typeof part === "string" && isStoredDate(part),
    ) &&
      hasNewPart(
        originalValue,
        replaceScalars(inputShapeOf(this.#schema), candidate.again(), DATE_REPLACEMENT),
        (part) => part instanceof Date,
      );
  }
}

/** Whether `current` has a part that passes `isWanted` at a position where `before` has no value. */
function hasNewPart(before: unknown, current: unknown, isWanted: (part: unknown) => boolean): boolean {
  if (isWanted(current)) return before === undefined;
  return typeof current === "object" && current !== null &&
    Object.entries(current).some(([key, part]) => hasNewPart(Object(before)[key], part, isWanted));
}

/** Like `validate`, but with the conversions that the JSON input of a call gets, such as strings to dates. */
export function validateEvent(
  schema: AnySchema,
  event: Decoded,
  { what, hint }: { readonly what: string; readonly hint?: string },
): unknown {
  return valueOfResult(validateThenConvert(schema, event, EVENT_CONVERSION), {
    what,
    hint,
    status: "invalid_argument",
    value: event.value,
  });
}

/**
 * Like {@link validateEvent}, for the input of a subscription. The input is copied instead of decoded again, because
 * interceptors may have changed it.
 */
export function validateDelivered(schema: AnySchema, value: unknown, valueLabel: string): unknown {
  const savedCopy = inputShapeOf(schema).contains(NATIVE_TYPE_REPLACEMENT.appliesTo)
    ? copyOf(value)
    : undefined;
  return validateEvent(schema, { value, again: () => savedCopy ?? copyOf(value) }, { what: valueLabel });
}

function copyOf(value: unknown, copies: Map<unknown, unknown> = new Map()): unknown {
  if (!isPlainObject(value) && !Array.isArray(value)) return value;
  if (copies.has(value)) return copies.get(value);
  const copy = Object(Array.isArray(value) ? [...value] : { ...value });
  copies.set(value, copy);
  for (const key of Object.keys(copy)) copy[key] = copyOf(copy[key], copies);
  return copy;
}

/**
 * Validates a stored value. If the schema can accept each date string only as a date, the strings are converted first,
 * so that one run is enough.
 */
function validateStoredValue(schema: AnySchema, row: Decoded, conversion: Conversion): ValidationResult {
  const { run, isWrite } = conversion;
  const { convertsFirst, hasPreprocess } = dateUseOf(schema);
  const withConvertedDates = convertsFirst && !hasPreprocess ? withDates(schema, row.value) : undefined;
  if (withConvertedDates === undefined || withConvertedDates.hasAmbiguousStrings) {
    return validateThenConvert(schema, row, conversion);
  }
  const result = run(schema, withConvertedDates.value);
  if (isWrite || withConvertedDates.value === row.value) return result;
  return andThen(result, (first) => isValid(first) ? first : validResultOr(run(schema, row.again()), first));
}

/** Runs the schema on the unconverted value, and then on the converted value if a conversion may change the result. */
function validateThenConvert(
  schema: AnySchema,
  { value, again }: Decoded,
  conversion: Conversion,
): ValidationResult {
  const { replacements, run, isWrite } = conversion;
  const { convertsFirst, hasPreprocess } = dateUseOf(schema);
  const hasDates = convertsFirst && withDates(schema, value).value !== value;
  return andThen(run(schema, value), (first) => {
    if (isValid(first)) {
      if (!hasDates) return first;
      // Run the schema again with dates: it cannot accept these strings, so the first run succeeded only because a
      // union or a `catch` dropped them.
      const secondResult = run(schema, withDates(schema, again()).value);
      return isWrite ? secondResult : validResultOr(secondResult, first);
    }
    let [convertedValue, hasChanged] = [again(), false];
    for (const { appliesTo, replace } of replacements) {
      convertedValue = replaceScalars(inputShapeOf(schema), convertedValue, {
        appliesTo,
        replace(part, at): unknown {
          const replacedPart = replace(part, at);
          hasChanged ||= replacedPart !== part;
          return replacedPart;
        },
      });
    }
    if (!hasChanged) return first;
    const secondResult = run(schema, convertedValue);
    // Let a rejection through for an event, so that it is retried: an event that is reported as invalid gets no further
    // attempt.
    if (!isPromise(secondResult) || !hasPreprocess || conversion === EVENT_CONVERSION) return secondResult;
    // If the second run rejects, fall back to the first result: a `preprocess` that expects a string throws when it
    // gets a date, and zod turns that into a rejection.
    return Promise.resolve(secondResult).catch((error) => {
      if (error instanceof TypeError || !first.issues!.every(expectsDate)) return first;
      throw error;
    });
  });
}

function andThen(
  result: ValidationResult,
  next: (settled: StandardResult<unknown>) => ValidationResult,
): ValidationResult {
  return isPromise(result) ? Promise.resolve(result).then(next) : next(result);
}

function validResultOr(result: ValidationResult, fallback: StandardResult<unknown>): ValidationResult {
  return andThen(result, (settled) => isValid(settled) ? settled : fallback);
}

/**
 * Whether a result has no issues. A result that is not an object counts as valid here, because `valueOfResult` reports
 * it later.
 */
function isValid(result: StandardResult<unknown>): boolean {
  return result?.issues === undefined;
}
