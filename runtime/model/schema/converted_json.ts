/**
 * Validates a stored value or an event whose dates, bytes or bigints JSON has turned into texts. The schema first gets the
 * value as it is, because it may convert such a text itself. It may also change its input, so the second run gets a new copy.
 *
 * @module
 */

import { isPromise } from "../../util/async.ts";
import {
  DATES,
  inputShapeOf,
  LARGE_NUMBERS,
  NATIVE_TYPES,
  type Replacement,
  replaceScalars,
} from "./json_input.ts";
import { runBounded } from "./large_values.ts";
import { type AnySchema, type StandardResult, valueOfResult } from "./schema.ts";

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
}

const READ: Conversion = {
  replacements: [DATES],
  run: (schema, value) => schema["~standard"].validate(value),
};
const EVENT: Conversion = { replacements: [NATIVE_TYPES, LARGE_NUMBERS], run: runBounded };

/** Returns the value of a JSON text. */
export function decodedJson(json: string): Decoded {
  return { value: JSON.parse(json), again: () => JSON.parse(json) };
}

/** Runs the schema of a bucket on a stored value. */
export function parseStored(schema: AnySchema, stored: Decoded): Result {
  return resultOf(schema, stored, READ);
}

/**
 * Validates a value that a bucket is about to store, and then the other forms that the bucket could store for it. Earlier
 * releases convert no dates, so a value that they can read must not get a form that needs a conversion.
 */
export class StoredForms {
  /** Whether further forms may need a conversion. The first value decides. */
  #hasDates: boolean | undefined;
  readonly #schema: AnySchema;
  readonly #what: string;

  /** @param what Names the value, for errors. */
  constructor(schema: AnySchema, what: string) {
    this.#schema = schema;
    this.#what = what;
  }

  /** Returns what a read would return, or throws as `validate` does. */
  validate(form: Decoded): unknown {
    const replacements = this.#hasDates === false ? [] : READ.replacements;
    let runs = 0;
    const run = (schema: AnySchema, value: unknown): Result => {
      this.#hasDates ||= ++runs > 1;
      return runBounded(schema, value);
    };
    return valueOfResult(resultOf(this.#schema, form, { replacements, run }), this.#what, "invalid_argument");
  }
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
  const isPlain = typeof value === "object" && value !== null &&
    Object.getPrototypeOf(value) === Object.prototype;
  if (!isPlain && !Array.isArray(value)) return value;
  if (copies.has(value)) return copies.get(value);
  const copy = Object(Array.isArray(value) ? [...value] : { ...value });
  copies.set(value, copy);
  for (const key of Object.keys(copy)) copy[key] = copyOf(copy[key], copies);
  return copy;
}

function resultOf(schema: AnySchema, { value, again }: Decoded, { replacements, run }: Conversion): Result {
  const orConverted = (first: StandardResult<unknown>): Result => {
    if (first?.issues === undefined) return first;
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
    return hasChanged ? run(schema, converted) : first;
  };
  const first = run(schema, value);
  return isPromise(first) ? Promise.resolve(first).then(orConverted) : orConverted(first);
}
