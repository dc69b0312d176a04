/**
 * Validates a stored value or an event whose dates, bytes or bigints JSON has turned into texts. The schema first gets the
 * value as it is, because it may convert such a text itself.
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

interface Conversion {
  readonly replacements: readonly Replacement[];
  readonly run: (schema: AnySchema, value: unknown) => Result;
}

const READ: Conversion = {
  replacements: [DATES],
  run: (schema, value) => schema["~standard"].validate(value),
};
const WRITE: Conversion = { replacements: [DATES], run: runBounded };
const EVENT: Conversion = { replacements: [NATIVE_TYPES, LARGE_NUMBERS], run: runBounded };

/** Runs the schema of a bucket on the JSON of a stored value. */
export function parseStored(schema: AnySchema, stored: unknown): Result {
  return resultOf(schema, stored, READ);
}

/** As `validate`, for the JSON that a bucket is about to store. */
export function validateToStore(schema: AnySchema, json: unknown, what: string): unknown {
  return valueOfResult(resultOf(schema, json, WRITE), what, "invalid_argument");
}

/** As `validate`, with the conversions that the JSON of a call's input gets. */
export function validateEvent(schema: AnySchema, event: unknown, what: string): unknown {
  return valueOfResult(resultOf(schema, event, EVENT), what, "invalid_argument");
}

function resultOf(schema: AnySchema, value: unknown, { replacements, run }: Conversion): Result {
  const orConverted = (first: StandardResult<unknown>): Result => {
    const converted = first?.issues === undefined ? undefined : convertedCopy(schema, value, replacements);
    return converted === undefined ? first : run(schema, converted);
  };
  const first = run(schema, value);
  return isPromise(first) ? Promise.resolve(first).then(orConverted) : orConverted(first);
}

/** Returns `undefined` if there is nothing to convert. */
function convertedCopy(schema: AnySchema, value: unknown, replacements: readonly Replacement[]): unknown {
  const shape = inputShapeOf(schema);
  const copy = replacements.reduce(
    (whole, one) => replaceScalars(shape, whole, { ...one, copies: true }),
    value,
  );
  return copy === value ? undefined : copy;
}
